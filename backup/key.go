package backup

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"strings"

	"filippo.io/age"

	"github.com/skshohagmiah/bucketdb/internal/textfile"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Key encrypts a backup directory. It is a post-quantum identity of age, as 'age-keygen -pq' makes.
type Key struct {
	identity  *age.HybridIdentity
	recipient *age.HybridRecipient
	overhead  int64 // the size of an empty file once it is encrypted
}

// NewKey returns the text of a new key file.
func NewKey() ([]byte, error) {
	id, err := age.GenerateHybridIdentity()
	if err != nil {
		return nil, err
	}
	return fmt.Appendf(nil, "# The key of a BucketDB backup. Nothing can be restored without it.\n%s\n", id), nil
}

// ParseKey reads the text of a key file, which has one key. It fails with KindInvalid.
func ParseKey(text []byte) (*Key, error) {
	var k *Key
	for i, line := range strings.Split(string(textfile.Decode(text)), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		id, err := age.ParseHybridIdentity(strings.ToUpper(line))
		switch {
		case err != nil: // its text could show a part of the key
			return nil, object.Errorf(object.KindInvalid, "line %d is not a backup key, which begins with AGE-SECRET-KEY-PQ-1: 'bucketdb backup key FILE' creates one", i+1)
		case k != nil:
			return nil, object.Errorf(object.KindInvalid, "line %d has a second key, but a backup has only one", i+1)
		}
		k = &Key{identity: id, recipient: id.Recipient()}
	}
	if k == nil {
		return nil, object.Errorf(object.KindInvalid, "the file has no backup key, which is a line that begins with AGE-SECRET-KEY-PQ-1")
	}
	var empty bytes.Buffer
	err := k.copy(&empty, strings.NewReader(""))
	k.overhead = int64(empty.Len())
	return k, err
}

// The methods below take a nil key for a directory that is not encrypted.

// hide returns what stands for a name in a directory. Without the key, nobody can tell from it whether
// the backup has a file or a bucket that they know.
func (k *Key) hide(kind string, name []byte) []byte {
	if k == nil {
		return name
	}
	mac := hmac.New(sha256.New, []byte(k.identity.String()))
	mac.Write([]byte(kind + ":"))
	mac.Write(name)
	return mac.Sum(nil)
}

// listsDir returns the name of the directory that has the snapshots. That of an encrypted backup
// identifies its key, and makes releases that know no encryption refuse the whole backup.
func (k *Key) listsDir() string {
	if k == nil {
		return snapshotsDir
	}
	return encryptedDir + hex.EncodeToString(k.hide("key", nil)[:8])
}

// copy writes the stored form of what r has.
func (k *Key) copy(w io.Writer, r io.Reader) error {
	if k == nil {
		_, err := io.Copy(w, r)
		return err
	}
	sealed, err := age.Encrypt(w, k.recipient)
	if err != nil {
		return err
	}
	if _, err := io.Copy(sealed, r); err != nil {
		return err
	}
	return sealed.Close()
}

// open is the inverse of copy.
func (k *Key) open(stored io.Reader) (io.Reader, error) {
	if k == nil {
		return stored, nil
	}
	return age.Decrypt(stored, k.identity)
}

// storedSize returns the size of a file that holds so many bytes. See "Payload" in c2sp.org/age.
func (k *Key) storedSize(size int64) int64 {
	const chunk, tag = 64 << 10, 16
	if k == nil {
		return size
	}
	return k.overhead + size + max(size-1, 0)/chunk*tag
}

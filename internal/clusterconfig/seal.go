package clusterconfig

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"filippo.io/age"
	"filippo.io/age/armor"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/textfile"
)

// What is sealed is JSON, compressed with gzip and encrypted with age. Sealing proves nothing about
// the author, because it takes only the public key.

// maxOpened bounds what sealed data may expand to.
const maxOpened = 256 << 20

// Key opens what was sealed for its public key. It may also have earlier keys.
type Key struct {
	Public     string
	identities []age.Identity
}

// NewKey returns a key, and the text of its file.
func NewKey() (*Key, []byte, error) {
	//lint:ignore SA1019 Configuration 1 has X25519 keys, and nodes of 0.4.0 accept no others.
	id, err := age.GenerateX25519Identity()
	if err != nil {
		return nil, nil, err
	}
	text := fmt.Appendf(nil, "# The configuration key of a BucketDB cluster.\n# public key: %s\n%s\n", id.Recipient(), id)
	return &Key{id.Recipient().String(), []age.Identity{id}}, text, nil
}

// ParseKey reads a key file. Its first key is the current one.
func ParseKey(raw []byte) (*Key, error) {
	k := &Key{}
	for i, line := range strings.Split(string(textfile.Decode(raw)), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		id, err := age.ParseX25519Identity(strings.ToUpper(line))
		if err != nil { // its text could show a part of the key
			return nil, invalid("line %d is not a configuration key, which begins with AGE-SECRET-KEY-1", i+1)
		}
		if k.identities = append(k.identities, id); k.Public == "" {
			k.Public = id.Recipient().String()
		}
	}
	if k.Public == "" {
		return nil, invalid("the file has no configuration key, which is a line that begins with AGE-SECRET-KEY-1")
	}
	return k, nil
}

// CheckPublicKey refuses a text that is not a public key.
func CheckPublicKey(public string) error {
	_, err := seal(nil, public)
	return err
}

func seal(plain []byte, public string) ([]byte, error) {
	//lint:ignore SA1019 The keys that clusters have stored are X25519 keys.
	recipient, err := age.ParseX25519Recipient(public)
	if err != nil { // its text would show a secret key that was given by mistake
		return nil, invalid("that is not the public half of a configuration key, which begins with age1")
	}
	var sealed bytes.Buffer
	encrypted, err := age.Encrypt(&sealed, recipient)
	if err != nil {
		return nil, err
	}
	compressed := gzip.NewWriter(encrypted)
	_, err = compressed.Write(plain)
	err = errors.Join(err, compressed.Close(), encrypted.Close())
	return sealed.Bytes(), err
}

func (k *Key) open(sealed io.Reader) (plain []byte, err error) {
	if k == nil {
		return nil, invalid("the configuration is sealed: name its key with --key-file")
	}
	r, err := age.Decrypt(sealed, k.identities...)
	if _, other := errors.AsType[*age.NoIdentityMatchError](err); other {
		return nil, invalid("the configuration was sealed with another key")
	}
	if err == nil {
		r, err = gzip.NewReader(r)
	}
	if err == nil {
		plain, err = io.ReadAll(io.LimitReader(r, maxOpened))
	}
	if err != nil {
		return nil, invalid("the sealed configuration is damaged: %v", err)
	}
	return plain, nil
}

// Seal returns the whole document, sealed for a public key.
func (d *Document) Seal(public string) ([]byte, error) { return seal(d.JSON(), public) }

// Open is the inverse of Seal.
func Open(sealed []byte, k *Key) (*Document, error) {
	plain, err := k.open(bytes.NewReader(sealed))
	if err != nil {
		return nil, err
	}
	return decode(plain)
}

// replaceSecrets gives each secret the value that a function returns for its place and its value.
func (d *Document) replaceSecrets(replace func(place, value string) string) {
	visit := func(place string, value *string) {
		if *value != "" {
			*value = replace(place, *value)
		}
	}
	users := slices.Collect(maps.Values(d.Users))
	for _, u := range d.Origin.Disabled {
		users = append(users, u.User)
	}
	for _, u := range users {
		for id, secret := range u.Keys {
			u.Keys[id] = replace("key/"+id, secret)
		}
	}
	for name, p := range d.Providers {
		visit("provider/"+name, &p.Settings.ClientSecret)
		d.Providers[name] = p
	}
	for name, b := range d.Buckets {
		for _, s := range bucketsettings.All() {
			for part, secret := range sorted(s.Secrets(&b)) {
				visit(part+"/"+name, secret)
			}
		}
		d.Buckets[name] = b
	}
}

// HideSecrets takes the secrets out of the document, and returns them.
func (d *Document) HideSecrets() map[string]string {
	secrets := map[string]string{}
	d.replaceSecrets(func(place, value string) string {
		secrets[place] = value
		return Hidden
	})
	return secrets
}

func (d *Document) revealSecrets(secrets map[string]string) {
	d.replaceSecrets(func(place, value string) string {
		if value == Hidden && has(secrets, place) {
			return secrets[place]
		}
		return value
	})
}

// SealSecrets moves the secrets to d.Secrets.
func (d *Document) SealSecrets(public string) error {
	d.Origin.Disabled = nil                   // they are no configuration
	plain, _ := json.Marshal(d.HideSecrets()) // it has only strings
	sealed, err := seal(plain, public)
	if err != nil {
		return err
	}
	var text strings.Builder
	w := armor.NewWriter(&text)
	_, err = w.Write(sealed)
	err = errors.Join(err, w.Close())
	d.Secrets = text.String()
	return err
}

// openSecrets is the inverse of SealSecrets.
func (d *Document) openSecrets(k *Key) error {
	plain, err := k.open(armor.NewReader(strings.NewReader(strings.TrimSpace(d.Secrets))))
	if err != nil {
		return err
	}
	var secrets map[string]string
	if json.Unmarshal(plain, &secrets) != nil {
		return invalid("the sealed secrets are not those of a configuration")
	}
	d.revealSecrets(secrets)
	d.Secrets = ""
	return nil
}

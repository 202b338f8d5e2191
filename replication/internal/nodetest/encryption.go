package nodetest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/sse"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// MasterKeys writes the file of a node's master keys, the current one first.
func MasterKeys(t *testing.T, path string, lines ...string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
}

// KeyLine returns a line of a key file with a new master key.
func KeyLine(id string) string {
	_, secret, _ := strings.Cut(sse.NewKey(time.Now()), ":")
	return id + ":" + secret
}

// EncryptedNode is a node with the master key "one", and a bucket "safe" in which everything is encrypted.
func EncryptedNode(t *testing.T, changes ...func(*Config)) (n *Node, cfg Config, line string) {
	t.Helper()
	cfg, line = NewConfig(t), KeyLine("one")
	cfg.Compression = "none"
	cfg.EncryptionKeyFile = filepath.Join(t.TempDir(), "keys")
	MasterKeys(t, cfg.EncryptionKeyFile, line)
	for _, change := range changes {
		change(&cfg)
	}
	n = OpenNode(t, cfg)
	for _, name := range []string{"box", "safe"} {
		if _, err := n.CreateBucket(t.Context(), name, "me"); err != nil {
			t.Fatal(err)
		}
	}
	if err := n.SetEncryption(t.Context(), "safe", true); err != nil {
		t.Fatal(err)
	}
	return n, cfg, line
}

// CiphersOf are the names of the keys of a file's extents, "-" where one is not encrypted.
func CiphersOf(t *testing.T, n *Node, ino object.InodeID) string {
	t.Helper()
	r, err := n.OpenInode(t.Context(), ino)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	found := map[string]bool{}
	if len(r.Inline) > 0 {
		found["-"] = true
	}
	err = content.EachExtent(t.Context(), r, 0, r.Inode().Size, func(e object.Extent) error {
		if e.Cipher == nil {
			found["-"] = true
		} else {
			found[e.Cipher.Key] = true
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	var list []string
	for _, name := range []string{"-", "", "one", "two"} {
		if found[name] {
			list = append(list, name)
		}
	}
	return strings.Join(list, " ")
}

// CheckEncrypted returns an error unless a key of the bucket "safe" has this content, all of it encrypted.
func CheckEncrypted(t *testing.T, n *Node, key, want string) error {
	cipher, err := n.Parts.Content.ClusterCipher()
	Must(t, err)
	r, err := n.OpenObject(t.Context(), "safe", key)
	Must(t, err)
	defer r.Close()
	encrypted, err := content.IsUnder(t.Context(), r, cipher)
	if got := string(ReadAll(t, r)); err == nil && (!encrypted || got != want) {
		return fmt.Errorf("%s has %q; encrypted: %t", key, got, encrypted)
	}
	return err
}

// PutUnencrypted stores "plain" in the bucket "open".
func PutUnencrypted(t *testing.T, n *Node, key string) object.InodeID {
	o, err := n.Put(t.Context(), "open", key, strings.NewReader("plain"), replication.PutOptions{Size: 5})
	Must(t, err)
	return o.Inode.ID
}

// UseWritesAcrossAnEncryption moves files into an encrypted bucket while they are being written.
// It runs after UseEncryptedArrivals, which creates the buckets.
func UseWritesAcrossAnEncryption(t *testing.T, n *Node) {
	for _, name := range []string{"write", "ranges", "draft"} {
		p := Arrangement{T: t, Node: n, F: PutUnencrypted(t, n, name)}
		BeforeEntry(n, func(c *namespace.Command) bool { return c.Splice != nil }, func() {
			Must(t, n.RenameObject(t.Context(), "open", name, "safe", name, replication.RenameFlags{}))
		})
		err := Resend(t.Context(), NewToken(), func(ctx context.Context) error { return Overwrites[name](ctx, p) })
		n.Parts.Coord.Hooks.Propose.Store(nil)
		if err := cmp.Or(err, CheckEncrypted(t, n, name, "xlain")); err != nil {
			t.Error(name, err)
		}
	}
}

// UseEncryptedTree moves a directory into an encrypted bucket, and waits for its encryption.
// It runs after UseEncryptedArrivals, which creates the buckets.
func UseEncryptedTree(t *testing.T, n *Node) {
	PutUnencrypted(t, n, "moved/f")
	PutUnencrypted(t, n, "moved/sub/f")
	Must(t, n.RenameObject(t.Context(), "open", "moved/", "safe", "moved/", replication.RenameFlags{}))
	Eventually(t, "the encryption of a directory", func() error {
		return errors.Join(CheckEncrypted(t, n, "moved/f", "plain"), CheckEncrypted(t, n, "moved/sub/f", "plain"))
	})
}

// AwaitEncrypted waits until CheckEncrypted succeeds, and the file says that it is encrypted.
func AwaitEncrypted(t *testing.T, n *Node, key, want string) {
	Eventually(t, "the encryption of "+key, func() error {
		if o, err := n.Stat(t.Context(), "safe", key); err != nil || o.Inode.SSE == nil {
			return cmp.Or(err, errors.New("it is not marked as encrypted"))
		}
		return CheckEncrypted(t, n, key, want)
	})
}

// WithoutRewrites pauses the job that encrypts files during a function.
func WithoutRewrites(t *testing.T, n *Node, during func()) {
	_, err := n.PauseJob(t.Context(), "rewrite", true)
	Must(t, err)
	during()
	_, err = n.PauseJob(t.Context(), "rewrite", false)
	Must(t, err)
}

// UseEscapesFromAMovedTree takes files out of a directory that has entered an encrypted bucket, before
// they are encrypted. It runs after UseEncryptedArrivals, which creates the buckets.
func UseEscapesFromAMovedTree(t *testing.T, n *Node) {
	ctx, flags := t.Context(), replication.RenameFlags{}
	for _, name := range []string{"renamed", "sub/f", "deleted", "saved"} {
		PutUnencrypted(t, n, "leaky/"+name)
	}
	Must(t, n.SetVersioning(ctx, "safe", true))
	WithoutRewrites(t, n, func() {
		Must(t, n.RenameObject(ctx, "open", "leaky/", "safe", "leaky/", flags))
		Must(t, n.RenameObject(ctx, "safe", "leaky/sub/", "safe", "leaky-sub/", flags))
		Must(t, n.LinkObject(ctx, "safe", "leaky/saved", "safe", "leaky-link")) // so that its version is a copy
		Must(t, n.RenameObject(ctx, "safe", "leaky/renamed", "safe", "leaky-file", flags))
		Must(t, errors.Join(n.Delete(ctx, "safe", "leaky/deleted", replication.Conditions{}), n.Delete(ctx, "safe", "leaky/saved", replication.Conditions{})))
	})
	for _, key := range []string{"leaky-sub/f", "leaky-file", "leaky-link"} {
		AwaitEncrypted(t, n, key, "plain")
	}
	cipher, err := n.Parts.Content.ClusterCipher()
	Must(t, err)
	for _, key := range []string{"leaky/deleted", "leaky/saved"} {
		Eventually(t, "the encryption of the version of "+key, func() error {
			r, err := n.OpenVersion(ctx, "safe", key, replication.NullVersion)
			Must(t, err)
			defer r.Close()
			if encrypted, err := content.IsUnder(ctx, r, cipher); !encrypted || string(ReadAll(t, r)) != "plain" {
				return cmp.Or(err, errors.New("it has plaintext, or other content"))
			}
			return nil
		})
	}
}

// ConfigWithKey is NewConfig with a master key.
func ConfigWithKey(t *testing.T) Config {
	cfg := NewConfig(t)
	cfg.EncryptionKeyFile = filepath.Join(t.TempDir(), "keys")
	MasterKeys(t, cfg.EncryptionKeyFile, sse.NewKey(time.Now()))
	return cfg
}

// UseEncryptedArrivals brings files into an encrypted bucket in each way.
func UseEncryptedArrivals(t *testing.T, n *Node) {
	ctx := t.Context()
	open, err := n.CreateBucket(ctx, "open", "me")
	Must(t, err)
	safe, err := n.CreateBucket(ctx, "safe", "me")
	Must(t, err)
	NewFile(t, n, safe.Root, "exchanged", "from before")
	Must(t, n.SetEncryption(ctx, "safe", true))
	files := map[string][]byte{"renamed": []byte("inline"), "linked": RandomBytes(1, 70_000), "exchanged": nil, "tree/sub/f": []byte("deep")}
	before := map[string]*object.Inode{}
	for key, data := range files {
		o, err := n.Put(ctx, "open", key, bytes.NewReader(data), replication.PutOptions{Size: int64(len(data))})
		Must(t, err)
		before[key] = o.Inode
	}
	for _, name := range []string{"renamed", "tree"} {
		assert.Kind(t, n.Rename(ctx, open.Root, name, safe.Root, name, replication.RenameFlags{}), object.KindCrossDevice)
	}
	_, err = n.Link(ctx, before["linked"].ID, safe.Root, "linked")
	assert.Kind(t, err, object.KindCrossDevice)
	Must(t, errors.Join(n.RenameObject(ctx, "open", "renamed", "safe", "renamed", replication.RenameFlags{}), n.LinkObject(ctx, "open", "linked", "safe", "linked"),
		n.RenameObject(ctx, "safe", "exchanged", "open", "exchanged", replication.RenameFlags{Exchange: true}),
		n.RenameObject(ctx, "open", "tree/sub/f", "safe", "tree/sub/f", replication.RenameFlags{})))
	cipher, err := n.Parts.Content.ClusterCipher()
	Must(t, err)
	for key, data := range files {
		r, err := n.OpenObject(ctx, "safe", key)
		Must(t, err)
		encrypted, err := content.IsUnder(ctx, r, cipher)
		if Must(t, err); !encrypted || r.Inode().SSE == nil || !bytes.Equal(ReadAll(t, r), data) ||
			r.Inode().ETag() != before[key].ETag() || r.Inode().Mtime != before[key].Mtime {
			t.Errorf("%s is %+v; encrypted: %t", key, r.Inode(), encrypted)
		}
		r.Close()
	}
}

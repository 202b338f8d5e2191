package data_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/skshohagmiah/bucketdb/internal/sse"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// marked is a body that has a mark every so many bytes.
func marked(mark string, size int) []byte {
	b := RandomBytes(7, size)
	for at := 0; at+len(mark) <= size; at += 1021 {
		copy(b[at:], mark)
	}
	return b
}

// onDisk reports whether a file below the directories has the text.
func onDisk(t *testing.T, text string, dirs ...string) (found bool) {
	t.Helper()
	for _, dir := range dirs {
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.Type().IsRegular() {
				var b []byte
				b, err = os.ReadFile(path)
				found = found || bytes.Contains(b, []byte(text))
			}
			if path != dir && os.IsNotExist(err) { // the running node removed or renamed it
				return nil
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return found
}

// TestEncryptedBucket: whichever way bytes come into it, they are encrypted, and read as they were written, from anywhere.
func TestEncryptedBucket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _, _ := EncryptedNode(t)
		ctx := t.Context()
		const secret = "a mark"
		body := marked(secret, 300_001)
		made := writers(t, n, "safe", body)
		small, err := n.Put(ctx, "safe", "small", bytes.NewReader(body[:5000]), replication.PutOptions{Size: 5000})
		if err != nil {
			t.Fatal(err)
		}
		for name, ino := range made {
			if got := CiphersOf(t, n, ino); got != "one" {
				t.Errorf("%s is encrypted with %q", name, got)
			}
			r, err := n.OpenInode(ctx, ino)
			if err != nil {
				t.Fatal(err)
			}
			if r.Inode().SSE == nil {
				t.Errorf("%s does not say that it is encrypted", name)
			}
			for _, at := range [][2]int64{{0, 300_001}, {1, 1}, {15, 2}, {16, 16}, {65_535, 2}, {65_537, 131_071}, {300_000, 1}} {
				var b bytes.Buffer
				if err := r.WriteRange(ctx, &b, at[0], at[1]); err != nil {
					t.Fatal(name, err)
				}
				if !bytes.Equal(b.Bytes(), body[at[0]:at[0]+at[1]]) {
					t.Errorf("%s: %d bytes at %d are not what was written", name, at[1], at[0])
				}
			}
			r.Close()
		}
		if got := ReadInode(t, n, small.Inode.ID); !bytes.Equal(got, body[:5000]) || small.Inode.Inline {
			t.Error("a small object is not what was written")
		}

		// In place, across what is there, and in pieces that are cut and packed.
		want := bytes.Clone(body)
		for _, at := range []int{3, 64<<10 - 5, 100_001} {
			patch := marked(secret, 30_011)
			if at == 3 {
				patch = patch[:11]
			}
			copy(want[at:], patch)
			if _, _, err := n.Write(ctx, made["put"], int64(at), bytes.NewReader(patch), replication.WriteOptions{Size: int64(len(patch))}); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := n.Punch(ctx, made["put"], 70_003, 1001, false); err != nil {
			t.Fatal(err)
		}
		clear(want[70_003:71_004])
		if got := ReadInode(t, n, made["put"]); !bytes.Equal(got, want) {
			t.Error("what was written in place reads otherwise")
		}
		if err := n.Parts.Content.CompactFile(ctx, made["put"]); err != nil {
			t.Fatal(err)
		}
		if got := ReadInode(t, n, made["put"]); !bytes.Equal(got, want) {
			t.Error("packed pieces read otherwise")
		}
		CheckAtRest(t, n)
	})
}

// TestEncryptionOnDisk looks for what was written on the disks, where an object of another bucket is found.
func TestEncryptionOnDisk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, cfg, _ := EncryptedNode(t)
		ctx := t.Context()
		const secret, open = "nobody may find this on a disk", "anybody may find this on a disk"
		body := marked(secret, 200_000)
		writers(t, n, "safe", body)
		for bucket, text := range map[string]string{"safe": secret, "box": open} {
			for key, size := range map[string]int{"small": 3000, "large": 100_000} {
				if _, err := n.Put(ctx, bucket, key, bytes.NewReader(marked(text, size)), replication.PutOptions{Size: int64(size)}); err != nil {
					t.Fatal(err)
				}
			}
		}
		if _, err := n.Put(ctx, "box", "asked", bytes.NewReader(body), replication.PutOptions{Size: -1, Encryption: &replication.Encryption{}}); err != nil {
			t.Fatal(err)
		}
		if _, err := n.Put(ctx, "box", "customer", bytes.NewReader(body), replication.PutOptions{Size: -1, Encryption: &replication.Encryption{Key: bytes.Repeat([]byte("k"), sse.KeySize)}}); err != nil {
			t.Fatal(err)
		}
		dirs := append([]string{cfg.MetadataPath}, cfg.StoragePaths...)
		WaitFor(t, "what is not encrypted on each disk", func() bool { return onDisk(t, open, cfg.StoragePaths...) && onDisk(t, open, cfg.MetadataPath) })
		if onDisk(t, secret, dirs...) {
			t.Error("plain bytes of an encrypted object are on the disk")
		}
		if l, err := datadir.ReadIdentity(cfg.FS, cfg.MetadataPath); err != nil || l.Version < 3 {
			t.Errorf("the store's format lets programs open it that would take ciphertext for content: %+v, %v", l, err)
		}
		CheckAtRest(t, n)
	})
}

// TestEncryptedCopies: what is encrypted is shared, what is not is encrypted on its way into a bucket that wants that.
func TestEncryptedCopies(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _, _ := EncryptedNode(t)
		ctx := t.Context()
		body := RandomBytes(3, 200_003)
		for _, key := range []string{"a", "b"} {
			if _, err := n.Put(ctx, "box", key, bytes.NewReader(body), replication.PutOptions{Size: -1, ETag: "tag"}); err != nil {
				t.Fatal(err)
			}
		}
		for _, c := range []struct{ from, key, to, newKey, ciphers string }{
			{"box", "a", "box", "plain", "-"}, {"box", "a", "safe", "in", "one"}, {"safe", "in", "safe", "twice", "one"}, {"safe", "in", "box", "out", "one"},
		} {
			o, err := n.Copy(ctx, c.from, c.key, c.to, c.newKey, replication.CopyOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if got := CiphersOf(t, n, o.Inode.ID); got != c.ciphers || o.Inode.ETagValue != "tag" || (o.Inode.SSE != nil) != (got == "one") {
				t.Errorf("%+v is encrypted with %q and has the tag %s", c, got, o.Inode.ETagValue)
			}
			if !bytes.Equal(ReadInode(t, n, o.Inode.ID), body) {
				t.Errorf("%+v is not its source", c)
			}
		}
		// A range of a plain file, as copy_file_range asks for it.
		from, err := n.Stat(ctx, "box", "b")
		if err != nil {
			t.Fatal(err)
		}
		dst := mustCreate(t, n, "safe", "range")
		for done := int64(0); done < 150_000; {
			_, got, err := n.CopyRange(ctx, from.Inode.ID, 7+done, dst, done, 150_000-done)
			if err != nil || got == 0 {
				t.Fatal(got, err)
			}
			done += got
		}
		if !bytes.Equal(ReadInode(t, n, dst), body[7:150_007]) || CiphersOf(t, n, dst) != "one" {
			t.Errorf("a copied range is encrypted with %q", CiphersOf(t, n, dst))
		}
		CheckAtRest(t, n)
	})
}

// TestMasterKeysRotate: a new key counts for what is written from then on; what has lost its key is told by its name, and never read.
func TestMasterKeysRotate(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, cfg, one := EncryptedNode(t)
		ctx := t.Context()
		body := RandomBytes(4, 150_000)
		put := func(key string) replication.Object {
			o, err := n.Put(ctx, "safe", key, bytes.NewReader(body), replication.PutOptions{Size: -1})
			if err != nil {
				t.Fatal(err)
			}
			return o
		}
		old, two := put("old"), KeyLine("two")
		MasterKeys(t, cfg.EncryptionKeyFile, "# rotated", two, one, "")
		WaitFor(t, "the new key", func() bool { return CiphersOf(t, n, put("new").Inode.ID) == "two" })
		if !bytes.Equal(ReadInode(t, n, old.Inode.ID), body) {
			t.Error("what was written before the rotation reads otherwise")
		}
		again, err := n.Copy(ctx, "safe", "old", "safe", "old", replication.CopyOptions{Encryption: &replication.Encryption{}, Reencrypt: true})
		if err != nil || CiphersOf(t, n, again.Inode.ID) != "two" || !bytes.Equal(ReadInode(t, n, again.Inode.ID), body) {
			t.Errorf("a copy with the current key has %q: %v", CiphersOf(t, n, again.Inode.ID), err)
		}

		read := func() error {
			var b bytes.Buffer
			r, err := n.OpenInode(ctx, again.Inode.ID)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			err = r.WriteRange(ctx, &b, 0, int64(len(body)))
			if err != nil && b.Len() > 0 {
				t.Error("ciphertext was handed out")
			}
			return err
		}
		for what, lines := range map[string][]string{"without": {one}, "with another": {KeyLine("two"), one}} {
			if err := n.Close(); err != nil { // a node that runs forgets no key
				t.Fatal(err)
			}
			MasterKeys(t, cfg.EncryptionKeyFile, append(lines, "#"+what)...)
			n = OpenNode(t, cfg)
			WaitFor(t, "an error "+what+" key", func() bool {
				err := read()
				return object.IsKind(err, object.KindPermission) && strings.Contains(err.Error(), "two") && strings.Contains(err.Error(), "--encryption-key-file")
			})
		}
		// Its ciphertext can be put into other chunks all the same.
		if _, err := n.SetScheme(ctx, "safe", MustScheme(t, "replicated:2")); err != nil {
			t.Fatal(err)
		}
		AwaitRewrite(t, n, "safe")
		if !OnlyScheme(t, n, again.Inode.ID, MustScheme(t, "replicated:2")) {
			t.Errorf("it is kept as %v", SchemesIn(t, n, again.Inode.ID))
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		MasterKeys(t, cfg.EncryptionKeyFile, two, one)
		n = OpenNode(t, cfg)
		WaitFor(t, "the right keys", func() bool { return read() == nil })
		if !bytes.Equal(ReadInode(t, n, again.Inode.ID), body) {
			t.Error("rewritten ciphertext reads otherwise")
		}
	})
}

// TestWithoutMasterKeys: a request for encryption says what to do, and the store is none that older programs refuse.
func TestWithoutMasterKeys(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		_, err := n.Put(ctx, "box", "a", strings.NewReader("a"), replication.PutOptions{Size: 1, Encryption: &replication.Encryption{}})
		assert.Kind(t, err, object.KindNotSupported)
		if !strings.Contains(err.Error(), "--encryption-key-file") {
			t.Error(err)
		}
		assert.Kind(t, n.SetEncryption(ctx, "box", true), object.KindNotSupported)
		if encrypted := n.Parts.Cluster.State().Encrypted; len(encrypted) > 0 {
			t.Fatal(encrypted)
		}
		cfg := NewConfig(t)
		cfg.EncryptionKeyFile = filepath.Join(t.TempDir(), "none")
		if _, err := Open(context.Background(), cfg); err == nil || !strings.Contains(err.Error(), "--encryption-key-file") {
			t.Error("it starts without the keys that it was to have:", err)
		}
	})
}

// TestCustomerKeys: what a client keeps the key of opens with that key alone, and no other door changes it.
func TestCustomerKeys(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _, _ := EncryptedNode(t)
		ctx := t.Context()
		key, other := bytes.Repeat([]byte("k"), sse.KeySize), bytes.Repeat([]byte("o"), sse.KeySize)
		with := func(key []byte) func(*object.Inode) ([]byte, error) {
			return func(*object.Inode) ([]byte, error) { return key, nil }
		}
		for name, size := range map[string]int{"small": 100, "large": 200_003} {
			body := RandomBytes(5, size)
			o, err := n.Put(ctx, "box", name, bytes.NewReader(body), replication.PutOptions{Size: int64(size), Encryption: &replication.Encryption{Key: key}})
			if err != nil {
				t.Fatal(err)
			}
			if o.Inode.SHA256 != nil {
				t.Error("the hash of the plain bytes is kept: whoever has it can tell what they are")
			}
			r, err := n.OpenObject(ctx, "box", name)
			if err != nil {
				t.Fatal(err)
			}
			var b bytes.Buffer
			assert.Kind(t, r.WriteRange(ctx, &b, 0, int64(size)), object.KindPermission)
			assert.Kind(t, r.Unlock(other), object.KindPermission)
			if b.Len() > 0 {
				t.Error("ciphertext was handed out")
			}
			if err := r.Unlock(key); err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(ReadAll(t, r), body) {
				t.Error("it is not what was written")
			}
			r.Close()

			ino, size := o.Inode.ID, int64(0)
			_, _, err = n.Write(ctx, ino, 0, strings.NewReader("x"), replication.WriteOptions{Size: 1})
			assert.Kind(t, err, object.KindPermission)
			_, err = n.SetAttr(ctx, ino, replication.SetAttr{Size: &size})
			assert.Kind(t, err, object.KindPermission)
			_, err = n.Punch(ctx, ino, 0, 10, false)
			assert.Kind(t, err, object.KindPermission)
			_, _, err = n.CopyRange(ctx, ino, 0, mustCreate(t, n, "box", name+".copy"), 0, 10)
			assert.Kind(t, err, object.KindPermission)
			_, err = n.Copy(ctx, "box", name, "box", "copy", replication.CopyOptions{})
			assert.Kind(t, err, object.KindPermission)
			_, err = n.Copy(ctx, "box", name, "box", "copy", replication.CopyOptions{Unlock: with(other)})
			assert.Kind(t, err, object.KindPermission)
			c, err := n.Copy(ctx, "box", name, "safe", "copy", replication.CopyOptions{Unlock: with(key)})
			if err != nil || CiphersOf(t, n, c.Inode.ID) != "one" || !bytes.Equal(ReadInode(t, n, c.Inode.ID), body) {
				t.Error("a copy is not its source", err)
			}
			if err := n.Parts.Content.CompactFile(ctx, ino); err != nil {
				t.Error(err)
			}
		}
	})
}

// TestEncryptionOnThreeNodes: nothing is encrypted while a node answers that could not read it. Once a node says that a bucket is
// encrypted, nobody writes plain bytes into it. A node that was not given the keys says so, and neither takes nor gives anything.
func TestEncryptionOnThreeNodes(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		keys := filepath.Join(t.TempDir(), "keys")
		MasterKeys(t, keys, KeyLine("one"))
		nodes := Members(t, 3, func(i int, cfg *Config) {
			if i < 2 {
				cfg.EncryptionKeyFile = keys
			}
		})
		ctx, body := t.Context(), RandomBytes(6, 100_000)
		bucket := func(i int) string { return "box" + strings.Repeat("x", i) }
		for i := range 4 {
			if _, err := nodes[i%3].CreateBucket(ctx, bucket(i), ""); err != nil {
				t.Fatal(err)
			}
		}
		err := nodes[0].SetEncryption(ctx, "box", true)
		if assert.Kind(t, err, object.KindConflict); !strings.Contains(err.Error(), "node n3") {
			t.Error(err)
		}
		_, err = nodes[0].Put(ctx, "box", "k", bytes.NewReader(body), replication.PutOptions{Size: -1, Encryption: &replication.Encryption{}})
		assert.Kind(t, err, object.KindConflict)
		AwaitReplicas(t, nodes[0], 3, 3)
		if err := nodes[2].Close(); err != nil {
			t.Fatal(err)
		}
		for i := range 4 {
			if err := nodes[i%2].SetEncryption(ctx, bucket(i), true); err != nil {
				t.Fatal(err)
			}
		}
		nodes[2] = OpenMember(t, nodes[2].Config)
		for i := range 4 {
			bucket := bucket(i)
			_, err := nodes[2].Put(ctx, bucket, "k", bytes.NewReader(body), replication.PutOptions{Size: -1})
			assert.Kind(t, err, object.KindNotSupported)
			o, err := nodes[(i+1)%2].Put(ctx, bucket, "k", bytes.NewReader(body), replication.PutOptions{Size: -1})
			if err != nil {
				t.Fatal(err)
			}
			if got := CiphersOf(t, nodes[0], o.Inode.ID); got != "one" || !bytes.Equal(ReadInode(t, nodes[i%2], o.Inode.ID), body) {
				t.Errorf("%s: encrypted with %q", bucket, got)
			}
			r, err := nodes[2].OpenObject(ctx, bucket, "k")
			if err != nil {
				t.Fatal(err)
			}
			var b bytes.Buffer
			err = r.WriteRange(ctx, &b, 0, int64(len(body)))
			if r.Close(); b.Len() > 0 || err == nil || !strings.Contains(err.Error(), "the key one") {
				t.Errorf("%d bytes without the key: %v", b.Len(), err)
			}
		}
	})
}

// TestDigestOfEncrypted: what is told of an encrypted object is the SHA-256 of its content, never of its ciphertext, however its end comes.
func TestDigestOfEncrypted(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, cfg, _ := EncryptedNode(t)
		for _, size := range []int64{64 << 10, 100_000, cfg.ChunkSize, 2 * cfg.ChunkSize} {
			b := RandomBytes(3, int(size))
			sum := sha256.Sum256(b)
			for _, told := range [][]byte{nil, sum[:]} {
				body := replication.Unsummed(iotest.DataErrReader(io.MultiReader(bytes.NewReader(b))), func() []byte { return told })
				for what, r := range map[string]io.Reader{"with the last bytes": body, "behind them": replication.Unsummed(io.MultiReader(bytes.NewReader(b)), func() []byte { return told })} {
					o, err := n.Put(t.Context(), "safe", "k", r, replication.PutOptions{Size: size})
					if err != nil {
						t.Fatal(err)
					}
					if got := o.Inode.SHA256; len(got) > 0 && !bytes.Equal(got, sum[:]) || len(got) == 0 && told != nil {
						t.Errorf("%d bytes, their end %s, the sum told: %v: the SHA-256 is %x", size, what, told != nil, got)
					}
				}
			}
		}
	})
}

// TestCopyOverItselfLosesNoWrite: an object is copied over itself to be encrypted, and changed while that reads it.
func TestCopyOverItselfLosesNoWrite(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _, _ := EncryptedNode(t)
		ctx := t.Context()
		MustPut(t, n, "k", RandomBytes(5, 300_000))
		o := replication.CopyOptions{Encryption: &replication.Encryption{}}
		changed := false
		o.Seal = func(*object.Inode) { // the source is open
			if !changed {
				changed = true
				MustPut(t, n, "k", []byte("newer"))
			}
		}
		_, err := n.Copy(ctx, "box", "k", "box", "k", o)
		assert.Kind(t, err, object.KindConflict)
		if got := MustGet(t, n, "k"); string(got) != "newer" {
			t.Fatalf("%d bytes are there", len(got))
		}
		if _, err = n.Copy(ctx, "box", "k", "box", "k", o); err != nil || string(MustGet(t, n, "k")) != "newer" {
			t.Error(err)
		}
	})
}

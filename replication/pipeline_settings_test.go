package replication

import (
	"bytes"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/webhooks"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/sse"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestMountRetentionLocksWhatBecomesNoncurrent(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		ctx := t.Context()
		assert.Kind(t, n.SetMountRetention(ctx, "box", true), object.KindInvalid)
		must(t, errors.Join(n.SetLocks(ctx, "box", Retention{Mode: object.Governance, Days: 1}), n.SetMountRetention(ctx, "box", true)))
		for _, c := range versionedChanges {
			p := arrange(t, n, how, c.name)
			key := p.prefix + "f"
			id := currentVersion(t, n, key)
			_, err := n.DeleteVersion(ctx, "box", key, id)
			assert.Kind(t, err, object.KindPermission)
			if c.name == "patch" { // an earlier open has left a copy with that ID
				must(t, n.Snap(ctx, p.f, p.dir, "f"))
			}
			time.Sleep(time.Second)
			until := time.Now().AddDate(0, 0, 1).UnixNano()
			must(t, c.do(ctx, p))
			_, err = n.DeleteVersion(ctx, "box", key, id)
			assert.Kind(t, err, object.KindPermission)
			p.want(c.after)
			saved, err := n.StatVersion(ctx, "box", key, id)
			if must(t, err); !saved.Inode.Retain.Holds(until-1, false) {
				t.Errorf("after a %s the version has %+v", c.name, saved.Inode.Retain)
			}
		}
	})
}

// useMountRetention removes a file that is still written, and one that is under a legal hold.
func useMountRetention(t *testing.T, n *Node) {
	ctx := t.Context()
	b, err := n.CreateBucket(ctx, "retained", "me")
	must(t, errors.Join(err, n.SetVersioning(ctx, b.Name, true), n.SetLocks(ctx, b.Name, Retention{Mode: object.Compliance, Days: 1}),
		n.SetMountRetention(ctx, b.Name, true)))
	written, held := newFile(t, n, b.Root, "written", "1"), newFile(t, n, b.Root, "held", "2")
	open, err := n.OpenInode(ctx, written.ID)
	must(t, err)
	defer open.Close()
	must(t, arrangement{n: n, f: written.ID}.write(WithToken(ctx, newToken()), 0, "3"))
	written = attrOf(t, n, written.ID)
	must(t, errors.Join(n.RelockVersion(ctx, b.Name, "held", n.VersionOf(ctx, b.Name, held), nil, new(true)),
		n.Unlink(ctx, b.Root, "written"), n.Unlink(ctx, b.Root, "held"),
		n.Relock(ctx, held.ID, nil, new(false))))
	writeAt(t, n, written.ID, 0, []byte("late"))
	for key, file := range map[string]*object.Inode{"written": written, "held": held} {
		_, err = n.DeleteVersion(ctx, b.Name, key, n.VersionOf(ctx, b.Name, file))
		assert.Kind(t, err, object.KindPermission)
	}
}

func configWithKey(t *testing.T) Config {
	cfg := testConfig(t)
	cfg.EncryptionKeyFile = filepath.Join(t.TempDir(), "keys")
	masterKeys(t, cfg.EncryptionKeyFile, sse.NewKey(time.Now()))
	return cfg
}

// useEncryptedArrivals brings files into an encrypted bucket in each way.
func useEncryptedArrivals(t *testing.T, n *Node) {
	ctx := t.Context()
	open, err := n.CreateBucket(ctx, "open", "me")
	must(t, err)
	safe, err := n.CreateBucket(ctx, "safe", "me")
	must(t, err)
	newFile(t, n, safe.Root, "exchanged", "from before")
	must(t, n.SetEncryption(ctx, "safe", true))
	files := map[string][]byte{"renamed": []byte("inline"), "linked": randomBytes(1, 70_000), "exchanged": nil, "tree/sub/f": []byte("deep")}
	before := map[string]*object.Inode{}
	for key, data := range files {
		o, err := n.Put(ctx, "open", key, bytes.NewReader(data), PutOptions{Size: int64(len(data))})
		must(t, err)
		before[key] = o.Inode
	}
	for _, name := range []string{"renamed", "tree"} {
		assert.Kind(t, n.Rename(ctx, open.Root, name, safe.Root, name, RenameFlags{}), object.KindCrossDevice)
	}
	_, err = n.Link(ctx, before["linked"].ID, safe.Root, "linked")
	assert.Kind(t, err, object.KindCrossDevice)
	must(t, errors.Join(n.RenameObject(ctx, "open", "renamed", "safe", "renamed", RenameFlags{}), n.LinkObject(ctx, "open", "linked", "safe", "linked"),
		n.RenameObject(ctx, "safe", "exchanged", "open", "exchanged", RenameFlags{Exchange: true}),
		n.RenameObject(ctx, "open", "tree/sub/f", "safe", "tree/sub/f", RenameFlags{})))
	cipher, err := n.content.ClusterCipher()
	must(t, err)
	for key, data := range files {
		r, err := n.OpenObject(ctx, "safe", key)
		must(t, err)
		encrypted, err := content.IsUnder(ctx, r, cipher)
		if must(t, err); !encrypted || r.Inode().SSE == nil || !bytes.Equal(readAll(t, r), data) ||
			r.Inode().ETag() != before[key].ETag() || r.Inode().Mtime != before[key].Mtime {
			t.Errorf("%s is %+v; encrypted: %t", key, r.Inode(), encrypted)
		}
		r.Close()
	}
}

// useLinkEvents gives a new file further names before its event is due, and removes the last of them.
func useLinkEvents(t *testing.T, n *Node) {
	ctx, r := t.Context(), newReceiver(t)
	b, err := n.CreateBucket(ctx, "hooked", "me")
	must(t, err)
	here, there := dirIn(t, n, b.Root, "here", 1), dirIn(t, n, b.Root, "there", 2)
	r.tell(t, n, b.Name, func(h *Webhook) { h.Events = []string{webhooks.EventPut} })
	file := newFile(t, n, here, "f", "1").ID
	for _, name := range []string{"g", "removed"} {
		_, err = n.Link(ctx, file, there, name)
		must(t, err)
	}
	must(t, n.Unlink(ctx, there, "removed"))
	r.wait(t, "ObjectCreated:Put here/f 1", "ObjectCreated:Put there/g 1")
	writeAt(t, n, file, 1, []byte("2"))
	r.wait(t, "ObjectCreated:Put here/f 2", "ObjectCreated:Put there/g 2")
}

func TestSettingsCoverEveryWayToAName(t *testing.T) {
	for name, use := range map[string]func(*testing.T, *Node){"retention": useMountRetention, "encryption": useEncryptedArrivals, "events": useLinkEvents,
		"purges": usePurges} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n := openNode(t, configWithKey(t))
				use(t, n)
				checkWholeAtRest(t, n)
			})
		})
	}
}

func TestMountRetentionCannotBeWeakened(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		p, ctx := arrange(t, n, how, "d"), t.Context()
		plain, err := n.CreateBucket(ctx, "plain", "me")
		must(t, err)
		dirIn(t, n, plain.Root, "dir", p.f.Partition())
		must(t, errors.Join(n.LinkObject(ctx, "box", "d/f", "plain", "dir/f"), n.SetLocks(ctx, "box", Retention{Mode: object.Governance, Days: 1}),
			n.SetMountRetention(ctx, "box", true)))
		assert.Kind(t, n.LinkObject(ctx, "box", "d/g", "plain", "g"), object.KindCrossDevice)
		assert.Kind(t, n.Rename(ctx, p.dir, "g", plain.Root, "dir", RenameFlags{Exchange: true}), object.KindCrossDevice)

		id, own := currentVersion(t, n, "d/f"), object.Retention{Mode: object.Compliance, Until: time.Now().AddDate(10, 0, 0).UnixNano()}
		beforeEntry(n, changesName, func() { must(t, n.Relock(ctx, p.f, &own, nil)) })
		must(t, errors.Join(n.Unlink(ctx, p.dir, "f"), n.Delete(ctx, "plain", "dir/f", Conditions{})))
		saved, err := n.StatVersion(ctx, "box", "d/f", id)
		if must(t, err); *saved.Inode.Retain != own {
			t.Errorf("the version has %+v", saved.Inode.Retain)
		}
	})
}

func TestRetainedVersionsGoOnSharingBytes(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		p, ctx := arrange(t, n, how, "d"), t.Context()
		must(t, errors.Join(n.SetLocks(ctx, "box", Retention{Mode: object.Governance, Days: 1}), n.SetMountRetention(ctx, "box", true),
			n.Snap(ctx, p.f, p.dir, "f")))
		writeAt(t, n, p.f, 1, []byte("+"))
		before := used(t, n, "box").Bytes
		if must(t, n.Unlink(ctx, p.dir, "f")); used(t, n, "box").Bytes != before {
			t.Errorf("the removal has changed the usage from %d to %+v", before, used(t, n, "box"))
		}
	})
}

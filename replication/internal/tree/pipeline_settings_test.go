package tree_test

import (
	"errors"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestMountRetentionLocksWhatBecomesNoncurrent(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		ctx := t.Context()
		assert.Kind(t, n.SetMountRetention(ctx, "box", true), object.KindInvalid)
		Must(t, errors.Join(n.SetLocks(ctx, "box", replication.Retention{Mode: object.Governance, Days: 1}), n.SetMountRetention(ctx, "box", true)))
		for _, c := range VersionedChanges {
			p := Arrange(t, n, how, c.Name)
			key := p.Prefix + "f"
			id := currentVersion(t, n, key)
			_, err := n.DeleteVersion(ctx, "box", key, id)
			assert.Kind(t, err, object.KindPermission)
			if c.Name == "patch" { // an earlier open has left a copy with that ID
				Must(t, n.Snap(ctx, p.F, p.Dir, "f"))
			}
			time.Sleep(time.Second)
			until := time.Now().AddDate(0, 0, 1).UnixNano()
			Must(t, c.Do(ctx, p))
			_, err = n.DeleteVersion(ctx, "box", key, id)
			assert.Kind(t, err, object.KindPermission)
			p.Want(c.After)
			saved, err := n.StatVersion(ctx, "box", key, id)
			if Must(t, err); !saved.Inode.Retain.Holds(until-1, false) {
				t.Errorf("after a %s the version has %+v", c.Name, saved.Inode.Retain)
			}
		}
	})
}

func TestSettingsCoverEveryWayToAName(t *testing.T) {
	for name, use := range map[string]func(*testing.T, *Node){"retention": UseMountRetention, "encryption": UseEncryptedArrivals, "events": UseLinkEvents,
		"purges": UsePurges} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n := OpenNode(t, ConfigWithKey(t))
				use(t, n)
				CheckWholeAtRest(t, n)
			})
		})
	}
}

func TestMountRetentionCannotBeWeakened(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		p, ctx := Arrange(t, n, how, "d"), t.Context()
		plain, err := n.CreateBucket(ctx, "plain", "me")
		Must(t, err)
		DirIn(t, n, plain.Root, "dir", p.F.Partition())
		Must(t, errors.Join(n.LinkObject(ctx, "box", "d/f", "plain", "dir/f"), n.SetLocks(ctx, "box", replication.Retention{Mode: object.Governance, Days: 1}),
			n.SetMountRetention(ctx, "box", true)))
		assert.Kind(t, n.LinkObject(ctx, "box", "d/g", "plain", "g"), object.KindCrossDevice)
		assert.Kind(t, n.Rename(ctx, p.Dir, "g", plain.Root, "dir", replication.RenameFlags{Exchange: true}), object.KindCrossDevice)

		id, own := currentVersion(t, n, "d/f"), object.Retention{Mode: object.Compliance, Until: time.Now().AddDate(10, 0, 0).UnixNano()}
		BeforeEntry(n, ChangesName, func() { Must(t, n.Relock(ctx, p.F, &own, nil)) })
		Must(t, errors.Join(n.Unlink(ctx, p.Dir, "f"), n.Delete(ctx, "plain", "dir/f", replication.Conditions{})))
		saved, err := n.StatVersion(ctx, "box", "d/f", id)
		if Must(t, err); *saved.Inode.Retain != own {
			t.Errorf("the version has %+v", saved.Inode.Retain)
		}
	})
}

func TestRetainedVersionsGoOnSharingBytes(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		p, ctx := Arrange(t, n, how, "d"), t.Context()
		Must(t, errors.Join(n.SetLocks(ctx, "box", replication.Retention{Mode: object.Governance, Days: 1}), n.SetMountRetention(ctx, "box", true),
			n.Snap(ctx, p.F, p.Dir, "f")))
		WriteAt(t, n, p.F, 1, []byte("+"))
		before := UsageOf(t, n, "box").Bytes
		if Must(t, n.Unlink(ctx, p.Dir, "f")); UsageOf(t, n, "box").Bytes != before {
			t.Errorf("the removal has changed the usage from %d to %+v", before, UsageOf(t, n, "box"))
		}
	})
}

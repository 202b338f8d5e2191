package tree_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func retainMounts(t *testing.T, n *Node) {
	Must(t, errors.Join(n.SetLocks(t.Context(), "box", replication.Retention{Mode: object.Governance, Days: 1}), n.SetMountRetention(t.Context(), "box", true)))
}

func TestMountRetentionCoversWritesWithoutAnOpen(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		retainMounts(t, n)
		for name, overwrite := range Overwrites {
			p, one, other := Arrange(t, n, how, name), ClientSession(t), ClientSession(t)
			id := currentVersion(t, n, name+"/f")
			Must(t, errors.Join(overwrite(one(), p), p.Write(one(), 0, "y"), p.Write(other(), 1, "+")))
			p.Want("f y+, " + Arranged)
			Must(t, p.Write(other(), 0, "z"))
			p.Want("f z+, f y+, " + Arranged)
			_, err := n.DeleteVersion(t.Context(), "box", name+"/f", id)
			assert.Kind(t, err, object.KindPermission)
		}
	})
}

// A lock of the file's own takes the place of the default.
func TestMountRetentionYieldsToNoWeakerLock(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		ctx, bypassing := t.Context(), replication.WithBypass(t.Context())
		lock := func(mode object.RetentionMode, d time.Duration) *object.Retention {
			return &object.Retention{Mode: mode, Until: time.Now().Add(d).UnixNano()}
		}
		const day = 24 * time.Hour
		governed, p := Arrange(t, n, how, "governed"), Arrange(t, n, how, "d")
		retainMounts(t, n)
		assert.Kind(t, n.Relock(ctx, governed.F, lock(object.Governance, time.Second), nil), object.KindPermission)
		Must(t, n.Relock(bypassing, governed.F, lock(object.Governance, time.Second), nil))

		Must(t, n.SetLocks(ctx, "box", replication.Retention{Mode: object.Compliance, Days: 1}))
		id := currentVersion(t, n, "d/f")
		for _, weaker := range []*object.Retention{lock(object.Governance, 1000*day), lock(object.Compliance, time.Second)} {
			assert.Kind(t, n.Relock(bypassing, p.F, weaker, nil), object.KindPermission)
			assert.Kind(t, n.RelockVersion(bypassing, "box", "d/f", id, weaker, nil), object.KindPermission)
		}
		Must(t, n.RelockVersion(ctx, "box", "d/f", id, lock(object.Compliance, day), nil))
	})
}

func TestMountRetentionCoversEarlierLinks(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		p, ctx, mount := Arrange(t, n, how, "d"), t.Context(), ClientSession(t)
		plain, err := n.CreateBucket(ctx, "plain", "me")
		Must(t, errors.Join(err, n.LinkObject(ctx, "box", "d/f", "plain", "f")))
		retainMounts(t, n)
		for _, data := range []string{"1", "2"} {
			Must(t, errors.Join(n.Snap(ctx, p.F, plain.Root, "f"), p.Write(mount(), 0, data)))
		}
		Must(t, p.Write(replication.UnderKey(mount(), "plain", "f"), 0, "3"))
		p.Want("f 3, f 2, f 1, " + Arranged)
	})
}

func TestLockStaysWithItsVersion(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		ctx := t.Context()
		Must(t, n.SetLocks(ctx, "box", replication.Retention{}))
		for _, c := range VersionedChanges {
			for first := range 2 {
				p := Arrange(t, n, how, fmt.Sprint(c.Name, first))
				key := p.Prefix + "f"
				id := currentVersion(t, n, key)
				pair := []func(){func() { Must(t, n.RelockVersion(ctx, "box", key, id, nil, new(true))) }, func() { _ = c.Do(ctx, p) }}
				BeforeEntry(n, func(c *namespace.Command) bool { return ChangesName(c) || c.SetAttr != nil }, pair[1-first])
				pair[first]()
				page, err := n.Versions(ctx, "box", replication.VersionOptions{Prefix: p.Prefix})
				Must(t, err)
				locked := slices.DeleteFunc(page.Versions, func(v replication.Version) bool { return v.Inode.Retain == nil })
				if len(locked) != 1 || locked[0].Key != key || locked[0].ID != id {
					t.Errorf("locking %s of %s has locked %+v", id, key, locked)
				}
			}
		}
	})
}

func TestMountRetentionCoversAFileThatAwaitsItsLabel(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		retainMounts(t, n)
		_, err := n.CreateBucket(ctx, "open", "me")
		Must(t, err)
		p, written := Arrangement{T: t, Node: n, Prefix: "d/", F: PutUnencrypted(t, n, "d/f")}, make(chan struct{})
		BeforeEntry(n, func(c *namespace.Command) bool { return c.Labels != nil && c.Labels.Step != nil }, func() { <-written })
		defer close(written)
		Must(t, errors.Join(n.RenameObject(ctx, "open", "d/", "box", "d/", replication.RenameFlags{}), p.Write(ctx, 0, "x")))
		p.Want("f xlain, f plain")
	})
}

func TestMountRetentionKeepsAWriteThatOvertakesAnother(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		retainMounts(t, n)
		for name, overwrite := range Overwrites {
			p, slow, quick := Arrange(t, n, how, name), ClientSession(t), ClientSession(t)
			BeforeEntry(n, func(c *namespace.Command) bool {
				return c.Splice != nil && c.Splice.Inode == p.F || c.Publish != nil || c.SetAttr != nil && c.SetAttr.Size != nil
			}, func() { Must(t, p.Write(quick(), 0, "q")) })
			Must(t, overwrite(slow(), p))
			p.Want("f x, f q, " + Arranged)
		}
	})
}

func TestMountRetentionCoversMetadataThatComesWithGrowth(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		retainMounts(t, n)
		resized, appended := Arrange(t, n, how, "resized"), Arrange(t, n, how, "appended")
		_, err := n.SetAttr(t.Context(), resized.F, replication.SetAttr{Size: new(int64(1)), ContentType: new("a/b")})
		Must(t, err)
		resized.Want("f f, " + Arranged)
		_, _, err = n.Write(t.Context(), appended.F, 0, strings.NewReader("+"), replication.WriteOptions{Size: 1, Append: true, Attr: replication.SetAttr{ContentType: new("a/b")}})
		Must(t, err)
		appended.Want("f f+, " + Arranged)
	})
}

func TestSteadyWriterYieldsToAChangeWhoseVersionIsSaved(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		retainMounts(t, n)
		for name, o := range map[string]replication.WriteOptions{"appends": {Size: 1, Append: true}, "overwrites": {Size: 1}} {
			p, steady := Arrange(t, n, how, name), ClientSession(t)
			WatchEntries(n, func(_ *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
				time.Sleep(5 * time.Millisecond)
				return propose()
			})
			var writer errgroup.Group
			var stop atomic.Bool
			writer.Go(func() (err error) {
				for err == nil && !stop.Load() {
					_, _, err = n.Write(steady(), p.F, 0, strings.NewReader("+"), o)
				}
				return err
			})
			time.Sleep(102 * time.Millisecond)
			err := p.Write(ClientSession(t)(), 0, "x")
			stop.Store(true)
			Must(t, errors.Join(err, writer.Wait()))
			// Each change of the writer saves one.
			if added := strings.Count(p.History(), ",") - strings.Count(Arranged, ","); added > 3 {
				t.Errorf("one write among %s has added %d versions", name, added)
			}
		}
	})
}

func TestWriterStopsYieldingToAChangeThatNeverComes(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		retainMounts(t, n)
		p := Arrange(t, n, how, "d")
		WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
			if c.Splice != nil && c.Splice.Offset == 0 {
				return nil, object.Errorf(object.KindNoSpace, "the disk is full")
			}
			return propose()
		})
		assert.Kind(t, p.Write(ClientSession(t)(), 0, "x"), object.KindNoSpace)
		for i, limit := range []time.Duration{2 * time.Second, 100 * time.Millisecond} {
			start := time.Now()
			if Must(t, p.Write(t.Context(), int64(1+i), "+")); time.Since(start) > limit {
				t.Errorf("write %d took %v", i, time.Since(start))
			}
		}
	})
}

func TestRefusedConditionLeavesNoRetainedVersion(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		retainMounts(t, n)
		p := Arrange(t, n, how, "d")
		_, _, err := n.Write(t.Context(), p.F, 0, strings.NewReader("x"), replication.WriteOptions{Size: 1, Cond: replication.Conditions{Version: 1}})
		assert.Kind(t, err, object.KindPrecondition)
		Must(t, p.Write(t.Context(), 1, "+"))
		p.Want("f f+" + strings.TrimPrefix(Arranged, "f f"))
	})
}

func TestMountRetentionKeepsTheMetadataOfAnotherSession(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		retainMounts(t, n)
		p, one, other := Arrange(t, n, how, "d"), ClientSession(t), ClientSession(t)
		describe := func(ctx context.Context, contentType string) {
			_, err := n.SetAttr(ctx, p.F, replication.SetAttr{ContentType: &contentType})
			Must(t, err)
		}
		Must(t, p.Write(one(), 0, "x"))
		describe(other(), "a/1")
		describe(one(), "a/2")
		p.Want("f x, f x, f x, " + Arranged)

		BeforeEntry(n, func(c *namespace.Command) bool { return c.SetAttr != nil && c.SetAttr.ContentType != nil },
			func() { describe(ClientSession(t)(), "a/3") })
		describe(other(), "a/4")
		p.Want("f x, f x, f x, f x, f x, " + Arranged)
	})
}

func TestOneRangeCanBePunchedUnderMountRetention(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		retainMounts(t, n)
		p := Arrange(t, n, how, "d")
		_, _, err := n.PunchRanges(t.Context(), p.F, []replication.Range{{Length: 1}})
		Must(t, err)
		p.Want("f \x00, " + Arranged)
	})
}

func TestRetainedFileIsWritableAfterItsRenameLostItsCoordinator(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		retainMounts(t, n)
		p := Arrange(t, n, "file apart", "d")
		WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
			if c.SetAttr != nil && c.SetAttr.Renamed {
				return nil, errors.New("the node has died")
			}
			return propose()
		})
		Must(t, n.Rename(t.Context(), p.Dir, "f", p.Dir, "h", replication.RenameFlags{}))
		Must(t, p.Write(t.Context(), 0, "x"))
		if got := p.History(); !strings.HasSuffix(got, "h x, h f") {
			t.Errorf("the versions are %s", got)
		}
	})
}

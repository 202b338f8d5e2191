package replication

import (
	"cmp"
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
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func retainMounts(t *testing.T, n *Node) {
	must(t, errors.Join(n.SetLocks(t.Context(), "box", Retention{Mode: object.Governance, Days: 1}), n.SetMountRetention(t.Context(), "box", true)))
}

// clientSession returns the contexts of one client's changes.
func clientSession(t *testing.T) func() context.Context {
	token := newToken()
	return func() context.Context {
		token.Seq++
		return WithToken(t.Context(), token)
	}
}

func (p arrangement) write(ctx context.Context, offset int64, data string) error {
	_, _, err := p.n.Write(ctx, p.f, offset, strings.NewReader(data), WriteOptions{Size: int64(len(data))})
	return err
}

// overwrites are the ways to write x over f by its inode ID.
var overwrites = map[string]func(context.Context, arrangement) error{
	"write": func(ctx context.Context, p arrangement) error { return p.write(ctx, 0, "x") },
	"ranges": func(ctx context.Context, p arrangement) error {
		_, _, err := p.n.WriteRanges(ctx, p.f, []Range{{Length: 1}}, strings.NewReader("x"), SetAttr{})
		return err
	},
	"truncate": func(ctx context.Context, p arrangement) error {
		_, err := p.n.SetAttr(p.Context(), p.f, SetAttr{Size: new(int64(0))})
		return cmp.Or(err, p.write(ctx, 0, "x"))
	},
	"draft": func(ctx context.Context, p arrangement) error {
		draft, err := p.n.Draft(p.Context(), p.f)
		must(p, err)
		writeAt(p.T, p.n, draft.ID, 0, []byte("x"))
		_, err = p.n.Publish(ctx, p.f, draft.ID, 1, SetAttr{})
		return err
	},
}

func TestMountRetentionCoversWritesWithoutAnOpen(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		retainMounts(t, n)
		for name, overwrite := range overwrites {
			p, one, other := arrange(t, n, how, name), clientSession(t), clientSession(t)
			id := currentVersion(t, n, name+"/f")
			must(t, errors.Join(overwrite(one(), p), p.write(one(), 0, "y"), p.write(other(), 1, "+")))
			p.want("f y+, " + arranged)
			must(t, p.write(other(), 0, "z"))
			p.want("f z+, f y+, " + arranged)
			_, err := n.DeleteVersion(t.Context(), "box", name+"/f", id)
			assert.Kind(t, err, object.KindPermission)
		}
	})
}

func TestMountRetentionCoversEarlierLinks(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		p, ctx, mount := arrange(t, n, how, "d"), t.Context(), clientSession(t)
		plain, err := n.CreateBucket(ctx, "plain", "me")
		must(t, errors.Join(err, n.LinkObject(ctx, "box", "d/f", "plain", "f")))
		retainMounts(t, n)
		for _, data := range []string{"1", "2"} {
			must(t, errors.Join(n.Snap(ctx, p.f, plain.Root, "f"), p.write(mount(), 0, data)))
		}
		must(t, p.write(UnderKey(mount(), "plain", "f"), 0, "3"))
		p.want("f 3, f 2, f 1, " + arranged)
	})
}

func TestLockStaysWithItsVersion(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		ctx := t.Context()
		must(t, n.SetLocks(ctx, "box", Retention{}))
		for _, c := range versionedChanges {
			for first := range 2 {
				p := arrange(t, n, how, fmt.Sprint(c.name, first))
				key := p.prefix + "f"
				id := currentVersion(t, n, key)
				pair := []func(){func() { must(t, n.RelockVersion(ctx, "box", key, id, nil, new(true))) }, func() { _ = c.do(ctx, p) }}
				beforeEntry(n, func(c *namespace.Command) bool { return changesName(c) || c.SetAttr != nil }, pair[1-first])
				pair[first]()
				page, err := n.Versions(ctx, "box", VersionOptions{Prefix: p.prefix})
				must(t, err)
				locked := slices.DeleteFunc(page.Versions, func(v Version) bool { return v.Inode.Retain == nil })
				if len(locked) != 1 || locked[0].Key != key || locked[0].ID != id {
					t.Errorf("locking %s of %s has locked %+v", id, key, locked)
				}
			}
		}
	})
}

func TestMountRetentionCoversAFileThatAwaitsItsLabel(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := versionedNode(t), t.Context()
		retainMounts(t, n)
		_, err := n.CreateBucket(ctx, "open", "me")
		must(t, err)
		p, written := arrangement{T: t, n: n, prefix: "d/", f: putUnencrypted(t, n, "d/f")}, make(chan struct{})
		beforeEntry(n, func(c *namespace.Command) bool { return c.Labels != nil && c.Labels.Step != nil }, func() { <-written })
		defer close(written)
		must(t, errors.Join(n.RenameObject(ctx, "open", "d/", "box", "d/", RenameFlags{}), p.write(ctx, 0, "x")))
		p.want("f xlain, f plain")
	})
}

func TestMountRetentionKeepsAWriteThatOvertakesAnother(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		retainMounts(t, n)
		for name, overwrite := range overwrites {
			p, slow, quick := arrange(t, n, how, name), clientSession(t), clientSession(t)
			beforeEntry(n, func(c *namespace.Command) bool {
				return c.Splice != nil && c.Splice.Inode == p.f || c.Publish != nil || c.SetAttr != nil && c.SetAttr.Size != nil
			}, func() { must(t, p.write(quick(), 0, "q")) })
			must(t, overwrite(slow(), p))
			p.want("f x, f q, " + arranged)
		}
	})
}

func TestMountRetentionCoversMetadataThatComesWithGrowth(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		retainMounts(t, n)
		resized, appended := arrange(t, n, how, "resized"), arrange(t, n, how, "appended")
		_, err := n.SetAttr(t.Context(), resized.f, SetAttr{Size: new(int64(1)), ContentType: new("a/b")})
		must(t, err)
		resized.want("f f, " + arranged)
		_, _, err = n.Write(t.Context(), appended.f, 0, strings.NewReader("+"), WriteOptions{Size: 1, Append: true, Attr: SetAttr{ContentType: new("a/b")}})
		must(t, err)
		appended.want("f f+, " + arranged)
	})
}

func TestSteadyWriterYieldsToAChangeWhoseVersionIsSaved(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		retainMounts(t, n)
		for name, o := range map[string]WriteOptions{"appends": {Size: 1, Append: true}, "overwrites": {Size: 1}} {
			p, steady := arrange(t, n, how, name), clientSession(t)
			watchEntries(n, func(_ *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
				time.Sleep(5 * time.Millisecond)
				return propose()
			})
			var writer errgroup.Group
			var stop atomic.Bool
			writer.Go(func() (err error) {
				for err == nil && !stop.Load() {
					_, _, err = n.Write(steady(), p.f, 0, strings.NewReader("+"), o)
				}
				return err
			})
			time.Sleep(102 * time.Millisecond)
			err := p.write(clientSession(t)(), 0, "x")
			stop.Store(true)
			must(t, errors.Join(err, writer.Wait()))
			// Each change of the writer saves one.
			if added := strings.Count(p.history(), ",") - strings.Count(arranged, ","); added > 3 {
				t.Errorf("one write among %s has added %d versions", name, added)
			}
		}
	})
}

func TestWriterStopsYieldingToAChangeThatNeverComes(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		retainMounts(t, n)
		p := arrange(t, n, how, "d")
		watchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
			if c.Splice != nil && c.Splice.Offset == 0 {
				return nil, object.Errorf(object.KindNoSpace, "the disk is full")
			}
			return propose()
		})
		assert.Kind(t, p.write(clientSession(t)(), 0, "x"), object.KindNoSpace)
		for i, limit := range []time.Duration{2 * time.Second, 100 * time.Millisecond} {
			start := time.Now()
			if must(t, p.write(t.Context(), int64(1+i), "+")); time.Since(start) > limit {
				t.Errorf("write %d took %v", i, time.Since(start))
			}
		}
	})
}

func TestRefusedConditionLeavesNoRetainedVersion(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		retainMounts(t, n)
		p := arrange(t, n, how, "d")
		_, _, err := n.Write(t.Context(), p.f, 0, strings.NewReader("x"), WriteOptions{Size: 1, Cond: Conditions{Version: 1}})
		assert.Kind(t, err, object.KindPrecondition)
		must(t, p.write(t.Context(), 1, "+"))
		p.want("f f+" + strings.TrimPrefix(arranged, "f f"))
	})
}

func TestMountRetentionKeepsTheMetadataOfAnotherSession(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		retainMounts(t, n)
		p, one, other := arrange(t, n, how, "d"), clientSession(t), clientSession(t)
		describe := func(ctx context.Context, contentType string) {
			_, err := n.SetAttr(ctx, p.f, SetAttr{ContentType: &contentType})
			must(t, err)
		}
		must(t, p.write(one(), 0, "x"))
		describe(other(), "a/1")
		describe(one(), "a/2")
		p.want("f x, f x, f x, " + arranged)

		beforeEntry(n, func(c *namespace.Command) bool { return c.SetAttr != nil && c.SetAttr.ContentType != nil },
			func() { describe(clientSession(t)(), "a/3") })
		describe(other(), "a/4")
		p.want("f x, f x, f x, f x, f x, " + arranged)
	})
}

func TestOneRangeCanBePunchedUnderMountRetention(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		retainMounts(t, n)
		p := arrange(t, n, how, "d")
		_, _, err := n.PunchRanges(t.Context(), p.f, []Range{{Length: 1}})
		must(t, err)
		p.want("f \x00, " + arranged)
	})
}

func TestRetainedFileIsWritableAfterItsRenameLostItsCoordinator(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
		retainMounts(t, n)
		p := arrange(t, n, "file apart", "d")
		watchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
			if c.SetAttr != nil && c.SetAttr.Renamed {
				return nil, errors.New("the node has died")
			}
			return propose()
		})
		must(t, n.Rename(t.Context(), p.dir, "f", p.dir, "h", RenameFlags{}))
		must(t, p.write(t.Context(), 0, "x"))
		if got := p.history(); !strings.HasSuffix(got, "h x, h f") {
			t.Errorf("the versions are %s", got)
		}
	})
}

// useOvertakenWrite follows useMountRetention. Its file is renamed across partitions first.
func useOvertakenWrite(t *testing.T, n *Node) {
	root, err := n.Resolve(t.Context(), "retained", "")
	must(t, err)
	from, to := dirIn(t, n, root.ID, "from", 1), dirIn(t, n, root.ID, "to", 2)
	p := arrangement{T: t, n: n, f: newFile(t, n, from, "f", "1").ID}
	must(t, n.Rename(t.Context(), from, "f", to, "f", RenameFlags{}))
	beforeEntry(n, func(c *namespace.Command) bool { return c.Splice != nil }, func() { must(t, p.write(clientSession(t)(), 0, "2")) })
	must(t, p.write(clientSession(t)(), 0, "3"))
	beforeEntry(n, func(c *namespace.Command) bool { return c.SetAttr != nil && c.SetAttr.SetMeta }, func() { must(t, p.write(t.Context(), 1, "+")) })
	_, err = n.SetAttr(clientSession(t)(), p.f, SetAttr{ContentType: new("a/b"), Meta: map[string]string{"a": "b"}})
	must(t, errors.Join(err, p.write(clientSession(t)(), 0, "4")))
	n.coord.Hooks.Propose.Store(nil)
}

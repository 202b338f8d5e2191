package replication

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// partsOf is an upload in the bucket "box".
type partsOf struct {
	t *testing.T
	Upload
}

func beginUpload(t *testing.T, n *Node, key string) partsOf {
	t.Helper()
	u, err := n.CreateUpload(t.Context(), "box", key, PutOptions{})
	must(t, err)
	return partsOf{t, u}
}

// put sends a part without announcing its size, so that only the commit can refuse it.
func (u partsOf) put(n *Node, number, size int) error {
	_, err := n.PutPart(u.t.Context(), "box", u.Key, u.ID, number, bytes.NewReader(make([]byte, size)), -1)
	return err
}

func (u partsOf) abort(n *Node) error { return n.AbortUpload(u.t.Context(), "box", u.Key, u.ID) }

func holdingsOfBox(t *testing.T, n *Node) (h BucketHoldings) {
	t.Helper()
	root := boxRoot(t, n)
	waitFor(t, "every partition to report its usage", func() bool {
		var err error
		h, err = n.BucketHoldings(t.Context(), Bucket{Name: "box", Root: root})
		return err == nil
	})
	return h
}

func wantUnfinished(t *testing.T, n *Node, uploads, nameless BucketUsage) {
	t.Helper()
	if h := holdingsOfBox(t, n); h.Uploads != uploads || h.Nameless != nameless {
		t.Fatalf("the uploads take %+v and the nameless files %+v, want %+v and %+v", h.Uploads, h.Nameless, uploads, nameless)
	}
}

// holdOpen references a file at a node until release is called.
func holdOpen(t *testing.T, n *Node, ino object.InodeID) (release func()) {
	t.Helper()
	session, inos := object.ClientID(types.RandomID()), []object.InodeID{ino}
	must(t, n.Hold(t.Context(), session, inos))
	ctx, stop := context.WithCancel(t.Context())
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for wait.Sleep(ctx, n.cfg.LeasePeriod/3) == nil {
			_ = n.Hold(ctx, session, inos) // a lost reference fails the test
		}
	})
	t.Cleanup(renewing.Wait)
	return func() {
		stop()
		renewing.Wait()
		must(t, n.Release(t.Context(), session, inos))
	}
}

// useUnfinishedData leaves an upload, a dismissal and a file with links in two buckets in the logs.
func useUnfinishedData(t *testing.T, n *Node) {
	ctx := t.Context()
	mkBox(t, n, "tight", object.DefaultScheme)
	_, err := n.SetQuota(ctx, "tight", Quota{Bytes: 100})
	must(t, err)
	for range 4 {
		must(t, putSize(n, ctx, "tight", "file", 100))
	}
	must(t, n.LinkObject(ctx, "tight", "file", "box", "of-tight"))
	kept, aborted := beginUpload(t, n, "kept"), beginUpload(t, n, "aborted")
	must(t, errors.Join(kept.put(n, 1, 10), kept.put(n, 1, 20), aborted.put(n, 1, 30), aborted.abort(n)))
}

func TestUploadsTakeTheQuotaOnceMore(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		limitBox(t, []*Node{n}, Quota{Bytes: 1000, Inodes: 2})
		holdOpen(t, n, mustPut(t, n, "full", make([]byte, 1000)).Inode.ID)
		overwrite, other := beginUpload(t, n, "full"), beginUpload(t, n, "dir/other")
		_, err := n.CreateUpload(ctx, "box", "third", PutOptions{})
		assert.Kind(t, err, object.KindQuota)

		_, err = n.PutPart(ctx, "box", "full", overwrite.ID, 1, bytes.NewReader(make([]byte, 600)), 600)
		must(t, errors.Join(err, other.put(n, 1, 400)))
		err = overwrite.put(n, 2, 1)
		if assert.Kind(t, err, object.KindQuota); !strings.Contains(err.Error(), "unfinished uploads (2, with 1000 bytes)") {
			t.Errorf("the refusal does not name its cause: %v", err)
		}
		must(t, other.put(n, 1, 400)) // a part that is sent again adds nothing
		wantUnfinished(t, n, BucketUsage{Bytes: 1000, Inodes: 2}, BucketUsage{})
		if report, err := n.Check(ctx); err != nil || len(report.Problems) > 0 {
			t.Errorf("%+v, %v", report, err)
		}

		must(t, errors.Join(other.abort(n), overwrite.put(n, 2, 400)))
		_, err = n.CompleteUpload(ctx, "box", "full", overwrite.ID, []Part{{Number: 1}, {Number: 2}}, Conditions{})
		must(t, err)
		wantUnfinished(t, n, BucketUsage{}, BucketUsage{Bytes: 1000, Inodes: 1})
		assert.Kind(t, beginUpload(t, n, "full").put(n, 1, 1), object.KindQuota)
	})
}

func TestOpenFilesTakeTheQuotaOnceMore(t *testing.T) {
	for _, removal := range []string{"delete", "overwrite"} {
		for _, size := range []int{1000, 100} {
			t.Run(fmt.Sprint(removal, size), func(t *testing.T) {
				sim.Run(t, func(t *testing.T) { keepFilesOpen(t, removal == "delete", size) })
			})
		}
	}
}

func keepFilesOpen(t *testing.T, deletes bool, size int) {
	c, ctx := newCrew(t), t.Context()
	n := c.nodes[0]
	mount := newGrantee(t, n, limitBox(t, c.nodes, Quota{Bytes: 1000}), "dir")
	var release func()
	for range 2000 / size {
		if release = holdOpen(t, c.nodes[1], mustPut(t, n, "file", make([]byte, size)).Inode.ID); deletes {
			must(t, n.Delete(ctx, "box", "file", Conditions{}))
		}
	}
	assert.Kind(t, putSize(n, ctx, "box", "file", size), object.KindQuota)
	if r, err := mount.reserve(n, 1, 1); err != nil || r.Bytes > 0 || !r.Quota {
		t.Errorf("a mount got %+v, %v", r, err)
	}
	if !deletes {
		must(t, n.Delete(ctx, "box", "file", Conditions{}))
	}
	wantUnfinished(t, n, BucketUsage{}, BucketUsage{Bytes: 2000, Inodes: int64(2000 / size)})
	release()
	mount.wantReserved(n, int64(size), int64(size), Reservation{Bytes: int64(size)})
}

func TestTemporaryFilesAreBoundedInNumber(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		root, session := limitBox(t, []*Node{n}, Quota{Inodes: 3}), types.RandomID()
		for range 6 {
			file, err := n.Tmpfile(ctx, session, root, NewNode{Mode: 0o600}, false)
			must(t, err)
			holdOpen(t, n, file.ID)
		}
		_, err := n.Tmpfile(ctx, session, root, NewNode{Mode: 0o600}, false)
		assert.Kind(t, err, object.KindQuota)
	})
}

func TestGarbageRefusesNoWrite(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c, ctx := newCrew(t), t.Context()
		n := c.nodes[0]
		limitBox(t, c.nodes, Quota{Bytes: 1000})
		must(t, beginUpload(t, n, "abandoned").put(n, 1, 500))
		for _, n := range c.nodes {
			interceptEntries(t, n, func(_ object.PartitionID, cmd *namespace.Command) error {
				if cmd.Reclaim != nil {
					return object.Errorf(object.KindUnavailable, "a new leader reclaims nothing")
				}
				return nil
			})
		}
		start := time.Now()
		for i := range 12 {
			if must(t, putSize(c.nodes[i%3], ctx, "box", "file", 1000)); i%4 == 0 {
				must(t, n.Delete(ctx, "box", "file", Conditions{}))
			}
		}
		if took := time.Since(start); took > 2*time.Second {
			t.Errorf("the writes took %v", took)
		}
	})
}

func TestFileThatIsOpenedAroundItsDismissalCounts(t *testing.T) {
	for _, before := range []bool{true, false} {
		t.Run(fmt.Sprint(before), func(t *testing.T) {
			sim.Run(t, func(t *testing.T) { openAroundADismissal(t, before) })
		})
	}
}

func openAroundADismissal(t *testing.T, before bool) {
	n, ctx := newNode(t)
	u := beginUpload(t, n, "parts") // under a quota, that would leave a share from which the part is paid
	limitBox(t, []*Node{n}, Quota{Bytes: 1000})
	file := mustPut(t, n, "file", make([]byte, 1000)).Inode.ID
	must(t, n.Delete(ctx, "box", "file", Conditions{}))
	intercept(t, n, func(cmd *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
		if cmd.Dismiss != nil && before {
			holdOpen(t, n, file)
		} else if cmd.Dismiss != nil {
			defer func() { holdOpen(t, n, file) }()
		}
		return send()
	})
	assert.Kind(t, u.put(n, 1, 1), object.KindQuota)
}

func TestTwoUploadsWantTheLastOfTheAllowanceWhileANodeFails(t *testing.T) {
	for _, failAt := range []int32{1, 2, 3, 5} {
		t.Run(fmt.Sprint(failAt), func(t *testing.T) {
			sim.Run(t, func(t *testing.T) { uploadWhileANodeFails(t, failAt) })
		})
	}
}

func uploadWhileANodeFails(t *testing.T, failAt int32) {
	const block, fit = 1000, 10
	c := newCrew(t)
	victim := leaderOf(t, c.nodes, limitBox(t, c.nodes, Quota{Bytes: block * fit}).Partition())
	survivor := c.nodes[0]
	if survivor == victim {
		survivor = c.nodes[1]
	}
	uploads := map[*Node]partsOf{victim: beginUpload(t, survivor, "a/file"), survivor: beginUpload(t, survivor, "b/file")}
	mustPut(t, survivor, "garbage", make([]byte, block*fit))
	must(t, survivor.Delete(t.Context(), "box", "garbage", Conditions{}))
	var all sync.WaitGroup
	var entries, accepted atomic.Int32
	intercept(t, victim, func(_ *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
		count := entries.Add(1)
		if count < failAt {
			return send()
		}
		if count == failAt {
			_, _ = send() // its response is lost
			all.Go(func() { _ = victim.Close() })
		}
		return nil, object.Errorf(object.KindTimeout, "the node has failed")
	})
	for n, u := range uploads {
		all.Go(func() {
			for number, attempt := 1, 0; attempt < 3*fit; attempt++ {
				switch err := u.put(n, number, block); {
				case err == nil:
					accepted.Add(1)
					number++
				case object.IsKind(err, object.KindQuota):
					return
				default:
					n = survivor
				}
			}
		})
	}
	all.Wait()
	if accepted.Load() != fit {
		t.Errorf("%d parts were accepted, want %d", accepted.Load(), fit)
	}
	wantUnfinished(t, survivor, BucketUsage{Bytes: block * fit, Inodes: 2}, BucketUsage{})
}

func TestDataFromBeforeAnUpgradeLeavesTheCountsExact(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, ctx := testConfig(t), t.Context()
		cfg.Env.Protocol = formats.AutomaticProtocol
		n := switchTo(t, openNode(t, cfg), formats.Protocol)
		must(t, errors.Join(n.coord.Require(ctx, formats.Mirrors), n.HoldUpgrade(ctx, true)))
		mkBox(t, n, "box", object.DefaultScheme)
		mkBox(t, n, "other", object.DefaultScheme)
		limitBox(t, []*Node{n}, Quota{Bytes: 1000})
		u, file := beginUpload(t, n, "parts"), mustPut(t, n, "file", make([]byte, 100)).Inode.ID
		release := holdOpen(t, n, file)
		must(t, errors.Join(u.put(n, 1, 900), u.put(n, 2, 900), n.Delete(ctx, "box", "file", Conditions{}),
			putSize(n, ctx, "other", "linked", 10), n.LinkObject(ctx, "other", "linked", "box", "linked")))
		must(t, errors.Join(n.HoldUpgrade(ctx, false), n.FinishUpgrade(ctx)))
		wantUnfinished(t, n, BucketUsage{}, BucketUsage{})

		releaseAgain := holdOpen(t, n, file)
		must(t, errors.Join(u.put(n, 1, 800), n.Delete(ctx, "box", "linked", Conditions{})))
		wantUnfinished(t, n, BucketUsage{Bytes: 800}, BucketUsage{Bytes: 100, Inodes: 1})
		assert.Kind(t, u.put(n, 2, 900), object.KindQuota)
		must(t, u.abort(n))
		release()
		releaseAgain()
		waitFor(t, "the bucket to hold nothing", func() bool { return holdingsOfBox(t, n) == BucketHoldings{} })
		checkWholeAtRest(t, n)
	})
}

func TestOwnPartsDoNotRefuseACompletion(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		limitBox(t, []*Node{n}, Quota{Bytes: 100})
		holdOpen(t, n, mustPut(t, n, "old", make([]byte, 80)).Inode.ID)
		u := beginUpload(t, n, "new")
		complete := func() error {
			_, err := n.CompleteUpload(ctx, "box", u.Key, u.ID, []Part{{Number: 1}}, Conditions{})
			return err
		}
		must(t, u.put(n, 1, 80))
		assert.Kind(t, complete(), object.KindQuota)
		must(t, n.Delete(ctx, "box", "old", Conditions{}))
		assert.Kind(t, putSize(n, ctx, "box", "other", 80), object.KindQuota)
		must(t, complete())
		wantUnfinished(t, n, BucketUsage{}, BucketUsage{Bytes: 80, Inodes: 1})
	})
}

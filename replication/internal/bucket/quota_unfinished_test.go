package bucket_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func holdingsOfBox(t *testing.T, n *Node) (h replication.BucketHoldings) {
	t.Helper()
	root := BoxRoot(t, n)
	WaitFor(t, "every partition to report its usage", func() bool {
		var err error
		h, err = n.BucketHoldings(t.Context(), replication.Bucket{Name: "box", Root: root})
		return err == nil
	})
	return h
}

func wantUnfinished(t *testing.T, n *Node, uploads, nameless replication.BucketUsage) {
	t.Helper()
	if h := holdingsOfBox(t, n); h.Uploads != uploads || h.Nameless != nameless {
		t.Fatalf("the uploads take %+v and the nameless files %+v, want %+v and %+v", h.Uploads, h.Nameless, uploads, nameless)
	}
}

func TestUploadsTakeTheQuotaOnceMore(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		LimitBox(t, []*Node{n}, replication.Quota{Bytes: 1000, Inodes: 2})
		HoldOpen(t, n, MustPut(t, n, "full", make([]byte, 1000)).Inode.ID)
		overwrite, other := BeginUpload(t, n, "full"), BeginUpload(t, n, "dir/other")
		_, err := n.CreateUpload(ctx, "box", "third", replication.PutOptions{})
		assert.Kind(t, err, object.KindQuota)

		_, err = n.PutPart(ctx, "box", "full", overwrite.ID, 1, bytes.NewReader(make([]byte, 600)), 600)
		Must(t, errors.Join(err, other.Put(n, 1, 400)))
		err = overwrite.Put(n, 2, 1)
		if assert.Kind(t, err, object.KindQuota); !strings.Contains(err.Error(), "unfinished uploads (2, with 1000 bytes)") {
			t.Errorf("the refusal does not name its cause: %v", err)
		}
		Must(t, other.Put(n, 1, 400)) // a part that is sent again adds nothing
		wantUnfinished(t, n, replication.BucketUsage{Bytes: 1000, Inodes: 2}, replication.BucketUsage{})
		if report, err := n.Check(ctx); err != nil || len(report.Problems) > 0 {
			t.Errorf("%+v, %v", report, err)
		}

		Must(t, errors.Join(other.Abort(n), overwrite.Put(n, 2, 400)))
		_, err = n.CompleteUpload(ctx, "box", "full", overwrite.ID, []replication.Part{{Number: 1}, {Number: 2}}, replication.Conditions{})
		Must(t, err)
		wantUnfinished(t, n, replication.BucketUsage{}, replication.BucketUsage{Bytes: 1000, Inodes: 1})
		assert.Kind(t, BeginUpload(t, n, "full").Put(n, 1, 1), object.KindQuota)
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
	c, ctx := NewTrio(t), t.Context()
	n := c.Nodes[0]
	mount := NewGrantee(t, n, LimitBox(t, c.Nodes, replication.Quota{Bytes: 1000}), "dir")
	var release func()
	for range 2000 / size {
		if release = HoldOpen(t, c.Nodes[1], MustPut(t, n, "file", make([]byte, size)).Inode.ID); deletes {
			Must(t, n.Delete(ctx, "box", "file", replication.Conditions{}))
		}
	}
	assert.Kind(t, PutSize(n, ctx, "box", "file", size), object.KindQuota)
	if r, err := mount.Reserve(n, 1, 1); err != nil || r.Bytes > 0 || !r.Quota {
		t.Errorf("a mount got %+v, %v", r, err)
	}
	if !deletes {
		Must(t, n.Delete(ctx, "box", "file", replication.Conditions{}))
	}
	wantUnfinished(t, n, replication.BucketUsage{}, replication.BucketUsage{Bytes: 2000, Inodes: int64(2000 / size)})
	release()
	mount.WantReserved(n, int64(size), int64(size), replication.Reservation{Bytes: int64(size)})
}

func TestTemporaryFilesAreBoundedInNumber(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root, session := LimitBox(t, []*Node{n}, replication.Quota{Inodes: 3}), types.RandomID()
		for range 6 {
			file, err := n.Tmpfile(ctx, session, root, replication.NewNode{Mode: 0o600}, false)
			Must(t, err)
			HoldOpen(t, n, file.ID)
		}
		_, err := n.Tmpfile(ctx, session, root, replication.NewNode{Mode: 0o600}, false)
		assert.Kind(t, err, object.KindQuota)
	})
}

// Otherwise a user could store any amount for a day, in files that it opens and removes.
func TestKeptFilesOfASilentClientTakeTheQuota(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root, session := LimitBox(t, []*Node{n}, replication.Quota{Inodes: 3}), types.RandomID()
		create := func() error {
			_, err := n.Tmpfile(ctx, session, root, replication.NewNode{Mode: 0o600}, false)
			return err
		}
		for range 6 {
			Must(t, create())
		}
		WaitFor(t, "the references to be parked", func() bool {
			list, err := n.Clients(ctx)
			return err == nil && len(list.Clients) == 1 && list.Clients[0].KeptFiles == 6
		})
		time.Sleep(time.Second) // the node has forgotten them
		assert.Kind(t, create(), object.KindQuota)
		_, err := n.EvictClient(ctx, session)
		Must(t, errors.Join(err, create()))
	})
}

func TestGarbageRefusesNoWrite(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c, ctx := NewTrio(t), t.Context()
		n := c.Nodes[0]
		LimitBox(t, c.Nodes, replication.Quota{Bytes: 1000})
		Must(t, BeginUpload(t, n, "abandoned").Put(n, 1, 500))
		for _, n := range c.Nodes {
			InterceptEntries(t, n, func(_ object.PartitionID, cmd *namespace.Command) error {
				if cmd.Reclaim != nil {
					return object.Errorf(object.KindUnavailable, "a new leader reclaims nothing")
				}
				return nil
			})
		}
		start := time.Now()
		for i := range 12 {
			if Must(t, PutSize(c.Nodes[i%3], ctx, "box", "file", 1000)); i%4 == 0 {
				Must(t, n.Delete(ctx, "box", "file", replication.Conditions{}))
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
	n, ctx := NewNode(t)
	u := BeginUpload(t, n, "parts") // under a quota, that would leave a share from which the part is paid
	LimitBox(t, []*Node{n}, replication.Quota{Bytes: 1000})
	file := MustPut(t, n, "file", make([]byte, 1000)).Inode.ID
	Must(t, n.Delete(ctx, "box", "file", replication.Conditions{}))
	Intercept(t, n, func(cmd *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
		if cmd.Dismiss != nil && before {
			HoldOpen(t, n, file)
		} else if cmd.Dismiss != nil {
			defer func() { HoldOpen(t, n, file) }()
		}
		return send()
	})
	assert.Kind(t, u.Put(n, 1, 1), object.KindQuota)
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
	c := NewTrio(t)
	victim := LeaderOf(t, c.Nodes, LimitBox(t, c.Nodes, replication.Quota{Bytes: block * fit}).Partition())
	survivor := c.Nodes[0]
	if survivor == victim {
		survivor = c.Nodes[1]
	}
	uploads := map[*Node]MultipartUpload{victim: BeginUpload(t, survivor, "a/file"), survivor: BeginUpload(t, survivor, "b/file")}
	MustPut(t, survivor, "garbage", make([]byte, block*fit))
	Must(t, survivor.Delete(t.Context(), "box", "garbage", replication.Conditions{}))
	var all sync.WaitGroup
	var entries, accepted atomic.Int32
	Intercept(t, victim, func(_ *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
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
				switch err := u.Put(n, number, block); {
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
	wantUnfinished(t, survivor, replication.BucketUsage{Bytes: block * fit, Inodes: 2}, replication.BucketUsage{})
}

func TestDataFromBeforeAnUpgradeLeavesTheCountsExact(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := OpenNode(t, NewConfig(t)), t.Context()
		BucketWithScheme(t, n, "box", object.DefaultScheme)
		BucketWithScheme(t, n, "other", object.DefaultScheme)
		var u MultipartUpload
		var file object.InodeID
		var release func()
		UnderRulesOf(t, n, formats.UnfinishedUsage.Protocol()-1, func() {
			u, file = BeginUpload(t, n, "parts"), MustPut(t, n, "file", make([]byte, 100)).Inode.ID
			release = HoldOpen(t, n, file)
			Must(t, errors.Join(u.Put(n, 1, 900), u.Put(n, 2, 900), n.Delete(ctx, "box", "file", replication.Conditions{}),
				PutSize(n, ctx, "other", "linked", 10), n.LinkObject(ctx, "other", "linked", "box", "linked")))
		})
		LimitBox(t, []*Node{n}, replication.Quota{Bytes: 1000})
		wantUnfinished(t, n, replication.BucketUsage{}, replication.BucketUsage{})

		releaseAgain := HoldOpen(t, n, file)
		Must(t, errors.Join(u.Put(n, 1, 800), n.Delete(ctx, "box", "linked", replication.Conditions{})))
		wantUnfinished(t, n, replication.BucketUsage{Bytes: 800}, replication.BucketUsage{Bytes: 100, Inodes: 1})
		assert.Kind(t, u.Put(n, 2, 900), object.KindQuota)
		Must(t, u.Abort(n))
		release()
		releaseAgain()
		WaitFor(t, "the bucket to hold nothing", func() bool { return holdingsOfBox(t, n) == replication.BucketHoldings{} })
		CheckWholeAtRest(t, n)
	})
}

func TestOwnPartsDoNotRefuseACompletion(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		LimitBox(t, []*Node{n}, replication.Quota{Bytes: 100})
		HoldOpen(t, n, MustPut(t, n, "old", make([]byte, 80)).Inode.ID)
		u := BeginUpload(t, n, "new")
		complete := func() error {
			_, err := n.CompleteUpload(ctx, "box", u.Key, u.ID, []replication.Part{{Number: 1}}, replication.Conditions{})
			return err
		}
		Must(t, u.Put(n, 1, 80))
		assert.Kind(t, complete(), object.KindQuota)
		Must(t, n.Delete(ctx, "box", "old", replication.Conditions{}))
		assert.Kind(t, PutSize(n, ctx, "box", "other", 80), object.KindQuota)
		Must(t, complete())
		wantUnfinished(t, n, replication.BucketUsage{}, replication.BucketUsage{Bytes: 80, Inodes: 1})
	})
}

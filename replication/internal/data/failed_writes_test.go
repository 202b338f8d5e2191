package data_test

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// promptly is how long a request may take whose cleanup hangs.
const promptly = 3 * time.Second

var errRefusedEntry = object.Errorf(object.KindNoSpace, "the test refuses this entry")

// nodeOnDisk returns one node of three that have the bucket "box", and its disk.
func nodeOnDisk(t *testing.T) (*Node, *sim.Disk) {
	disk := sim.NewDisk(t)
	n := Members(t, 3, func(i int, cfg *Config) {
		if i == 0 {
			p := sim.Net(t).NewHost().NewProcess()
			cfg.MetadataPath, cfg.StoragePaths = disk.Dir, []string{filepath.Join(disk.Dir, "chunks")}
			cfg.Env, cfg.FS = p.Env(), disk.Mount(p)
		}
	})[0]
	AwaitThreeReplicas(t, n)
	_, err := n.CreateBucket(t.Context(), "box", "me")
	Must(t, err)
	t.Cleanup(func() { disk.SetSyncLatency(sim.SyncLatency) })
	return n, disk
}

// failOrDelayEntries calls intercept before each entry of a node, with the context of its proposal.
func failOrDelayEntries(n *Node, intercept func(context.Context, *namespace.Command) error) {
	propose := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
		cmd, err := namespace.DecodeCommand(entry)
		if err == nil {
			err = intercept(ctx, cmd)
		}
		if err != nil {
			return nil, err
		}
		return n.Parts.Coord.Access.Propose(ctx, id, entry)
	}
	n.Parts.Coord.Hooks.Propose.Store(&propose)
}

func wantPromptRefusal(t *testing.T, request func() error) {
	t.Helper()
	start := time.Now()
	if err := request(); !object.IsKind(err, object.KindNoSpace) || time.Since(start) > promptly {
		t.Fatalf("the request ended after %s with %v", time.Since(start), err)
	}
}

func TestFailedWritesDoNotWaitForASlowDisk(t *testing.T) {
	body := strings.Repeat("x", 2*object.MaxInline)
	for name, prepare := range map[string]func(*testing.T, *Node) func() error{
		"upload": func(t *testing.T, n *Node) func() error {
			return func() error {
				_, err := n.Put(t.Context(), "box", "f", strings.NewReader(body), replication.PutOptions{Size: int64(len(body))})
				return err
			}
		},
		"log": func(t *testing.T, n *Node) func() error {
			q := NewLogIn(t, n, BoxRoot(t, n))
			var calls []replication.QueuedStep
			for i := range 20 {
				calls = append(calls, q.File(fmt.Sprint(i), body))
			}
			return func() error {
				_, err := q.Try(false, calls...)
				return err
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, disk := nodeOnDisk(t)
				request := prepare(t, n)
				failOrDelayEntries(n, func(_ context.Context, cmd *namespace.Command) error {
					if cmd.Put == nil && cmd.Batch == nil {
						return nil
					}
					disk.SetSyncLatency(10 * time.Second)
					return errRefusedEntry
				})
				wantPromptRefusal(t, request)
			})
		})
	}
}

// hangCleanup refuses the entries that make names, and lets those hang that clean up afterwards. It
// counts the latter.
func hangCleanup(n *Node) (hanging *atomic.Int64) {
	hanging = new(atomic.Int64)
	n.Parts.Coord.Hooks.Timeout.Store(int64(time.Minute))
	failOrDelayEntries(n, func(ctx context.Context, cmd *namespace.Command) error {
		switch {
		case cmd.Unstage != nil, cmd.Ledger != nil && cmd.Ledger.Renew != nil && cmd.Ledger.Renew.Trim != namespace.Usage{}:
			hanging.Add(1)
			defer hanging.Add(-1)
			<-ctx.Done()
			return ctx.Err()
		case cmd.Put != nil:
			return errRefusedEntry
		}
		return nil
	})
	return hanging
}

func TestFailedCopiesLeaveFewCleanupsBehind(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := nodeOnDisk(t)
		Must(t, PutResent(t, n, "box", "f", make([]byte, 2*object.MaxInline)))
		hanging := hangCleanup(n)
		copyFile := func() error {
			_, err := n.Copy(t.Context(), "box", "f", "box", "copy", replication.CopyOptions{})
			return err
		}
		wantPromptRefusal(t, copyFile)

		const rounds, clients = 6, 40
		for range rounds {
			ended := make(chan error)
			for range clients {
				go func() { ended <- copyFile() }()
			}
			for range clients {
				if err := <-ended; !object.IsKind(err, object.KindNoSpace) {
					t.Error(err)
				}
			}
		}
		left, deferred := int(hanging.Load()), txn.DeferredStaging(n.Parts.Coord)
		if left > rounds*clients/2 || left+deferred != 1+rounds*clients {
			t.Errorf("of %d cleanups, %d hang and %d are left to the sweeper", 1+rounds*clients, left, deferred)
		}
	})
}

func TestQuotaChargeEndsPromptly(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := nodeOnDisk(t)
		Must(t, PutResent(t, n, "box", "f", []byte("text")))
		_, err := n.SetQuota(t.Context(), "box", replication.Quota{Bytes: 1 << 30})
		Must(t, err)
		file, err := n.Lookup(t.Context(), BoxRoot(t, n), "f")
		Must(t, err)
		done, err := n.Parts.Quota.Charge(t.Context(), quota.Growth{In: file.ID, Usage: namespace.Usage{Bytes: 1 << 20}})
		Must(t, err)
		hanging, start := hangCleanup(n), time.Now()
		if done(); time.Since(start) > promptly || hanging.Load() != 1 {
			t.Errorf("the charge ended after %s, and %d entries hang", time.Since(start), hanging.Load())
		}
	})
}

// The second attempt's body is not the one that was committed.
func TestRetriedUploadLeavesNoChunks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		session := types.RandomID()
		body := RandomBytes(1, 300000)
		for try := range 3 {
			c := replication.WithToken(ctx, replication.Token{Session: session, Seq: 1, Retry: try == 2})
			if _, err := n.Put(c, "box", "k", bytes.NewReader(body), replication.PutOptions{Size: int64(len(body))}); err != nil {
				t.Fatal(err)
			}
		}
		if got, want := CountChunks(t, n), (300000+64<<10-1)/(64<<10); got != want {
			t.Fatalf("%d chunks, want %d", got, want)
		}
	})
}

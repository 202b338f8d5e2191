package bucket_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/webhooks"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func onlyPuts(h *replication.Webhook) { h.Events = []string{webhooks.EventPut} }

func TestWebhookReportsFilesThatWereOpenBeforeIt(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		r, root, files := NewReceiver(t), BoxRoot(t, n), map[string]object.InodeID{}
		here, there := DirIn(t, n, root, "here", 1), DirIn(t, n, root, "there", 2)
		r.Tell(t, n, "box", nil) // this file remembers a name from the time of an earlier webhook
		files["renamed"] = NewFile(t, n, here, "old", "1").ID
		r.Wait(t, "ObjectCreated:Put here/old 1")
		Must(t, n.SetWebhook(ctx, "box", nil))
		for _, name := range []string{"written", "moved", "linked", "removed"} {
			files[name] = NewFile(t, n, here, name, "1").ID
		}
		truncated := NewFile(t, n, here, "truncated", "1").ID
		Must(t, n.Rename(ctx, here, "old", here, "renamed", replication.RenameFlags{}))
		Must(t, n.Rename(ctx, here, "moved", there, "moved", replication.RenameFlags{}))
		for _, name := range []string{"link", "last"} {
			_, err := n.Link(ctx, files["linked"], here, name)
			Must(t, err)
		}
		Must(t, n.Unlink(ctx, here, "last"))

		r.Tell(t, n, "box", onlyPuts)
		for _, file := range files {
			WriteAt(t, n, file, 1, []byte("2"))
		}
		Must(t, n.Unlink(ctx, here, "removed"))
		_, err := n.SetAttr(ctx, truncated, replication.SetAttr{Size: new(int64(0))})
		Must(t, err)
		time.Sleep(time.Minute)
		const put = "ObjectCreated:Put "
		r.Wait(t, put+"here/written 2", put+"here/renamed 2", put+"there/moved 2", put+"here/linked 2", put+"here/link 2", put+"here/truncated 0")
	})
}

func TestWebhookReportsQueuedContentOfAnEarlierFile(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		r, l := NewReceiver(t), NewLog(t, n, nil)
		l.Send(l.Mkdir("d"), l.File("d/f", ""))
		r.Tell(t, n, "box", nil)
		l.Send(l.Write("d/f", 0, "text"))
		r.Wait(t, "ObjectCreated:Put d/f 4")
	})
}

func TestWebhookReportsChangesInADirectoryThatHasJustMovedIn(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		other, err := n.CreateBucket(ctx, "other", "me")
		Must(t, err)
		dir := DirIn(t, n, DirIn(t, n, other.Root, "a", 1), "b", 2)
		r, open := NewReceiver(t), NewFile(t, n, dir, "open", "1").ID
		r.Tell(t, n, "box", onlyPuts)
		WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
			if c.Labels != nil && c.Labels.Step != nil { // as in a large tree, the labels stay behind
				return nil, ErrCrash
			}
			return propose()
		})
		Must(t, n.RenameObject(ctx, "other", "a/", "box", "a/", replication.RenameFlags{}))
		WriteAt(t, n, open, 1, []byte("2"))
		NewFile(t, n, dir, "new", "1")
		r.Wait(t, "ObjectCreated:Put a/b/open 2", "ObjectCreated:Put a/b/new 1")
	})
}

func TestOutboxIsBoundedWhileDeliveryIsPaused(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		n.Parts.Outbox.Outboxes.MaxPending.Store(2)
		r := NewReceiver(t)
		r.Tell(t, n, "box", nil)
		_, err := n.PauseJob(ctx, jobs.Webhooks, true)
		Must(t, err)
		const count = webhooks.BatchSize + 10
		for i := range count {
			MustPut(t, n, fmt.Sprint(i), nil)
		}
		NewFile(t, n, BoxRoot(t, n), "mounted", "1")
		time.Sleep(20 * time.Second)
		if got := n.Parts.Outbox.Status(); got != (webhooks.Status{Waiting: 2, Dropped: count - 1}) {
			t.Fatalf("during the pause: %+v", got)
		}
		_, err = n.PauseJob(ctx, jobs.Webhooks, false)
		Must(t, err)
		r.Wait(t, fmt.Sprintf("ObjectCreated:Put %d 0", count-1), "ObjectCreated:Put mounted 1")
	})
}

func TestNodeThatDoubtsTheDateDropsNoEventByAge(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var days atomic.Int64
		cfg := NewConfig(t)
		cfg.Env.WallClock = func() time.Time { return time.Now().AddDate(0, 0, int(days.Load())) }
		n, _ := NodeWith(t, cfg)
		r := NewReceiver(t)
		r.Down.Store(true)
		r.Tell(t, n, "box", nil)
		MustPut(t, n, "key", nil)
		days.Store(4)
		Must(t, n.ConfirmClock(cfg.Env.WallClock()))
		days.Store(5)
		for dropped := range int64(2) { // in doubt, and then confirmed
			time.Sleep(20 * time.Second)
			if got := n.Parts.Outbox.Status(); got.Dropped != dropped {
				t.Fatalf("%+v, want %d dropped", got, dropped)
			}
			Must(t, n.ConfirmClock(cfg.Env.WallClock()))
		}
	})
}

func TestDeadReceiverFailsOnlyItsOwnWebhook(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		r := NewReceiver(t)
		r.Down.Store(true)
		r.Tell(t, n, "box", nil)
		MustPut(t, n, "key", nil)
		time.Sleep(jobs.FailingAfter + 2*time.Minute)
		if failing, attempts := n.FailingJobs(), n.Parts.Outbox.Status().Failed; len(failing) > 0 || attempts > 20 {
			t.Errorf("after %d attempts, these jobs fail: %q", attempts, failing)
		}
		if got := n.FailingWebhooks(); len(got) != 1 || !got["box"] {
			t.Errorf("with a dead receiver: %v", got)
		}
		r.Down.Store(false)
		time.Sleep(2 * time.Minute)
		r.Wait(t, "ObjectCreated:Put key 0")
		if got := n.FailingWebhooks(); len(got) != 1 || got["box"] {
			t.Errorf("after its return: %v", got)
		}
	})
}

package bucket_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/webhooks"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestWebhookHearsOfEveryChange: whatever changes what a key leads to is told, under the names that S3 has for it, and a file that is
// written in place once it is quiet.
func TestWebhookHearsOfEveryChange(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		n.Parts.Outbox.Outboxes.DebounceInterval.Store(int64(10 * time.Millisecond))
		r := NewReceiver(t)
		MustPut(t, n, "before", []byte("1"))
		root, err := n.Resolve(ctx, "box", "")
		Must(t, err)
		_, err = n.CreateBucket(ctx, "other", "me")
		Must(t, err)

		file := func(dir object.InodeID, name string) *object.Inode {
			i, _, err := n.Create(ctx, dir, name, replication.NewNode{Type: object.TypeRegular, Mode: 0o600}, true)
			Must(t, err)
			return i
		}
		write := func(ctx context.Context, i object.InodeID, body string) {
			_, _, err := n.Write(ctx, i, 0, strings.NewReader(body), replication.WriteOptions{Size: int64(len(body)), Truncate: true})
			Must(t, err)
		}
		far, farKey := root, "" // a directory of another partition
		for i := 0; far.ID.Partition() == root.ID.Partition(); i++ {
			farKey = fmt.Sprintf("other/%d/", i)
			MustPut(t, n, farKey+"x", nil)
			far, err = n.Resolve(ctx, "box", farKey)
			Must(t, err)
		}
		r.Tell(t, n, "box", nil)
		made := object.InodeID(0)
		for _, step := range []struct {
			do   func()
			want []string
		}{
			{func() { MustPut(t, n, "a b/ü+.txt", []byte("12345")) }, []string{"ObjectCreated:Put a b/ü+.txt 5"}},
			{func() { MustPut(t, n, "a b/ü+.txt", []byte("1")) }, []string{"ObjectCreated:Put a b/ü+.txt 1"}},
			{func() {
				_, err := n.Copy(ctx, "box", "a b/ü+.txt", "box", "copy", replication.CopyOptions{})
				Must(t, err)
			}, []string{"ObjectCreated:Copy copy 1"}},
			{func() {
				u, err := n.CreateUpload(ctx, "box", "parts", replication.PutOptions{})
				Must(t, err)
				p, err := n.PutPart(ctx, "box", "parts", u.ID, 1, strings.NewReader("123"), 3)
				Must(t, err)
				_, err = n.CompleteUpload(ctx, "box", "parts", u.ID, []replication.Part{p}, replication.Conditions{})
				Must(t, err)
			}, []string{"ObjectCreated:CompleteMultipartUpload parts 3"}},
			{func() {
				made = file(root.ID, "file").ID
				write(ctx, made, "1234")
			}, []string{"ObjectCreated:Put file 4"}},
			{func() { write(ctx, made, "12") }, []string{"ObjectCreated:Put file 2"}},
			{func() { // the file stays where it is, and is told under a name that is elsewhere
				i := file(root.ID, "near")
				Must(t, n.Rename(ctx, root.ID, "near", far.ID, "far", replication.RenameFlags{}))
				write(ctx, i.ID, "12345")
				Must(t, n.Rename(ctx, far.ID, "far", root.ID, "back", replication.RenameFlags{}))
			}, []string{"ObjectCreated:Copy " + farKey + "far 0", "ObjectRemoved:Delete near", "ObjectCreated:Copy back 5", "ObjectRemoved:Delete " + farKey + "far", "ObjectCreated:Put back 5"}},
			{func() { // as a mount does that opens it
				i, err := n.Resolve(ctx, "box", "before")
				Must(t, err)
				if !n.Watches(i) {
					t.Fatal("nobody would say which name the file is opened by")
				}
				Must(t, n.Snap(ctx, i.ID, root.ID, "before"))
				write(ctx, i.ID, "123456")
			}, []string{"ObjectCreated:Put before 6"}},
			{func() {
				i, err := n.Resolve(ctx, "box", "copy")
				Must(t, err)
				write(replication.UnderKey(ctx, "box", "copy"), i.ID, "1234567")
			}, []string{"ObjectCreated:Put copy 7"}},
			{func() { Must(t, n.Rename(ctx, root.ID, "file", root.ID, "renamed", replication.RenameFlags{})) }, []string{"ObjectCreated:Copy renamed 2", "ObjectRemoved:Delete file"}},
			{func() { write(ctx, made, "1") }, []string{"ObjectCreated:Put renamed 1"}}, // through who has it open
			{func() {
				Must(t, n.RenameObject(ctx, "box", "a b/", "box", "c/", replication.RenameFlags{}))
			}, []string{"ObjectCreated:Copy c/ 0 and all under it", "ObjectRemoved:Delete a b/ and all under it"}},
			{func() { Must(t, n.RenameObject(ctx, "box", "copy", "other", "copy", replication.RenameFlags{})) }, []string{"ObjectRemoved:Delete copy"}},
			{func() { Must(t, n.LinkObject(ctx, "box", "renamed", "box", "linked")) }, []string{"ObjectCreated:Copy linked 1"}},
			{func() {
				Must(t, n.Rename(ctx, root.ID, "renamed", root.ID, "linked", replication.RenameFlags{})) // two names of one file: nothing happens
				Must(t, n.Unlink(ctx, root.ID, "linked"))
			}, []string{"ObjectRemoved:Delete linked"}},
			{func() { Must(t, n.Delete(ctx, "box", "c/ü+.txt", replication.Conditions{})) }, []string{"ObjectRemoved:Delete c/ü+.txt"}},
			{func() {
				i, _, err := n.Create(ctx, root.ID, "dir", replication.NewNode{Type: object.TypeDirectory, Mode: 0o700}, true)
				Must(t, err)
				write(ctx, file(i.ID, "in").ID, "1")
			}, []string{"ObjectCreated:Put dir/ 0", "ObjectCreated:Put dir/in 1"}},
			{func() {
				Must(t, n.Delete(ctx, "box", "dir/in", replication.Conditions{}))
				Must(t, n.Delete(ctx, "box", "dir/", replication.Conditions{}))
			}, []string{"ObjectRemoved:Delete dir/in", "ObjectRemoved:Delete dir/"}},
			{func() {
				MustPut(t, n, "photos/1", nil)
				Must(t, n.Delete(ctx, "box", "photos/", replication.Conditions{})) // which nobody made: nothing happens
			}, []string{"ObjectCreated:Put photos/1 0"}},
			{func() {
				_, err := n.Put(ctx, "box", "photos/", strings.NewReader(""), replication.PutOptions{})
				Must(t, err)
				Must(t, n.Delete(ctx, "box", "photos/", replication.Conditions{})) // the marker alone
			}, []string{"ObjectCreated:Put photos/ 0", "ObjectRemoved:Delete photos/"}},
			{func() {
				if err := n.Delete(ctx, "box", "nothing", replication.Conditions{}); !object.IsKind(err, object.KindNotFound) {
					t.Fatal(err)
				}
				Must(t, n.SetVersioning(ctx, "box", true))
				Must(t, n.Delete(ctx, "box", "parts", replication.Conditions{}))
			}, []string{"ObjectRemoved:DeleteMarkerCreated parts"}},
			{func() {
				MustPut(t, n, "v", []byte("1"))
				MustPut(t, n, "v", []byte("12"))
			}, []string{"ObjectCreated:Put v 1", "ObjectCreated:Put v 2"}},
			{func() { deleteLatest(t, n, "v") }, []string{"ObjectRemoved:Delete v", "ObjectCreated:Copy v 1"}}, // the one before it is the object again
			{func() { deleteLatest(t, n, "v") }, []string{"ObjectRemoved:Delete v"}},
		} {
			n.Parts.Outbox.Outboxes.QuietPeriod.Store(int64(time.Hour)) // however long it takes, a file is told as the step leaves it
			step.do()
			n.Parts.Outbox.Outboxes.QuietPeriod.Store(0)
			r.Wait(t, step.want...)
		}

		r.Tell(t, n, "box", func(h *replication.Webhook) {
			h.Events, h.Prefix, h.Suffix = []string{"s3:ObjectCreated:*"}, "in/", ".jpg"
		})
		for _, key := range []string{"out/1.jpg", "in/1.png", "in/1.jpg"} {
			MustPut(t, n, key, nil)
		}
		Must(t, n.Delete(ctx, "box", "in/1.jpg", replication.Conditions{}))
		MustPut(t, n, "in/2.jpg", nil)
		r.Wait(t, "ObjectCreated:Put in/1.jpg 0", "ObjectCreated:Put in/2.jpg 0")
		empty := func() error {
			for _, p := range n.Parts.Coord.Partitions() {
				if list, err := n.Parts.Outbox.OutboxesOf(p); err != nil || len(list) > 0 {
					return fmt.Errorf("partition %d: %v waits, %w", p.ID, list, err)
				}
			}
			return nil
		}
		Eventually(t, "the end of what was told", empty)
		Must(t, n.SetWebhook(ctx, "box", nil))
		MustPut(t, n, "in/3.jpg", nil)
		Must(t, empty()) // nothing is noted of it, nor of the other bucket
		if st, err := n.Status(ctx); err != nil || st.Webhooks.Delivered < 20 || st.Webhooks.Dropped != 0 {
			t.Fatalf("%+v, %v", st.Webhooks, err)
		}
		CheckAtRest(t, n)
	})
}

// deleteLatest deletes the version that a key leads to for good.
func deleteLatest(t *testing.T, n *Node, key string) {
	t.Helper()
	o, err := n.Stat(t.Context(), "box", key)
	Must(t, err)
	_, err = n.DeleteVersion(t.Context(), "box", key, n.VersionOf(t.Context(), "box", o.Inode))
	Must(t, err)
}

// TestWebhookReceiverIsAway: what it missed it gets when it is back, also from a node that was started anew, in the order of each
// key; and the last events of a bucket that was deleted.
func TestWebhookReceiverIsAway(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		n := OpenNode(t, cfg)
		b, err := n.CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		r := NewReceiver(t)
		r.Tell(t, n, "box", nil)
		r.Down.Store(true)
		for i := range 3 {
			MustPut(t, n, "key", make([]byte, i))
			MustPut(t, n, fmt.Sprintf("dir/%d", i), nil)
		}
		Eventually(t, "a failure", func() error {
			if st, err := n.Status(t.Context()); err != nil || st.Webhooks.Failed == 0 || st.Webhooks.Waiting != 6 {
				return fmt.Errorf("%+v, %w", st.Webhooks, err)
			}
			return nil
		})
		Must(t, n.Close())
		n = OpenNode(t, cfg)
		for _, key := range []string{"key", "dir/0", "dir/1", "dir/2"} {
			Must(t, n.Delete(t.Context(), "box", key, replication.Conditions{}))
		}
		Must(t, n.DeleteBucket(t.Context(), "box"))
		r.Down.Store(false)
		var order []string
		Eventually(t, "all events", func() error {
			r.Mu.Lock()
			defer r.Mu.Unlock()
			if len(r.Events) < 10 || r.Bad != nil {
				return fmt.Errorf("%q, %w", r.Events, r.Bad)
			}
			order = slices.DeleteFunc(slices.Clone(r.Events), func(e string) bool { return !strings.Contains(e, " key") })
			return nil
		})
		want := []string{"ObjectCreated:Put key 0", "ObjectCreated:Put key 1", "ObjectCreated:Put key 2", "ObjectRemoved:Delete key"}
		if !slices.Equal(order, want) {
			t.Fatalf("%q, want %q", order, want)
		}
		Must(t, n.Parts.Buckets.DropEndedWebhooks(t.Context(), time.Now()))
		if n.Webhook(b.Root) == nil {
			t.Fatal("the webhook went with its bucket")
		}
		Must(t, n.Parts.Buckets.DropEndedWebhooks(t.Context(), time.Now().Add(8*24*time.Hour)))
		Eventually(t, "the end of the webhook, and its secrets", func() error {
			if h := n.Webhook(b.Root); h != nil {
				return fmt.Errorf("%+v", h)
			}
			return nil
		})
	})
}

// TestWebhookRefusesAKey: events that are not taken, however many, hold up those of their own key alone, which come in their order.
func TestWebhookRefusesAKey(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		r := NewReceiver(t)
		r.Refuse = "hot"
		r.Tell(t, n, "box", nil)
		var hot, others []string
		for i := range webhooks.BatchSize + 10 {
			MustPut(t, n, "hot", make([]byte, i))
			hot = append(hot, fmt.Sprint("ObjectCreated:Put hot ", i))
		}
		for i := range 20 {
			MustPut(t, n, fmt.Sprint("other", i), nil)
			others = append(others, fmt.Sprintf("ObjectCreated:Put other%d 0", i))
		}
		r.Wait(t, others...)
		if st, err := n.Status(ctx); err != nil || st.Webhooks.Waiting < int64(len(hot)) || st.Webhooks.Dropped != 0 {
			t.Fatalf("%+v, %v", st.Webhooks, err)
		}
		r.Mu.Lock()
		r.Refuse = ""
		r.Mu.Unlock()
		var got []string
		Eventually(t, "the events of the key", func() error {
			r.Mu.Lock()
			defer r.Mu.Unlock()
			if got = r.Events; len(got) < len(hot) {
				return fmt.Errorf("%d of %d came", len(got), len(hot))
			}
			return nil
		})
		if !slices.Equal(got, hot) {
			t.Fatalf("%q", got)
		}
	})
}

// TestOutboxIsBounded: what waits for a receiver that is away, or refuses everything, does not grow without end while events come.
func TestOutboxIsBounded(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for _, refuses := range []bool{false, true} {
			n, ctx := NewNode(t)
			const most = 20
			n.Parts.Outbox.Outboxes.MaxPending.Store(most)
			n.Parts.Outbox.Outboxes.MaxRound.Store(int64(10 * time.Millisecond))
			r := NewReceiver(t)
			if refuses {
				r.Refuse = "key"
			}
			r.Down.Store(!refuses)
			r.Tell(t, n, "box", nil)
			for i := range 10 * most {
				MustPut(t, n, fmt.Sprint("key", i), nil)
			}
			Eventually(t, "no more than may wait", func() error {
				st, err := n.Status(ctx)
				if err == nil && (st.Webhooks.Waiting > most || st.Webhooks.Dropped != 9*most) {
					err = fmt.Errorf("%+v", st.Webhooks)
				}
				return err
			})
		}
	})
}

// TestWebhookSurvivesItsLeaders: of three nodes the one that leads everything is closed, before it could tell anybody and while it does.
// Every change that was acknowledged is told.
func TestWebhookSurvivesItsLeaders(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		c := NewTrio(t)
		r := NewReceiver(t)
		r.Tell(t, c.Nodes[0], "box", nil)
		want := map[string]bool{}
		for round, victim := range c.Nodes[:2] {
			r.Down.Store(true)
			for _, p := range victim.Parts.Coord.Partitions() { // so that it is the one who knows what is to be told
				Must(t, c.HandTo(p.ID, victim))
			}
			put := func(through *Node, name string) {
				for i := range 4 {
					key := fmt.Sprintf("%s%d/%d", name, round, i)
					Must(t, PutResent(t, through, "box", key, []byte(name)))
					want[fmt.Sprintf("ObjectCreated:Put %s %d", key, len(name))] = true
				}
			}
			put(victim, "at")
			put(c.Nodes[(round+1)%3], "by")
			if round == 1 { // it was telling just now
				r.Down.Store(false)
			}
			Must(t, victim.Close())
			put(c.Nodes[(round+1)%3], "without")
			r.Down.Store(false)
			c.Reopen()
		}
		Eventually(t, "every event", func() error {
			r.Mu.Lock()
			defer r.Mu.Unlock()
			missing := maps.Clone(want)
			for _, e := range r.Events {
				if !want[e] {
					t.Fatalf("%s came", e)
				}
				delete(missing, e)
			}
			if len(missing) > 0 || r.Bad != nil {
				return fmt.Errorf("%d are missing: %v, %w", len(missing), missing, r.Bad)
			}
			return nil
		})
		Eventually(t, "empty outboxes", func() error {
			for _, n := range c.Nodes {
				if w := n.Parts.Outbox.Status().Waiting; w > 0 {
					return fmt.Errorf("%d wait at %s", w, n.Config.NodeID)
				}
			}
			return nil
		})
		c.Settle()
		c.Check()
	})
}

// TestWebhookHearsOfWhatHappened: the coordinator vanishes before each step of operations on two partitions. What happened all the same is
// told, and nothing else.
func TestWebhookHearsOfWhatHappened(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		n.Parts.Outbox.Outboxes.DebounceInterval.Store(int64(10 * time.Millisecond))
		r := NewReceiver(t)
		r.Tell(t, n, "box", nil)
		// told waits until nothing is left to tell, and returns the names of the events that came.
		told := func() (names []string) {
			t.Helper()
			n.Parts.Outbox.Outboxes.QuietPeriod.Store(0)
			defer n.Parts.Outbox.Outboxes.QuietPeriod.Store(int64(time.Hour)) // a file is told as the operation leaves it
			Eventually(t, "empty outboxes", func() error {
				for stage := range 3 { // the event of a write is unsettled, perhaps deferred, and then in an outbox
					for _, p := range n.Parts.Coord.Partitions() {
						v, err := p.Local().Machine.Local()
						Must(t, err)
						defer v.Close()
						files, filesErr := v.Unsettled(0, 1)
						open, openErr := v.Open(namespace.TxID{}, 1)
						list, err := v.Outboxes()
						if Must(t, errors.Join(filesErr, openErr, err)); []int{len(files), len(open), len(list)}[stage] > 0 {
							return fmt.Errorf("partition %d: %v %v %v", p.ID, files, open, list)
						}
					}
				}
				return nil
			})
			r.Mu.Lock()
			defer r.Mu.Unlock()
			Must(t, r.Bad)
			for _, e := range r.Events {
				name, _, _ := strings.Cut(e, " ")
				names = append(names, strings.TrimPrefix(name, "Object"))
			}
			r.Events = nil
			slices.Sort(names)
			return names
		}
		const dirs = "rename dir over dir"
		want, first := map[string]string{"rename": "Created:Copy Removed:Delete", dirs: "Created:Copy Removed:Delete", "append by key": "Created:Put"}, map[string]int{}
		if first[dirs] = 24; need.Full() { // most entries before tell the partitions of an epoch
			first[dirs] = 1
			maps.Copy(want, map[string]string{"mkdir": "Created:Put", "rmdir": "Removed:Delete", "link": "Created:Copy", "conditional put": "Created:Put",
				"exchange": "Created:Copy Created:Copy", "exchange dir with file": "Created:Copy Created:Copy", "unlink elsewhere": "Removed:Delete", "delete implicit": "Removed:Delete"})
		}
		for _, op := range CrashOps() {
			if want[op.Name] == "" {
				continue
			}
			for crashAt, crashed := max(1, first[op.Name]), true; crashed; crashAt++ {
				tr := NewCrashTree(t, n, fmt.Sprintf("%s %d", op.Name, crashAt))
				told()
				var count atomic.Int32
				step := Vanishing(&count, crashAt)
				n.Parts.Coord.Hooks.BeforePropose.Store(&step)
				answer := op.Do(ctx, n, tr)
				AwaitNoTransactions(t, n)
				n.Parts.Coord.Hooks.BeforePropose.Store(nil)
				crashed = count.Load() >= int32(crashAt)
				Must(t, n.Parts.Coord.SweepTransactions(t.Context(), 0))
				happened, err := op.Outcome(ctx, n, tr, answer)
				Must(t, err)
				got := strings.Join(told(), " ")
				if happened && got != want[op.Name] || !happened && got != "" {
					t.Errorf("%s, crash before entry %d, happened: %t, told: %q", op.Name, crashAt, happened, got)
				}
			}
		}
	})
}

// TestWebhookDoesNotRefuseClients: while the directories above one cannot be read, what is in it changes all the same, and is told later.
func TestWebhookDoesNotRefuseClients(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		n.Parts.Outbox.Outboxes.DebounceInterval.Store(int64(10 * time.Millisecond))
		n.Parts.Outbox.Outboxes.QuietPeriod.Store(0)
		r := NewReceiver(t)
		MustPut(t, n, "up/dir/old", []byte("1"))
		MustPut(t, n, "up/dir/moves", []byte("12"))
		MustPut(t, n, "up/dir/before", nil)
		r.Tell(t, n, "box", nil)
		dir, err := n.Resolve(ctx, "box", "up/dir/")
		Must(t, err)
		above := func(parent object.InodeID) {
			_, err := n.Parts.Coord.Apply(ctx, dir.ID.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: dir.ID, Parent: parent}})
			Must(t, err)
		}
		above(object.NewInodeID(dir.ID.Partition(), 1<<30, 0)) // which is not there
		_, _, err = n.Create(ctx, dir.ID, "new", replication.NewNode{Type: object.TypeRegular, Mode: 0o600}, true)
		Must(t, err)
		_, _, err = n.Create(ctx, dir.ID, "sub", replication.NewNode{Type: object.TypeDirectory, Mode: 0o700}, true)
		Must(t, err)
		Must(t, n.Unlink(ctx, dir.ID, "old"))
		Must(t, n.Rename(ctx, dir.ID, "moves", dir.ID, "moved", replication.RenameFlags{}))
		before, err := n.Resolve(ctx, "box", "up/dir/before")
		Must(t, err)
		Must(t, n.Snap(ctx, before.ID, dir.ID, "before")) // as a mount does that opens it
		_, _, err = n.Write(ctx, before.ID, 0, strings.NewReader("123"), replication.WriteOptions{Size: 3})
		Must(t, err)
		MustPut(t, n, "other", nil)
		r.Wait(t, "ObjectCreated:Put other 0")
		above(dir.Parent)
		r.Wait(t, "ObjectCreated:Put up/dir/before 3", "ObjectCreated:Put up/dir/new 0", "ObjectCreated:Put up/dir/sub/ 0", "ObjectRemoved:Delete up/dir/old",
			"ObjectRemoved:Delete up/dir/moves", "ObjectCreated:Copy up/dir/moved 2")
		CheckAtRest(t, n)
	})
}

// TestWebhookIsRefused: what could not be told, or would be told to nobody.
func TestWebhookIsRefused(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		for hint, h := range map[string]replication.Webhook{
			"http://HOST":   {URL: "ftp://host/x"},
			"https://HOST":  {URL: "http:///path"},
			"authorization": {URL: "http://me:sesame@host/"},
			"fragment":      {URL: "http://host/#x"},
			"unknown event": {URL: "http://host/", Events: []string{"s3:ObjectAccessed:Get"}},
			"header":        {URL: "http://host/", Authorization: "a\r\nb"},
			"openssl":       {URL: "http://host/", Secret: []byte("short")},
			"longer":        {URL: "http://host/", Prefix: strings.Repeat("x", object.MaxKey+1)},
		} {
			err := n.SetWebhook(ctx, "box", &h)
			if !object.IsKind(err, object.KindInvalid) || !strings.Contains(err.Error(), hint) {
				t.Errorf("%+v: %v, want %q", h, err, hint)
			}
			if err != nil && strings.Contains(err.Error(), "sesame") {
				t.Errorf("a password is shown: %v", err)
			}
		}
		if err := n.SetWebhook(ctx, "nobox", &replication.Webhook{URL: "http://host"}); !object.IsKind(err, object.KindBucketNotFound) {
			t.Error(err)
		}
		if err := n.SetWebhook(ctx, "box", nil); err != nil { // there is none
			t.Error(err)
		}
	})
}

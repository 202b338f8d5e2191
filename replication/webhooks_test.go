package replication

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/webhooks"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// receiver takes what webhooks are told, unless it is down.
type receiver struct {
	*httptest.Server
	down atomic.Bool

	mu     sync.Mutex
	events []string          // name and key, and the size where something was created
	ids    map[string]string // of all events that ever came
	bad    error             // of what came and is no message
	refuse string            // a key whose events it does not take
}

var errRefuse = errors.New("not this one")

const hookSecret = "a secret of thirty-two characters"

func newReceiver(t *testing.T) *receiver {
	r := &receiver{ids: map[string]string{}}
	r.Server = sim.HTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if r.down.Load() {
			http.Error(w, "later", http.StatusServiceUnavailable)
			return
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		if err := r.take(q); errors.Is(err, errRefuse) {
			http.Error(w, err.Error(), http.StatusUnprocessableEntity)
		} else if err != nil {
			r.bad = err
		}
	}))
	return r
}

func (r *receiver) take(q *http.Request) error {
	body, err := io.ReadAll(q.Body)
	if err != nil {
		return err
	}
	w, err := standardwebhooks.NewWebhookRaw([]byte(hookSecret))
	if err == nil {
		err = w.Verify(body, q.Header)
	}
	if got := q.Header.Get("Authorization"); err == nil && got != "Bearer word" {
		err = fmt.Errorf("authorization %q", got)
	}
	var m struct {
		EventName, Key string
		Records        []struct {
			EventName         string
			RequestParameters map[string]string
			S3                struct {
				Bucket struct{ Name string }
				Object struct {
					Key, ETag string
					Size      *int64
				}
			}
		}
	}
	if err == nil {
		err = json.Unmarshal(body, &m)
	}
	if err != nil {
		return err
	}
	if len(m.Records) != 1 {
		return fmt.Errorf("it has %d records: %s", len(m.Records), body)
	}
	o := m.Records[0].S3.Object
	key, err := url.QueryUnescape(o.Key)
	if err != nil || m.Key != m.Records[0].S3.Bucket.Name+"/"+key || m.EventName != m.Records[0].EventName {
		return fmt.Errorf("it contradicts itself: %s, %w", body, err)
	}
	if r.refuse != "" && strings.HasPrefix(key, r.refuse) {
		return errRefuse
	}
	event := strings.TrimPrefix(m.EventName, "s3:") + " " + key
	if o.Size != nil {
		event += fmt.Sprint(" ", *o.Size)
		if o.ETag == "" && !strings.HasSuffix(key, "/") {
			return fmt.Errorf("it has no ETag: %s", body)
		}
	}
	if m.Records[0].RequestParameters["recursive"] == "true" {
		event += " and all under it"
	}
	id := q.Header.Get(standardwebhooks.HeaderWebhookID)
	if was, ok := r.ids[id]; ok { // it comes at least once
		if was != event {
			return fmt.Errorf("%s and %s have the id %s", was, event, id)
		}
		return nil
	}
	r.ids[id] = event
	r.events = append(r.events, event)
	return nil
}

// wait waits until all events have come, and forgets them. Others that come are an error.
func (r *receiver) wait(t *testing.T, want ...string) {
	t.Helper()
	slices.Sort(want)
	eventually(t, "events", func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		got := slices.Clone(r.events)
		slices.Sort(got)
		if r.bad != nil {
			t.Fatal(r.bad)
		}
		for _, e := range got {
			if !slices.Contains(want, e) {
				t.Fatalf("%s came, wanted are %q", e, want)
			}
		}
		if len(got) > len(want) {
			t.Fatalf("%q came, wanted are %q", got, want)
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("%q of %q", got, want)
		}
		r.events = nil
		return nil
	})
}

// tell has a bucket tell a receiver.
func (r *receiver) tell(t *testing.T, n *Node, bucket string, change func(*Webhook)) {
	t.Helper()
	h := &Webhook{URL: r.URL, Secret: []byte(hookSecret), Authorization: "word"}
	if change != nil {
		change(h)
	}
	if err := n.SetWebhook(t.Context(), bucket, h); err != nil {
		t.Fatal(err)
	}
}

// TestWebhookHearsOfEveryChange: whatever changes what a key leads to is told, under the names that S3 has for it, and a file that is
// written in place once it is quiet.
func TestWebhookHearsOfEveryChange(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		n.outbox.Outboxes.DebounceInterval.Store(int64(10 * time.Millisecond))
		r := newReceiver(t)
		mustPut(t, n, "before", []byte("1"))
		root, err := n.Resolve(ctx, "box", "")
		must(t, err)
		_, err = n.CreateBucket(ctx, "other", "me")
		must(t, err)

		file := func(dir object.InodeID, name string) *object.Inode {
			i, _, err := n.Create(ctx, dir, name, NewNode{Type: object.TypeRegular, Mode: 0o600}, true)
			must(t, err)
			return i
		}
		write := func(ctx context.Context, i object.InodeID, body string) {
			_, _, err := n.Write(ctx, i, 0, strings.NewReader(body), WriteOptions{Size: int64(len(body)), Truncate: true})
			must(t, err)
		}
		far, farKey := root, "" // a directory of another partition
		for i := 0; far.ID.Partition() == root.ID.Partition(); i++ {
			farKey = fmt.Sprintf("other/%d/", i)
			mustPut(t, n, farKey+"x", nil)
			far, err = n.Resolve(ctx, "box", farKey)
			must(t, err)
		}
		r.tell(t, n, "box", nil)
		made := object.InodeID(0)
		for _, step := range []struct {
			do   func()
			want []string
		}{
			{func() { mustPut(t, n, "a b/ü+.txt", []byte("12345")) }, []string{"ObjectCreated:Put a b/ü+.txt 5"}},
			{func() { mustPut(t, n, "a b/ü+.txt", []byte("1")) }, []string{"ObjectCreated:Put a b/ü+.txt 1"}},
			{func() {
				_, err := n.Copy(ctx, "box", "a b/ü+.txt", "box", "copy", CopyOptions{})
				must(t, err)
			}, []string{"ObjectCreated:Copy copy 1"}},
			{func() {
				u, err := n.CreateUpload(ctx, "box", "parts", PutOptions{})
				must(t, err)
				p, err := n.PutPart(ctx, "box", "parts", u.ID, 1, strings.NewReader("123"), 3)
				must(t, err)
				_, err = n.CompleteUpload(ctx, "box", "parts", u.ID, []Part{p}, Conditions{})
				must(t, err)
			}, []string{"ObjectCreated:CompleteMultipartUpload parts 3"}},
			{func() {
				made = file(root.ID, "file").ID
				write(ctx, made, "1234")
			}, []string{"ObjectCreated:Put file 4"}},
			{func() { write(ctx, made, "12") }, []string{"ObjectCreated:Put file 2"}},
			{func() { // the file stays where it is, and is told under a name that is elsewhere
				i := file(root.ID, "near")
				must(t, n.Rename(ctx, root.ID, "near", far.ID, "far", RenameFlags{}))
				write(ctx, i.ID, "12345")
				must(t, n.Rename(ctx, far.ID, "far", root.ID, "back", RenameFlags{}))
			}, []string{"ObjectCreated:Copy " + farKey + "far 0", "ObjectRemoved:Delete near", "ObjectCreated:Copy back 5", "ObjectRemoved:Delete " + farKey + "far", "ObjectCreated:Put back 5"}},
			{func() { // as a mount does that opens it
				i, err := n.Resolve(ctx, "box", "before")
				must(t, err)
				if !n.Watches(i) {
					t.Fatal("nobody would say which name the file is opened by")
				}
				must(t, n.Snap(ctx, i.ID, root.ID, "before"))
				write(ctx, i.ID, "123456")
			}, []string{"ObjectCreated:Put before 6"}},
			{func() {
				i, err := n.Resolve(ctx, "box", "copy")
				must(t, err)
				write(UnderKey(ctx, "box", "copy"), i.ID, "1234567")
			}, []string{"ObjectCreated:Put copy 7"}},
			{func() { must(t, n.Rename(ctx, root.ID, "file", root.ID, "renamed", RenameFlags{})) }, []string{"ObjectCreated:Copy renamed 2", "ObjectRemoved:Delete file"}},
			{func() { write(ctx, made, "1") }, []string{"ObjectCreated:Put renamed 1"}}, // through who has it open
			{func() {
				must(t, n.RenameObject(ctx, "box", "a b/", "box", "c/", RenameFlags{}))
			}, []string{"ObjectCreated:Copy c/ 0 and all under it", "ObjectRemoved:Delete a b/ and all under it"}},
			{func() { must(t, n.RenameObject(ctx, "box", "copy", "other", "copy", RenameFlags{})) }, []string{"ObjectRemoved:Delete copy"}},
			{func() { must(t, n.LinkObject(ctx, "box", "renamed", "box", "linked")) }, []string{"ObjectCreated:Copy linked 1"}},
			{func() {
				must(t, n.Rename(ctx, root.ID, "renamed", root.ID, "linked", RenameFlags{})) // two names of one file: nothing happens
				must(t, n.Unlink(ctx, root.ID, "linked"))
			}, []string{"ObjectRemoved:Delete linked"}},
			{func() { must(t, n.Delete(ctx, "box", "c/ü+.txt", Conditions{})) }, []string{"ObjectRemoved:Delete c/ü+.txt"}},
			{func() {
				i, _, err := n.Create(ctx, root.ID, "dir", NewNode{Type: object.TypeDirectory, Mode: 0o700}, true)
				must(t, err)
				write(ctx, file(i.ID, "in").ID, "1")
			}, []string{"ObjectCreated:Put dir/ 0", "ObjectCreated:Put dir/in 1"}},
			{func() {
				must(t, n.Delete(ctx, "box", "dir/in", Conditions{}))
				must(t, n.Delete(ctx, "box", "dir/", Conditions{}))
			}, []string{"ObjectRemoved:Delete dir/in", "ObjectRemoved:Delete dir/"}},
			{func() {
				mustPut(t, n, "photos/1", nil)
				must(t, n.Delete(ctx, "box", "photos/", Conditions{})) // which nobody made: nothing happens
			}, []string{"ObjectCreated:Put photos/1 0"}},
			{func() {
				_, err := n.Put(ctx, "box", "photos/", strings.NewReader(""), PutOptions{})
				must(t, err)
				must(t, n.Delete(ctx, "box", "photos/", Conditions{})) // the marker alone
			}, []string{"ObjectCreated:Put photos/ 0", "ObjectRemoved:Delete photos/"}},
			{func() {
				if err := n.Delete(ctx, "box", "nothing", Conditions{}); !object.IsKind(err, object.KindNotFound) {
					t.Fatal(err)
				}
				must(t, n.SetVersioning(ctx, "box", true))
				must(t, n.Delete(ctx, "box", "parts", Conditions{}))
			}, []string{"ObjectRemoved:DeleteMarkerCreated parts"}},
			{func() {
				mustPut(t, n, "v", []byte("1"))
				mustPut(t, n, "v", []byte("12"))
			}, []string{"ObjectCreated:Put v 1", "ObjectCreated:Put v 2"}},
			{func() { deleteLatest(t, n, "v") }, []string{"ObjectRemoved:Delete v", "ObjectCreated:Copy v 1"}}, // the one before it is the object again
			{func() { deleteLatest(t, n, "v") }, []string{"ObjectRemoved:Delete v"}},
		} {
			n.outbox.Outboxes.QuietPeriod.Store(int64(time.Hour)) // however long it takes, a file is told as the step leaves it
			step.do()
			n.outbox.Outboxes.QuietPeriod.Store(0)
			r.wait(t, step.want...)
		}

		r.tell(t, n, "box", func(h *Webhook) { h.Events, h.Prefix, h.Suffix = []string{"s3:ObjectCreated:*"}, "in/", ".jpg" })
		for _, key := range []string{"out/1.jpg", "in/1.png", "in/1.jpg"} {
			mustPut(t, n, key, nil)
		}
		must(t, n.Delete(ctx, "box", "in/1.jpg", Conditions{}))
		mustPut(t, n, "in/2.jpg", nil)
		r.wait(t, "ObjectCreated:Put in/1.jpg 0", "ObjectCreated:Put in/2.jpg 0")
		empty := func() error {
			for _, p := range n.coord.Partitions() {
				if list, err := n.outbox.OutboxesOf(p); err != nil || len(list) > 0 {
					return fmt.Errorf("partition %d: %v waits, %w", p.ID, list, err)
				}
			}
			return nil
		}
		eventually(t, "the end of what was told", empty)
		must(t, n.SetWebhook(ctx, "box", nil))
		mustPut(t, n, "in/3.jpg", nil)
		must(t, empty()) // nothing is noted of it, nor of the other bucket
		if st, err := n.Status(ctx); err != nil || st.Webhooks.Delivered < 20 || st.Webhooks.Dropped != 0 {
			t.Fatalf("%+v, %v", st.Webhooks, err)
		}
		checkAtRest(t, n)
	})
}

// deleteLatest deletes the version that a key leads to for good.
func deleteLatest(t *testing.T, n *Node, key string) {
	t.Helper()
	o, err := n.Stat(t.Context(), "box", key)
	must(t, err)
	_, err = n.DeleteVersion(t.Context(), "box", key, n.VersionOf(t.Context(), "box", o.Inode))
	must(t, err)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestWebhookReceiverIsAway: what it missed it gets when it is back, also from a node that was started anew, in the order of each
// key; and the last events of a bucket that was deleted.
func TestWebhookReceiverIsAway(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := testConfig(t)
		n := openNode(t, cfg)
		b, err := n.CreateBucket(t.Context(), "box", "me")
		must(t, err)
		r := newReceiver(t)
		r.tell(t, n, "box", nil)
		r.down.Store(true)
		for i := range 3 {
			mustPut(t, n, "key", make([]byte, i))
			mustPut(t, n, fmt.Sprintf("dir/%d", i), nil)
		}
		eventually(t, "a failure", func() error {
			if st, err := n.Status(t.Context()); err != nil || st.Webhooks.Failed == 0 || st.Webhooks.Waiting != 6 {
				return fmt.Errorf("%+v, %w", st.Webhooks, err)
			}
			return nil
		})
		must(t, n.Close())
		n = openNode(t, cfg)
		for _, key := range []string{"key", "dir/0", "dir/1", "dir/2"} {
			must(t, n.Delete(t.Context(), "box", key, Conditions{}))
		}
		must(t, n.DeleteBucket(t.Context(), "box"))
		r.down.Store(false)
		var order []string
		eventually(t, "all events", func() error {
			r.mu.Lock()
			defer r.mu.Unlock()
			if len(r.events) < 10 || r.bad != nil {
				return fmt.Errorf("%q, %w", r.events, r.bad)
			}
			order = slices.DeleteFunc(slices.Clone(r.events), func(e string) bool { return !strings.Contains(e, " key") })
			return nil
		})
		want := []string{"ObjectCreated:Put key 0", "ObjectCreated:Put key 1", "ObjectCreated:Put key 2", "ObjectRemoved:Delete key"}
		if !slices.Equal(order, want) {
			t.Fatalf("%q, want %q", order, want)
		}
		must(t, n.buckets.DropEndedWebhooks(t.Context(), time.Now()))
		if n.Webhook(b.Root) == nil {
			t.Fatal("the webhook went with its bucket")
		}
		must(t, n.buckets.DropEndedWebhooks(t.Context(), time.Now().Add(8*24*time.Hour)))
		eventually(t, "the end of the webhook, and its secrets", func() error {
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
		n, ctx := newNode(t)
		r := newReceiver(t)
		r.refuse = "hot"
		r.tell(t, n, "box", nil)
		var hot, others []string
		for i := range webhooks.BatchSize + 10 {
			mustPut(t, n, "hot", make([]byte, i))
			hot = append(hot, fmt.Sprint("ObjectCreated:Put hot ", i))
		}
		for i := range 20 {
			mustPut(t, n, fmt.Sprint("other", i), nil)
			others = append(others, fmt.Sprintf("ObjectCreated:Put other%d 0", i))
		}
		r.wait(t, others...)
		if st, err := n.Status(ctx); err != nil || st.Webhooks.Waiting < int64(len(hot)) || st.Webhooks.Dropped != 0 {
			t.Fatalf("%+v, %v", st.Webhooks, err)
		}
		r.mu.Lock()
		r.refuse = ""
		r.mu.Unlock()
		var got []string
		eventually(t, "the events of the key", func() error {
			r.mu.Lock()
			defer r.mu.Unlock()
			if got = r.events; len(got) < len(hot) {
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
			n, ctx := newNode(t)
			const most = 20
			n.outbox.Outboxes.MaxPending.Store(most)
			n.outbox.Outboxes.MaxRound.Store(int64(10 * time.Millisecond))
			r := newReceiver(t)
			if refuses {
				r.refuse = "key"
			}
			r.down.Store(!refuses)
			r.tell(t, n, "box", nil)
			for i := range 10 * most {
				mustPut(t, n, fmt.Sprint("key", i), nil)
			}
			eventually(t, "no more than may wait", func() error {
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
		c := newCrew(t)
		r := newReceiver(t)
		r.tell(t, c.nodes[0], "box", nil)
		want := map[string]bool{}
		for round, victim := range c.nodes[:2] {
			r.down.Store(true)
			for _, p := range victim.coord.Partitions() { // so that it is the one who knows what is to be told
				must(t, c.handTo(p.ID, victim))
			}
			put := func(through *Node, name string) {
				for i := range 4 {
					key := fmt.Sprintf("%s%d/%d", name, round, i)
					must(t, putAgain(t, through, "box", key, []byte(name)))
					want[fmt.Sprintf("ObjectCreated:Put %s %d", key, len(name))] = true
				}
			}
			put(victim, "at")
			put(c.nodes[(round+1)%3], "by")
			if round == 1 { // it was telling just now
				r.down.Store(false)
			}
			must(t, victim.Close())
			put(c.nodes[(round+1)%3], "without")
			r.down.Store(false)
			c.reopen()
		}
		eventually(t, "every event", func() error {
			r.mu.Lock()
			defer r.mu.Unlock()
			missing := maps.Clone(want)
			for _, e := range r.events {
				if !want[e] {
					t.Fatalf("%s came", e)
				}
				delete(missing, e)
			}
			if len(missing) > 0 || r.bad != nil {
				return fmt.Errorf("%d are missing: %v, %w", len(missing), missing, r.bad)
			}
			return nil
		})
		eventually(t, "empty outboxes", func() error {
			for _, n := range c.nodes {
				if w := n.outbox.Status().Waiting; w > 0 {
					return fmt.Errorf("%d wait at %s", w, n.cfg.NodeID)
				}
			}
			return nil
		})
		c.settle()
		c.check()
	})
}

// TestWebhookHearsOfWhatHappened: the coordinator vanishes before each step of operations on two partitions. What happened all the same is
// told, and nothing else.
func TestWebhookHearsOfWhatHappened(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		n.outbox.Outboxes.DebounceInterval.Store(int64(10 * time.Millisecond))
		r := newReceiver(t)
		r.tell(t, n, "box", nil)
		// told waits until nothing is left to tell, and returns the names of the events that came.
		told := func() (names []string) {
			t.Helper()
			n.outbox.Outboxes.QuietPeriod.Store(0)
			defer n.outbox.Outboxes.QuietPeriod.Store(int64(time.Hour)) // a file is told as the operation leaves it
			eventually(t, "empty outboxes", func() error {
				for stage := range 3 { // the event of a write is unsettled, perhaps deferred, and then in an outbox
					for _, p := range n.coord.Partitions() {
						v, err := p.Local().Machine.Local()
						must(t, err)
						defer v.Close()
						files, filesErr := v.Unsettled(0, 1)
						open, openErr := v.Open(namespace.TxID{}, 1)
						list, err := v.Outboxes()
						if must(t, errors.Join(filesErr, openErr, err)); []int{len(files), len(open), len(list)}[stage] > 0 {
							return fmt.Errorf("partition %d: %v %v %v", p.ID, files, open, list)
						}
					}
				}
				return nil
			})
			r.mu.Lock()
			defer r.mu.Unlock()
			must(t, r.bad)
			for _, e := range r.events {
				name, _, _ := strings.Cut(e, " ")
				names = append(names, strings.TrimPrefix(name, "Object"))
			}
			r.events = nil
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
		for _, op := range crashOps() {
			if want[op.name] == "" {
				continue
			}
			for crashAt, crashed := max(1, first[op.name]), true; crashed; crashAt++ {
				tr := plant(t, n, fmt.Sprintf("%s %d", op.name, crashAt))
				told()
				var count atomic.Int32
				step := vanishing(&count, crashAt)
				n.coord.Hooks.BeforePropose.Store(&step)
				answer := op.do(ctx, n, tr)
				undriven(t, n)
				n.coord.Hooks.BeforePropose.Store(nil)
				crashed = count.Load() >= int32(crashAt)
				must(t, n.coord.SweepTransactions(0))
				happened, err := op.outcome(ctx, n, tr, answer)
				must(t, err)
				got := strings.Join(told(), " ")
				if happened && got != want[op.name] || !happened && got != "" {
					t.Errorf("%s, crash before entry %d, happened: %t, told: %q", op.name, crashAt, happened, got)
				}
			}
		}
	})
}

// TestWebhookDoesNotRefuseClients: while the directories above one cannot be read, what is in it changes all the same, and is told later.
func TestWebhookDoesNotRefuseClients(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		n.outbox.Outboxes.DebounceInterval.Store(int64(10 * time.Millisecond))
		n.outbox.Outboxes.QuietPeriod.Store(0)
		r := newReceiver(t)
		mustPut(t, n, "up/dir/old", []byte("1"))
		mustPut(t, n, "up/dir/moves", []byte("12"))
		mustPut(t, n, "up/dir/before", nil)
		r.tell(t, n, "box", nil)
		dir, err := n.Resolve(ctx, "box", "up/dir/")
		must(t, err)
		above := func(parent object.InodeID) {
			_, err := n.coord.Apply(ctx, dir.ID.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: dir.ID, Parent: parent}})
			must(t, err)
		}
		above(object.NewInodeID(dir.ID.Partition(), 1<<30, 0)) // which is not there
		_, _, err = n.Create(ctx, dir.ID, "new", NewNode{Type: object.TypeRegular, Mode: 0o600}, true)
		must(t, err)
		_, _, err = n.Create(ctx, dir.ID, "sub", NewNode{Type: object.TypeDirectory, Mode: 0o700}, true)
		must(t, err)
		must(t, n.Unlink(ctx, dir.ID, "old"))
		must(t, n.Rename(ctx, dir.ID, "moves", dir.ID, "moved", RenameFlags{}))
		before, err := n.Resolve(ctx, "box", "up/dir/before")
		must(t, err)
		must(t, n.Snap(ctx, before.ID, dir.ID, "before")) // as a mount does that opens it
		_, _, err = n.Write(ctx, before.ID, 0, strings.NewReader("123"), WriteOptions{Size: 3})
		must(t, err)
		mustPut(t, n, "other", nil)
		r.wait(t, "ObjectCreated:Put other 0")
		above(dir.Parent)
		r.wait(t, "ObjectCreated:Put up/dir/before 3", "ObjectCreated:Put up/dir/new 0", "ObjectCreated:Put up/dir/sub/ 0", "ObjectRemoved:Delete up/dir/old",
			"ObjectRemoved:Delete up/dir/moves", "ObjectCreated:Copy up/dir/moved 2")
		checkAtRest(t, n)
	})
}

// TestWebhookIsRefused: what could not be told, or would be told to nobody.
func TestWebhookIsRefused(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		for hint, h := range map[string]Webhook{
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
		if err := n.SetWebhook(ctx, "nobox", &Webhook{URL: "http://host"}); !object.IsKind(err, object.KindBucketNotFound) {
			t.Error(err)
		}
		if err := n.SetWebhook(ctx, "box", nil); err != nil { // there is none
			t.Error(err)
		}
	})
}

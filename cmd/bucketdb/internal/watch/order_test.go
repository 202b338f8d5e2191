package watch

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// relay is a proxy that holds a node's events back until the test releases them.
type relay struct {
	testnode.Node // through the proxy
	direct        testnode.Node
	barriers      int

	held chan api.Event
	mu   sync.Mutex // guards sink
	sink http.ResponseWriter
}

func newRelay(n testnode.Node) *relay {
	source, err := n.Client.Events(n.Context(), nil)
	n.Check(err)
	r := &relay{direct: n, held: make(chan api.Event, 1<<16)}
	n.Cleanup(func() { source.Close() })
	r.Node = n.Through(func(w http.ResponseWriter, req *http.Request, node http.Handler) {
		if req.URL.Path != "/events" {
			node.ServeHTTP(w, req)
			return
		}
		w.Header().Set(api.HeaderCluster, req.Header.Get(api.HeaderCluster))
		r.setSink(w)
		defer r.setSink(nil)
		for ctx := req.Context(); ctx.Err() == nil; _ = wait.Sleep(ctx, api.HeartbeatEvery/5) {
			r.send(api.Event{Kind: api.EventHeartbeat})
		}
	})
	go func() {
		defer close(r.held)
		for e, err := source.Next(); err == nil; e, err = source.Next() {
			if e.Kind != api.EventHeartbeat {
				r.held <- e
			}
		}
	}()
	return r
}

func (r *relay) setSink(w http.ResponseWriter) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sink = w
}

func (r *relay) send(events ...api.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.sink != nil {
		for _, e := range events {
			_ = json.NewEncoder(r.sink).Encode(e)
		}
		_ = http.NewResponseController(r.sink).Flush()
	}
}

// take returns the events of all changes so far.
func (r *relay) take() (events []api.Event) {
	r.barriers++
	barrier := fmt.Sprint("barrier", r.barriers)
	r.direct.Put("other", barrier)
	for e := range r.held {
		if string(e.Name) == barrier {
			return events
		}
		events = append(events, e)
	}
	r.Fatal("the node's stream ended")
	return nil
}

func TestGapIsReportedAsMissed(t *testing.T) {
	n := testnode.New(t)
	r := newRelay(n)
	s := start(n, r.Client, "", 100)
	s.Put("box", "lost/file")
	r.take()
	r.send(api.Event{Kind: api.EventGap})
	s.expect("missed")
	s.write("lost/file")
	r.send(r.take()...)
	s.expect("modified lost/file")
}

func TestRenameIsRecognizedInEitherOrder(t *testing.T) {
	n := testnode.New(t)
	n.Put("box", "a/", "a/f", "b/")
	r := newRelay(n)
	s := start(n, r.Client, "", 100)
	for i, c := range [][2]string{{"a/f", "b/f"}, {"b/f", "a/f"}, {"a/", "b/a/"}, {"b/a/", "a/"}} {
		s.rename(c[0], c[1])
		events := slices.DeleteFunc(r.take(), func(e api.Event) bool { return e.Kind != api.EventEntry })
		if len(events) == 2 && (events[0].Inode == 0) != (i%2 == 0) {
			slices.Reverse(events)
		}
		r.send(events...)
		s.expect("renamed " + c[1] + " " + c[0])
	}
}

// A split moves a name between its creation and its removal, and the second partition's event arrives first.
func TestOvertakenCreateLeavesNoKey(t *testing.T) {
	n := testnode.New(t)
	n.Put("box", "file")
	r := newRelay(n)
	s := start(n, r.Client, "", 100)
	s.Check(s.Client.LinkObject(t.Context(), "box", "file", api.Target{Bucket: "box", Key: "link"}))
	created := r.take()
	s.Check(s.Client.Delete(t.Context(), "box", "link", api.Conditions{}))
	removed := r.take()
	for i := range removed {
		removed[i].Partition++
	}
	s.Put("box", "last")
	r.send(slices.Concat(removed, created, r.take())...)
	s.expect("created last")
}

func TestNodeThatStaysBehindIsGivenUp(t *testing.T) {
	w := watcher{ready: true}
	if err := w.apply(t.Context(), event{behind: maxBehind - 1}); err != nil {
		t.Error(err)
	}
	if err := w.apply(t.Context(), event{behind: maxBehind}); !isTransient(err) {
		t.Errorf("got %v, want a reconnect", err)
	}
}

// mirror is the set of a prefix's files, as a script keeps it from the changes alone.
type mirror map[string]bool

func (m mirror) apply(c Change) {
	key, old := string(c.Key), string(c.OldKey)
	below := func(k, top string) bool { return k == top || strings.HasSuffix(top, "/") && strings.HasPrefix(k, top) }
	switch c.Kind {
	case Created, Modified:
		if !strings.HasSuffix(key, "/") {
			m[key] = true
		}
	case Removed:
		maps.DeleteFunc(m, func(k string, _ bool) bool { return below(k, key) })
	case Renamed:
		for k := range maps.Clone(m) {
			if below(k, old) {
				delete(m, k)
				m[key+k[len(old):]] = true
			}
		}
	}
}

// files returns the files under a prefix.
func (s *session) files(prefix string) mirror {
	m := mirror{}
	for obj, err := range remote.List(s.Context(), s.Client, remote.Location{Bucket: "box", Key: prefix}, "") {
		if s.Check(err); !strings.HasSuffix(string(obj.Key), "/") {
			m[string(obj.Key)] = true
		}
	}
	return m
}

// changeAtRandom tries one change among a few names. Many are refused.
func (s *session) changeAtRandom(ctx context.Context, rng *rand.Rand) {
	name := func() string { return string(rune('a' + rng.IntN(2))) }
	dir := func() string { return []string{"", name() + "/", name() + "/" + name() + "/"}[rng.IntN(3)] }
	file, other := dir()+name(), dir()+name()
	switch rng.IntN(8) {
	case 0, 1:
		_, _ = s.Client.Put(ctx, "box", file, strings.NewReader(fmt.Sprint(rng.Int())), api.PutOptions{})
	case 2:
		_ = s.Client.Delete(ctx, "box", file, api.Conditions{})
	case 3, 4:
		_ = s.Client.RenameObject(ctx, "box", file, api.Target{Bucket: "box", Key: api.Name(other)})
	case 5:
		_ = s.Client.RenameObject(ctx, "box", file+"/", api.Target{Bucket: "box", Key: api.Name(other + "/")})
	case 6:
		_ = s.Client.LinkObject(ctx, "box", file, api.Target{Bucket: "box", Key: api.Name(other)})
	case 7:
		if n, err := s.Client.Attributes(ctx, "box", file); err == nil {
			_, _, _ = s.Client.Append(ctx, n.ID, strings.NewReader("x"), api.WriteOptions{Size: 1})
		}
	}
}

// interleave reorders events as a cluster may: only those of one partition keep their order.
func interleave(events []api.Event, rng *rand.Rand) []api.Event {
	rank := rng.Perm(object.MaxPartitions)
	slices.SortStableFunc(events, func(a, b api.Event) int { return rank[a.Partition] - rank[b.Partition] })
	return events
}

func TestMirrorConvergesOnLateAndReorderedEvents(t *testing.T) {
	for seed := range uint64(need.Size(2, 64)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			n, rng, prefix := testnode.New(t), rand.New(rand.NewPCG(seed, 0)), []string{"", "a/"}[seed%2]
			n.Put("box", "a/")
			r := newRelay(n)
			s, copied := start(n, r.Client, prefix, 1000), mirror{}
			for round := range 6 {
				for range 40 {
					s.changeAtRandom(t.Context(), rng)
				}
				want, log := s.files(prefix), ""
				r.send(interleave(r.take(), rng)...)
				for !maps.Equal(copied, want) {
					c, ok := <-s.changes
					if !ok {
						t.Fatalf("round %d: the copy has\n%v, want\n%v, after:\n%s%v", round, copied, want, log, s.err)
					}
					log += fmt.Sprintln(c)
					if copied.apply(c); c.Kind == Missed {
						copied = s.files(prefix)
					}
				}
			}
		})
	}
}

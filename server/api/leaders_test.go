package api

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/internal/chunkhint"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// hintedCluster is a client of three mock nodes, of which node i leads partition i+1. The client's
// clock moves only when the test advances it.
type hintedCluster struct {
	*Client
	t       *testing.T
	elapsed atomic.Int64

	mu       sync.Mutex // guards the fields below
	leads    [3][]object.PartitionID
	chunks   []chunkhint.Run     // of every window
	old      bool                // the nodes give no hints
	fault    [3]http.HandlerFunc // replaces a node
	probes   [3]int
	requests []int    // the node of each request but the probes
	tokens   []string // and its token
}

func inodeIn(p object.PartitionID) object.InodeID { return object.NewInodeID(p, 5, 0) }

func newHintedCluster(t *testing.T, o ClientOptions) *hintedCluster {
	h := &hintedCluster{t: t, leads: [3][]object.PartitionID{{1}, {2}, {3}}}
	var urls []string
	for i := range h.leads {
		srv := newNode(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h.serve(i, w, r) }))
		urls = append(urls, srv.URL)
	}
	o.Retries = -1
	h.Client = clientAt(t, urls, o)
	start := time.Now()
	h.nodes.now = func() time.Time { return start.Add(time.Duration(h.elapsed.Load())) }
	if h.leaders != nil {
		h.leaders.now = h.nodes.now
	}
	return h
}

func (h *hintedCluster) serve(node int, w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	h.mu.Lock()
	if r.URL.Path == "/healthz" {
		h.probes[node]++
	} else {
		h.requests, h.tokens = append(h.requests, node), append(h.tokens, r.Header.Get(HeaderSeq)+"/"+r.Header.Get(HeaderRetry))
	}
	if r.Header.Get("Prefer") == PreferLeads && !h.old {
		w.Header().Set(HeaderLeads, FormatLeads(h.leads[node]))
	}
	if w.Header().Set(chunkhint.HeaderNode, fmt.Sprint("n", node)); r.Header.Get("Prefer") == chunkhint.Prefer && h.chunks != nil {
		w.Header().Set(chunkhint.Header, chunkhint.Format(h.chunks))
	}
	fault := h.fault[node]
	h.mu.Unlock()
	if fault != nil {
		fault(w, r)
		return
	}
	if strings.HasPrefix(r.URL.Path, "/objects/") && r.Method != http.MethodPut {
		w.Header().Set(HeaderInode, inodeIn(3).String())
	}
	fmt.Fprintf(w, `{"inode":%q,"attr":{}}`, inodeIn(2))
}

func (h *hintedCluster) change(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

// refresh advances the clock, makes a call that asks for hints, and waits for the probes.
func (h *hintedCluster) refresh(after time.Duration) {
	h.t.Helper()
	h.elapsed.Add(int64(after))
	if err := h.getAttr(99)(); err != nil {
		h.t.Fatal(err)
	}
	h.awaitProbes(0, 1, 2)
}

func (h *hintedCluster) awaitProbes(nodes ...int) {
	h.t.Helper()
	running := func(node int) bool {
		h.leaders.mu.Lock()
		defer h.leaders.mu.Unlock()
		return h.leaders.hints[node].cancel != nil
	}
	eventually(h.t, "the probes to end", func() bool { return h.leaders == nil || !slices.ContainsFunc(nodes, running) })
}

// expect runs a call that must succeed, and checks which nodes it reached.
func (h *hintedCluster) expect(what string, call func() error, nodes ...int) {
	h.t.Helper()
	h.change(func() { h.requests, h.tokens = nil, nil })
	err := call()
	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil || !slices.Equal(h.requests, nodes) {
		h.t.Errorf("%s reached the nodes %v, want %v: %v", what, h.requests, nodes, err)
	}
}

func (h *hintedCluster) expectProbes(want [3]int) {
	h.t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.probes != want {
		h.t.Errorf("the nodes were probed %v times, want %v", h.probes, want)
	}
}

func (h *hintedCluster) getAttr(p object.PartitionID) func() error {
	return func() error { _, err := h.GetAttr(h.t.Context(), inodeIn(p)); return err }
}

func (h *hintedCluster) write(body io.Reader) func() error {
	return func() error { _, _, err := h.Write(h.t.Context(), inodeIn(2), 0, body, WriteOptions{}); return err }
}

func TestCallsFollowLeaderHints(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		h, ctx := newHintedCluster(t, ClientOptions{}), t.Context()
		home := h.Endpoint()
		h.refresh(0)
		for node := range 3 {
			h.expect("getattr", h.getAttr(object.PartitionID(node+1)), node)
		}
		h.expect("a partition without a leader", h.getAttr(4), 0)
		h.expect("unlink", func() error { return h.Unlink(ctx, inodeIn(3), "a") }, 2)
		h.expect("a small write", h.write(strings.NewReader("x")), 1)

		head := func(key string) func() error {
			return func() error { _, err := h.Head(ctx, "b", key, Conditions{}); return err }
		}
		h.expect("the first key of a directory", head("d/1"), 0)
		h.expect("its neighbor", head("d/2"), 2)
		put := func() error { _, err := h.Put(ctx, "b", "e/1", strings.NewReader("x"), PutOptions{}); return err }
		h.expect("the first put in a directory", put, 0)
		h.expect("the second", put, 1)
		h.expectProbes([3]int{0, 1, 1})

		h.change(func() { h.leads = [3][]object.PartitionID{{1}, nil, {2, 3}} })
		h.refresh(hintRefresh)
		h.expect("getattr after a transfer", h.getAttr(2), 2)
		h.elapsed.Add(int64(hintTTL))
		h.expect("getattr after the hints expired", h.getAttr(2), 0)
		if h.Endpoint() != home {
			t.Errorf("the current endpoint changed to %s", h.Endpoint())
		}
	})
}

func TestSomeCallsIgnoreLeaderHints(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		h, ctx, ino := newHintedCluster(t, ClientOptions{}), t.Context(), inodeIn(2)
		h.refresh(0)
		h.expect("hold", func() error { return h.Hold(ctx, []object.InodeID{ino}) }, 0)
		h.expect("tmpfile", func() error { _, err := h.Tmpfile(ctx, ino, NewNode{}); return err }, 0)
		h.expect("publish", func() error { _, err := h.Publish(ctx, ino, Publish{}); return err }, 0)
		h.expect("rename", func() error { return h.Rename(ctx, ino, "a", ino, "b", RenameFlags{}) }, 0)
		h.expect("a wait for a lock", func() error {
			_, err := h.Locking(ino, object.Lock{Class: object.LockFlock}).Wait(ctx)
			return err
		}, 0)
		h.expect("a large write", h.write(bytes.NewReader(make([]byte, maxHinted+1))), 0)
		h.expect("a body that cannot be sent twice", h.write(bytes.NewBufferString("x")), 0)
		h.expect("a large read", func() error { _, err := h.ReadRange(ctx, ino, 0, make([]byte, maxHinted+1), 0); return err }, 0)

		h.expect("reserve", func() error { _, err := h.Reserve(ctx, ino, 1, 1); return err }, 0)
		h.refresh(reservationAffinity - time.Second)
		h.expect("a write against the reservation", h.write(strings.NewReader("x")), 0)
		h.expect("a read beside it", h.getAttr(2), 1)
		h.refresh(hintRefresh)
		h.expect("a write after the reservation", h.write(strings.NewReader("x")), 1)

		h.expect("a change of settings", func() error { _, err := h.SetQuota(ctx, "b", Quota{}); return err }, 0)
		h.expect("a write under the new settings", h.write(strings.NewReader("x")), 0)
	})
}

func TestLargeReadsFollowChunkHints(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const mib = 1 << 20
		h := newHintedCluster(t, ClientOptions{})
		read := func(off, n int64) func() error {
			return func() error { _, err := h.ReadRange(t.Context(), inodeIn(1), off, make([]byte, n), 0); return err }
		}
		serve := func(w http.ResponseWriter, r *http.Request) {
			http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(make([]byte, 8*mib)))
		}
		h.refresh(0)
		h.change(func() {
			h.fault = [3]http.HandlerFunc{serve, serve, serve}
			h.chunks = []chunkhint.Run{{From: 0, To: mib, Tags: []string{"unnamed", "n2", "n1"}}, {From: 2 * mib, To: 3 * mib, Tags: []string{"unnamed"}}}
		})
		h.expect("the first read", read(0, mib), 0)
		h.expect("the second", read(0, mib), 2)
		h.expect("a read that is mostly there", read(mib/4, mib), 2)
		h.expect("a read that is mostly elsewhere", read(mib/4, 2*mib), 0)
		h.expect("a small read", read(0, maxHinted), 0)
		h.expect("a chunk of the current endpoint", read(mib, mib), 0)
		h.expect("a chunk at no named endpoint", read(2*mib, mib), 0)

		h.change(func() { h.fault[2] = func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) } })
		h.opts.quick.CloseIdleConnections() // a kept connection would be tried twice
		h.expect("a read at a dead node", read(0, mib), 2, 0)
		h.expect("the next", read(0, mib), 1)

		h.change(func() { h.fault, h.chunks = [3]http.HandlerFunc{}, nil })
		h.refresh(chunkHintTTL)
		h.change(func() { h.fault[0] = serve })
		h.expect("a read after the hint expired", read(0, mib), 0)
	})
}

func hang(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

// The client may not retry, so only the fallback can make these calls succeed.
func TestFailedHintCostsOneAttempt(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]http.HandlerFunc{
		"hangs":        hang,
		"dies":         func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"is starting":  func(w http.ResponseWriter, _ *http.Request) { refuse(w, object.KindUnavailable) },
		"has no route": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNotFound) },
		"forbids":      func(w http.ResponseWriter, _ *http.Request) { refuse(w, object.KindPermission) },
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				h := newHintedCluster(t, ClientOptions{})
				h.refresh(0)
				h.change(func() { h.fault[1] = fault })
				h.expect("the first write", h.write(strings.NewReader("x")), 1, 0)
				h.change(func() {
					if want := []string{"1/", "1/1"}; !slices.Equal(h.tokens, want) {
						t.Errorf("the tokens were %q, want %q", h.tokens, want)
					}
				})
				h.expect("the second", h.write(strings.NewReader("x")), 0)

				h.change(func() { h.fault[1] = nil })
				h.refresh(hintRefresh)
				h.expect("a write after the node recovered", h.write(strings.NewReader("x")), 1)
				if state := h.nodes.state[1]; state != (rest{}) {
					t.Errorf("the recovered node still counts as failing: %+v", state)
				}
			})
		})
	}
}

func TestLeadersErrorIsFinal(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		h := newHintedCluster(t, ClientOptions{})
		h.refresh(0)
		h.change(func() { h.fault[1] = func(w http.ResponseWriter, _ *http.Request) { refuse(w, object.KindStale) } })
		for range 2 {
			h.expect("getattr", func() error {
				if err := h.getAttr(2)(); !object.IsKind(err, object.KindStale) {
					return fmt.Errorf("the error is %v", err)
				}
				return nil
			}, 1)
		}
	})
}

func TestUnreachableEndpointsDelayNoCall(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		h := newHintedCluster(t, ClientOptions{})
		h.change(func() {
			h.fault[1], h.fault[2] = hang, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) }
		})
		const rounds = 60
		for range rounds {
			h.expect("a call for the node that hangs", h.getAttr(2), 0)
			h.awaitProbes(2)
			h.expect("a call for the node without a route", h.getAttr(3), 0)
			h.elapsed.Add(int64(hintRefresh))
		}
		h.Close()
		h.awaitProbes(1)
		h.change(func() {
			if h.probes[1] > 1 || h.probes[2] > rounds/5 {
				t.Errorf("%v probes in %d rounds", h.probes, rounds)
			}
		})
	})
}

func TestNoProbesWithoutHints(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for _, oldNodes := range []bool{false, true} {
			h := newHintedCluster(t, ClientOptions{NoLeaderHints: !oldNodes})
			h.change(func() { h.old = oldNodes })
			h.refresh(0)
			h.expect("getattr", h.getAttr(2), 0)
			h.expectProbes([3]int{})
		}
	})
}

func FuzzParseLeads(f *testing.F) {
	for i, header := range []string{"", "0", "zz", "ff00", strings.Repeat("f", object.MaxPartitions)} {
		f.Add(header, uint16(i*2047))
	}
	f.Fuzz(func(t *testing.T, header string, n uint16) {
		p := object.PartitionID(n % object.MaxPartitions)
		if set := parseLeads(header); len(set) > object.MaxPartitions/8 || set.has(object.MaxPartitions) {
			t.Errorf("a set of %d bytes", len(set))
		}
		if set := parseLeads(FormatLeads([]object.PartitionID{p})); !set.has(p) || set.has(p^1) || set.has(p^8) {
			t.Errorf("partition %d became %x", p, set)
		}
	})
}

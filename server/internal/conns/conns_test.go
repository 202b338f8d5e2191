package conns

import (
	"net"
	"net/http"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
)

// peer is a connection from an address, which can only be closed.
type peer struct {
	net.Conn
	host string
}

func (p peer) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(p.host)} }
func (p peer) Close() error         { return nil }

const near, far = "192.0.2.1", "192.0.2.2"

func open(t *testing.T, table *Table, host, user string, a activity) *Conn {
	c, _ := table.Admit(peer{host: host})
	if c == nil {
		t.Fatal("a connection was refused")
	}
	c.Attach(t.Context())
	c.SetState(http.StateActive)
	if c.Claim(user, a == changing); a == idle {
		c.SetState(http.StateIdle)
	}
	return c
}

func isClosed(c *Conn) bool { return c.Context().Err() != nil }

func TestLargestHolderLosesWhatHarmsLeast(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		table := NewTable(7)
		quiet := open(t, table, near, "quiet", idle)
		var held []*Conn
		for _, a := range []activity{changing, reading, idle, reading, idle, changing} {
			held = append(held, open(t, table, near, "careless", a))
		}
		for _, next := range []int{2, 4, 3, 1, 5} {
			open(t, table, near, strconv.Itoa(next), reading)
			if !isClosed(held[next]) || isClosed(quiet) || table.Len() != 7 {
				t.Fatalf("connection %d has not given way", next)
			}
		}
		if open(t, table, near, "last", reading); !isClosed(quiet) {
			t.Error("an idle connection has not given way among equals")
		}
		if c, full := table.Admit(peer{host: far}); c != nil || !full {
			t.Error("the only request of a user was cut")
		}
	})
}

func TestConnectionsWithoutAUserHaveOneShare(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		table := NewTable(512)
		safe := []*Conn{open(t, table, far, "", idle)}
		for range 100 {
			safe = append(safe, open(t, table, near, "mounts", idle))
		}
		for range 2000 {
			open(t, table, near, "", reading)
			time.Sleep(time.Millisecond)
		}
		if slices.ContainsFunc(safe, isClosed) {
			t.Error("a flood from one address has displaced others")
		}
		for i := range 2000 {
			open(t, table, "2001:db8::"+strconv.Itoa(i), "", idle)
		}
		if slices.ContainsFunc(safe[1:], isClosed) || table.Len() != 512 {
			t.Errorf("a flood from many addresses has displaced a user, or %d are open", table.Len())
		}
	})
}

func TestRequestAllocatesNothingAndTakesNoCommonLock(t *testing.T) {
	table := NewTable(1)
	ctx := open(t, table, near, "", idle).Context()
	table.mu.Lock()
	defer table.mu.Unlock()
	allocations := testing.AllocsPerRun(100, func() {
		for _, user := range []string{"ana", "ben"} {
			Of(ctx).SetState(http.StateActive)
			Of(ctx).Claim(user, false)
			Of(ctx).SetState(http.StateIdle)
		}
	})
	if allocations != 0 {
		t.Errorf("two requests allocate %v times", allocations)
	}
}

func BenchmarkAdmitAtTheLimit(b *testing.B) {
	table := NewTable(16384)
	for range table.limit {
		table.Admit(peer{host: near})
	}
	for b.Loop() {
		table.Admit(peer{host: near})
	}
}

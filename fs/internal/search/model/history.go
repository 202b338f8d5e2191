package model

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Clock orders all events of a simulation.
type Clock struct{ last atomic.Int64 }

// Tick returns a time later than all before.
func (c *Clock) Tick() int64 { return c.last.Add(1) }

// Excuse says what a fault allows to happen to a client's calls.
type Excuse struct {
	// Delay lets queued calls take effect late, or be lost. All other calls must behave as they do without
	// a queue.
	Delay bool
	// Failure lets calls fail, and LostLocks lets the client's session end.
	Failure, LostLocks bool
	// Split lets the truncation of a Replace come before its write, as when both versions do not fit.
	Split bool
}

// excused is an Excuse for the calls that began in a period.
type excused struct {
	Excuse
	client   *Client
	from, to int64
}

// Queued is a change that a mount has put into its log.
type Queued struct {
	Client *Client
	// Number is that of its entry in the log. Several changes have one if they were merged.
	Number uint64
	// Call is the call of which it is the effect, or nil if the model does not follow that.
	Call *Call
	// Truncates says that the change sets a file's size, and has no data.
	Truncates bool
}

// entry is a Queued, with when it was queued and by when it has ended.
type entry struct {
	Queued
	time, deadline int64
}

// Loss is an entry of a mount's log that the mount has given up or, without a Number, the unflushed content of
// Inode.
type Loss struct {
	Client *Client
	Number uint64
	// Known says that unflushed content needs no report: an fsync has failed for it, or its file has no name.
	Known bool
	// At and To are the names that it was to make or remove. Without any, At has a directory of Inode.
	At, To Spot
	Inode  Number
	// Creates says that it was to make Inode, and Content that it was to do that or to change its content.
	Creates, Content bool
	// Withheld says that it was undone because an earlier one was lost. Otherwise Conflict says that the cluster
	// has blamed another client's change of Inode, and Discarded that the mount has given it up with its locks.
	Withheld, Conflict, Discarded bool
	// Uncertain says that it may have been stored all the same.
	Uncertain bool
	Cause     error

	time int64
}

func (l Loss) String() string {
	return fmt.Sprintf("[%d] %s has lost entry %d for inode %x at %x/%s (withheld: %t): %v",
		l.time, l.Client.Name, l.Number, l.Inode, l.At.Dir, l.At.Name, l.Withheld, l.Cause)
}

// History is what has happened below one directory. Its first call is a Reset. Its methods are safe for
// concurrent use, except Check and String.
type History struct {
	Clock *Clock

	mu       sync.Mutex // guards the fields below
	calls    []*Call
	log      []*entry
	losses   []Loss
	replaced []replacement
	excuses  []excused
	implicit []Number // since the last Reset, after which numbers may be another cluster's
	unknown  int
}

// Record runs a call, which fills in its results.
func (h *History) Record(c *Call, run func()) {
	c.Start, c.When = h.Clock.Tick(), time.Now()
	run()
	c.End = h.Clock.Tick()
	h.Add(c)
}

// Add records a call that has its times already.
func (h *History) Add(c *Call) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if c.Op == Reset {
		h.implicit = nil
	}
	if c.implicit, h.calls = h.implicit, append(h.calls, c); c.Op.IsChange() && c.Result.IsUnknown() {
		h.unknown++
	}
}

// Len returns the number of calls so far.
func (h *History) Len() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.calls)
}

// Unknown returns how many changes may still take effect, or never. Each doubles the work of Check.
func (h *History) Unknown() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.unknown
}

// NoteQueued records a change as it enters a mount's log.
func (h *History) NoteQueued(q Queued) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.log = append(h.log, &entry{Queued: q, time: h.Clock.Tick()})
}

// NoteLoss records a loss.
func (h *History) NoteLoss(l Loss) {
	l.time = h.Clock.Tick()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.losses = append(h.losses, l); l.Uncertain {
		h.unknown++
	}
}

// replacement is the end of a file that has lost content.
type replacement struct {
	client *Client
	inode  Number
	time   int64
}

// NoteReplaced records that a mount takes the call which is removing or replacing a file for the report of its loss.
func (h *History) NoteReplaced(c *Client, inode Number) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.replaced = append(h.replaced, replacement{c, inode, h.Clock.Tick()})
}

// NoteImplicit records a number that the directory Implicit has had.
func (h *History) NoteImplicit(n Number) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.implicit = append(h.implicit, n)
}

// Excuse applies to the calls that a client has begun since a time. They must have ended.
func (h *History) Excuse(c *Client, from int64, e Excuse) {
	to := h.Clock.Tick()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.excuses = append(h.excuses, excused{e, c, from, to})
}

func (h *History) excuseAt(c *Client, at int64) Excuse {
	for _, e := range h.excuses {
		if e.client == c && e.from <= at && at <= e.to {
			return e.Excuse
		}
	}
	return Excuse{}
}

func (h *History) sortCalls() {
	slices.SortStableFunc(h.calls, func(a, b *Call) int { return cmp.Compare(a.Start, b.Start) })
}

func (h *History) String() string {
	var s strings.Builder
	h.sortCalls()
	for _, c := range h.calls {
		fmt.Fprint(&s, c)
		for _, e := range h.log {
			if e.Call == c {
				fmt.Fprintf(&s, " (entry %d at %d)", e.Number, e.time)
			}
		}
		if fmt.Fprintln(&s); c.Tree != nil {
			fmt.Fprint(&s, c.Tree)
		}
	}
	for _, l := range h.losses {
		fmt.Fprintln(&s, l)
	}
	for _, r := range h.replaced {
		fmt.Fprintf(&s, "[%d] %s has replaced inode %x\n", r.time, r.client.Name, r.inode)
	}
	for _, e := range h.excuses {
		fmt.Fprintf(&s, "[%d,%d] %s is excused: %+v\n", e.from, e.to, e.client.Name, e.Excuse)
	}
	return s.String()
}

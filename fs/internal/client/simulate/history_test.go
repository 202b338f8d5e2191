package simulate

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

type op string

const (
	opLookup op = "lookup" // at, to ino
	opList   op = "list"   // ino, to entries
	opOpen   op = "open"   // ino
	opRead   op = "read"   // ino, to data, from the open on

	opCreate   op = "create" // at, exclusively, to ino
	opMkdir    op = "mkdir"
	opUnlink   op = "unlink" // at
	opRmdir    op = "rmdir"
	opRename   op = "rename"   // at, to
	opTruncate op = "truncate" // ino, to nothing

	// These write data to ino, and last until the close, fsync or unlock.
	opWrite     op = "write"     // at offset 0
	opReplace   op = "replace"   // after O_TRUNC
	opAppend    op = "append"    // with O_APPEND
	opIncrement op = "increment" // under a lock, after reading was

	opSync    op = "fsync"    // the file ino, which was opened as at
	opSyncDir op = "fsyncdir" // ino
	opSyncAll op = "sync"
)

func (o op) isRead() bool   { return o == opLookup || o == opList || o == opOpen || o == opRead }
func (o op) isSync() bool   { return o == opSync || o == opSyncDir || o == opSyncAll }
func (o op) isChange() bool { return !o.isRead() && !o.isSync() }

// call is a filesystem call with its result.
type call struct {
	mount     *mount
	op        op
	at, to    object.Spot
	ino       object.InodeID
	data, was string
	entries   map[string]object.InodeID
	destroys  bool // it is an unlink, or truncates a file that has data
	err       error

	start, end int64 // by history.tick
	when       time.Time
}

// result is the class of a call's error.
type result int

const (
	succeeded result = iota
	exists
	gone
	notEmpty
	blocked  // by a loss that no fsync has reported
	reported // it is the report of a loss
	failed   // with an unknown outcome
	never    // only the model returns this: no error would be right
)

func (c *call) result() result {
	switch {
	case c.err == nil:
		return succeeded
	case errors.Is(c.err, queue.ErrAfterRefusal):
		return blocked
	case strings.Contains(c.err.Error(), "an earlier call could not be committed"):
		return reported
	case c.op.isSync() && !cluster.IsGone(c.err):
		return failed
	case object.IsKind(c.err, object.KindExists):
		return exists
	case cluster.IsGone(c.err):
		return gone
	case object.IsKind(c.err, object.KindNotEmpty):
		return notEmpty
	}
	return failed
}

func (c *call) String() string {
	s := fmt.Sprintf("%s [%d,%d] %s %s", c.when.UTC().Format(clockFormat), c.start, c.end, c.mount.name, c.op)
	for _, at := range []object.Spot{c.at, c.to} {
		if at.Name != "" {
			s += fmt.Sprintf(" %s/%s", at.Dir, at.Name)
		}
	}
	if c.ino != 0 {
		s += " inode " + c.ino.String()
	}
	if c.data != "" {
		s += fmt.Sprintf(" %d bytes %.60q", len(c.data), c.data)
	}
	if c.entries != nil {
		s += fmt.Sprint(" ", c.entries)
	}
	if c.err != nil {
		s += ": " + c.err.Error()
	}
	return s
}

const clockFormat = "15:04:05.000"

// loss is a queued call that its mount has logged as lost.
type loss struct {
	queue.Failed
	mount *mount
	time  int64
}

func (l loss) String() string {
	return fmt.Sprintf("[%d] %s has lost %s %s/%s (withheld: %t): %v", l.time, l.mount.name, l.Op, object.InodeID(l.Dir), l.Name, l.Withheld, l.Cause)
}

// history is what happened in some new directories during one fault. Its methods are safe for
// concurrent use.
type history struct {
	fault   fault
	dirs    []object.InodeID
	exposed map[*mount]bool // those whose queued calls the fault may delay or lose

	mu     sync.Mutex // guards the fields below
	clock  int64
	calls  []*call // in the order of their starts
	losses []loss
}

// tick returns the next value of a clock that orders all events.
func (h *history) tick() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.clock++
	return h.clock
}

// record runs a call, which fills in its results.
func (h *history) record(c *call, run func() error) error {
	h.mu.Lock()
	h.clock++
	c.start, c.when, h.calls = h.clock, time.Now(), append(h.calls, c)
	h.mu.Unlock()
	c.err = run()
	c.end = h.tick()
	return c.err
}

func (h *history) noteLoss(m *mount, f queue.Failed) {
	l := loss{f, m, h.tick()}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.losses = append(h.losses, l)
}

func (h *history) String() string {
	var s strings.Builder
	fmt.Fprintf(&s, "%s, in %v\n", h.fault.name, h.dirs)
	for _, c := range h.calls {
		fmt.Fprintln(&s, c)
	}
	for _, l := range h.losses {
		fmt.Fprintln(&s, l)
	}
	return s.String()
}

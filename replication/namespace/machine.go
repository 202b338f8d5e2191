// Package namespace is the state machine of a partition: a
// filesystem whose files can be replaced whole. Apply is deterministic; clocks and random numbers
// travel in the entry.
//
// This package is an implementation detail of BucketDB and is not meant to be used as an API.
package namespace

import (
	"cmp"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/group"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Event is one change, published after the entry that made it is applied.
type Event struct {
	Index    uint64
	Dir      object.InodeID // with Name: an entry changed
	Name     string
	Inode    object.InodeID
	Removed  object.InodeID // what the entry led to, if that has no name any more
	Unlinked object.InodeID // what it led to, if that lives in another partition, and may have no name any more
	Bucket   object.InodeID // of Dir, or else of Inode; 0 unless its label is trusted
	Version  uint64
	Time     time.Time
	Mirrored bool // a mirror's step, which no reader sees
	Left     bool // nothing but that Inode's label has lost Bucket
}

// Options of a Machine.
type Options struct {
	Partition object.PartitionID
	Store     *meta.Partition
	// OnApply gets the events of entries that were applied, in order, and
	// whether they left garbage or chunks to release. Called from Apply; must
	// not block.
	OnApply func(events []Event, garbage bool)
	// OnControl, in partition 0, hears that the control state may have changed.
	// Called from Apply; must not block.
	OnControl func()
	// OnStray hears that there may be strays, or a Rewrite. Called from Apply; must not block.
	OnStray func()
	// OnUnlock hears of inodes whose locks became fewer or weaker, perhaps more than once.
	// Called from Apply; must not block.
	OnUnlock func([]object.InodeID)
	// OnNotice hears that something is to be told, now or when a file is quiet. Called from Apply; must not block.
	OnNotice func()
	// OnCatalog is called with a bucket whose snapshots need work in the background. Called from
	// Apply; must not block.
	OnCatalog func(bucket object.InodeID)
	// OnMirror is called when the record of a mirror has changed. Readers of the replaced buckets get
	// another state now. Called from Apply; must not block.
	OnMirror func(replaced []object.InodeID)
	// Snapshot, if set, replaces Store.View for the views.
	Snapshot func() Snapshot
	// MaxKeys and MaxBytes bound one batch of the store.
	MaxKeys, MaxBytes int
	Logger            *slog.Logger
}

// Machine applies commands to a partition's range of the store. Apply is
// called from one goroutine; View from any. Nobody else writes to that range: a
// snapshot is put there by Restore, or before the Machine is made.
type Machine struct {
	o Options
	// txLow is a sequence below which no transaction of this partition is on
	// record: where the search for the oldest one begins, past the store's
	// tombstones. It only rises, and decides nothing.
	txLow   atomic.Uint64
	names   names
	layouts control.Layouts // of partition 0
	// covers is nil until a batch has read it from the store.
	covers   atomic.Pointer[coverage]
	captures captures
	recent   recentClaims
	created  recentChunks
	ahead    *evaluation // by EvaluateAhead, until the next batch
}

// New makes a machine.
func New(o Options) *Machine {
	m := &Machine{o: o}
	if o.Store != nil {
		m.recent.missed = o.Store.Applied() > 0
		m.created.reset(o.Store.Applied())
	}
	return m
}

// Applied is the index of the last entry whose effects the store has.
func (m *Machine) Applied() uint64 { return m.o.Store.Applied() }

// Durable is the index up to which the store survives a power cut by itself.
func (m *Machine) Durable() uint64 { return m.o.Store.Durable() }

// Apply applies entries in order and returns a *Result for each. The applied
// index is stored in the same batch as the effects. An error means that the
// store failed: nothing of the last batch is applied.
func (m *Machine) Apply(entries []group.Entry) ([]any, error) {
	results := make([]any, len(entries))
	for start := 0; start < len(entries); {
		n, err := m.batch(entries[start:], results[start:])
		if err != nil {
			return nil, fmt.Errorf("partition %d: applying after index %d: %w", m.o.Partition, m.Applied(), err)
		}
		start += n
	}
	return results, nil
}

// batch applies as many entries as fit one transaction of the store.
func (m *Machine) batch(entries []group.Entry, results []any) (int, error) {
	ev := m.resumeAhead(entries)
	if ev == nil {
		ev = m.evaluate(entries)
	}
	s, txn, n := ev.state, ev.state.txn, copy(results, ev.results)
	defer txn.Discard()
	switch {
	case object.IsKind(s.err, object.KindTooLarge):
		txn.Discard()
		return m.withoutLast(entries[:n], results[:n])
	case s.err != nil:
		return 0, s.err
	}
	last := entries[n-1].Index
	commit := txn.CommitBuffered
	if s.controlled {
		commit = txn.Commit
	}
	m.names.begin(&s.touched)
	err := commit(last)
	m.names.end()
	if err != nil {
		return 0, err
	}
	m.txLow.Store(s.txLow)
	m.covers.Store(s.covers)
	m.recent.note(s.claims)
	m.created.note(s.created, last)
	m.captures.deliver(s.marker, last, m.o.Store)
	m.notify(s)
	return n, nil
}

// notify calls the callbacks for a committed batch.
func (m *Machine) notify(s *state) {
	if m.o.OnApply != nil {
		m.o.OnApply(s.events, s.garbage)
	}
	if s.controlled && m.o.OnControl != nil {
		m.o.OnControl()
	}
	if len(s.unlocks) > 0 && m.o.OnUnlock != nil {
		m.o.OnUnlock(s.unlocks)
	}
	if s.strayed && m.o.OnStray != nil {
		m.o.OnStray()
	}
	if s.posted && m.o.OnNotice != nil {
		m.o.OnNotice()
	}
	if s.mirrored && m.o.OnMirror != nil {
		m.o.OnMirror(s.replaced)
	}
	if m.o.OnCatalog != nil {
		for _, bucket := range s.catalogs {
			m.o.OnCatalog(bucket)
		}
	}
}

// withoutLast applies entries whose last one does not fit a transaction of the
// store: that one is refused, on every replica alike, rather than stop the
// partition for good. Operations bound their work well below; this is the net.
func (m *Machine) withoutLast(entries []group.Entry, results []any) (int, error) {
	last := len(entries) - 1
	if last > 0 {
		return m.batch(entries[:last], results[:last])
	}
	results[0] = &Result{Failed: true, Kind: object.KindTooLarge, Message: "the change is too large for one step: split it", Index: entries[0].Index}
	txn := m.o.Store.Begin()
	defer txn.Discard()
	return 1, txn.Commit(entries[0].Index)
}

// state is the store while entries are applied. The first error of the store
// sticks; the batch is then given up as a whole, so operations need not ask.
type state struct {
	txn  *meta.Txn
	part object.PartitionID
	err  error

	// of the entry being applied
	index    uint64
	term     uint64 // raft's
	now      int64
	earliest int64  // the time by which object locks end; see also lockDoubt
	counting bool   // Command.Counts
	protocol uint64 // of the command
	unified  bool   // Command.Protocol is at least formats.UnifiedRules
	holder   HolderID
	writer   object.ClientID
	within   *Within
	calledAt int64 // Step.At, during a step
	call     *Call // during a step of a mount's log
	inRun    bool
	births   uint8
	txs      uint8
	trash    uint8
	drive    []TxRef
	emptied  []Emptied
	posts    uint16 // notices
	idle     bool   // it changed nothing that a notice is of, and succeeded
	// preserved is the bytes that it has copied to the history of snapshots.
	preserved   int
	copied      int      // the CopyCost of the files that it has copied
	pendingPuts int      // the Puts that its batch has yet to apply, each of which takes an inode ID
	marker      *Unstage // its operation, if that may be the marker of a Capture

	queuesPlaintext bool // Command.QueuesPlaintext
	stored          int  // the bytes that it has written to the store
	// provisional has the last copy that its run has saved of each file, until that is written.
	provisional map[object.InodeID]object.InodeID

	// of the whole batch
	txLow   uint64
	events  []Event
	garbage bool
	touched touched
	// controlled: the control state may have changed.
	controlled bool
	strayed    bool                        // a stray or a Rewrite was filed
	posted     bool                        // a notice was, or an unsettled file
	usage      map[object.InodeID]Holdings // by which that of buckets changed
	unlocks    []object.InodeID
	claims     []object.InodeID // for recentClaims
	created    []createdChunk   // for recentChunks
	covers     *coverage
	marks      *Marks           // nil until labels has read them
	catalogs   []object.InodeID // for OnCatalog
	// mirrored and replaced are for OnMirror.
	mirrored   bool
	replaced   []object.InodeID
	generation uint64 // of the entry
	mount      uint64 // likewise
}

func (s *state) apply(e group.Entry) *Result {
	cmd, err := DecodeCommand(e.Data)
	if err != nil {
		// It is in the log of every replica: all answer the same.
		return &Result{Failed: true, Kind: object.KindOf(err), Message: err.Error(), Index: e.Index}
	}
	s.index, s.term, s.now, s.births, s.txs, s.trash, s.drive = e.Index, e.Term, cmd.Now, 0, 0, 0, nil
	s.earliest = cmd.Now - cmd.Doubt
	s.counting, s.unified, s.posts, s.idle = cmd.Counts, formats.UnifiedRules.In(cmd.Protocol), 0, false
	s.holder, s.within, s.protocol, s.preserved, s.emptied = cmd.Holder, cmd.Within, cmd.Protocol, 0, nil
	s.generation, s.marker, s.copied, s.writer = cmd.Generation, cmd.Unstage, 0, cmd.Writer
	s.queuesPlaintext, s.call, s.stored, s.mount = cmd.QueuesPlaintext, nil, 0, cmd.Mount
	if cmd.Token != nil && cmd.has(needsSession) && s.sessionEnded(cmd.Token.Session) {
		return s.acknowledged(cmd.Token) // though it was granted once: it is lost
	}
	if cmd.Fence != nil && cmd.Token != nil {
		return s.fence(cmd.Token)
	}
	if r := s.recall(cmd.Token); r != nil {
		return r
	}
	if r := s.refuseOutdated(cmd); r != nil {
		return r
	}
	if r := s.refuseFrozen(cmd); r != nil {
		return r
	}
	r := cmp.Or(s.refuseOutside(cmd), s.refuseFenced(cmd), s.named(cmd.Named), s.unchanged(cmd.Seen), s.retained(cmd.Retained),
		s.refuseUndeclared(cmd), s.refuseOvertaken(cmd.Flush), s.beginCall(cmd.Call))
	if r == nil {
		r = s.spending(cmd.Spend, func() *Result { return commandOps.apply(s, cmd) })
	} else if b := cmd.batch(); b.IsRun() && len(b.Steps) > 1 { // it may be about a later step
		r.Alone = true
	}
	if cmd.Call != nil && !r.Failed {
		r.Run = &AppliedRun{Steps: 1, Partition: s.part}
	}
	r.Index = e.Index
	if cmd.Move != nil && r.Made != 0 {
		s.noted(s.noticesOfRename(r.Made, cmd.Notices), r)
	} else {
		s.noted(cmd.Notices, r)
	}
	if !r.Failed {
		r.Drive, r.Emptied = append(r.Drive, s.drive...), s.emptied
	}
	s.remember(cmd.Token, r)
	return r
}

func failf(k object.Kind, format string, args ...any) *Result {
	return &Result{Failed: true, Kind: k, Message: fmt.Sprintf(format, args...)}
}

func meet(ref *TxRef) *Result {
	return &Result{Failed: true, Kind: object.KindConflict, Message: "another operation on the same name is in progress", Meet: ref}
}

// --- the store, with an error that sticks

func (s *state) fail(err error) {
	if s.err == nil {
		s.err = err // nil leaves it as it is
	}
}

func (s *state) load(key []byte, v any) bool {
	b, ok := s.loadRaw(key)
	return ok && s.decode(key, b, v)
}

func (s *state) decode(key, value []byte, v any) bool {
	err := wrapUnreadable(key, codec.dec.Unmarshal(value, v))
	s.fail(err)
	return err == nil
}

func (s *state) loadRaw(key []byte) ([]byte, bool) {
	if s.err != nil {
		return nil, false
	}
	b, ok, err := s.txn.Get(key)
	if err != nil {
		s.fail(err)
	}
	return b, ok && err == nil
}

func (s *state) has(key []byte) bool { _, ok := s.loadRaw(key); return ok }

func (s *state) store(key []byte, v any) {
	b, err := codec.enc.Marshal(v)
	if err != nil {
		s.fail(err)
		return
	}
	s.storeRaw(key, b)
}

func (s *state) storeRaw(key, value []byte) {
	s.stored += len(key) + len(value)
	if s.touched.note(key); s.err == nil {
		s.fail(s.txn.Set(key, value))
	}
}

func (s *state) drop(key []byte) {
	if s.touched.note(key); s.err == nil {
		s.fail(s.txn.Delete(key))
	}
}

// scan calls fn for the keys from start to end until it returns false.
func (s *state) scan(start, end []byte, fn func(k, v []byte) bool) {
	if s.err != nil {
		return
	}
	err := s.txn.Ascend(start, end, func(k, v []byte) (bool, error) {
		more := fn(k, v)
		return more && s.err == nil, nil
	})
	if err != nil {
		s.fail(err)
	}
}

func (s *state) event(e Event) {
	e.Index, e.Time, e.Mirrored = s.index, time.Unix(0, s.now), s.generation != 0
	s.events = append(s.events, e)
}

// Package cursors stores how far the long walks through the metadata have come, so that another
// node continues them after a restart or a change of leader. See "Cursors" in internal/jobs/DESIGN.md.
package cursors

import (
	"context"
	"maps"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/recovery"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// DefaultInterval is Store.Interval in production, and so about the work that a crash repeats.
	DefaultInterval = 10 * time.Second
	// attr is the attribute of the root directory that has all cursors.
	attr = "bucketdb.cursors"
	// maxBytes bounds its value. The rest of object.MaxXattrTotal is for pauses, upgrades and recounts.
	maxBytes = 48 << 10
	// abandonedAfter is when a cursor that no node saves is dropped, such as that of a deleted bucket.
	abandonedAfter = 7 * 24 * time.Hour
	// maxAttempts bounds the attempts of a change that other nodes overtake.
	maxAttempts = 8
)

// Store has the cursors of the cluster. It is safe for concurrent use.
type Store struct {
	Background *background.Runner
	Coord      *txn.Coordinator
	// Interval is the least time before a cursor's first commit, and between two.
	Interval time.Duration
}

// table is the value of attr, by the names of the walks.
type table map[string]record

type record struct {
	Position cbor.RawMessage `cbor:"1,keyasint"`
	Saved    int64           `cbor:"2,keyasint"` // in Unix seconds
	// Era counts the recoveries before that. A later one may have lost what the walk had committed.
	Era uint64 `cbor:"3,keyasint,omitempty"`
}

// Cursor is the stored position of one walk. One goroutine may use it at a time.
//
// Save and Drop only log their failures. A cursor merely saves work, and a walk that frees space
// has to go on when a full disk refuses the commit.
type Cursor struct {
	store *Store
	name  string
	era   uint64
	due   time.Time // the next commit
	// stored means that the table may have the cursor.
	stored bool
}

// Open returns a walk's cursor. It decodes the stored position, if there is one, into position, which
// is a pointer to a value for package cbor. Text that may not be UTF-8, such as a key, must be []byte.
func (s *Store) Open(ctx context.Context, name string, position any) (*Cursor, error) {
	all, _, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	control := s.Coord.Partitions()[object.Control].Local()
	if control == nil {
		return nil, object.Errorf(object.KindUnavailable, "this node's replica of the control group is not open: try again")
	}
	era := recovery.Era(control.Machine.Applied())
	r, stored := all[name]
	c := &Cursor{store: s, name: name, era: era, due: time.Now().Add(s.Interval), stored: stored}
	if !stored || r.Era != era {
		return c, nil
	}
	if err := cbor.Unmarshal(r.Position, position); err != nil {
		c.Drop(ctx) // the next attempt starts over
		return nil, object.Errorf(object.KindCorrupt, "cannot read the cursor of %s: %w", name, err)
	}
	return c, nil
}

// Save stores a position, unless the cursor was opened or saved within Store.Interval. So a short
// walk commits nothing. Everything before the position must be done.
func (c *Cursor) Save(ctx context.Context, position any) {
	if !time.Now().Before(c.due) {
		c.put(ctx, position)
	}
}

// Update is Save for a walk that has ended, and leaves something to the next. It commits if the
// cursor is stored, however recently.
func (c *Cursor) Update(ctx context.Context, position any) {
	if c.stored {
		c.put(ctx, position)
	}
}

func (c *Cursor) put(ctx context.Context, position any) {
	raw, err := cbor.Marshal(position)
	c.stored = true
	if err == nil {
		err = c.store.change(ctx, c.name, record{Position: raw, Era: c.era})
	}
	c.due = time.Now().Add(c.store.Interval)
	c.logFailure(ctx, err)
}

// Drop removes the cursor of a walk that has ended.
func (c *Cursor) Drop(ctx context.Context) {
	if c.stored {
		err := c.store.change(ctx, c.name, record{})
		c.stored = err != nil
		c.logFailure(ctx, err)
	}
}

func (c *Cursor) logFailure(ctx context.Context, err error) {
	if ctx.Err() == nil {
		c.store.Background.LogFailure("storing the cursor of "+c.name, err)
	}
}

func (s *Store) read(ctx context.Context) (table, *object.Inode, error) {
	root, err := s.Coord.GetAttr(ctx, object.RootInode)
	if err != nil {
		return nil, nil, err
	}
	var all table
	if cbor.Unmarshal(root.Xattrs[types.ReservedAttr(attr)], &all) != nil || all == nil {
		all = table{}
	}
	return all, root, nil
}

// change sets a record, or removes one that has no position. Its entry is conditional on the state of
// the root directory that it has read, so it undoes no other node's change, however late it arrives.
func (s *Store) change(ctx context.Context, name string, r record) error {
	for attempt := 1; ; attempt++ {
		all, root, err := s.read(ctx)
		if _, stored := all[name]; err != nil || !stored && r.Position == nil {
			return err
		}
		op, err := all.with(name, r, s.Coord.Cluster.Now())
		if err != nil {
			return err
		}
		seen := &namespace.Seen{Inode: root.ID, Change: root.Change, Ctime: root.Ctime}
		_, err = s.Coord.Apply(ctx, object.Control, &namespace.Command{Seen: seen, SetXattr: op})
		if !object.IsKind(err, object.KindConflict) || attempt == maxAttempts || background.Backoff(ctx, attempt) != nil {
			return err
		}
	}
}

// with changes the table, and returns the operation that stores it. A full table refuses the new
// position rather than evict another, so that the walks which have a cursor reach their ends.
func (t table) with(name string, changed record, now time.Time) (_ *namespace.SetXattr, err error) {
	maps.DeleteFunc(t, func(other string, r record) bool {
		return other == name || now.Sub(time.Unix(r.Saved, 0)) > abandonedAfter
	})
	changed.Saved = now.Unix()
	if changed.Position != nil {
		t[name] = changed
	}
	op := &namespace.SetXattr{Inode: object.RootInode, Name: types.ReservedAttr(attr), Remove: len(t) == 0}
	if !op.Remove {
		op.Value, err = cbor.Marshal(t)
	}
	if len(op.Value) > maxBytes {
		return nil, object.Errorf(object.KindNoSpace, "%d other walks have cursors, so this one would resume earlier after a restart", len(t)-1)
	}
	return op, err
}

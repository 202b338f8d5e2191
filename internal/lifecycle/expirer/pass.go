package expirer

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A pass reads one listing of a bucket from its start to its end. That can take days, so it is made in
// turns, and any node can continue it from its cursor.
//
// A pass starts over only if it is stuck at a page when the date changes. If it is not, and the date or
// the rules change, it goes on under the new ones, and another pass follows it. Otherwise a bucket that
// takes longer than a day, or whose rules change daily, would never be read to its end.

// listing is what a pass reads. Each has its own pass, so that one that fails does not stop the others.
type listing struct {
	name string
	// read applies the rules after a position, for one turn. It returns how far that is done, also
	// with an error, and "" at the end.
	read func(_ *Expirer, _ context.Context, _ *walk, after string) (next string, _ error)
}

func listings() [3]listing {
	return [...]listing{{"objects", (*Expirer).objects}, {"versions", (*Expirer).versions}, {"uploads", (*Expirer).uploads}}
}

// stamp is what a pass goes by. The zero value equals that of no bucket.
type stamp struct {
	Midnight int64  `cbor:"1,keyasint"`
	Rules    uint64 `cbor:"2,keyasint"` // a digest
}

func stampOf(b replication.Bucket, midnight time.Time) stamp {
	sum := sha256.Sum256(b.Xattrs[lifecycle.Attribute])
	return stamp{midnight.Unix(), binary.BigEndian.Uint64(sum[:])}
}

// position is what a cursor stores.
type position struct {
	After []byte `cbor:"1,keyasint"`
	// Stamp was applied without a failure to everything up to After, or is zero.
	Stamp stamp `cbor:"2,keyasint"`
}

// progress is the state of one listing of a bucket.
type progress struct {
	done stamp // of the last pass that has ended
	// stuckOn is the midnight of the day since which each turn has failed at its first page, or 0.
	stuckOn int64
	// cursor is nil until the node has read it. Later passes do not read it again, or one that could
	// not be dropped would make each of them skip the start.
	cursor interface {
		Save(ctx context.Context, position any)
		Drop(context.Context)
	}
	position
}

// walk is one round's work on a listing of a bucket.
type walk struct {
	listing
	*progress
	tally
	bucket replication.Bucket
	rules  lifecycle.Configuration
	today  stamp
	// whole means that an operator has asked for the round, so that an earlier part of a pass does not count.
	whole bool
	took  time.Duration
}

// turn advances a walk, and reports whether it needs another turn in this round.
func (e *Expirer) turn(ctx context.Context, w *walk) (more bool, _ error) {
	defer func(start time.Time) { w.took += time.Since(start) }(time.Now())
	if err := e.open(ctx, w); err != nil {
		return false, err
	}
	next, err := w.read(e, ctx, w, string(w.After))
	switch stuck := err != nil && ctx.Err() == nil && next == string(w.After); {
	case !stuck:
		w.stuckOn = 0
	case w.stuckOn == 0:
		w.stuckOn = w.today.Midnight
	case w.stuckOn != w.today.Midnight: // or nothing before this page would expire again
		next, w.stuckOn = "", 0
	}
	w.After = []byte(next)
	if w.err != nil {
		w.Stamp = stamp{}
	}
	if next != "" {
		w.cursor.Save(ctx, w.position)
		return err == nil, err
	}
	w.cursor.Drop(ctx)
	if err != nil { // in the first or the last page
		w.Stamp = stamp{}
	}
	w.done = w.Stamp
	return w.done != w.today && err == nil && w.err == nil, err
}

// open reads the cursor if the node is new to the bucket, and compares the pass with the round's stamp.
func (e *Expirer) open(ctx context.Context, w *walk) error {
	if w.cursor == nil {
		var stored position
		// Another bucket with the same name has another root.
		cursor, err := e.node.OpenCursor(ctx, fmt.Sprintf("lifecycle/%s/%s", w.bucket.Root, w.name), &stored)
		if err != nil {
			return err
		}
		*w.progress = progress{cursor: cursor, position: stored}
	}
	if len(w.After) == 0 {
		w.Stamp = w.today
	} else if w.Stamp != w.today || w.whole {
		w.Stamp = stamp{}
	}
	w.whole = false
	return nil
}

// report logs what a walk has done, and returns its failures.
func (e *Expirer) report(w *walk, err error) error {
	if w.deleted > 0 || w.err != nil {
		e.log.Info("a bucket's lifecycle", "bucket", w.bucket.Name, w.name, w.deleted, "failures", w.failures, "took", w.took.Round(time.Millisecond))
	}
	return object.WithOp(errors.Join(err, w.err), "lifecycle", w.bucket.Name, "")
}

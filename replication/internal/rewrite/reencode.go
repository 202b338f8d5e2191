// Package rewrite rewrites stored data in the background: into a bucket's new storage scheme, and
// out of chunks that are mostly dead.
package rewrite

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/listing"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Rewriter is safe for concurrent use.
type Rewriter struct {
	Background *background.Runner
	Cluster    *cluster.Member
	Coord      *coord.Coordinator
	Peers      *peers.Tracker
	Content    *content.Store
	Listing    *listing.Service
	Log        *slog.Logger

	ReclaimEvery time.Duration

	// DeadBytes estimates the unused bytes of live chunks in the partitions that this node leads.
	DeadBytes   atomic.Int64
	lastSurveys map[object.PartitionID]chunkSurvey // of the cleaner
}

// A setting that changed reaches what is there already in two steps, each with its
// record in the partition and driven by that partition's leader, so that a crash or
// another leader goes on where the last one was. The walker gives every name under
// the bucket the new scheme, which files those with chunks as strays; the rewriter
// reads strays and puts them into chunks of their scheme, as compaction does: a step
// replaces extents that nobody changed since, and no write waits for it.

const (
	// rewriteEvery is how often leaders look for walks and strays.
	rewriteEvery = 2 * time.Second
	// walkPage is how many names of a walk are one step, walkPause the rest between two.
	walkPage  = 500
	walkPause = 50 * time.Millisecond
	// walkPasses bounds the passes: two buckets could quarrel about a file with names in both.
	walkPasses = 16
	// strayBatch is how many strays are listed at a time, strayCount how many of a partition
	// are counted. While there are many that is done every strayPoll.
	strayBatch = 64
	MaxCounted = 1000
	strayMany  = 100
	strayPoll  = 10 * time.Second
	// strayWait is how long a file is left alone that could not be rewritten.
	strayWait = time.Minute
)

// RunWalks drives the walks of the partitions that this node leads.
func (rw *Rewriter) RunWalks() {
	rw.Background.Every(rewriteEvery, func() {
		for _, p := range rw.Coord.Partitions {
			if r := p.Led(); r != nil && p.WalksPending.Swap(false) {
				left, err := rw.WalkAll(p, r)
				rw.Background.LogFailure("rewriting", err)
				if left || err != nil {
					p.WalksPending.Store(true)
				}
			}
		}
	})
}

// WalkAll takes the walks of a partition on; left: there are some still.
func (rw *Rewriter) WalkAll(p *coord.Partition, r *coord.Replica) (left bool, err error) {
	v, err := r.Machine.Local()
	if err != nil {
		return true, err
	}
	list, err := v.Rewrites()
	v.Close()
	var errs []error
	for i := range list {
		if err := rw.walk(p, &list[i]); !object.IsKind(err, object.KindPrecondition) { // the setting was changed once more
			errs = append(errs, err)
		}
	}
	return len(list) > 0, errors.Join(append(errs, err)...)
}

// walk takes a walk on, until it waits for the strays, or this node leads no more.
func (rw *Rewriter) walk(p *coord.Partition, w *namespace.Rewrite) error {
	for !w.Progress.Walked {
		if err := rw.walkStep(w); err != nil {
			return err
		}
		if err := rw.stepRewrite(w, false); err != nil || p.Led() == nil {
			return err
		}
		if !w.Progress.Walked && !rw.Background.Sleep(walkPause) {
			return nil
		}
	}
	if time.Now().UnixNano() < p.RecountAt.Load() {
		return nil
	}
	left, err := rw.CountPending(rw.Background.Context())
	if left > strayMany {
		p.RecountAt.Store(time.Now().Add(strayPoll).UnixNano())
	}
	if err != nil || left == w.Progress.Left && left > 0 {
		return err
	}
	if w.Progress.Left = left; left == 0 {
		rw.Log.Info("all that is under a directory is kept as it was set", "dir", w.Dir, "scheme", w.Scheme, "took", time.Since(time.Unix(0, w.Started)))
	}
	return rw.stepRewrite(w, left == 0)
}

func (rw *Rewriter) stepRewrite(w *namespace.Rewrite, done bool) error {
	_, err := rw.Coord.Apply(rw.Background.Context(), w.Dir.Partition(), &namespace.Command{StepRewrite: &namespace.StepRewrite{Dir: w.Dir, Begun: w.Begun, Progress: w.Progress, Done: done}})
	return err
}

// walkStep looks at the next names of a walk, and gives those another scheme, or bucket, that
// have not the right one. Directories get theirs before what is in them is listed: what
// is made there later inherits it.
func (rw *Rewriter) walkStep(w *namespace.Rewrite) error {
	at := &w.Progress
	set := func(id object.PartitionID, these reschemed) error {
		at.Changed += uint64(len(these.list))
		_, err := rw.Coord.Apply(rw.Background.Context(), id, &namespace.Command{SetScheme: &namespace.SetScheme{Inodes: these.list, Were: these.were, Scheme: w.Scheme, Bucket: w.Bucket}})
		return err
	}
	as := func(i *object.Inode) bool { return i.Scheme == w.Scheme && !i.CountsElsewhere(w.Bucket) }
	page, err := rw.Listing.Scan(rw.Background.Context(), w.Dir, at.After, walkPage, func(d *object.Inode) error {
		if at.Seen++; as(d) {
			return nil
		}
		return set(d.ID.Partition(), reschemed{list: []object.InodeID{d.ID}, were: []object.InodeID{d.Bucket}})
	})
	if err != nil {
		return err
	}
	other := map[object.PartitionID]*reschemed{}
	for _, o := range page.Objects {
		if o.Inode.IsDir() {
			continue // entered
		}
		if at.Seen++; as(o.Inode) {
			continue
		}
		id := o.Inode.ID.Partition()
		if other[id] == nil {
			other[id] = &reschemed{}
		}
		if full := other[id].add(o.Inode); full != nil {
			if err := set(id, *full); err != nil {
				return err
			}
		}
	}
	for id, rest := range other {
		if len(rest.list) == 0 {
			continue
		}
		if err := set(id, *rest); err != nil {
			return err
		}
	}
	switch {
	case page.Next != "":
		at.After = page.Next
	case at.Changed == 0 || at.Pass == walkPasses:
		at.Walked, at.After = true, ""
	default:
		*at = namespace.Progress{Pass: at.Pass + 1}
	}
	return nil
}

// reschemed gathers inodes of a partition for an entry that fits a transaction of the
// store: it writes each of them again.
type reschemed struct {
	list, were []object.InodeID // were: the buckets that they count in
	bytes      int
}

// maxReschemed bounds the records that one SetScheme writes again, in bytes. One more
// is the largest that there is: object.MaxXattrTotal of attributes and user metadata, and what it
// inherited, two of object.MaxACL.
const maxReschemed = 256 << 10

// add takes an inode in; full: the list is an entry, and a new one has begun.
func (g *reschemed) add(i *object.Inode) (full *reschemed) {
	g.list, g.were = append(g.list, i.ID), append(g.were, i.Bucket)
	g.bytes += 512 + len(i.Target) + len(i.ContentType) + len(i.ETagValue) + object.AttributeBytes(i.Xattrs, i.Meta)
	if g.bytes < maxReschemed {
		return nil
	}
	all := *g
	*g = reschemed{}
	return &all
}

// CountPending is about how many strays the cluster has.
func (rw *Rewriter) CountPending(ctx context.Context) (sum uint64, err error) {
	for id := range rw.Coord.PartitionIDs(object.Control) {
		err := rw.Coord.InView(ctx, id, func(v *namespace.View) error {
			list, err := v.Strays(0, MaxCounted)
			sum += uint64(len(list))
			return err
		})
		if err != nil {
			return 0, err
		}
	}
	return sum, nil
}

// RunReencoding works on the strays of the partitions that this node leads, a file at a time.
func (rw *Rewriter) RunReencoding() {
	later := map[object.InodeID]time.Time{}
	rw.Background.Every(rewriteEvery, func() {
		for id, until := range later {
			if time.Now().After(until) {
				delete(later, id)
			}
		}
		for _, p := range rw.Coord.Partitions {
			if r := p.Led(); r != nil && p.FilesToReencode.Swap(false) {
				left, err := rw.ReencodePartition(p, r, later)
				rw.Background.LogFailure("rewriting", err)
				if left || err != nil {
					p.FilesToReencode.Store(true)
				}
			}
		}
	})
}

// ReencodePartition goes over a partition's strays once; those that fail are left alone
// until later says. left: there were some.
func (rw *Rewriter) ReencodePartition(p *coord.Partition, r *coord.Replica, later map[object.InodeID]time.Time) (left bool, err error) {
	for behind := object.InodeID(0); p.Led() == r && rw.Background.Context().Err() == nil; {
		v, err := r.Machine.Local()
		if err != nil {
			return true, err
		}
		list, err := v.Strays(behind, strayBatch)
		v.Close()
		if err != nil || len(list) == 0 {
			return left, err
		}
		left = true
		for _, s := range list {
			if behind = s.Inode; !later[s.Inode].IsZero() {
				continue
			}
			err := rw.Reencode(rw.Background.Context(), s)
			switch {
			case object.IsKind(err, object.KindPrecondition): // changed meanwhile: the next round
			case err != nil:
				later[s.Inode] = time.Now().Add(strayWait)
				rw.Background.LogFailure("rewriting of file "+s.Inode.String(), err)
			}
		}
	}
	return true, nil
}

// Reencode puts what a file has in chunks of other schemes than its own into
// chunks of its own. KindPrecondition: it is changed, or compacted, just now.
func (rw *Rewriter) Reencode(ctx context.Context, s namespace.Stray) error {
	if !rw.Content.TryLockFile(s.Inode) {
		return object.Errorf(object.KindPrecondition, "the file is being compacted")
	}
	defer rw.Content.UnlockFile(s.Inode)
	for off := int64(0); off >= 0; {
		var err error
		off, err = rw.Content.RewriteFrom(ctx, s.Inode, off, func(file *object.Inode, e object.Extent) bool { return e.Scheme != file.Scheme })
		if object.IsKind(err, object.KindStale) {
			break // it is gone
		}
		if err != nil {
			return err
		}
	}
	_, err := rw.Coord.Apply(ctx, s.Inode.Partition(), &namespace.Command{Unstray: &namespace.Unstray{Inode: s.Inode, Marked: s.Marked}})
	return err
}

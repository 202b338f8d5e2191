package snapshots

import (
	"context"
	"errors"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/listing"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// restoreWorkers is how many files of a directory are restored at once.
const restoreWorkers = 16

// pass walks the snapshot and the target side by side: once to write, and then once to delete. A
// rollback deletes first, because it may need that space, and nobody reads the bucket meanwhile.
type pass struct {
	*restorer
	plan     *plan                // if not nil, the pass changes nothing and only adds to it
	listener types.RestoreOptions // for its Progress and OnChange

	deleting bool
	surplus  bool                          // the first walk met something to delete
	linked   map[object.InodeID]linkedFile // by inode in the snapshot

	mu       sync.Mutex // guards what follows
	progress types.RestoreProgress
	failure  error // the first
	missing  bool  // a key could not be written, although that was allowed
}

func (r *restorer) newPass(plan *plan, listener types.RestoreOptions) *pass {
	return &pass{restorer: r, plan: plan, listener: listener, linked: map[object.InodeID]linkedFile{}}
}

func (r *pass) walk(ctx context.Context) error {
	// This goes first, because a repeated restore would take it for an object beside a prefix.
	if d := r.displaced; d != nil && r.allow(d.by, false) == nil {
		if err := r.deleteTree(ctx, &d.at, &d.entry); err != nil {
			return err
		}
	}
	if r.deleting = r.rollsBack; r.deleting {
		if err := r.restoreDir(ctx, "", r.src, r.target.Root, false); err != nil {
			return err
		}
		r.deleting = false
	}
	err := r.restoreDir(ctx, "", r.src, r.target.Root, r.o.As != "")
	if err != nil || !r.surplus || r.missing {
		return err
	}
	r.deleting = true
	return r.restoreDir(ctx, "", r.src, r.target.Root, false)
}

// outcome returns err, or else an error about the keys that failed.
func (r *pass) outcome(err error) error {
	if err != nil || r.failure == nil {
		return err
	}
	what := "were not restored, and running it again retries them"
	if r.plan != nil {
		what = "would not be restored"
	} else if r.missing && r.surplus {
		what = "were not restored, so newer files were not deleted"
	}
	return object.Errorf(object.KindOf(r.failure), "%d keys %s; the first: %w", r.progress.Failed, what, r.failure)
}

// restoreDir restores the directory src, or only what leads to the path, into dst. created means
// that dst is new; in a plan it is then 0.
func (r *pass) restoreDir(ctx context.Context, base string, src *object.Inode, dst object.InodeID, created bool) error {
	start := ""
	if !r.selects(base) {
		start, _ = listing.StartIn(base, r.o.Path)
	}
	err := r.eachPair(ctx, base, src.ID, dst, start)
	if err != nil || dst == 0 || !created && !r.selects(base) || r.deleting && (r.plan != nil || r.rollsBack && !r.surplus) {
		return err
	}
	want := r.edited(src)
	if r.o.As != "" && (!created || base == "") { // the clone's users may have changed it
		live, err := r.Coord.GetAttr(ctx, dst)
		if err != nil {
			return err
		}
		if !live.Implicit || src.Implicit { // or else a key below it has created it, with defaults
			live.Atime, live.Mtime = src.Atime, src.Mtime
			want = live
		}
	}
	changed, err := r.restoreAttributes(ctx, base, want, dst)
	switch {
	case r.deleting && isRefusal(err): // the first walk has counted it
		return nil
	case err == nil && (r.deleting || base == "" || created): // deletions only disturb its times
		return nil
	case changed:
		return r.record(base, types.ChangeModified, err)
	}
	return r.record(base, unchanged, err)
}

// eachPair makes the entries of dst equal to those of src from a stored name on, as far as this walk does.
func (r *pass) eachPair(ctx context.Context, base string, src, dst object.InodeID, from string) (err error) {
	files, ctx := errgroup.WithContext(ctx)
	files.SetLimit(restoreWorkers)
	start := func(work func() error) error {
		if r.o.DryRun { // which lists its changes in order
			return work()
		}
		files.Go(work)
		return nil
	}
	last, all := r.keys[len(r.keys)-1], src == 0
	for p, readErr := range r.compared.pairs(ctx, src, dst, from) {
		key := base + p.stored
		selected := all || r.selects(key)
		if err = readErr; err != nil || !selected && key > last {
			break
		}
		e := p.either()
		at := &paths.Location{Bucket: r.target.Root, Key: key, Parent: dst, Dir: dst, Name: e.Name, IsDir: e.Type == object.TypeDirectory}
		switch {
		case !selected && !(at.IsDir && strings.HasPrefix(last, key)), p.a == nil && (r.o.KeepNew || r.o.As != ""):
		case p.a == nil && !r.deleting && !all:
			r.surplus = true
		case p.a == nil && at.IsDir:
			err = r.deleteTree(ctx, at, p.b)
		case p.a == nil:
			err = start(func() error { return r.delete(ctx, at, p.b) })
		case at.IsDir && p.a.Attr != nil && p.b != nil:
			err = r.restoreDir(ctx, key, p.a.Attr, p.b.Inode, false)
		case r.deleting:
		case p.a.Attr == nil:
			err = r.record(key, unchanged, errDangling(p.a.Inode))
		case at.IsDir:
			err = r.createDir(ctx, at, p.a.Attr)
		case p.a.Attr.Names() > 1:
			err = r.restoreLinked(ctx, at, p)
		default:
			err = start(func() error {
				_, err := r.restoreFile(ctx, at, p)
				return err
			})
		}
		if err != nil {
			break
		}
	}
	if first := files.Wait(); first != nil {
		return first
	}
	return err
}

// deleteTree removes a file, or a directory with all below it.
func (r *pass) deleteTree(ctx context.Context, at *paths.Location, e *object.DirEntry) error {
	if at.IsDir {
		if err := r.eachPair(ctx, at.Key, 0, e.Inode, ""); err != nil {
			return err
		}
	}
	return r.delete(ctx, at, e)
}

// refusal is an error of RestoreOptions.Allow.
type refusal struct{ error }

func (e refusal) Unwrap() error { return e.error }

func isRefusal(err error) bool { return errors.As(err, new(refusal)) }

func (r *pass) allow(key string, deletes bool) error {
	// A user has no role in a clone until it exists, so the plan that sizes one counts every key.
	if sizesClone := r.plan != nil && r.o.As != "" && !r.o.DryRun; r.o.Allow != nil && !sizesClone {
		if err := r.o.Allow(key, deletes); err != nil {
			return refusal{err}
		}
	}
	return nil
}

const unchanged types.ChangeKind = ""

// record counts a key, as failed after an error that concerns only this key. It returns any other
// error, which ends the restore.
func (r *pass) record(key string, kind types.ChangeKind, err error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case err != nil:
		switch object.KindOf(err) {
		case object.KindPrecondition:
			err = errChangedMeanwhile
		case object.KindPermission, object.KindCorrupt, object.KindNotEmpty, object.KindExists:
			r.missing = r.missing || kind != types.ChangeRemoved && !isRefusal(err)
		default:
			return object.Errorf(object.KindOf(err), "%q: %w", key, err)
		}
		if r.progress.Failed++; r.failure == nil {
			r.failure = object.Errorf(object.KindOf(err), "%q: %w", key, err)
		}
	case kind == unchanged:
		r.progress.Unchanged++
	case kind == types.ChangeRemoved:
		r.progress.Deleted++
	default:
		r.progress.Restored++
	}
	if err == nil && kind != unchanged && r.listener.OnChange != nil {
		r.listener.OnChange(key, kind)
	}
	if r.listener.Progress != nil {
		r.listener.Progress(r.progress)
	}
	return nil
}

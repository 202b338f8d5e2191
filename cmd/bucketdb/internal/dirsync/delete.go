package dirsync

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/filetree"
)

// DeleteLimit is the flag --max-delete. Its zero value is no limit.
type DeleteLimit struct {
	given bool
	most  int64
}

// Set implements pflag.Value.
func (l *DeleteLimit) Set(text string) error {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 {
		return fmt.Errorf("%q is not a number of entries", text)
	}
	*l = DeleteLimit{true, n}
	return nil
}

// Type implements pflag.Value.
func (l *DeleteLimit) Type() string { return "N" }

// String implements pflag.Value.
func (l *DeleteLimit) String() string {
	if !l.given {
		return ""
	}
	return strconv.FormatInt(l.most, 10)
}

// deletionsLeft returns how many more entries --max-delete allows to be deleted.
func (s *Syncer) deletionsLeft() int64 {
	if !s.MaxDelete.given {
		return math.MaxInt64
	}
	return s.MaxDelete.most - s.deleted.Load()
}

func (s *Syncer) errTooManyDeletions() error {
	return cli.Advise(fmt.Errorf("--delete would remove more than the %d entries that --max-delete allows", s.MaxDelete.most),
		"Check that SOURCE is complete; --dry-run without --max-delete lists what would be removed.")
}

// checkDeletions fails if removing the entries would exceed --max-delete.
func (s *Syncer) checkDeletions(ctx context.Context, entries ...extraEntry) error {
	left := s.deletionsLeft()
	for i := 0; i < len(entries) && s.MaxDelete.given; i++ {
		if _, err := s.countDeletions(ctx, entries[i].in.path, entries[i].Entry, &left); err != nil {
			return err
		}
	}
	return nil
}

// countDeletions subtracts from left what remove would delete.
func (s *Syncer) countDeletions(ctx context.Context, dir string, e filetree.Entry, left *int64) (removed bool, err error) {
	path := dir + e.Name
	if s.Exclude.match(path) {
		return false, nil
	}
	if e.Kind == filetree.Directory {
		children, err := s.target.List(ctx, path)
		if err != nil && cli.EndsRun(ctx, err) {
			return false, err
		}
		empty := err == nil // remove reports the error
		for _, child := range children {
			gone, err := s.countDeletions(ctx, path, child, left)
			if empty = empty && gone; err != nil {
				return false, err
			}
		}
		if !empty {
			return false, nil
		}
	}
	if *left--; *left < 0 {
		return false, s.errTooManyDeletions()
	}
	return true, nil
}

// refuseEmptySource fails for --delete if the source has no file to copy, and the target something to
// delete. A disk that is not mounted looks like that, and would empty the target.
func (s *Syncer) refuseEmptySource(ctx context.Context) error {
	targetIsMissing := s.targetRoot != nil && s.targetRoot.Kind == ""
	if !s.Delete || s.AllowEmptySource || targetIsMissing {
		return nil
	}
	found, err := s.hasFile(ctx, "")
	if err != nil || found {
		return err
	}
	return s.refuseDeletionsBelow(ctx, "")
}

// refuseDeletionsBelow fails if --delete would remove anything below a directory that both sides have.
func (s *Syncer) refuseDeletionsBelow(ctx context.Context, dir string) error {
	listed, err := s.source.List(ctx, dir)
	var present []filetree.Entry
	if err == nil {
		present, err = s.target.List(ctx, dir)
	}
	if err != nil && cli.EndsRun(ctx, err) {
		return err
	} else if err != nil {
		return nil // the walk reports it, and deletes nothing there
	}
	wanted := s.wantedIn(dir, listed)
	for _, e := range present {
		if _, keep := wanted[e.Name]; !keep {
			err = s.refuseDeletion(ctx, dir, e)
		} else if e.Kind == filetree.Directory {
			err = s.refuseDeletionsBelow(ctx, dir+e.Name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// refuseDeletion fails if remove would delete an entry of the target, or anything in it.
func (s *Syncer) refuseDeletion(ctx context.Context, dir string, e filetree.Entry) error {
	var left int64
	_, err := s.countDeletions(ctx, dir, e, &left)
	if left < 0 {
		return s.errEmptySource()
	}
	return err
}

func (s *Syncer) errEmptySource() error {
	return cli.Advise(fmt.Errorf("%s has no files to copy, so --delete was refused", s.source.Describe("")),
		"Check that its disk is mounted, and what you exclude. To empty the target, add --allow-empty-source.")
}

// hasFile reports whether the source has a regular file to copy below a directory.
func (s *Syncer) hasFile(ctx context.Context, dir string) (bool, error) {
	listed, err := s.source.List(ctx, dir)
	if err != nil {
		return false, err
	}
	wanted := s.wantedIn(dir, listed)
	if containsFile(wanted) {
		return true, nil
	}
	for name, e := range wanted {
		if e.Kind != filetree.Directory {
			continue
		}
		found, err := s.hasFile(ctx, dir+name)
		if found || err != nil && cli.EndsRun(ctx, err) { // the walk reports any other error
			return found, err
		}
	}
	return false, nil
}

// containsFile does not count symlinks, which may point to the disk that is not mounted.
func containsFile(entries map[string]filetree.Entry) bool {
	for _, e := range entries {
		if e.Kind == filetree.File {
			return true
		}
	}
	return false
}

// extraEntry is in the target but not in the source.
type extraEntry struct {
	in *targetDir
	filetree.Entry
	twin string // a wanted name in the same directory with the same FoldName, or ""
}

// isWantedFile reports whether the entry is a wanted one under another spelling, as on a local
// filesystem that ignores case.
func (e extraEntry) isWantedFile(t filetree.Local) bool {
	if e.twin == "" {
		return false
	}
	a, errA := os.Lstat(t.Describe(e.in.path + e.twin))
	b, errB := os.Lstat(t.Describe(e.in.path + e.Name))
	return errA == nil && errB == nil && os.SameFile(a, b)
}

// removeExtra deletes what the source lacks, unless that is more than --max-delete allows.
func (s *Syncer) removeExtra(ctx context.Context) error {
	if local, ok := s.target.(filetree.Local); ok {
		s.extra = slices.DeleteFunc(s.extra, func(e extraEntry) bool { return e.isWantedFile(local) })
	}
	switch {
	case len(s.extra) == 0:
		return nil
	case s.unwritten.Load(): // what is extra may be the only copy of a file that has moved
		return errors.New("--delete was not carried out, because some entries could not be written")
	}
	// A source that has vanished during the walk, as a deleted snapshot does, was listed as empty.
	if err := s.checkSource(ctx); err != nil {
		return err
	}
	if !s.sawFile && !s.AllowEmptySource { // it was emptied before the walk began
		for _, e := range s.extra {
			if err := s.refuseDeletion(ctx, e.in.path, e.Entry); err != nil {
				return err
			}
		}
	}
	if err := s.checkDeletions(ctx, s.extra...); err != nil {
		return fmt.Errorf("%w, so it was not carried out", err)
	}
	return s.inParallel(ctx, func(ctx context.Context) error {
		for _, e := range s.extra {
			s.jobs.Go(func() error {
				_, err := s.remove(ctx, e.in, e.Entry)
				return err
			})
		}
		return nil
	})
}

// remove deletes an entry of the target with everything in it, except what is excluded or refused.
func (s *Syncer) remove(ctx context.Context, in *targetDir, e filetree.Entry) (removed bool, err error) {
	path := in.path + e.Name
	if err := ctx.Err(); err != nil || s.Exclude.match(path) {
		return false, err
	}
	if e.Kind == filetree.Directory {
		children, err := s.target.List(ctx, path)
		if err != nil {
			return false, s.progress.SkipOrEnd(ctx, s.target.Describe(path), err)
		}
		dir, empty := s.newDir(path, &e, &e), true
		for _, child := range children {
			gone, err := s.remove(ctx, dir, child)
			if empty = empty && gone; err != nil {
				return false, err
			}
		}
		if !empty {
			return false, nil
		}
	}
	if s.deleted.Add(1); s.deletionsLeft() < 0 { // the target has grown since it was counted
		return false, s.errTooManyDeletions()
	}
	err = s.change(in, "delete", e.Name, 0, func() error { return s.target.Remove(ctx, path) })
	return err == nil, s.progress.SkipOrEnd(ctx, s.target.Describe(path), err)
}

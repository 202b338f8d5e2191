package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// syncer is one run of sync. One goroutine walks the trees, and jobs compare and copy the files.
// Removals follow, and the directories get their attributes last, because each change of an entry
// sets its directory's time.
type syncer struct {
	delete, dryRun, checksum bool
	verbose, asJSON          bool
	excluded                 exclusions
	jobLimit                 int

	source, target syncTree
	// checkSource fails if the source's directory is gone.
	checkSource    func(context.Context) error
	foldsNames     bool // the target may take two spellings for one name
	copier         *copier
	jobs           *errgroup.Group
	changedSources atomic.Int64 // files that were written to during their upload
	dirs           []*syncDir
	extra          []extraEntry
	skipped        int
	printing       sync.Mutex
}

// syncDir is a directory of the target.
type syncDir struct {
	path string
	// want is nil if the directory keeps its attributes, and have if it is a whole bucket.
	want, have *treeEntry
	changed    atomic.Bool
	unlock     func() error
}

// extraEntry is in the target but not in the source.
type extraEntry struct {
	in *syncDir
	treeEntry
	twin string // a wanted name in the same directory with the same foldName, or ""
}

// isWantedFile reports whether the entry is a wanted one under another spelling, as on a local
// filesystem that ignores case.
func (e extraEntry) isWantedFile(t localTree) bool {
	if e.twin == "" {
		return false
	}
	a, errA := os.Lstat(t.describe(e.in.path + e.twin))
	b, errB := os.Lstat(t.describe(e.in.path + e.name))
	return errA == nil && errB == nil && os.SameFile(a, b)
}

// syncChange is what sync prints with --json.
type syncChange struct {
	Action string   `json:"action"` // copy, mkdir, symlink, attributes or delete
	Path   api.Name `json:"path"`
	Bytes  int64    `json:"bytes,omitempty"`
}

func (s *syncer) run(ctx context.Context, source, target *treeEntry) error {
	if target == nil {
		source = nil
	}
	err := s.inParallel(ctx, func(ctx context.Context) error { return s.syncDir(ctx, "", source, target) })
	if err == nil {
		err = s.removeExtra(ctx)
	}
	if err == nil {
		err = s.finishDirs(ctx)
	}
	if n := s.changedSources.Load(); err == nil && n > 0 {
		err = fmt.Errorf("%d of the files changed during the sync, so their copies may be inconsistent; run it again", n)
	}
	if err == nil && s.skipped > 0 {
		err = fmt.Errorf("%d of the entries were skipped; all others are in sync", s.skipped)
	}
	return err
}

// inParallel calls start, which may add jobs, and waits for them. The first error ends all.
func (s *syncer) inParallel(ctx context.Context, start func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s.jobs, ctx = errgroup.WithContext(ctx)
	s.jobs.SetLimit(s.jobLimit)
	err := start(ctx)
	if err != nil {
		cancel(err)
		err = context.Cause(ctx) // a job's error, if that is what ended start
	}
	return cmp.Or(err, s.jobs.Wait())
}

// syncDir starts the work in a directory and below it. have has no kind if the target lacks it.
func (s *syncer) syncDir(ctx context.Context, path string, want, have *treeEntry) error {
	if want != nil {
		if err := s.source.complete(ctx, path, want); err != nil {
			return err
		}
		if want.implicit {
			want = nil
		}
	}
	dir := s.newDir(path, want, have)
	s.dirs = append(s.dirs, dir)
	wanted, err := s.entries(ctx, s.source, path)
	if err != nil {
		return err
	}
	if _, local := s.source.(localTree); local {
		maps.DeleteFunc(wanted, func(name string, e treeEntry) bool { // unfinished downloads
			return e.kind == kindFile && temporaryPattern.MatchString(name)
		})
	}
	present, err := s.prepareDir(ctx, dir)
	if err != nil {
		return err
	}
	spellings := s.spellings(path, wanted)
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		if err := ctx.Err(); err != nil {
			return err
		}
		if first := spellings[foldName(name)]; s.foldsNames && first != "" && first != name {
			err = s.skip(path+name, errOtherSpelling(first))
		} else {
			err = s.syncEntry(ctx, dir, wanted[name], wanted, present)
		}
		if err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(present)) {
		if _, keep := wanted[name]; !keep && s.delete {
			s.extra = append(s.extra, extraEntry{dir, present[name], spellings[foldName(name)]})
		}
	}
	return nil
}

// spellings maps each foldName to the first wanted name that has it and that the target can hold.
// It is nil for a bucket, which tells all names apart.
func (s *syncer) spellings(dir string, wanted map[string]treeEntry) map[string]string {
	if _, local := s.target.(localTree); !local {
		return nil
	}
	first := make(map[string]string, len(wanted))
	for name, e := range wanted {
		if e.kind == kindSpecial || s.target.refuses(dir+name, wanted) != nil {
			continue
		}
		if folded := foldName(name); first[folded] == "" || name < first[folded] {
			first[folded] = name
		}
	}
	return first
}

func (s *syncer) newDir(path string, want, have *treeEntry) *syncDir {
	return &syncDir{path: path, want: want, have: have, unlock: sync.OnceValue(func() error {
		if want == nil || have.kind == "" {
			return nil
		}
		return s.target.unlock(path, *have)
	})}
}

// prepareDir creates a directory if the target lacks it, and returns its entries there.
func (s *syncer) prepareDir(ctx context.Context, dir *syncDir) (map[string]treeEntry, error) {
	missing := dir.have != nil && dir.have.kind == ""
	if dir.want != nil && !missing {
		if err := s.target.complete(ctx, dir.path, dir.have); err != nil {
			return nil, err
		}
	}
	// In a bucket, a directory without attributes stays implicit.
	if _, local := s.target.(localTree); missing && local || dir.want != nil && (missing || dir.have.implicit) {
		if err := s.change(dir, "mkdir", "", 0, func() error { return s.target.mkdir(ctx, dir.path, dir.want != nil) }); err != nil {
			return nil, err
		}
	}
	if missing {
		return nil, nil
	}
	return s.entries(ctx, s.target, dir.path)
}

// entries lists a directory by name, without what is excluded.
func (s *syncer) entries(ctx context.Context, t syncTree, dir string) (map[string]treeEntry, error) {
	list, err := t.list(ctx, dir)
	byName := make(map[string]treeEntry, len(list))
	for _, e := range list {
		if !s.excluded.match(dir + e.name) {
			byName[e.name] = e
		}
	}
	return byName, err
}

// syncEntry starts the work on one entry of the source.
func (s *syncer) syncEntry(ctx context.Context, dir *syncDir, want treeEntry, wanted, present map[string]treeEntry) error {
	path := dir.path + want.name
	if want.kind == kindSpecial {
		return s.skip(path, errors.New("it is a device, FIFO or socket"))
	}
	if err := s.target.refuses(path, wanted); err != nil {
		return s.skip(path, err)
	}
	if cleared, err := s.clearWay(ctx, dir, want, wanted, present); err != nil || !cleared {
		return err
	}
	have := present[want.name]
	if want.kind != kindDirectory {
		s.jobs.Go(func() error { return s.syncFile(ctx, dir, want, have) })
		return nil
	}
	if have.kind == "" {
		if err := s.touch(dir); err != nil {
			return err
		}
	}
	return s.syncDir(ctx, path, &want, &have)
}

// clearWay removes a directory that has the name of a wanted file, or the reverse. If it may not,
// it skips the wanted entry.
func (s *syncer) clearWay(ctx context.Context, dir *syncDir, want treeEntry, wanted, present map[string]treeEntry) (cleared bool, err error) {
	name, isDir := strings.CutSuffix(want.name, "/")
	if !isDir {
		name += "/"
	}
	other, inWay := present[name]
	if _, both := wanted[name]; !inWay || both && s.target.refuses(dir.path+name, wanted) == nil {
		return true, nil
	}
	if !s.delete {
		return false, s.skip(dir.path+want.name, fmt.Errorf("the target has a %s of that name, which only --delete replaces", other.kind))
	}
	delete(present, name)
	if cleared, err = s.remove(ctx, dir, other); err == nil && !cleared {
		err = s.skip(dir.path+want.name, errors.New("the target has a directory of that name with excluded entries"))
	}
	return cleared, err
}

// syncFile updates a file or symlink. have has no kind if the target lacks it.
func (s *syncer) syncFile(ctx context.Context, dir *syncDir, want, have treeEntry) error {
	path := dir.path + want.name
	if err := cmp.Or(ctx.Err(), s.source.complete(ctx, path, &want)); err != nil {
		return err
	}
	same, err := s.sameContent(ctx, path, want, have)
	if err != nil {
		return err
	}
	if same {
		if err := s.target.complete(ctx, path, &have); err != nil || sameAttributes(want, have) {
			return err
		}
		return s.report("attributes", path, 0, func() error { return s.target.setAttributes(ctx, path, want) })
	}
	action, bytes := "copy", want.size
	if want.kind == kindSymlink {
		action, bytes = "symlink", 0
	}
	return s.change(dir, action, want.name, bytes, func() error {
		if have.kind != "" && (have.kind != kindFile || want.kind != kindFile) {
			if err := s.target.remove(ctx, path); err != nil {
				return err
			}
		}
		if want.kind == kindFile {
			return s.copyFile(ctx, path, want)
		}
		if err := s.target.symlink(ctx, path, want.target); err != nil {
			return err
		}
		return s.target.setAttributes(ctx, path, want)
	})
}

func sameAttributes(want, have treeEntry) bool {
	if !localPOSIX {
		return want.kind == kindSymlink || sameTime(want, have)
	}
	return sameTime(want, have) && (want.mode == have.mode || want.kind == kindSymlink)
}

func sameTime(want, have treeEntry) bool {
	return want.modified.Truncate(localTimeUnit).Equal(have.modified.Truncate(localTimeUnit))
}

func (s *syncer) sameContent(ctx context.Context, path string, want, have treeEntry) (bool, error) {
	switch {
	case want.kind != have.kind:
		return false, nil
	case want.kind == kindSymlink:
		return want.target == have.target, nil
	case want.size != have.size || !s.checksum:
		return want.size == have.size && sameTime(want, have), nil
	}
	wanted, err := digestOf(ctx, s.source, path, want)
	if err != nil {
		return false, err
	}
	present, err := digestOf(ctx, s.target, path, have)
	return bytes.Equal(wanted, present), err
}

// digestOf returns a file's SHA-256, and reads the file unless that is stored.
func digestOf(ctx context.Context, t syncTree, path string, e treeEntry) ([]byte, error) {
	if len(e.sha256) > 0 {
		return e.sha256, nil
	}
	r, err := t.open(ctx, path)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	h := sha256.New()
	_, err = io.Copy(h, r)
	return h.Sum(nil), err
}

func (s *syncer) copyFile(ctx context.Context, path string, e treeEntry) error {
	from, fromBucket := s.source.(bucketTree)
	to, toBucket := s.target.(bucketTree)
	switch {
	case !toBucket:
		return s.copier.download(ctx, from.at(path), s.target.describe(path), e.size)
	case fromBucket:
		target := api.Target{Bucket: api.Name(to.root.bucket), Key: api.Name(to.at(path).key)}
		if _, err := to.client.Copy(ctx, from.root.bucket, from.at(path).key, target, api.Conditions{}); err != nil {
			return err
		}
		s.copier.progress.both(e.size)
	default:
		err := s.copier.upload(ctx, s.source.describe(path), to.at(path))
		if err == nil {
			err = s.noteIfChanged(path, e)
		}
		if err != nil || e.mode != 0 { // an upload carries the attributes, but cannot express mode 0
			return err
		}
	}
	return to.setAttributes(ctx, path, e)
}

// noteIfChanged reports an uploaded file that differs from its listing, since the copy may then mix
// old and new content.
func (s *syncer) noteIfChanged(path string, listed treeEntry) error {
	name := s.source.describe(path)
	info, err := os.Lstat(name)
	if err != nil || info.Size() == listed.size && info.ModTime().Equal(listed.modified) {
		return ignoreMissing(err)
	}
	s.changedSources.Add(1)
	s.printing.Lock()
	defer s.printing.Unlock()
	_, err = fmt.Fprintf(s.copier.progress.above(s.copier.app.io.err), "%s changed during its upload\n", quoteName(name))
	return err
}

func (s *syncer) removeExtra(ctx context.Context) error {
	// A source that has vanished during the walk, as a deleted snapshot does, was listed as empty.
	if len(s.extra) > 0 {
		if err := s.checkSource(ctx); err != nil {
			return err
		}
	}
	return s.inParallel(ctx, func(ctx context.Context) error {
		for _, e := range s.extra {
			s.jobs.Go(func() error {
				if local, ok := s.target.(localTree); ok && e.isWantedFile(local) {
					return nil
				}
				_, err := s.remove(ctx, e.in, e.treeEntry)
				return err
			})
		}
		return nil
	})
}

// remove deletes an entry of the target with everything in it, except what is excluded.
func (s *syncer) remove(ctx context.Context, in *syncDir, e treeEntry) (removed bool, err error) {
	path := in.path + e.name
	if err := ctx.Err(); err != nil {
		return false, err
	}
	if e.kind == kindDirectory {
		children, err := s.target.list(ctx, path)
		dir, empty := s.newDir(path, &e, &e), true
		for i := 0; i < len(children) && err == nil; i++ {
			gone := false
			if !s.excluded.match(path + children[i].name) {
				gone, err = s.remove(ctx, dir, children[i])
			}
			empty = empty && gone
		}
		if err != nil || !empty {
			return false, err
		}
	}
	return true, s.change(in, "delete", e.name, 0, func() error { return s.target.remove(ctx, path) })
}

// finishDirs sets the attributes of directories, the deepest first: a mode may forbid entering.
func (s *syncer) finishDirs(ctx context.Context) error {
	byDepth := map[int][]*syncDir{}
	for _, dir := range s.dirs {
		if depth := strings.Count(dir.path, "/"); dir.want != nil {
			byDepth[depth] = append(byDepth[depth], dir)
		}
	}
	for _, depth := range slices.Backward(slices.Sorted(maps.Keys(byDepth))) {
		err := s.inParallel(ctx, func(ctx context.Context) error {
			for _, dir := range byDepth[depth] {
				s.jobs.Go(func() error { return s.finishDir(ctx, dir) })
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *syncer) finishDir(ctx context.Context, dir *syncDir) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	set := func() error { return s.target.setAttributes(ctx, dir.path, *dir.want) }
	switch changed := dir.changed.Load(); {
	case changed && !s.dryRun:
		return set()
	case !changed && !sameAttributes(*dir.want, *dir.have):
		return s.report("attributes", dir.path, 0, set)
	}
	return nil
}

// touch prepares a directory for a change of its entries.
func (s *syncer) touch(dir *syncDir) error {
	if dir.changed.Store(true); s.dryRun {
		return nil
	}
	return dir.unlock()
}

// change is report for a change of the entry name in a directory.
func (s *syncer) change(in *syncDir, action, name string, bytes int64, do func() error) error {
	if err := s.touch(in); err != nil {
		return err
	}
	return s.report(action, in.path+name, bytes, do)
}

// report makes a change unless this is a dry run, and prints it if that was asked for.
func (s *syncer) report(action, path string, bytes int64, do func() error) (err error) {
	if !s.dryRun {
		err = do()
	}
	if err != nil || !s.verbose {
		return err
	}
	s.printing.Lock()
	defer s.printing.Unlock()
	path = cmp.Or(path, "./")
	if s.asJSON {
		return s.copier.app.printJSON(syncChange{action, api.Name(path), bytes})
	}
	_, err = fmt.Fprintf(s.copier.app.io.out, "%-10s  %s\n", action, quoteName(path))
	return err
}

func (s *syncer) skip(path string, reason error) error {
	s.skipped++
	s.printing.Lock()
	defer s.printing.Unlock()
	_, err := fmt.Fprintf(s.copier.progress.above(s.copier.app.io.err), "skipping %s: %s\n", quoteName(s.source.describe(path)), oneLine(reason.Error()))
	return err
}

// Package dirsync makes a local or stored directory like another, by copying what differs.
package dirsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/filetree"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/localfs"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/transfer"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Options are the settings of a sync.
type Options struct {
	Delete, DryRun, Checksum bool
	AllowEmptySource         bool // with Delete
	Setuid                   transfer.Setuid
	Exclude                  Exclusions
	Jobs                     int // parallel transfers, at least 1
	MaxDelete                DeleteLimit
	ModifyWindow             int64 // seconds
	Checkpoints              transfer.Checkpoints
	// Report, unless it is nil, receives each change, one call at a time.
	Report func(Change) error
}

// Syncer is one run of sync. One goroutine walks the trees, and jobs compare and copy the files.
// Removals follow, and the directories get their attributes last, because each change of an entry
// sets its directory's time.
type Syncer struct {
	Options
	source, target filetree.Tree
	// A root is nil if it is a whole bucket, whose own attributes are neither copied nor changed.
	// That of a missing target has no kind.
	sourceRoot, targetRoot *filetree.Entry
	// checkSource fails if the source's directory is gone.
	checkSource    func(context.Context) error
	foldsNames     bool // the target may take two spellings for one name
	files          *transfer.Manager
	progress       *cli.Progress
	jobs           *errgroup.Group
	changedSources atomic.Int64 // files that were written to during their upload
	sawFile        bool         // the walk has met a file of the source
	dirs           []*targetDir
	extra          []extraEntry
	deleted        atomic.Int64
	unwritten      atomic.Bool // the target has refused an entry
	reporting      sync.Mutex
}

// Change is one change of the target.
type Change struct {
	Action string   `json:"action"` // copy, mkdir, symlink, rename, attributes or delete
	Path   api.Name `json:"path"`
	Bytes  int64    `json:"bytes,omitempty"`
}

// Open prepares a sync between two directories, each a local path or a location in the store.
func Open(ctx context.Context, client *api.Client, sourceArg, targetArg string, o Options) (s *Syncer, err error) {
	if !remote.HasScheme(sourceArg) && !remote.HasScheme(targetArg) {
		return nil, cli.Usagef("neither %q nor %q is in the store; write %sBUCKET/DIRECTORY for the one that is", sourceArg, targetArg, remote.Scheme)
	}
	s = &Syncer{Options: o, files: &transfer.Manager{Client: client, Preserve: true, Setuid: o.Setuid, Replace: true, Checkpoints: o.Checkpoints}}
	if s.source, s.sourceRoot, err = openTree(ctx, client, sourceArg); err != nil {
		return nil, err
	}
	if s.sourceRoot != nil && s.sourceRoot.Kind == "" {
		return nil, fmt.Errorf("%s: no such directory", sourceArg)
	}
	s.checkSource = func(ctx context.Context) error {
		_, root, err := openTree(ctx, client, sourceArg)
		if err == nil && root != nil && root.Kind == "" {
			err = fmt.Errorf("%s disappeared during the sync, so nothing was deleted", sourceArg)
		}
		return err
	}
	if s.target, s.targetRoot, err = openTree(ctx, client, targetArg); err != nil {
		return nil, err
	}
	s.foldsNames = !remote.HasScheme(targetArg) && localfs.FoldsNames
	from, to := s.source.Describe(""), s.target.Describe("")
	if remote.HasScheme(from) && remote.HasScheme(to) && (strings.HasPrefix(from, to) || strings.HasPrefix(to, from)) {
		return nil, cli.Usagef("%s and %s overlap", from, to)
	}
	if s.targetRoot == nil {
		s.sourceRoot = nil
	}
	if err := s.refuseEmptySource(ctx); err != nil {
		return nil, err
	}
	return s, nil
}

func openTree(ctx context.Context, client *api.Client, arg string) (filetree.Tree, *filetree.Entry, error) {
	if !remote.HasScheme(arg) {
		return openLocalTree(arg)
	}
	at, err := remote.Parse(arg)
	if err != nil {
		return nil, nil, err
	}
	at, err = remote.RequireDirectory(ctx, client, at)
	t := filetree.Bucket{Client: client, Root: at.Under("")}
	switch {
	case object.IsKind(err, object.KindNotFound):
		return t, &filetree.Entry{}, nil
	case err != nil || at.Key == "":
		return t, nil, err
	}
	return t, &filetree.Entry{Kind: filetree.Directory, Partial: true}, nil
}

func openLocalTree(arg string) (filetree.Tree, *filetree.Entry, error) {
	if arg == "" { // a shell variable that is not set, perhaps
		return nil, nil, cli.Usagef("a directory's name is empty; write . for the current one")
	}
	root, err := filepath.EvalSymlinks(arg)
	if errors.Is(err, fs.ErrNotExist) {
		return filetree.Local{Root: arg}, &filetree.Entry{}, nil
	} else if err != nil {
		return nil, nil, err
	}
	info, err := os.Stat(root)
	if err != nil {
		return nil, nil, err
	}
	if !info.IsDir() {
		return nil, nil, cli.Advise(fmt.Errorf("%s is not a directory", arg), "Copy a single file with 'bucketdb cp'.")
	}
	e, err := filetree.EntryOfFile(root, info, localfs.VolumeOf(root))
	return filetree.Local{Root: root}, &e, err
}

// Run makes the target like the source. It skips the entries that fail, and then returns an error.
func (s *Syncer) Run(ctx context.Context, p *cli.Progress) error {
	s.progress, s.files.Progress = p, p
	err := s.inParallel(ctx, func(ctx context.Context) error { return s.syncDir(ctx, "", s.sourceRoot, s.targetRoot) })
	if err != nil {
		return err
	}
	if err = s.removeExtra(ctx); err != nil && cli.EndsRun(ctx, err) {
		return err
	}
	err = errors.Join(err, s.finishDirs(ctx), s.files.SetuidError())
	if n := s.changedSources.Load(); n > 0 {
		err = errors.Join(err, fmt.Errorf("%d of the files changed during the sync, so their copies may be inconsistent; run it again", n))
	}
	if err != nil {
		return errors.Join(err, s.progress.SkipError("see the lines above"))
	}
	return s.progress.SkipError("all others are in sync")
}

// inParallel calls start, which may add jobs, and waits for them. The first error ends all.
func (s *Syncer) inParallel(ctx context.Context, start func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s.jobs, ctx = errgroup.WithContext(ctx)
	s.jobs.SetLimit(s.Jobs)
	err := start(ctx)
	if err != nil {
		cancel(err)
		err = context.Cause(ctx) // a job's error, if that is what ended start
	}
	return cmp.Or(err, s.jobs.Wait())
}

// touch prepares a directory for a change of its entries.
func (s *Syncer) touch(dir *targetDir) error {
	if dir.changed.Store(true); s.DryRun {
		return nil
	}
	return dir.unlock()
}

// change is report for a change of the entry name in a directory.
func (s *Syncer) change(in *targetDir, action, name string, bytes int64, do func() error) error {
	if err := s.touch(in); err != nil {
		return err
	}
	return s.report(action, in.path+name, bytes, do)
}

// report makes a change unless this is a dry run, and reports it.
func (s *Syncer) report(action, path string, bytes int64, do func() error) (err error) {
	if !s.DryRun {
		err = do()
	}
	if err != nil || s.Report == nil {
		return err
	}
	s.reporting.Lock()
	defer s.reporting.Unlock()
	return s.Report(Change{action, api.Name(cmp.Or(path, "./")), bytes})
}

func (s *Syncer) skip(path string, reason error) { s.progress.Skip(s.source.Describe(path), reason) }

// SkipOrEnd skips an entry that has failed, and returns the error only if it ends the run.
func (s *Syncer) skipOrEnd(ctx context.Context, path string, err error) error {
	if err != nil && !s.isOfSource(err) {
		s.unwritten.Store(true)
	}
	return s.progress.SkipOrEnd(ctx, s.source.Describe(path), err)
}

// isOfSource reports whether an error certainly came from reading the source.
func (s *Syncer) isOfSource(err error) bool {
	_, fromLocal := s.source.(filetree.Local)
	_, toLocal := s.target.(filetree.Local)
	if !fromLocal && !toLocal {
		return object.IsKind(err, object.KindNotFound)
	}
	return fromLocal == (errors.As(err, new(*fs.PathError)) || errors.As(err, new(*os.LinkError)))
}

package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/localfs"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// CopyOptions are the settings of Copy.
type CopyOptions struct {
	Recursive bool
	Preserve  bool // modes, ACLs and modification times
	Setuid    Setuid
	Verbose   bool // print each source's name
	Jobs      int  // parallel transfers, at least 1
	// Stdin and Stdout are the source and the target "-".
	Stdin  io.Reader
	Stdout io.Writer
}

// Copy copies the sources to the target, as 'bucketdb cp' does. Of several entries, it skips those
// that fail, and then returns an error.
func Copy(ctx context.Context, client *api.Client, sources []string, target string, o CopyOptions, p *cli.Progress) error {
	return newCopier(client, o, p, localfs.FoldsNames).run(ctx, sources, target)
}

func newCopier(client *api.Client, o CopyOptions, p *cli.Progress, foldsNames bool) *copier {
	cp := &copier{CopyOptions: o, client: client, progress: p, files: &Manager{Client: client, Progress: p, Preserve: o.Preserve, Setuid: o.Setuid}}
	if foldsNames {
		cp.spellings = map[string]string{}
	}
	return cp
}

// copier is one run of Copy.
type copier struct {
	CopyOptions
	client   *api.Client
	progress *cli.Progress
	files    *Manager
	jobs     *errgroup.Group
	// claimed maps targets to their sources. It is nil for a single source, which cannot collide.
	claimed map[string]string
	// spellings maps the FoldName of each local target to its path. It is nil if the system
	// distinguishes all names.
	spellings map[string]string
	inTree    bool        // a source is a directory
	dirs      []copiedDir // that await their attributes, parents first
}

// run copies all sources to the target.
func (cp *copier) run(ctx context.Context, sources []string, target string) error {
	if len(sources) > 1 {
		if !cp.isDirTarget(target) {
			return cli.Usagef("%q is not a directory, but there are %d sources; end it in /", target, len(sources))
		}
		cp.claimed = map[string]string{}
	}
	var gctx context.Context
	cp.jobs, gctx = errgroup.WithContext(ctx)
	cp.jobs.SetLimit(cp.Jobs)
	var err error
	for _, source := range sources {
		if err = cp.copySource(gctx, source, target); len(sources) > 1 {
			err = cp.progress.SkipOrEnd(gctx, source, err)
		}
		if err != nil {
			break
		}
	}
	// An error in a transfer ends the walk too, by way of gctx; it is the one to report.
	if err := cmp.Or(cp.jobs.Wait(), err); err != nil {
		return err
	}
	if err := cp.finishDirs(ctx); err != nil {
		return err
	}
	return errors.Join(cp.progress.SkipError("all others were copied"), cp.files.SetuidError())
}

func (cp *copier) isDirTarget(target string) bool {
	if remote.HasScheme(target) {
		l, err := remote.Parse(target)
		return err == nil && l.IsDir()
	}
	info, err := os.Stat(target)
	return strings.HasSuffix(filepath.ToSlash(target), "/") || err == nil && info.IsDir()
}

// copySource copies one source argument.
func (cp *copier) copySource(ctx context.Context, source, target string) error {
	switch {
	case remote.HasScheme(source) && remote.HasScheme(target):
		return cp.copyWithin(ctx, source, target)
	case remote.HasScheme(source):
		return cp.download(ctx, source, target)
	case remote.HasScheme(target):
		return cp.upload(ctx, source, target)
	}
	return cli.Usagef("neither %q nor %q is in the store; write %sBUCKET/KEY for the one that is", source, target, remote.Scheme)
}

// upload copies a local file, directory or standard input into the store.
func (cp *copier) upload(ctx context.Context, source, target string) error {
	to, err := remote.Parse(target)
	if err != nil {
		return err
	}
	if source == "-" {
		if to.IsDir() {
			return cli.Usagef("%q needs a key: standard input has no name", target)
		}
		_, err := cp.client.Put(ctx, to.Bucket, to.Key, cp.Stdin, api.PutOptions{})
		return err
	}
	info, err := os.Stat(source)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		to = to.Into(filepath.Base(source))
		return cp.start(ctx, source, to.String(), func() error { return cp.files.Upload(ctx, source, to) })
	}
	if !cp.Recursive {
		return cli.Usagef("%s is a directory; copy it with -r", source)
	}
	if name := filepath.Base(source); name != "." && name != ".." && name != string(filepath.Separator) {
		to = to.Into(name)
	}
	root, err := filepath.EvalSymlinks(source)
	if err != nil {
		return err
	}
	cp.inTree = true
	return cp.walk(ctx, root, to)
}

// walk uploads the regular files and empty directories of a tree, and skips anything else.
func (cp *copier) walk(ctx context.Context, dir string, to remote.Location) error {
	entries, err := os.ReadDir(dir)
	if err == nil {
		err = cp.uploadDir(ctx, dir, to, len(entries) == 0)
	}
	for i := 0; i < len(entries) && err == nil; i++ {
		e := entries[i]
		path, at := filepath.Join(dir, e.Name()), to.Under(e.Name())
		switch {
		case ctx.Err() != nil:
			err = ctx.Err()
		case e.IsDir():
			err = cp.walk(ctx, path, at)
		case e.Type().IsRegular():
			err = cp.start(ctx, path, at.String(), func() error { return cp.files.Upload(ctx, path, at) })
		default:
			err = errNotRegular(path, e.Type().String())
		}
		err = cp.progress.SkipOrEnd(ctx, path, err)
	}
	return err
}

// makeDir starts the creation of a directory in the store.
func (cp *copier) makeDir(ctx context.Context, dir remote.Location) {
	cp.jobs.Go(func() (err error) {
		if dir.Key == "" {
			_, err = cp.client.Bucket(ctx, dir.Bucket)
		} else {
			_, err = cp.client.Put(ctx, dir.Bucket, dir.Under("").Key, nil, api.PutOptions{})
		}
		return cp.progress.SkipOrEnd(ctx, dir.String(), err)
	})
}

const adviceRecursive = "Copy it with -r."

// isTree reports whether a source in the store is to be copied as a directory.
func (cp *copier) isTree(ctx context.Context, from remote.Location) (bool, error) {
	if !cp.Recursive {
		if from.IsDir() {
			return false, cli.Usagef("%s is a directory; copy it with -r", from)
		}
		return false, nil
	}
	isDir, _, err := remote.ProbeDir(ctx, cp.client, from)
	if err != nil {
		return false, err
	}
	isObject := false
	if !from.IsDir() {
		_, err := cp.client.Head(ctx, from.Bucket, from.Key, api.Conditions{})
		if isObject = err == nil; !isObject && !object.IsKind(err, object.KindNotFound) {
			return false, err
		}
	}
	switch {
	case isDir && isObject:
		return false, cli.Advise(fmt.Errorf("%s is both an object and a directory", from), "End the name in / to copy the directory, or leave out -r to copy the object.")
	case !isDir && !isObject:
		return false, remote.NoMatch(from)
	}
	return isDir, nil
}

// nameOf is the name that a source in the store gets in a target directory. A bucket that is the
// only source has none: its contents go there.
func (cp *copier) nameOf(from remote.Location) string {
	switch {
	case from.Key != "":
		return strings.TrimSuffix(from.Base(), "/")
	case cp.claimed != nil:
		return from.Bucket
	}
	return ""
}

// download copies an object or, with -r, all below a directory to local files.
func (cp *copier) download(ctx context.Context, source, target string) error {
	from, err := remote.Parse(source)
	if err != nil {
		return err
	}
	if target == "-" {
		return Fetch(ctx, cp.client, from, cp.Stdout)
	}
	isTree, err := cp.isTree(ctx, from)
	if err != nil {
		return err
	}
	if cp.isDirTarget(target) {
		if target, err = localfs.Join(target, cp.nameOf(from), from.Key); err != nil {
			return err
		}
	}
	if !isTree {
		return cp.startDownload(ctx, from, target, func() error {
			return remote.OrDirectory(ctx, cp.client, from, cp.files.Download(ctx, from, target, -1), adviceRecursive)
		})
	}
	cp.inTree = true
	if err := cp.downloadDir(ctx, from.Under(""), target); err != nil {
		return err
	}
	return cp.below(ctx, from, func(at remote.Location, rel string, size int64) error {
		path, err := localfs.Join(target, strings.TrimSuffix(rel, "/"), at.Key)
		switch {
		case err != nil:
			return err
		case at.IsDir():
			return cp.downloadDir(ctx, at, path)
		}
		return cp.startDownload(ctx, at, path, func() error { return cp.files.Download(ctx, at, path, size) })
	})
}

// copyWithin copies inside the store: the server shares the data and moves none.
func (cp *copier) copyWithin(ctx context.Context, source, target string) error {
	from, err := remote.Parse(source)
	if err != nil {
		return err
	}
	to, err := remote.Parse(target)
	if err != nil {
		return err
	}
	isTree, err := cp.isTree(ctx, from)
	if err != nil {
		return err
	}
	to = to.Into(cp.nameOf(from))
	copyTo := func(from, to remote.Location) error {
		return cp.start(ctx, from.String(), to.String(), func() error {
			return remote.OrDirectory(ctx, cp.client, from, cp.copyObject(ctx, from, to), adviceRecursive)
		})
	}
	if !isTree {
		return copyTo(from, to)
	}
	if to.Bucket == from.Bucket && strings.HasPrefix(to.Under("").Key, from.Under("").Key) {
		return cli.Usagef("%s cannot be copied into itself (%s)", from, to)
	}
	cp.inTree = true
	if err := cp.copyDir(ctx, from.Under(""), to, false); err != nil {
		return err
	}
	empty := true
	err = cp.below(ctx, from, func(at remote.Location, rel string, _ int64) error {
		if empty = false; at.IsDir() {
			return cp.copyDir(ctx, at, to.Under(rel), true)
		}
		return copyTo(at, to.Under(rel))
	})
	if err == nil && empty {
		cp.makeDir(ctx, to)
	}
	return err
}

// below calls do for each object and explicit directory below dir, with its key relative to dir. It
// skips those for which do fails, and what is in them.
func (cp *copier) below(ctx context.Context, dir remote.Location, do func(at remote.Location, rel string, size int64) error) error {
	dir = dir.Under("")
	var skipped string // the latest such directory
	for obj, err := range remote.List(ctx, cp.client, dir, "") {
		at := remote.Location{Bucket: dir.Bucket, Key: string(obj.Key)}
		if rel := strings.TrimPrefix(at.Key, dir.Key); err == nil && rel != "" && (skipped == "" || !strings.HasPrefix(at.Key, skipped)) {
			if err = do(at, rel, obj.Size); err != nil && at.IsDir() {
				skipped = at.Key
			}
			err = cp.progress.SkipOrEnd(ctx, at.String(), err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// startDownload is start, unless the file may overwrite another download that is spelled
// differently.
func (cp *copier) startDownload(ctx context.Context, from remote.Location, path string, transfer func() error) error {
	if cp.spellings != nil {
		folded := localfs.FoldName(path)
		if first, taken := cp.spellings[folded]; taken && first != path {
			return cli.Advise(localfs.OtherSpelling(first),
				"Copy this object separately, to a name of your choice.")
		}
		cp.spellings[folded] = path
	}
	return cp.start(ctx, from.String(), path, transfer)
}

// start runs a transfer as soon as a job is free.
func (cp *copier) start(ctx context.Context, source, target string, transfer func() error) error {
	if other, taken := cp.claimed[target]; taken && other == source {
		return nil
	} else if taken {
		return cli.Advise(fmt.Errorf("%s and %s would both be copied to %s", other, source, target), "Copy them to different directories.")
	}
	if cp.claimed != nil {
		cp.claimed[target] = source
	}
	if cp.Verbose {
		cp.progress.Printf("%s", cli.Quote(source))
	}
	if cp.inTree || cp.claimed != nil {
		cp.jobs.Go(func() error { return cp.progress.SkipOrEnd(ctx, source, transfer()) })
	} else {
		cp.jobs.Go(transfer) // the only one
	}
	return nil
}

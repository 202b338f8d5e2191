package dirsync

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/text/unicode/norm"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/filetree"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/localfs"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// targetDir is a directory of the target.
type targetDir struct {
	path string
	// want is nil if the directory keeps its attributes, and have if it is a whole bucket.
	want, have *filetree.Entry
	changed    atomic.Bool
	unlock     func() error
}

// targetDir starts the work in a directory and below it. have has no kind if the target lacks it.
func (s *Syncer) syncDir(ctx context.Context, path string, want, have *filetree.Entry) error {
	if want != nil {
		if err := s.source.Complete(ctx, path, want); err != nil {
			return err
		}
		if want.Implicit {
			want = nil
		}
	}
	listed, err := s.source.List(ctx, path)
	if err == nil && len(listed) == 0 && want == nil && path != "" {
		err = s.checkListed(ctx, path)
	}
	if err != nil {
		return err
	}
	dir, wanted := s.newDir(path, want, have), s.wantedIn(path, listed)
	s.sawFile = s.sawFile || containsFile(wanted)
	present, err := s.prepareDir(ctx, dir)
	if err != nil {
		return err
	}
	s.dirs = append(s.dirs, dir)
	spellings := s.spellings(path, wanted)
	if err := s.followRenames(ctx, dir, spellings, wanted, present); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		if err := ctx.Err(); err != nil {
			return err
		}
		if first := spellings[localfs.FoldName(name)]; s.foldsNames && first != "" && first != name {
			s.skip(path+name, localfs.OtherSpelling(first))
		} else if err := s.skipOrEnd(ctx, path+name, s.syncEntry(ctx, dir, wanted[name], wanted, present)); err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(present)) {
		if _, keep := wanted[name]; !keep && s.Delete {
			s.extra = append(s.extra, extraEntry{dir, present[name], spellings[localfs.FoldName(name)]})
		}
	}
	return nil
}

// checkListed fails unless its parent still lists a directory of the source. A bucket lists one
// that has vanished as empty.
func (s *Syncer) checkListed(ctx context.Context, dir string) error {
	parent := dir[:strings.LastIndexByte(dir[:len(dir)-1], '/')+1]
	siblings, err := s.source.List(ctx, parent)
	if err == nil && !slices.ContainsFunc(siblings, func(e filetree.Entry) bool { return parent+e.Name == dir }) {
		return object.Errorf(object.KindNotFound, "it has vanished")
	}
	return err
}

// followRenames finds the entries that a local target has under another spelling, and takes for
// the wanted ones. It gives them the wanted spelling, in present too.
func (s *Syncer) followRenames(ctx context.Context, dir *targetDir, spellings map[string]string, wanted, present map[string]filetree.Entry) error {
	local, _ := s.target.(filetree.Local)
	for _, old := range slices.Sorted(maps.Keys(present)) {
		if _, keep := wanted[old]; keep || spellings[localfs.FoldName(old)] == "" {
			continue
		}
		from, to := strings.TrimSuffix(old, "/"), strings.TrimSuffix(spellings[localfs.FoldName(old)], "/")
		if _, err := os.Lstat(local.Describe(dir.path + to)); err != nil || present[to].Kind != "" || present[to+"/"].Kind != "" {
			continue // the filesystem distinguishes the two
		}
		e := present[old]
		e.Name = to + old[len(from):]
		if norm.NFD.String(from) != norm.NFD.String(to) { // otherwise the filesystem may have chosen the form
			err := s.change(dir, "rename", e.Name, 0, func() error { return local.Respell(dir.path, from, to) })
			if err := s.skipOrEnd(ctx, dir.path+e.Name, err); err != nil {
				return err
			}
		}
		delete(present, old)
		present[e.Name] = e
	}
	return nil
}

// spellings maps each FoldName to the first wanted name that has it and that the target can hold.
// It is nil for a bucket, which distinguishes all names.
func (s *Syncer) spellings(dir string, wanted map[string]filetree.Entry) map[string]string {
	if _, local := s.target.(filetree.Local); !local {
		return nil
	}
	first := make(map[string]string, len(wanted))
	for name, e := range wanted {
		if e.Kind == filetree.Special || s.target.Refuses(dir+name, wanted) != nil {
			continue
		}
		if folded := localfs.FoldName(name); first[folded] == "" || name < first[folded] {
			first[folded] = name
		}
	}
	return first
}

func (s *Syncer) newDir(path string, want, have *filetree.Entry) *targetDir {
	return &targetDir{path: path, want: want, have: have, unlock: sync.OnceValue(func() error {
		if want == nil || have.Kind == "" {
			return nil
		}
		return s.target.Unlock(path, interim(*want, *have))
	})}
}

// interim returns a directory of the target as it is to be until it gets its attributes.
func interim(want, have filetree.Entry) filetree.Entry {
	have.Mode &= want.Mode | ^fs.FileMode(0o077)
	have.ACLs = localfs.ACLs{Access: want.ACLs.Access}
	if want.DependsOnGroup() {
		have.Group = want.Group
	}
	return have
}

// prepareDir creates a directory if the target lacks it, and returns its entries there.
func (s *Syncer) prepareDir(ctx context.Context, dir *targetDir) (map[string]filetree.Entry, error) {
	missing := dir.have != nil && dir.have.Kind == ""
	if dir.want != nil && !missing {
		if err := s.target.Complete(ctx, dir.path, dir.have); err != nil {
			return nil, err
		}
		*dir.want = s.withAttainableGroup(*dir.want, *dir.have)
	}
	// In a bucket, a directory without attributes stays implicit.
	if _, local := s.target.(filetree.Local); missing && local || dir.want != nil && (missing || dir.have.Implicit) {
		if err := s.change(dir, "mkdir", "", 0, func() error { return s.target.Mkdir(ctx, dir.path, dir.want) }); err != nil {
			return nil, err
		}
	}
	if missing {
		return nil, nil
	}
	if dir.want != nil && !s.DryRun && !dir.have.Implicit && !dir.have.NoMode && exposes(*dir.have, *dir.want) {
		if err := s.target.SetAttributes(ctx, dir.path, interim(*dir.want, *dir.have)); err != nil {
			return nil, err
		}
	}
	listed, err := s.target.List(ctx, dir.path)
	return s.byName(dir.path, listed), err
}

// wantedIn indexes the entries of a directory of the source that are to be copied.
func (s *Syncer) wantedIn(dir string, listed []filetree.Entry) map[string]filetree.Entry {
	wanted := s.byName(dir, listed)
	if _, local := s.source.(filetree.Local); local {
		maps.DeleteFunc(wanted, func(name string, e filetree.Entry) bool { // unfinished downloads
			return e.Kind == filetree.File && localfs.IsTemporary(name)
		})
	}
	return wanted
}

// byName indexes the entries of a directory, without what is excluded.
func (s *Syncer) byName(dir string, list []filetree.Entry) map[string]filetree.Entry {
	byName := make(map[string]filetree.Entry, len(list))
	for _, e := range list {
		if !s.Exclude.match(dir + e.Name) {
			byName[e.Name] = e
		}
	}
	return byName
}

// syncEntry starts the work on one entry of the source.
func (s *Syncer) syncEntry(ctx context.Context, dir *targetDir, want filetree.Entry, wanted, present map[string]filetree.Entry) error {
	path := dir.path + want.Name
	refusal := cmp.Or(want.Err, s.target.Refuses(path, wanted))
	if want.Kind == filetree.Special {
		refusal = errors.New("it is a device, FIFO or socket")
	}
	if want.Err != nil { // even its kind is uncertain
		delete(present, otherKindOf(want.Name))
	}
	if refusal != nil {
		s.skip(path, refusal)
		return nil
	}
	if cleared, err := s.clearWay(ctx, dir, want, wanted, present); err != nil || !cleared {
		return err
	}
	have := present[want.Name]
	if want.Kind != filetree.Directory {
		s.jobs.Go(func() error { return s.skipOrEnd(ctx, path, s.syncFile(ctx, dir, want, have)) })
		return nil
	}
	if have.Kind == "" {
		if err := s.touch(dir); err != nil {
			return err
		}
	}
	return s.syncDir(ctx, path, &want, &have)
}

// otherKindOf returns the name of a directory for that of a file, and the reverse.
func otherKindOf(name string) string {
	if file, isDir := strings.CutSuffix(name, "/"); isDir {
		return file
	}
	return name + "/"
}

// checkReadable fails if an entry of the source cannot be read, and so must not replace another.
func (s *Syncer) checkReadable(ctx context.Context, path string, e filetree.Entry) (err error) {
	switch e.Kind {
	case filetree.Directory:
		_, err = s.source.List(ctx, path)
	case filetree.File:
		var r io.ReadCloser
		if r, err = s.source.Open(ctx, path); err == nil {
			r.Close()
		}
	}
	return err
}

// clearWay removes a directory that has the name of a wanted file, or the reverse. If it may not,
// it skips the wanted entry.
func (s *Syncer) clearWay(ctx context.Context, dir *targetDir, want filetree.Entry, wanted, present map[string]filetree.Entry) (cleared bool, err error) {
	name, path := otherKindOf(want.Name), dir.path+want.Name
	other, inWay := present[name]
	if _, both := wanted[name]; !inWay || both && s.target.Refuses(dir.path+name, wanted) == nil {
		return true, nil
	}
	if !s.Delete {
		s.skip(path, fmt.Errorf("the target has a %s of that name, which only --delete replaces", other.Kind))
		return false, nil
	}
	delete(present, name)
	if err := s.checkReadable(ctx, path, want); err != nil {
		return false, err
	}
	if err := s.checkDeletions(ctx, extraEntry{in: dir, Entry: other}); err != nil {
		return false, s.progress.SkipOrEnd(ctx, s.source.Describe(path), err)
	}
	if cleared, err = s.remove(ctx, dir, other); err == nil && !cleared {
		s.skip(path, fmt.Errorf("the target has a %s of that name that could not be removed, or has excluded entries", other.Kind))
	}
	return cleared, err
}

// syncFile updates a file or symlink. have has no kind if the target lacks it.
func (s *Syncer) syncFile(ctx context.Context, dir *targetDir, want, have filetree.Entry) error {
	path := dir.path + want.Name
	if err := cmp.Or(ctx.Err(), s.source.Complete(ctx, path, &want)); err != nil {
		return err
	}
	same, err := s.sameContent(ctx, path, want, have)
	if err != nil {
		return err
	}
	if same {
		return s.syncAttributes(ctx, path, want, have)
	}
	action, bytes := "copy", want.Size
	if want.Kind == filetree.Symlink {
		action, bytes = "symlink", 0
	}
	return s.change(dir, action, want.Name, bytes, func() error {
		if have.Kind != "" && (have.Kind != filetree.File || want.Kind != filetree.File) {
			if err := s.checkReadable(ctx, path, want); err != nil {
				return err
			}
			if err := s.target.Remove(ctx, path); err != nil {
				return err
			}
		}
		if want.Kind == filetree.File {
			return s.copyFile(ctx, path, want, have)
		}
		if err := s.target.Symlink(ctx, path, want.Target); err != nil {
			return err
		}
		return s.target.SetAttributes(ctx, path, want)
	})
}

func (s *Syncer) sameContent(ctx context.Context, path string, want, have filetree.Entry) (bool, error) {
	switch {
	case want.Kind != have.Kind:
		return false, nil
	case want.Kind == filetree.Symlink:
		return want.Target == have.Target, nil
	case want.Size != have.Size || !s.Checksum:
		return want.Size == have.Size && s.sameTime(want, have), nil
	}
	wanted, err := digestOf(ctx, s.source, path, want)
	if err != nil {
		return false, err
	}
	present, err := digestOf(ctx, s.target, path, have)
	return bytes.Equal(wanted, present), err
}

// digestOf returns a file's SHA-256, and reads the file unless that is stored.
func digestOf(ctx context.Context, t filetree.Tree, path string, e filetree.Entry) ([]byte, error) {
	if len(e.SHA256) > 0 {
		return e.SHA256, nil
	}
	r, err := t.Open(ctx, path)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	h := sha256.New()
	_, err = io.Copy(h, r)
	return h.Sum(nil), err
}

func (s *Syncer) copyFile(ctx context.Context, path string, want, have filetree.Entry) error {
	from, fromBucket := s.source.(filetree.Bucket)
	to, toBucket := s.target.(filetree.Bucket)
	switch {
	case !toBucket:
		return s.files.Download(ctx, from.At(path), s.target.Describe(path), want.Size)
	case fromBucket:
		defer s.progress.AddUnexpected(want.Size)
		if err := s.completePermissions(ctx, path, &want); err != nil {
			return err
		}
		return s.files.CopyWithin(ctx, from.At(path), to.At(path), want, have.Kind == filetree.File)
	}
	name := s.source.Describe(path)
	err := s.files.Upload(ctx, name, to.At(path))
	info, statErr := os.Lstat(name)
	switch {
	case statErr != nil || info.Size() == want.Size && info.ModTime().Equal(want.Modified):
		return cmp.Or(err, localfs.IgnoreMissing(statErr))
	case err != nil && !cli.EndsRun(ctx, err) && info.Size() < want.Size:
		return &fs.PathError{Op: "read", Path: name, Err: errors.New("it shrank during its upload")}
	case err != nil:
		return err
	}
	s.changedSources.Add(1) // the copy may mix old and new content
	s.progress.Printf("%s changed during its upload", cli.Quote(name))
	return nil
}

// finishDirs sets the attributes of directories, the deepest first: a mode may forbid entering.
func (s *Syncer) finishDirs(ctx context.Context) error {
	byDepth := map[int][]*targetDir{}
	for _, dir := range s.dirs {
		if depth := strings.Count(dir.path, "/"); dir.want != nil {
			byDepth[depth] = append(byDepth[depth], dir)
		}
	}
	for _, depth := range slices.Backward(slices.Sorted(maps.Keys(byDepth))) {
		err := s.inParallel(ctx, func(ctx context.Context) error {
			for _, dir := range byDepth[depth] {
				s.jobs.Go(func() error { return s.skipOrEnd(ctx, dir.path, s.finishDir(ctx, dir)) })
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Syncer) finishDir(ctx context.Context, dir *targetDir) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	set := func() error { return s.target.SetAttributes(ctx, dir.path, *dir.want) }
	switch changed := dir.changed.Load(); {
	case changed && !s.DryRun:
		return set()
	case !changed && !s.sameAttributes(*dir.want, *dir.have):
		return s.report("attributes", dir.path, 0, set)
	}
	return nil
}

package backup

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// attrRestoring is at a bucket while it is restored, and names the snapshot: the same restore goes on there.
const attrRestoring = "user.bucketdb.restoring"

// restoring is one restore of one snapshot.
type restoring struct {
	dir      *Dir
	client   *api.Client
	o        Options
	bucket   string
	root     object.InodeID
	resumed  bool // some of it may be there
	occupied bool // the bucket has names, and no restore in progress

	mu     sync.Mutex // guards what follows
	report Report
	failed bool                        // what is missing may come with the next run
	linked map[api.Name]object.InodeID // the files that have several names, by their first
}

// parent is a directory on the way to the entry at hand.
type parent struct {
	path string
	id   object.InodeID
}

// link is another name of a file, made when all files are there.
type link struct {
	at   parent
	name string
	e    *Entry
}

// Restore restores a snapshot into a bucket. It overwrites nothing: the bucket must be new, empty,
// or the result of an interrupted restore of the same snapshot. Each file appears atomically, with
// its attributes. A bucket into which the snapshot has already been restored is not changed; see
// Report.AlreadyRestored.
func (d *Dir) Restore(ctx context.Context, client *api.Client, s Snapshot, bucket string, o Options) (Report, error) {
	unlock, err := d.lockForReading(ctx)
	if err != nil {
		return Report{}, err
	}
	defer unlock()
	in, err := openSnapshot(s.path)
	if err != nil {
		return Report{}, err
	}
	defer in.Close()
	t := &restoring{dir: d, client: client, o: o, bucket: bucket, linked: map[api.Name]object.InodeID{}}
	if err := t.begin(ctx, s, in.Header.Bucket); err != nil {
		return Report{}, err
	}
	if t.occupied {
		err := t.confirm(ctx, in)
		return t.report, err
	}
	if err := t.voidACLs(ctx); err != nil {
		return Report{}, err
	}
	dirs, links, err := t.files(ctx, in)
	if err == nil {
		err = t.link(ctx, links)
	}
	if err == nil {
		err = t.finishDirs(ctx, s, dirs)
	}
	if err == nil && !t.failed {
		err = t.finish(ctx, in.Header.Bucket)
	}
	return t.report, err
}

// begin makes the bucket, or finds what an earlier run left of it.
func (t *restoring) begin(ctx context.Context, s Snapshot, was api.Bucket) error {
	b, err := t.client.MakeBucket(ctx, api.NewBucket{Name: api.Name(t.bucket), Owner: was.Owner, Storage: &was.Storage, Compression: was.Compression})
	if object.IsKind(err, object.KindPermission) { // only an administrator makes buckets of others
		b, err = t.client.MakeBucket(ctx, api.NewBucket{Name: api.Name(t.bucket), Storage: &was.Storage, Compression: was.Compression})
	}
	mark := s.Bucket + "/" + s.Name
	if object.IsKind(err, object.KindBucketExists) {
		return t.resume(ctx, mark)
	}
	if err != nil {
		return err
	}
	for _, s := range settingsAt(bucketsettings.BeforeData, was) {
		if _, err := s.Write(ctx, t.client, t.bucket, bucketsettings.Described(was)); err != nil {
			err = object.Errorf(object.KindOf(err), "the bucket had %s: %w. Or create the bucket yourself, and restore into it without %[1]s", s.About().Title, err)
			return errors.Join(err, t.client.DeleteBucket(ctx, t.bucket))
		}
	}
	t.root = object.InodeID(b.Root)
	return t.client.SetXattr(ctx, t.root, attrRestoring, []byte(mark), false, false)
}

func (t *restoring) resume(ctx context.Context, mark string) error {
	root, err := t.client.Resolve(ctx, t.bucket, "")
	if err != nil {
		return err
	}
	t.root = root.ID
	if string(root.Xattrs[attrRestoring]) == mark {
		t.resumed = true
		return nil
	}
	list, _, err := t.client.ReadDir(ctx, root.ID, "", 1, false)
	if err != nil {
		return err
	}
	if len(list) > 0 {
		if root.Xattrs[attrRestoring] != nil { // another snapshot's restore is unfinished
			return t.errOccupied()
		}
		t.occupied = true
		return nil
	}
	return t.client.SetXattr(ctx, t.root, attrRestoring, []byte(mark), false, false)
}

// problem notes what went wrong with one name, unless it goes wrong with all.
func (t *restoring) problem(ctx context.Context, path api.Name, err error) error {
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if _, rootErr := t.client.GetAttr(ctx, t.root); rootErr != nil || object.IsKind(err, object.KindNoSpace) || object.IsKind(err, object.KindQuota) || object.IsKind(err, object.KindPermission) {
		return err
	}
	t.note(path, err.Error())
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failed = true
	return nil
}

func (t *restoring) note(path api.Name, why string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.report.add(string(path), why)
}

// files makes the directories as they come, and what is in them side by side. dirs are the directories' inodes in the order of
// the snapshot; 0: it could not be made.
func (t *restoring) files(ctx context.Context, in *reader) (dirs []object.InodeID, links []link, err error) {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(max(1, t.o.Jobs))
	above := []parent{{"", t.root}}
	for {
		e, rerr := in.next()
		if rerr == io.EOF || ctx.Err() != nil {
			break
		}
		if rerr != nil {
			err = rerr
			break
		}
		t.report.Entries++
		t.rebindACL(e, in.Header.Bucket)
		path := string(e.Path)
		for !strings.HasPrefix(path, above[len(above)-1].path) {
			above = above[:len(above)-1]
		}
		at := above[len(above)-1]
		name := path[len(at.path):]
		switch {
		case e.Missing != "":
			t.note(e.Path, "it is not in the backup: "+e.Missing)
		case path == "":
			dirs = append(dirs, t.root)
		case e.Link != "":
			links = append(links, link{at, name, e})
		case e.Node.IsDir():
			id, derr := t.makeDir(ctx, at.id, strings.TrimSuffix(name, "/"), e)
			if err = t.problem(ctx, e.Path, derr); err == nil {
				dirs = append(dirs, id)
				above = append(above, parent{path, id})
			}
		case at.id == 0:
			t.note(e.Path, "its directory could not be created")
		default:
			g.Go(func() error { return t.problem(ctx, e.Path, t.make(ctx, at.id, name, e)) })
		}
		if err != nil {
			break
		}
	}
	return dirs, links, errors.Join(err, g.Wait())
}

// usual reports that a filesystem takes the name; others are made by their key.
func usual(name string) bool {
	return name != "" && name != "." && name != ".." && len(name) <= object.MaxName
}

// makeDir makes a directory that is to be filled: its attributes come last, since they would change what is made in it.
func (t *restoring) makeDir(ctx context.Context, at object.InodeID, name string, e *Entry) (object.InodeID, error) {
	if at == 0 {
		return 0, object.Errorf(object.KindNotFound, "its directory could not be created")
	}
	if usual(name) {
		n, _, err := t.client.Make(ctx, at, name, api.NewNode{Type: api.Type(object.TypeDirectory), Mode: 0o700})
		if err == nil {
			return n.ID, nil
		}
		if !object.IsKind(err, object.KindExists) {
			return 0, err
		}
		if n, err = t.client.Lookup(ctx, at, name); err != nil || n.IsDir() {
			return idOf(n), err
		}
	}
	// No path leads to it, or an object has the name.
	if _, err := t.client.Put(ctx, t.bucket, string(e.Path), nil, api.PutOptions{}); err != nil {
		return 0, err
	}
	n, err := t.client.Attributes(ctx, t.bucket, string(e.Path))
	return idOf(n), err
}

func idOf(n *object.Inode) object.InodeID {
	if n == nil {
		return 0
	}
	return n.ID
}

func (t *restoring) link(ctx context.Context, links []link) error {
	for _, l := range links {
		first, ok := t.linked[l.e.Link]
		if !ok {
			t.note(l.e.Path, "it is a hard link to "+string(l.e.Link)+", which is missing")
			continue
		}
		err := error(nil)
		if usual(l.name) {
			_, err = t.client.Link(ctx, first, l.at.id, l.name)
		}
		if !usual(l.name) || object.IsKind(err, object.KindExists) {
			have, herr := t.find(ctx, l.at.id, l.name, l.e)
			if herr == nil && have != nil && have.ID == first {
				continue
			}
			err = t.client.LinkObject(ctx, t.bucket, string(l.e.Link), api.Target{Key: l.e.Path})
		}
		if err := t.problem(ctx, l.e.Path, err); err != nil {
			return err
		}
	}
	return nil
}

// finishDirs gives the directories their attributes, now that nothing changes in them any more.
func (t *restoring) finishDirs(ctx context.Context, s Snapshot, dirs []object.InodeID) error {
	in, err := openSnapshot(s.path)
	if err != nil {
		return err
	}
	defer in.Close()
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(max(1, t.o.Jobs))
	for len(dirs) > 0 && ctx.Err() == nil {
		e, rerr := in.next()
		if rerr != nil {
			err = rerr
			break
		}
		if e.Missing != "" || e.Link != "" || !e.Node.IsDir() {
			continue
		}
		t.rebindACL(e, in.Header.Bucket)
		id := dirs[0]
		dirs = dirs[1:]
		if id != 0 {
			g.Go(func() error {
				err := t.finishDir(ctx, id, e)
				if e.Path == "" && object.IsKind(err, object.KindPermission) { // a policy, which an administrator can set by hand
					t.note("", "some of its settings: "+err.Error())
					return nil
				}
				return t.problem(ctx, e.Path, err)
			})
		}
	}
	return errors.Join(err, g.Wait())
}

func (t *restoring) finishDir(ctx context.Context, id object.InodeID, e *Entry) error {
	n := *e.Node.Inode
	if e.Path == "" {
		n.Meta = nil // it says who owns the bucket
		n.Xattrs = t.withoutPublicAccess(t.withoutDeletingSettings(n.Xattrs))
	}
	if err := t.dress(ctx, id, &n); err != nil || !n.Implicit {
		return err
	}
	err := t.client.Delete(ctx, t.bucket, string(e.Path), api.Conditions{}) // an object's key made it, and its last one ends it
	if object.IsKind(err, object.KindNotFound) {
		return nil
	}
	return err
}

// finish gives the bucket the settings that would have been in the way, and takes the mark away.
func (t *restoring) finish(ctx context.Context, was api.Bucket) error {
	for _, s := range settingsAt(bucketsettings.AfterData, was) {
		_, err := s.Write(ctx, t.client, t.bucket, bucketsettings.Described(was))
		if about := s.About(); about.AdminOnly != "" && object.IsKind(err, object.KindPermission) {
			t.note("", "its "+about.Title+": "+err.Error())
		} else if err != nil {
			return err
		}
	}
	return t.client.RemoveXattr(ctx, t.root, attrRestoring)
}

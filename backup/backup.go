package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Options are the options of a backup, a restore or a check.
type Options struct {
	Jobs  int         // the number of files that are processed concurrently; 0 means 1
	Moved func(int64) // if not nil, is called with the number of bytes of each transfer
	// FromSnapshot names the bucket's snapshot that a backup reads. "" takes a temporary one.
	FromSnapshot string
	// Configures says that the caller of a restore applies the cluster's configuration afterwards.
	// The objects' S3 ACLs then take effect once it is applied, and the restore does not report the
	// lifecycle rules that it omits.
	Configures bool
	// Private has a restore omit what the bucket's policy allows everyone.
	Private bool
}

// Report is the result of a backup, a restore or a check.
type Report struct {
	Entries int64 // files, directories and other names
	Bytes   int64 // of content that was transferred
	Missing int64 // names whose file could not be read or restored
	// Problems gives the reasons for the first 100 of those.
	Problems []Problem
	// NoSnapshot is why a backup could not use a snapshot, and so read the bucket file by file.
	NoSnapshot error
	// AlreadyRestored means that a restore found every name in its bucket, and changed nothing.
	AlreadyRestored bool
}

// Problem is a path that could not be backed up, restored or verified, and the reason.
type Problem struct {
	Path string
	Why  string
}

const maxProblems = 100

func (r *Report) add(path, why string) {
	if r.Missing++; len(r.Problems) < maxProblems {
		r.Problems = append(r.Problems, Problem{path, why})
	}
}

// ahead is how many names may be begun before the first of them is done: lines are written in order.
const ahead = 1024

// job is one name on its way into the snapshot.
type job struct {
	entry Entry
	dir   object.InodeID // and the name in it
	name  string
	id    object.InodeID
	kind  object.FileType
	first bool          // of several names of a file
	old   *Entry        // of an earlier snapshot, with the same content
	done  chan struct{} // closed when the rest is set
	gone  bool
	moved int64
	// replaced: the name leads to another file than it did when its directory was read.
	replaced bool
	err      error
}

func (j *job) place() place { return place{j.id, string(j.entry.Path)} }

// run is one backup of one bucket.
type run struct {
	dir     *Dir
	client  *api.Client
	source  source
	frozen  bool // the source is a snapshot
	bucket  string
	o       Options
	earlier []*earlier
	links   map[object.InodeID]api.Name // the first names of files that have several
	queue   chan *job                   // in the order of the snapshot
	work    chan *job
	root    object.InodeID
}

// Backup writes a new snapshot of a bucket to the directory. It does not read content again that an
// earlier snapshot or an interrupted run has stored, so after an error the next call resumes. Files
// that are damaged in the cluster do not cause an error: they are counted in Report.Missing.
func (d *Dir) Backup(ctx context.Context, client *api.Client, bucket string, o Options) (Snapshot, Report, error) {
	s, report, err := d.backup(ctx, client, bucket, o, nil)
	if refused := (byKeyError{}); errors.As(err, &refused) {
		return d.backup(ctx, client, bucket, o, refused)
	}
	return s, report, err
}

// maxClockSkew is how far this machine's clock may be from the cluster's, and still date a backup.
const maxClockSkew = 5 * time.Minute

// dateBy returns this machine's date, unless a cluster's fresh status contradicts it. Retention counts
// back from the newest backup, so one with a wrong date could expire all the others.
func dateBy(cluster api.Cluster) time.Time {
	if cluster.Time.IsZero() || time.Since(cluster.Time).Abs() <= maxClockSkew {
		return time.Now().UTC()
	}
	return cluster.Time.UTC()
}

// backup makes one run. If noSnapshot gives a reason, it takes no temporary snapshot.
func (d *Dir) backup(ctx context.Context, client *api.Client, bucket string, o Options, noSnapshot error) (Snapshot, Report, error) {
	cluster, err := client.Cluster(ctx)
	if err != nil {
		return Snapshot{}, Report{}, err
	}
	b, err := client.Bucket(ctx, bucket)
	if err != nil {
		return Snapshot{}, Report{}, err
	}
	b.Usage, b.Rewriting, b.Webhook = nil, nil, nil // a webhook's URL may have a secret in it
	r := &run{dir: d, client: client, bucket: bucket, o: o, links: map[object.InodeID]api.Name{}, queue: make(chan *job, ahead), work: make(chan *job), root: object.InodeID(b.Root)}
	head := Header{Format: format, Cluster: cluster.Cluster, Bucket: b, Started: dateBy(cluster),
		DateDoubted: cluster.Time.IsZero() && len(cluster.ClockWarnings) > 0}
	r.source = liveBucket{client}
	if o.FromSnapshot != "" {
		from, err := client.OpenSnapshot(ctx, bucket, o.FromSnapshot)
		if err != nil {
			return Snapshot{}, Report{}, err
		}
		r.source, r.frozen = frozenBucket{reader: from}, true
	}
	left, err := r.openEarlier(head)
	defer r.closeEarlier()
	if err != nil {
		return Snapshot{}, Report{}, err
	}
	s := Snapshot{Bucket: bucket, Name: head.Started.Format(nameFormat)}
	s.path = filepath.Join(d.path, snapshotsDir, bucket, s.Name+ending)
	if err := os.MkdirAll(filepath.Dir(s.path), 0o700); err != nil {
		return Snapshot{}, Report{}, err
	}
	f, err := os.OpenFile(s.path+unfinished, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return Snapshot{}, Report{}, err
	}
	defer f.Close()
	w := &writer{dir: d, file: f, sum: sha256.New(), synced: time.Now()}
	if err := w.write(line{Header: &head}); err != nil {
		return Snapshot{}, Report{}, err
	}
	if err := w.sync(); err != nil { // the header identifies the temporary snapshot
		return Snapshot{}, Report{}, err
	}
	leftovers := r.deleteLeftovers(ctx)
	release := func() error { return nil }
	if noSnapshot == nil && !r.frozen {
		release, noSnapshot = r.freeze(ctx, head.Started)
	}
	report, err := r.run(ctx, w)
	report.NoSnapshot = noSnapshot
	if err != nil {
		_ = w.sync() // the next run can use what is done, but the first error is the one to tell
		return Snapshot{}, report, errors.Join(err, release())
	}
	if err := errors.Join(w.finish(s.path), release(), leftovers); err != nil {
		return Snapshot{}, report, err
	}
	for _, old := range left {
		err = errors.Join(err, os.Remove(old.path))
	}
	return s, report, err
}

// run walks the bucket, has files read side by side, and writes their lines in order.
func (r *run) run(ctx context.Context, w *writer) (report Report, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var walked error
	var all sync.WaitGroup
	for range max(1, r.o.Jobs) {
		all.Go(func() {
			for j := range r.work {
				j.err = r.read(ctx, j)
				close(j.done)
			}
		})
	}
	all.Go(func() {
		defer close(r.queue)
		defer close(r.work)
		if walked = r.add(ctx, &job{id: r.root, kind: object.TypeDirectory}); walked != nil {
			return
		}
		first := r.page(ctx, r.root, "", "")
		if walked = first.err; walked == nil { // or an empty backup would become the newest
			walked = r.walk(ctx, r.root, "", first)
		}
	})
	lost := "\x00"                  // a directory that is gone; no key has a NUL in it
	replaced := map[api.Name]bool{} // first names that lead to another file by now, or to none
	for j := range r.queue {
		if serr := w.until(j.done); err == nil {
			err = serr
		}
		if err == nil && replaced[j.entry.Link] && j.entry.Link != "" {
			j.entry.Link = ""
			j.err = r.read(ctx, j)
		}
		if err == nil {
			err = j.err
		}
		if err == nil && j.first && (j.replaced || j.gone) {
			replaced[j.entry.Path] = true
		}
		// A name that has vanished gets no line, because a restore lacks nothing that the bucket has.
		if path := string(j.entry.Path); err == nil && j.gone && !strings.HasPrefix(path, lost) {
			if report.add(path, "it vanished during the backup"); j.kind == object.TypeDirectory {
				lost = path
			}
		}
		if err == nil && !j.gone && !strings.HasPrefix(string(j.entry.Path), lost) {
			err = w.write(line{Entry: &j.entry})
			report.Entries++
			report.Bytes += j.moved
			if j.entry.Missing != "" {
				report.add(string(j.entry.Path), j.entry.Missing)
			}
		}
		if err != nil {
			cancel() // the rest of the queue ends soon
		}
	}
	all.Wait()
	if err == nil {
		err = walked
	}
	return report, err
}

// add puts a name into the queue. One whose entry is there already is done.
func (r *run) add(ctx context.Context, j *job) error {
	j.done = make(chan struct{})
	known := j.gone || j.entry.Node.Inode != nil || j.entry.Link != "" || j.entry.Missing != ""
	if known {
		close(j.done)
	}
	select {
	case r.queue <- j:
	case <-ctx.Done():
		return ctx.Err()
	}
	if known {
		return nil
	}
	select {
	case r.work <- j:
		return nil
	case <-ctx.Done():
		j.err = ctx.Err()
		close(j.done)
		return j.err
	}
}

// dirPage is how many entries of a directory are in memory at a time, for each level.
const dirPage = 1000

// page is the result of listing a part of a directory.
type page struct {
	list []object.DirEntry
	next string
	err  error
}

func (r *run) page(ctx context.Context, dir object.InodeID, path, cursor string) (p page) {
	p.list, p.next, p.err = r.source.entries(ctx, place{dir, path}, cursor)
	return p
}

// walk adds what is in a directory, in the order of keys, from its first page on. KindStale or KindNotFound: it is gone,
// and nothing was added. If the listing fails, a second line for the directory says so, after those of its entries.
func (r *run) walk(ctx context.Context, dir object.InodeID, path string, p page) error {
	for p.err == nil {
		for _, e := range p.list {
			if err := r.name(ctx, dir, e, path+e.Name); err != nil {
				return err
			}
		}
		if p.next == "" {
			return nil
		}
		if p = r.page(ctx, dir, path, p.next); gone(p.err) {
			return r.addVanished(ctx, path)
		}
	}
	if gone(p.err) || r.endsRun(ctx, p.err) {
		return p.err
	}
	return r.add(ctx, &job{entry: Entry{Path: api.Name(path), Missing: "not all of it can be listed: " + p.err.Error()}})
}

// addVanished has the report name a path that was listed, and is gone.
func (r *run) addVanished(ctx context.Context, path string) error {
	return r.add(ctx, &job{entry: Entry{Path: api.Name(path)}, gone: true})
}

// endsRun reports whether an error about one name is that of this machine or of the whole cluster.
func (r *run) endsRun(ctx context.Context, err error) bool {
	if ctx.Err() != nil || isLocal(err) {
		return true
	}
	_, err = r.source.attr(ctx, place{id: r.root})
	return err != nil
}

const inodeMissing = "its inode is missing: run 'bucketdb cluster check' for details"

func (r *run) name(ctx context.Context, dir object.InodeID, e object.DirEntry, path string) error {
	isDir := e.Type == object.TypeDirectory
	if isDir {
		path += "/"
	}
	damaged := Entry{Path: api.Name(path), Missing: inodeMissing}
	if e.Attr == nil && r.frozen {
		return r.add(ctx, &job{entry: damaged})
	}
	if e.Attr == nil { // it was removed just now, unless it is damaged
		n, err := r.client.Attributes(ctx, r.bucket, path)
		switch {
		case gone(err):
			return r.addVanished(ctx, path)
		case err != nil || n.ID == e.Inode:
			return r.add(ctx, &job{entry: damaged})
		}
		e.Inode, e.Attr, e.Type = n.ID, n, n.Type // it was replaced
	}
	var first page
	if isDir {
		first = r.page(ctx, e.Inode, path, "")
	}
	if object.IsKind(first.err, object.KindPermission) || object.IsKind(first.err, object.KindCorrupt) {
		return r.add(ctx, &job{entry: Entry{Path: api.Name(path), Missing: "it cannot be listed: " + first.err.Error()}})
	}
	j := &job{dir: dir, name: e.Name, id: e.Inode, kind: e.Attr.Type, entry: Entry{Path: api.Name(path)}, old: r.find(path, e.Attr)}
	if !isDir && e.Attr.Nlink > 1 {
		if link, seen := r.links[e.Inode]; seen {
			j.entry.Link = link
		} else {
			r.links[e.Inode], j.first = j.entry.Path, true
		}
	}
	if j.entry.Link == "" && j.old != nil && unchanged(j.old.Node.Inode, e.Attr) {
		j.entry = *j.old
	}
	if err := r.add(ctx, j); err != nil || !isDir {
		return err
	}
	for id := e.Inode; ; {
		err := r.walk(ctx, id, path, first)
		if !gone(err) {
			return err
		}
		if !usual(e.Name) {
			return r.addVanished(ctx, path)
		}
		n, err := r.client.Lookup(ctx, dir, e.Name) // another one may have taken its place
		if gone(err) || err == nil && (n.ID == id || !n.IsDir()) {
			return r.addVanished(ctx, path)
		}
		if err != nil {
			return err
		}
		id, first = n.ID, r.page(ctx, n.ID, path, "")
	}
}

// gone reports that a name went while the backup was on its way to it.
func gone(err error) bool {
	return err != nil && (object.IsKind(err, object.KindStale) || object.IsKind(err, object.KindNotFound))
}

// unchanged reports that nothing about a file changed since it was saved. The times are there for a cluster that was
// recovered from a part of its nodes: it counts changes anew from an earlier one.
func unchanged(old, now *object.Inode) bool {
	return old != nil && old.ID == now.ID && old.Change == now.Change && old.Ctime == now.Ctime && sameContent(old, now)
}

func sameContent(old, now *object.Inode) bool {
	return old.ID == now.ID && old.Version == now.Version && old.Mtime == now.Mtime && old.Size == now.Size
}

// read completes a job: the record, and for a file its content.
func (r *run) read(ctx context.Context, j *job) error {
	n, pieces, err := r.file(ctx, j)
	for try := 1; gone(err) && try < allTries; try++ {
		if err = r.lookAgain(ctx, j); gone(err) {
			j.gone = true
			return nil
		}
		if err == nil {
			n, pieces, err = r.file(ctx, j)
		}
	}
	if err == nil {
		j.entry.Node, j.entry.Pieces = api.Inode{Inode: n}, pieces
		return nil
	}
	if r.endsRun(ctx, err) {
		return err
	}
	j.entry.Missing = err.Error()
	return nil
}

// lookAgain finds the file that has a job's name now: most are replaced by another one, and not written to.
func (r *run) lookAgain(ctx context.Context, j *job) error {
	n, err := r.client.Lookup(ctx, j.dir, j.name)
	if !usual(j.name) || err == nil && n.IsDir() && j.kind != object.TypeDirectory { // which has the name, too
		n, err = r.client.Attributes(ctx, r.bucket, string(j.entry.Path))
	}
	if err != nil {
		return err
	}
	if n.IsDir() != (j.kind == object.TypeDirectory) {
		return object.Errorf(object.KindNotFound, "it was replaced during the backup")
	}
	j.id, j.kind, j.old, j.replaced = n.ID, n.Type, nil, true
	return nil
}

// isLocal reports an error of this machine: no answer of the cluster.
func isLocal(err error) bool {
	var own *object.Error
	return !errors.As(err, &own)
}

// earlier is a snapshot that is read along with the walk.
type earlier struct {
	r  *reader
	at *Entry
}

// openEarlier opens the newest snapshot, and what broken-off runs left, which it returns.
func (r *run) openEarlier(head Header) (left []Snapshot, err error) {
	bucket := string(head.Bucket.Name)
	if left, err = r.dir.list(bucket, ending+unfinished); err != nil {
		return nil, err
	}
	whole, err := r.dir.Snapshots(bucket)
	if err != nil {
		return nil, err
	}
	use := left
	if len(whole) > 0 {
		use = append(use[:len(use):len(use)], whole[len(whole)-1])
	}
	for _, s := range use {
		old, err := openSnapshot(s.path)
		if err != nil {
			continue // killed before its first line, or damaged: it is of no help
		}
		if old.Header.Cluster != head.Cluster || old.Header.Bucket.Root != head.Bucket.Root {
			old.Close() // another bucket of that name
			continue
		}
		r.earlier = append(r.earlier, &earlier{r: old, at: &Entry{}})
	}
	return left, nil
}

func (r *run) closeEarlier() {
	for _, e := range r.earlier {
		e.r.Close()
	}
}

// find is what earlier runs have under a path, with the content that it has now. Paths must ascend.
func (r *run) find(path string, now *object.Inode) (found *Entry) {
	for _, e := range r.earlier {
		for e.at != nil && string(e.at.Path) < path {
			var err error
			if e.at, err = e.r.next(); err != nil {
				e.at = nil // its end, or a damage: the rest is read from the cluster
			}
		}
		if e.at == nil || string(e.at.Path) != path || e.at.Node.Inode == nil || !sameContent(e.at.Node.Inode, now) || !r.dir.has(e.at.Pieces) {
			continue
		}
		if found == nil || unchanged(e.at.Node.Inode, now) {
			found = e.at
		}
	}
	return found
}

package backup

import (
	"context"
	"errors"
	"strings"
	"sync"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file reads the files of a run side by side, and writes their entries in order.

// ahead is how many names may be begun before the first of them is done: lines are written in order.
const ahead = 1024

// job is one name on its way into the snapshot.
type job struct {
	entry    Entry
	dir      object.InodeID // and the name in it, unless it is listed
	name     string
	id       object.InodeID
	kind     object.FileType
	listed   bool          // by the history, so that the entry has its Node
	complete bool          // the entry needs no request
	edited   bool          // it shares bytes with another version of its key
	first    bool          // of several names of a file
	old      *Entry        // of an earlier snapshot, with the same content
	done     chan struct{} // closed when the rest is set
	gone     bool
	moved    int64
	// replaced: the name leads to another file than it did when its directory was read.
	replaced bool
	err      error
}

func (j *job) place() place {
	p := place{id: j.id, key: string(j.entry.Path)}
	if j.entry.Noncurrent {
		p.version = j.entry.VersionID
	}
	return p
}

// isSuperseded reports whether a write in place has made the job's inode a later version than the listed one.
func (j *job) isSuperseded(now *object.Inode) bool {
	return j.listed && j.entry.VersionID != "" && now.Version != j.entry.Node.Version && now.Btime != j.entry.Node.Btime
}

// noteLink makes a job a link, unless it has the first name of its file.
func (r *run) noteLink(j *job) {
	if link, seen := r.links[j.id]; seen {
		j.entry.Link = link
	} else {
		r.links[j.id], j.first = j.entry.Path, true
	}
}

// run lists the bucket, has files read side by side, and writes their lines in order.
func (r *run) run(ctx context.Context, w *writer) (_ Report, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var listed error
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
		if r.history != nil {
			listed = r.addHistory(ctx)
		} else {
			listed = r.addTree(ctx)
		}
	})
	out := &recorder{run: r, w: w, lost: "\x00", firsts: map[api.Name]*Entry{}} // no key has a NUL in it
	for j := range r.queue {
		if serr := w.until(j.done); err == nil {
			err = serr
		}
		if err == nil {
			err = out.record(ctx, j)
		}
		if err != nil {
			cancel() // the rest of the queue ends soon
		}
	}
	all.Wait()
	if err == nil {
		err = listed
	}
	r.reportGaps(&out.report)
	return out.report, err
}

// recorder writes the entries of finished jobs.
type recorder struct {
	*run
	w      *writer
	report Report
	lost   string              // a directory that is gone
	firsts map[api.Name]*Entry // the first names of files that have several, unless they were replaced
}

// underName returns a file's record for another of its names, which was listed with own. The names differ in
// their Last-Modified if a directory above one was renamed.
func underName(file, own api.Inode) api.Inode {
	if file.Inode == nil || own.Inode == nil || own.Version != file.Version {
		return file
	}
	file.Inode = new(*file.Inode)
	file.Modified = own.Modified
	return file
}

func (o *recorder) record(ctx context.Context, j *job) error {
	e, path := &j.entry, string(j.entry.Path)
	if first := o.firsts[e.Link]; first != nil {
		e.Node, e.Pieces, e.Missing = underName(first.Node, e.Node), first.Pieces, first.Missing
	} else if e.Link != "" { // the first name leads to another file by now, or to none
		e.Link = ""
		j.err = o.read(ctx, j)
	}
	if j.err != nil || strings.HasPrefix(path, o.lost) {
		return j.err
	}
	if j.gone { // it gets no line, because a restore lacks nothing that the bucket has
		if o.report.add(e.label(), "it vanished during the backup"); j.kind == object.TypeDirectory {
			o.lost = path
		}
		return nil
	}
	if j.first && !j.replaced {
		o.firsts[e.Path] = e
	}
	o.report.Entries, o.report.Bytes = o.report.Entries+1, o.report.Bytes+j.moved
	if e.Missing != "" {
		o.report.add(e.label(), e.Missing)
	}
	return o.w.write(e)
}

// add puts a name into the queue.
func (r *run) add(ctx context.Context, j *job) error {
	j.done = make(chan struct{})
	known := j.complete || j.gone || j.entry.Link != "" || j.entry.Missing != ""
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

// read completes a job: the record, and for a file its content.
func (r *run) read(ctx context.Context, j *job) error {
	e := &j.entry
	if j.listed && r.hasContent(e.Node.Inode) {
		e.Pieces = []Piece{{Size: e.Node.Size, SHA256: e.Node.SHA256}}
		return nil
	}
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
	if err != nil && r.endsRun(ctx, err) {
		return err
	}
	e.Pieces = pieces
	switch {
	case err != nil:
		e.Node, e.Pieces, e.Missing = api.Inode{}, nil, err.Error()
	case !j.listed, n.Version != e.Node.Version: // in a live bucket, a file may be written after it was listed
		e.Node.Inode = n
	}
	return nil
}

// lookAgain finds the file that has a job's name now: most are replaced by another one, and not written to.
func (r *run) lookAgain(ctx context.Context, j *job) error {
	if j.listed {
		return r.listAgain(ctx, j)
	}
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

// endsRun reports whether an error about one name is that of this machine or of the whole cluster.
func (r *run) endsRun(ctx context.Context, err error) bool {
	if ctx.Err() != nil || isLocal(err) {
		return true
	}
	_, err = r.source.attr(ctx, place{id: r.root})
	return err != nil
}

// gone reports that a name went while the backup was on its way to it.
func gone(err error) bool {
	return err != nil && (object.IsKind(err, object.KindStale) || object.IsKind(err, object.KindNotFound))
}

// isLocal reports an error of this machine: no answer of the cluster.
func isLocal(err error) bool {
	var own *object.Error
	return !errors.As(err, &own)
}

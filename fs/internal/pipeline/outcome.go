package pipeline

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Applied is an inode after a batch.
type Applied struct {
	Inode      *object.Inode
	Own        bool  // its last change is the batch
	ShownCtime int64 // of the provisional inode that it replaces, or 0
	Filled     bool  // the batch has made its version, from the one of its birth
}

// outcomes is the pipeline as its queue sees it.
type outcomes struct{ *Pipeline }

// Sealing gives a file the ctime that stat has shown, and has it marked if a program may still write it.
func (p outcomes) Sealing(k *queue.Call) {
	ino := object.InodeID(k.Inode)
	if n := p.view.Attr(ino); n != nil && !n.IsDir() {
		k.Seen.Ctime = n.Ctime
	}
	if k.Unfilled = p.unfilled(ino) != nil && p.IsOpen(ino); !k.Unfilled {
		p.neverFill(ino)
	}
}

// Committing reports the committed inodes, while changes to them still wait for the queue.
func (p outcomes) Committing(commit queue.Commit) {
	results := make([]Applied, len(commit.Attrs))
	for i, n := range commit.Inodes {
		results[i] = Applied{Inode: n, Own: n.Change == commit.Index}
		results[i].Filled = n.Version == commit.Entry && slices.ContainsFunc(commit.Done, func(k *queue.Call) bool {
			return k.Op == api.BatchFill && object.InodeID(k.Inode) == n.ID
		})
		if shown := p.view.Attr(n.ID); shown != nil && p.queue.Pending()[n.ID] == commit.Changed[n.ID] && !p.lacksCtime(n.ID) {
			results[i].ShownCtime = shown.Ctime
		}
	}
	p.mu.Unlock()
	defer p.mu.Lock()
	p.OnApplied(results)
}

// LacksCtime reports whether the cluster has yet to choose a file's ctime, so that no program may see
// the provisional one. A create carries its ctime; a fill or a rename cannot.
func (p *Pipeline) LacksCtime(ino object.InodeID) bool {
	if !p.Writeback {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lacksCtime(ino)
}

func (p *Pipeline) lacksCtime(ino object.InodeID) bool {
	if p.queue.Pending()[ino] == 0 {
		return false
	}
	for k := range p.queue.All() {
		if object.InodeID(k.Inode) == ino && (k.Op == api.BatchFill || k.Op == api.BatchRename) {
			return true
		}
	}
	return false
}

// Committed replaces the provisional inodes.
func (p outcomes) Committed(commit queue.Commit) map[object.InodeID]api.SeenState {
	for _, k := range commit.Done {
		if k.Op == api.BatchCreate && k.Node.Type == api.Type(object.TypeDirectory) && commit.Index != 0 {
			p.noteClaim(object.InodeID(k.Inode), commit.Index)
		}
		if k.Op == api.BatchRmdir {
			p.forgetRemoved(object.InodeID(k.Inode))
		}
		if k.IsMarked() && k.Part == 0 && commit.Index != 0 { // it has renewed the claim
			p.noteClaim(k.Directory(), commit.Index)
		}
	}
	p.lowSpace = p.lowSpace || slices.ContainsFunc(commit.Inodes, showsLowSpace)
	exact := map[object.InodeID]api.SeenState{}
	for _, n := range p.view.Confirm(commit.Entry, commit.Stamped, commit.Inodes) {
		exact[n.ID] = seen(n)
	}
	return exact
}

// Failed drops the cache, which shows the effects of the lost calls, and reports them.
func (p outcomes) Failed(calls []queue.Failed) {
	if slices.ContainsFunc(calls, func(f queue.Failed) bool { return f.Holder == p.view.Holder() }) {
		p.view.Reset()
	}
	p.mu.Unlock()
	defer p.mu.Lock()
	for _, f := range calls {
		p.OnFailed(f)
	}
}

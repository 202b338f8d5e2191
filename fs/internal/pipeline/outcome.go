package pipeline

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Commit is the result of some steps.
type Commit struct {
	Entries []api.LogRun
	Settled []Settled
}

// Settled is an inode that no step changes any more.
type Settled struct {
	ID    object.InodeID
	Inode *object.Inode // at the cluster; nil if that is unknown, or it is gone
	// Exact says that no other client has changed it, so that it is what the steps have shown.
	Exact bool
	// ShownVersion is its last provisional version, and ShownCtime its last provisional ctime. Either may be 0.
	ShownVersion uint64
	ShownCtime   int64
}

// outcomes is the pipeline as its queue sees it.
type outcomes struct{ *Pipeline }

// Committed replaces the provisional inodes.
func (p outcomes) Committed(commit queue.Commit) {
	steps := commit.Steps
	for _, run := range commit.Runs {
		for _, s := range steps[:run.Steps] {
			p.noteCommitted(s, run.Index)
		}
		steps = steps[run.Steps:]
	}
	for _, n := range commit.Attrs {
		p.lowSpace = p.lowSpace || showsLowSpace(n)
		if p.isPending(n.ID) {
			p.view.Observe(n)
		}
	}
	for f := range p.fetches {
		f.settled = append(f.settled, commit.Settled)
	}
	out := Commit{Entries: commit.Runs, Settled: make([]Settled, 0, len(commit.Settled))}
	for id, version := range commit.Settled {
		s := Settled{ID: id, Inode: commit.Attrs[id], ShownVersion: version}
		shown := p.view.Attr(id)
		if shown != nil && !shown.Queued && s.Inode == nil && version == 0 { // the steps have only read it
			continue
		} else if shown != nil {
			s.ShownCtime = shown.Ctime
		}
		s.Exact = p.view.Confirm(id, s.Inode)
		out.Settled = append(out.Settled, s)
	}
	p.unlocked(func() { p.OnCommit(out) })
}

// noteCommitted takes in what the entry at an index has done for a step besides its change.
func (p outcomes) noteCommitted(s *queue.Step, index uint64) {
	id := object.InodeID(s.Inode)
	switch {
	case s.Op == api.StepReserve:
		p.noteReserved(s, index)
	case s.Op == api.StepCreate && s.Node.Type == api.Type(object.TypeDirectory) && p.granted[id] != nil && index != 0:
		p.granted[id].note(id, index)
	case s.Op == api.StepRmdir: // its claim has gone with it
		if g := p.granted[id]; g != nil {
			delete(g.indexes, id)
		}
		if d := p.dir(id); d != nil {
			d.usedBy = 0 // this was the last step that relied on it
			d.GiveUp()
		}
	}
}

// Failed drops the cache, which shows the effects of the lost steps, and reports them.
func (p outcomes) Failed(steps []queue.Failed) {
	steps = slices.DeleteFunc(steps, func(f queue.Failed) bool {
		if f.Op == api.StepReserve {
			p.noteReserved(f.Step, 0)
		}
		return f.Op == api.StepReserve
	})
	if slices.ContainsFunc(steps, func(f queue.Failed) bool { return f.Holder == p.view.Holder() }) {
		p.view.Reset()
	}
	p.unlocked(func() {
		for _, f := range steps {
			p.OnFailed(f)
		}
	})
}

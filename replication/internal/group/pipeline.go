package group

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// earlySender is a pipeline that can send entries while the leader syncs them. SendEarly never
// blocks, and may send nothing.
type earlySender interface {
	SendEarly(entries []*raft.Log, committed uint64)
}

// pipelines are a leader's open pipelines that can send early.
type pipelines struct {
	mu   sync.Mutex
	open []earlySender
}

func (ps *pipelines) sendEarly(entries []*raft.Log, committed uint64) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, p := range ps.open {
		p.SendEarly(entries, committed)
	}
}

// AppendEntriesPipeline is raft.Transport's.
func (l *link) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := l.Peers.AppendEntriesPipeline(id, to)
	if err != nil {
		return nil, err
	}
	if s, ok := p.(earlySender); ok {
		l.pipelines.mu.Lock()
		l.pipelines.open = append(l.pipelines.open, s)
		l.pipelines.mu.Unlock()
	}
	return pipeline{p, id, l}, nil
}

type pipeline struct {
	raft.AppendPipeline
	to   raft.ServerID
	link *link
}

// AppendEntries is raft.AppendPipeline's.
func (p pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if p.link.g.resigned.covers(args.Term) {
		return nil, errResigned
	}
	c := *args
	c.RPCHeader = toward(args.RPCHeader, p.to)
	f, err := p.AppendPipeline.AppendEntries(&c, resp)
	if err == nil {
		p.link.g.rhythm.rest(args, p.link.ending)
	}
	return f, err
}

// Close is raft.AppendPipeline's.
func (p pipeline) Close() error {
	if s, ok := p.AppendPipeline.(earlySender); ok {
		all := &p.link.pipelines
		all.mu.Lock()
		all.open = slices.DeleteFunc(all.open, func(o earlySender) bool { return o == s })
		all.mu.Unlock()
	}
	return p.AppendPipeline.Close()
}

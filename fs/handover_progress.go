package fs

import (
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Some replies depend on the earlier requests of the same system call: a second walk must not get ESTALE,
// and a copy-up keeps the privileges that it has set. A successor must know of those requests, but not
// of one that it serves again. So a record has a thread's state before and after its latest request.

// progressSlack is for how long the state of a thread is recorded after its walks have expired.
const progressSlack = time.Second

// progress records the system calls that span several requests. It is safe for concurrent use.
type progress struct {
	f       *filesystem
	tracked atomic.Int32 // the size of threads

	mu      sync.Mutex // guards threads
	threads map[uint32]*threadProgress
}

type threadProgress struct {
	record  journal.Record
	walks   journal.Walks
	granted object.InodeID // the file that the thread has last given a privilege
	until   time.Time
	serving bool
}

// track returns the progress of a thread, which it adds if necessary. The caller holds mu.
func (p *progress) track(thread uint32) *threadProgress {
	if p.threads[thread] == nil {
		p.threads[thread] = &threadProgress{serving: true}
		p.tracked.Add(1)
	}
	return p.threads[thread]
}

// noteGrant records that the running request of a thread has given a file a privilege.
func (p *progress) noteGrant(ino object.InodeID, thread uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if thread != 0 {
		p.track(thread).granted = ino
	}
}

// BeginRequest keeps a thread's record until its request ends.
func (p *progress) BeginRequest(in *fuse.InHeader) {
	if p.tracked.Load() == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.threads[in.Pid]; t != nil {
		t.serving = true
	}
}

// EndRequest records what a request has changed.
func (p *progress) EndRequest(in *fuse.InHeader, st fuse.Status) {
	if p.tracked.Load() == 0 && st != statusStale {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.threads[in.Pid] != nil || st == statusStale {
		p.save(in.Pid, in.Unique)
	}
}

// save records the state of a thread as the outcome of a request. The caller holds mu.
func (p *progress) save(thread uint32, request uint64) {
	t := p.track(thread)
	before := t.walks
	t.walks = journal.Walks{Repeats: p.f.kernel.Paths.Walks(thread), Retries: p.f.retries.walks(thread), Grants: p.f.grants.walks(t.granted, thread)}
	if t.serving = false; reflect.DeepEqual(before, t.walks) {
		return
	}
	var left time.Duration
	for _, w := range slices.Concat(t.walks.Repeats, t.walks.Retries) {
		left = max(left, w.Left)
	}
	t.until = time.Now().Add(left + progressSlack)
	p.f.journal.Put(&t.record, &journal.Thread{Request: request, Before: before, After: t.walks})
}

// dropEnded must be called often, since a successor gives each recorded walk its time again.
func (p *progress) dropEnded() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for thread, t := range p.threads {
		if !t.serving && time.Now().After(t.until) {
			p.f.journal.Remove(&t.record)
			delete(p.threads, thread)
			p.tracked.Add(-1)
		}
	}
}

// merge replaces the records by one that has all grants, while no request runs.
func (p *progress) merge() (undo func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	tx, all, whole := journal.Tx{Journal: p.f.journal}, journal.Walks{}, journal.Record(0)
	for _, t := range p.threads {
		all.Add(t.walks)
		tx.Remove(&t.record)
	}
	all.Grants = p.f.grants.all()
	tx.Put(&whole, &all)
	tx.Commit()
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, t := range p.threads {
			tx.Put(&t.record, &journal.Thread{After: t.walks})
		}
		tx.Remove(&whole)
		tx.Commit()
	}
}

// inherit restores the state that each thread had after its last answered request.
func (p *progress) inherit(unanswered map[uint64]bool) {
	var all journal.Walks
	var records []journal.Record
	for record, v := range journal.Inherited[journal.Thread](p.f.journal) {
		if records = append(records, record); unanswered[v.Request] {
			all.Add(v.Before)
		} else {
			all.Add(v.After)
		}
	}
	for record, v := range journal.Inherited[journal.Walks](p.f.journal) {
		records, all = append(records, record), v
	}
	// Until each thread has its new record, this one supersedes them.
	tx, whole := journal.Tx{Journal: p.f.journal}, journal.Record(0)
	for i := range records {
		tx.Remove(&records[i])
	}
	tx.Put(&whole, &all)
	tx.Commit()
	defer p.f.journal.Remove(&whole)

	p.f.kernel.Paths.Inherit(all.Repeats)
	p.f.retries.inherit(all.Retries)
	for _, grant := range all.Grants {
		p.f.grants.add(grant.Found, grant.Thread)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, w := range slices.Concat(all.Repeats, all.Retries, all.Grants) {
		if w.Thread != 0 {
			p.save(w.Thread, 0)
		}
	}
}

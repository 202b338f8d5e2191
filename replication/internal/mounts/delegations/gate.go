package delegations

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/access"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// partition has the delegations in one partition, and the entries that have reached its gate and
// have no final outcome yet. The latter outlive a term.
type partition struct {
	shares   []*share
	spanning []*share // those with a span
	covered  coverCounts
	windows  []*window
	inFlight map[object.InodeID]int // by footprint
	opaque   int                    // entries whose footprint is not known
	// carried has the last term in which each holder sent calls under a claim of an earlier one.
	carried map[namespace.HolderID]uint64
	// lateBatchAt is when the last batch came that no delegation covers.
	lateBatchAt time.Time
	quiesced    map[object.InodeID]quiescence // by bucket
	claiming    map[*change][]*object.Inode   // the claims in flight that their holders can use
}

// change is what the gate needs to know of an entry.
type change struct {
	footprint []object.InodeID
	partial   bool // the footprint may be incomplete, but not by anything that is delegated now
	holder    namespace.HolderID
	creates   []*namespace.Put // the holder's, which add to its delegations
	removes   []object.InodeID // directories, which the holder names only by their parent
	claims    []claimedDir
	auxiliary bool // see namespace.Command
	queued    bool // it is a batch of a holder's queue
	announces bool // see AnnounceCall
	returns   bool // it is a holder's return of claims
	drains    bool // it recalls all claims in a bucket, and its footprint is sorted
	closes    bool // that bucket is becoming read-only

	takesClaims, endsClaims bool // and changes nothing that a client can read
}

// Gate holds an entry until no delegation conflicts with it. It implements access.Config.Gate.
func (svc *Service) Gate(ctx context.Context, r access.Replica, entry []byte) (final func(), err error) {
	id := r.Group.ID()
	if id == object.Control {
		return func() {}, nil
	}
	if err := svc.restart.await(ctx); err != nil {
		return nil, errRecalling(id, err)
	}
	cmd, err := txn.CommandOf(ctx, entry)
	if err != nil {
		cmd = &namespace.Command{} // such an entry changes nothing
	}
	if cmd.Cut != nil { // another partition's recall, and then the freeze, may each take a proposal's time
		svc.table.noteCut(id, cmd.Cut, 2*svc.Coord.Timeout())
	}
	if cmd.RaiseSettings != nil {
		svc.noteAnnounced(cmd.RaiseSettings.Epoch)
	}
	describe := sync.OnceValue(func() change { return svc.describe(r, cmd) })
	for start := time.Now(); ; {
		if err := awaitClaims(ctx, r); err != nil {
			return nil, err
		}
		if isQueued(cmd) {
			svc.table.noteBatch(id, r.Group.Tenure().Term, describe())
		}
		var c change // stays empty in a partition without delegations
		if final, err = svc.table.admit(ctx, id, func() change { c = describe(); return c }); err != nil {
			return nil, err
		}
		poll, grown := gracePoll, false
		if c.closes || c.drains && cmd.Cut.Quiesces() { // a queued mkdir that was committed meanwhile has brought a claim of its own
			now := svc.describe(r, cmd)
			grown = slices.ContainsFunc(now.footprint, func(dir object.InodeID) bool {
				_, recalled := slices.BinarySearch(c.footprint, dir)
				return !recalled
			})
			describe = func() change { return now }
		}
		switch {
		case grown:
		case svc.awaitsLateQueue(r, describe), svc.bucketInGrace(r, cmd.Cut):
			c, poll = describe(), drainPoll
		case c.drains && svc.isDraining(r, cmd, c.closes):
			poll = drainPoll
		case !svc.inGrace(r, describe):
			return final, nil
		}
		if final(); c.drains && time.Since(start) >= drainAttempt {
			return nil, errDraining(id)
		}
		if err := wait.Sleep(ctx, poll); err != nil {
			return nil, errRecalling(id, err)
		}
	}
}

// describe returns what a command changes in the replica's current state.
func (svc *Service) describe(r access.Replica, cmd *namespace.Command) change {
	c := change{footprint: cmd.Footprint(), holder: cmd.Holder, creates: cmd.Creates(), removes: cmd.RemovedDirs()}
	c.queued, c.claims = isQueued(cmd), claimsOf(r, cmd)
	c.announces = cmd.Batch != nil && len(cmd.Batch.Steps) == 0
	c.auxiliary, c.takesClaims, c.endsClaims = cmd.Auxiliary, cmd.TakeClaims != nil, cmd.Unclaim != nil
	if cmd.Decide != nil && !cmd.Decide.Holder.IsZero() {
		c.holder = cmd.Decide.Holder
	}
	c.returns = cmd.Unclaim != nil && !cmd.Holder.IsZero()
	if cmd.Finish != nil {
		// Without a record, the Prepare is in flight or not yet applied here, or all is finished.
		found := false
		if v, err := r.Machine.Local(); err == nil {
			c.footprint, found, _ = v.FinishFootprint(cmd.Finish.Tx) // Apply reports a damaged record
			if holder, _ := v.QueuedBy(cmd.Finish.Tx); !holder.IsZero() {
				c.holder, c.auxiliary = holder, false // whichever node resolves its batch
			}
			v.Close()
		}
		c.partial = !found
	}
	switch {
	case cmd.Decide != nil && cmd.Decide.ShareAttrs != nil: // the fragment's mtime is part of the directory's
		c.footprint = []object.InodeID{cmd.Decide.ShareAttrs.Fragment}
	case cmd.Cut != nil && cmd.Cut.Recall: // a mount may have queued calls that the snapshot has to include
		inFlight := svc.table.claimsInFlight(r.Group.ID()) // before the view, which has those that end meanwhile
		c.footprint = svc.delegatedWhere(r, func(v *namespace.View, dir object.InodeID) (bool, error) {
			claimed, err := v.ClaimedFor(cmd.Cut, dir)
			return claimed || inFlight[dir], err
		})
		c.drains, c.closes = true, svc.isClosing(r, cmd.Cut.Snapshot.Bucket)
	case cmd.RaiseEpoch != nil && cmd.RaiseEpoch.Mark != nil: // or calls that its user may be about to lose the right to
		c.footprint = svc.delegatedWhere(r, func(v *namespace.View, dir object.InodeID) (bool, error) {
			n, err := v.Inode(dir)
			return err == nil && slices.ContainsFunc(cmd.RaiseEpoch.Mark[:], n.IsIn), err
		})
		c.footprint = append(c.footprint, svc.table.branchesIn(r.Group.ID(), cmd.RaiseEpoch.Mark[:])...)
	}
	return c
}

// delegatedWhere returns the delegated directories that selects accepts. One that cannot be read counts.
func (svc *Service) delegatedWhere(r access.Replica, selects func(*namespace.View, object.InodeID) (bool, error)) []object.InodeID {
	dirs := svc.table.delegatedDirs(r.Group.ID())
	v, err := r.Machine.Local()
	if err != nil {
		return dirs
	}
	defer v.Close()
	return slices.DeleteFunc(dirs, func(dir object.InodeID) bool {
		selected, err := selects(v, dir)
		return !selected && (err == nil || object.IsKind(err, object.KindStale))
	})
}

// delegatedDirs returns the delegated directories of a partition, sorted and once each.
func (t *table) delegatedDirs(id object.PartitionID) (dirs []object.InodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.partition(id).shares {
		for ino, d := range s.byInode {
			if ino == d.dir {
				dirs = append(dirs, ino)
			}
		}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// IsDelegated reports whether a mount has a directory that this node leads, with or without a lease.
func (svc *Service) IsDelegated(dir object.InodeID) bool {
	svc.table.mu.Lock()
	defer svc.table.mu.Unlock()
	return slices.ContainsFunc(svc.table.partition(dir.Partition()).shares, func(s *share) bool { return s.byInode[dir] != nil })
}

func errRecalling(id object.PartitionID, cause error) error {
	return object.Errorf(object.KindUnavailable, "partition %d is recalling a directory from a mount: try again: %w", id, cause)
}

// admit implements Gate. It calls describe only if the partition has delegations.
func (t *table) admit(ctx context.Context, id object.PartitionID, describe func() change) (final func(), err error) {
	c := change{partial: true}
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.partition(id)
	if len(p.shares) > 0 || len(p.windows) > 0 {
		t.mu.Unlock()
		c = describe()
		t.mu.Lock()
	}
	var own *share
	if h := t.holders[c.holder]; h != nil {
		if !c.auxiliary || h.takesLinks {
			own = h.shares[id]
		}
		if h.proposedAt = time.Now(); c.queued {
			h.queuedAt = h.proposedAt
		}
	}
	p.begin(&c)
	if err := t.awaitReturn(ctx, t.recallConflicts(p, own, &c)); err != nil {
		t.finish(p, &c)
		return nil, errRecalling(id, err)
	}
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.finish(p, &c)
	}, nil
}

func (p *partition) begin(c *change) {
	if c.partial {
		p.opaque++
	}
	for _, ino := range c.footprint {
		p.inFlight[ino]++
	}
	for _, w := range p.windows {
		w.note(c)
	}
}

func (t *table) finish(p *partition, c *change) {
	delete(p.claiming, c)
	for _, ino := range c.footprint {
		if p.inFlight[ino]--; p.inFlight[ino] == 0 {
			delete(p.inFlight, ino)
		}
	}
	if c.partial {
		if p.opaque--; p.opaque == 0 && len(p.windows) > 0 {
			t.notify()
		}
	}
}

// recallConflicts recalls the delegations that c conflicts with, and returns them. own is the share
// of its holder, or nil.
func (t *table) recallConflicts(p *partition, own *share, c *change) (conflicts []*delegation) {
	var contended []object.InodeID
	for _, s := range p.candidates(own, c.footprint) {
		if s == own {
			continue
		}
		for _, ino := range c.footprint {
			for _, d := range s.covering(ino) {
				conflicts = append(conflicts, d)
				if t.recall(d) && !c.drains && !slices.Contains(contended, d.dir) {
					contended = append(contended, d.dir)
				}
			}
		}
	}
	if own != nil {
		for _, put := range c.creates {
			t.coverCreated(own, put)
		}
		for _, dir := range append(p.admitClaims(c), c.removes...) {
			if d := own.byInode[dir]; d != nil {
				t.recall(d)
				conflicts = append(conflicts, d)
			}
		}
	}
	for _, dir := range contended {
		if c.endsClaims {
			t.contention.noteRead(dir, time.Now())
		} else if !c.takesClaims {
			t.contention.noteChange(dir, time.Now())
		}
	}
	return conflicts
}

// coverCreated extends a delegation to the file that its holder creates, or delegates the new
// directory too. The holder relies on that, so a delegation that has grown too large is recalled
// instead of left as it is.
func (t *table) coverCreated(s *share, put *namespace.Put) {
	d, created := s.byInode[put.Dir], put.Delegated.ID
	if created == 0 || d == nil || s.byInode[created] != nil {
		return
	}
	if put.Node.IsDir() {
		d = &delegation{share: s, dir: created}
		t.stats.Grants++
	} else if s.holder.inodes >= spanAfter && len(d.files) >= spanFiles && t.partition(s.partition).extendSpan(d, created) {
		return
	}
	t.cover(d, created)
	if s.holder.inodes > maxHolderInodes || t.inodes > maxInodes {
		if !t.recall(d) {
			t.end(s.holder, time.Now()) // it has ignored the recall
		}
	}
}

// awaitReturn waits until each recalled delegation was returned, or its lease has ended. The caller
// holds mu, which is released meanwhile.
func (t *table) awaitReturn(ctx context.Context, recalled []*delegation) error {
	if len(recalled) == 0 {
		return nil
	}
	start, waited := time.Now(), false
	for _, d := range recalled {
		for d.share.byInode[d.dir] == d {
			left := time.Until(d.share.until)
			if left <= 0 {
				simhook.Reach(simhook.RecallTimedOut)
				break
			}
			if err := t.sleep(ctx, left); err != nil {
				return err
			}
			waited = true
		}
	}
	if waited {
		t.stats.Waits++
		t.stats.Waited += time.Since(start)
	}
	return nil
}

// sleep releases mu until the next call of notify, or for d.
func (t *table) sleep(ctx context.Context, d time.Duration) error {
	return t.await(ctx, t.changes(), d)
}

// await releases mu until event is closed, or for d.
func (t *table) await(ctx context.Context, event <-chan struct{}, d time.Duration) error {
	t.mu.Unlock()
	defer t.mu.Lock()
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-event:
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// RecallPartition returns once no holder relies on this node's leadership of a partition. The group
// must have stopped lending its lease. It implements group.Config.BeforeTransfer.
func (svc *Service) RecallPartition(ctx context.Context, id object.PartitionID) error {
	if err := svc.restart.await(ctx); err != nil {
		return err
	}
	return svc.table.recallPartition(ctx, id)
}

func (t *table) recallPartition(ctx context.Context, id object.PartitionID) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	var all []*delegation
	for _, s := range t.partition(id).shares {
		for ino, d := range s.byInode {
			if ino == d.dir {
				t.recall(d)
				all = append(all, d)
			}
		}
	}
	return t.awaitReturn(ctx, all)
}

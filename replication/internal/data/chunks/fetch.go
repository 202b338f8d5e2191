package chunks

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/pace"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// fetchPending fetches and verifies the pending chunks. unreachable collects the errors of owners
// that did not respond; only their chunks are delayed.
func (mgr *Manager) fetchPending(ctx context.Context, width int, todo map[int]*incomingGroup) (unreachable, fatal error) {
	var mu sync.Mutex // guards resolved, lost and bytes of the groups
	byOwner := map[object.PartitionID][]object.ChunkID{}
	groupOf := map[object.ChunkID]*incomingGroup{}
	for _, t := range todo {
		for id := range t.pending {
			if (t.stays && t.full || t.wasResolved(id)) && mgr.has(id) {
				t.resolved[id] = true
				continue
			}
			byOwner[id.Owner] = append(byOwner[id.Owner], id)
			groupOf[id] = t
		}
	}
	var errs []error
	for owner, ids := range byOwner {
		slices.SortFunc(ids, object.ChunkID.Compare)
		for batch := range slices.Chunk(ids, ownerBatch) {
			refs, resolved, err := mgr.lookUpChunks(ctx, owner, batch)
			if err == nil {
				resolved, err = mgr.refuseOrphans(ctx, owner, batch, refs, resolved)
			}
			if err != nil {
				errs = append(errs, err)
				break
			}
			g, gctx := errgroup.WithContext(ctx)
			g.SetLimit(mgr.fetchers())
			for _, c := range refs {
				scheme := copies.SchemeOf(c.Scheme)
				if scheme.Width() != width || // it belongs to another width's placement
					groupOf[c.ID].stays && !scheme.Coded() && mgr.has(c.ID) { // a copy cannot be misplaced
					resolved = append(resolved, c.ID)
					continue
				}
				g.Go(func() error {
					ok, lost, err := mgr.fetch(gctx, c, mgr.Moves.Fetch)
					if lost {
						mgr.watermarks.distrust(owner)
						mgr.Moves.counts.backlog.change(owner, func(l *deficit) { l.lost++ })
					}
					if ok {
						mu.Lock()
						defer mu.Unlock()
						groupOf[c.ID].resolved[c.ID] = true
						groupOf[c.ID].lost = groupOf[c.ID].lost || lost
						groupOf[c.ID].bytes += storedBytes(c)
						mgr.Moves.counts.backlog.recordArrival(groupOf[c.ID].Group, groupOf[c.ID].bytes)
					}
					return err
				})
			}
			err = g.Wait()
			for _, id := range resolved {
				groupOf[id].resolved[id] = true
			}
			if err != nil {
				return errors.Join(errs...), err
			}
		}
	}
	return errors.Join(errs...), nil
}

// has reports whether this node has a chunk by its index. An inaccessible one counts as missing.
func (mgr *Manager) has(id object.ChunkID) bool {
	here, err := mgr.Store.Has(id)
	return here && err == nil
}

// lookUpChunks takes IDs in order. It returns the chunks that their owner records as live (refs) and
// as being released (dead). The rest are uncommitted, already deleted, or orphans.
func (mgr *Manager) lookUpChunks(
	ctx context.Context, owner object.PartitionID, ids []object.ChunkID,
) (refs []namespace.ChunkRef, dead []object.ChunkID, err error) {
	if int(owner) >= len(mgr.Coord.Partitions()) {
		return nil, ids, nil // chunks of another store
	}
	err = mgr.Coord.InView(ctx, owner, func(v *namespace.View) error {
		scan := recordScan{view: v}
		for i, id := range ids {
			c, live, err := scan.chunk(id, len(ids)-i)
			if err != nil {
				return err
			}
			if live {
				refs = append(refs, c)
				continue
			}
			_, releasing, err := v.Knows(id)
			if err != nil {
				return err
			}
			if releasing {
				dead = append(dead, id)
			}
		}
		return nil
	})
	return refs, dead, err
}

// recordsPerLookup is how many records a scan reads in the time of one lookup at a remote owner.
const recordsPerLookup = 16

// recordScan looks up the records of rising IDs. It reads ahead for as long as that saves lookups.
type recordScan struct {
	view   *namespace.View
	ahead  []namespace.ChunkRef
	read   int // records that were read ahead
	served int // IDs that were found among them
}

// chunk is namespace.View.Chunk for a caller that has so many IDs left, this one included.
func (s *recordScan) chunk(id object.ChunkID, left int) (c namespace.ChunkRef, live bool, err error) {
	for len(s.ahead) > 0 && s.ahead[0].ID.Compare(id) < 0 {
		s.ahead = s.ahead[1:]
	}
	if len(s.ahead) > 0 {
		if s.served++; s.ahead[0].ID == id {
			return s.ahead[0], true, nil
		}
		return c, false, nil
	}
	if c, live, err = s.view.Chunk(id); err == nil && left > 1 && s.read <= recordsPerLookup*s.served {
		s.ahead, err = s.view.Chunks(id, min(recordsPerLookup*left, ownerBatch))
		s.read += len(s.ahead)
	}
	return c, live, err
}

// refuseOrphans adds to dead the IDs that no entry will ever refer to: those in neither refs nor
// dead whose uploads are not in progress. Like the orphan audit, which deletes their files, it
// first makes the owner refuse the upload. The move waits for the remaining IDs.
func (mgr *Manager) refuseOrphans(
	ctx context.Context, owner object.PartitionID, ids []object.ChunkID, refs []namespace.ChunkRef, dead []object.ChunkID,
) ([]object.ChunkID, error) {
	if len(refs)+len(dead) == len(ids) {
		return dead, nil
	}
	known := map[object.ChunkID]bool{}
	for _, c := range refs {
		known[c.ID] = true
	}
	for _, id := range dead {
		known[id] = true
	}
	orphans := map[object.UploadID][]object.ChunkID{}
	for _, id := range ids {
		if !known[id] {
			orphans[id.Upload] = append(orphans[id.Upload], id)
		}
	}
	active, err := mgr.Orphans.InProgress(ctx, slices.Collect(maps.Keys(orphans)))
	if err != nil {
		return dead, err
	}
	for upload, list := range orphans {
		if active[upload] {
			continue
		}
		if mgr.Cluster.GCPaused() { // the files stay where they are
			dead = append(dead, list...)
			continue
		}
		if _, err := mgr.Coord.Apply(ctx, owner, &namespace.Command{Refuse: &namespace.RefuseUpload{Upload: upload}}); err != nil {
			return dead, err
		}
		// Look again after the refusal. The next round fetches what was committed before it.
		unknown, err := mgr.Orphans.Unrecorded(ctx, owner, list)
		if err != nil {
			return dead, err
		}
		dead = append(dead, unknown...)
	}
	return dead, nil
}

// fetch ensures that this node has an intact copy or shard of a live chunk. ok means that it does,
// that the chunk was deleted, or that no good copy is left (lost). Otherwise the caller should
// retry, but not at once if err is set.
func (mgr *Manager) fetch(ctx context.Context, c namespace.ChunkRef, pace *pace.Pacer) (ok, lost bool, err error) {
	here, err := mgr.Store.Has(c.ID)
	if err != nil { // may affect just one file or directory, so continue with the others
		mgr.Background.LogFailure("looking for chunk "+c.ID.String(), err)
		mgr.fetchError.Store(new(err))
		return false, false, nil
	}
	mgr.pacing.working.Add(1)
	defer mgr.pacing.working.Add(-1)
	chunk := FromRef(c)
	if size := storedBytes(c); here {
		err = mgr.Moves.Read.Wait(ctx, size)
	} else {
		err = pace.Wait(ctx, size)
	}
	if err != nil {
		return false, false, err
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	switch err = mgr.Copies.Repair(ctx, chunk); {
	case err == nil:
		if !here {
			mgr.pacing.fetched.Add(storedBytes(c))
			mgr.Moves.changed.Store(int64(mgr.Cluster.Uptime()))
		}
		return true, false, nil
	case object.IsKind(err, object.KindNotFound), object.IsKind(err, object.KindCorrupt):
		live, werr := mgr.IsReferenced(ctx, c.ID)
		if werr != nil {
			return false, false, werr
		}
		// Every replica node was tried, so moving on loses nothing more. A single node looks again
		// every minute, and logs only its first loss.
		if live && !mgr.isAloneWithLosses() {
			mgr.Log.Error("a chunk is lost: no replica node has a good copy; 'bucketdb cluster check' names the files to restore",
				"chunk", c.ID.String(), "err", err)
		}
		return true, live, nil
	case ctx.Err() != nil:
		return false, false, err
	}
	mgr.fetchError.Store(new(err))
	mgr.Log.Debug("fetching a chunk failed; will retry", "chunk", c.ID.String(), "err", err)
	return false, false, nil
}

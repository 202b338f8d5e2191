package pipeline

import (
	"cmp"
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// participants adds the versions of a plan that its deciding entry cannot.
type participants struct {
	*attempt
	plan   *requestPlan
	staged []*namespace.StagedCopy
}

// enlist returns mut with the participants of the plan's steps, if they need any.
func (p *participants) enlist(mut txn.Mutation) txn.Mutation {
	for i := range p.plan.steps {
		s := &p.plan.steps[i]
		for j := range s.names {
			if n := &s.names[j]; n.copyApart != nil || !n.inEntry && (n.saved != "" || n.marker != "") || p.rebirth(s, j) != nil || p.mustBeUnlocked(s, n) {
				mut.Participants = p.operations
			}
		}
	}
	return mut
}

// mustBeUnlocked reports whether a participant has to refuse a file that has been locked since it was read,
// and would take that lock to another key.
func (a *attempt) mustBeUnlocked(s *stepPlan, n *namePlan) bool {
	return !a.isSeries() && !s.local && n.file != nil && n.versioning != nil && n.versioning.Locks && (n.departure == renamed || n.departure == exchanged)
}

// rebirth returns the new birth time of the file that leaves a step's i-th name, unless a batch sets
// that or it keeps its own.
func (a *attempt) rebirth(s *stepPlan, i int) *namespace.Reborn {
	file := s.names[i].file
	if a.isSeries() && !s.apart.renames() || s.local || file == nil || s.Move == nil {
		return nil
	}
	if to := &s.names[1-i]; to.arrival == moved && to.birth != nil && (file.Btime <= to.birth.After || file.Null != to.birth.Null) {
		return to.birth
	}
	return nil
}

// exactFor is for how long a large file that keeps a name is staged again if it was written meanwhile.
// After that its version may lack the latest writes, or a busy file could never be renamed.
const exactFor = time.Second

// operations implements txn.Mutation.Participants. An undone transaction has used up its copies' IDs
// and staged contents, so each gets its own.
func (p *participants) operations(ctx context.Context) (ops []txn.Operation, _ error) {
	lastIDs := map[object.PartitionID]object.InodeID{}
	for i := range p.plan.steps {
		s, step := &p.plan.steps[i], 0
		if p.isSeries() || s.local {
			step = i + 1
		}
		for j := range s.names {
			n := &s.names[j]
			if n.inEntry && n.copyApart == nil {
				continue
			}
			add := func(of object.InodeID, h namespace.Half) {
				if h.Step = step; p.Logged {
					h.Call = &namespace.Call{}
				}
				ops = append(ops, txn.Operation{Partition: of.Partition(), Do: h})
			}
			save := &namespace.SaveFile{Inode: n.named, Reborn: p.rebirth(s, j), Unlocked: p.mustBeUnlocked(s, n)}
			if save.Unlocked { // mount retention finds a file's key by its hint, so no crash may lose that
				save.Hint = &s.names[1-j].at
			}
			if save.Reborn != nil || save.Unlocked || n.saved != "" {
				save.Btime, save.Label = n.file.Btime, n.file.Bucket
				add(n.named, namespace.Half{SaveFile: save})
			}
			if n.saved != "" {
				at, label := p.versionSpot(n, n.saved), n.file.Bucket
				if save.As, save.Name, save.Bucket, save.Attrs = n.named, at, n.location.Bucket, n.attrs; n.copied {
					if err := p.prepareCopy(ctx, save, n.staged, lastIDs); err != nil {
						return nil, err
					}
					if label = save.Bucket; n.staged {
						save.Staged.Exact = n.departure == unlinked && n.file.Nlink == 1 ||
							n.departure != rewritten && time.Since(p.began) < exactFor
					}
				}
				if n.copyApart != nil { // the entry adds the names
					n.copyApart.Inode = save.As
					continue
				}
				add(at.Dir, namespace.Half{NameVersion: &namespace.NameVersion{Dir: at.Dir, Name: at.Name, Inode: save.As, Label: label, Type: n.file.Type}})
			}
			if s.Vacant != nil && n.latest != nil {
				latest := p.latestOf(n)
				add(latest.Dir, namespace.Half{Stay: latest})
			}
			if n.marker != "" {
				at := p.versionSpot(n, n.marker)
				add(at.Dir, namespace.Half{NameVersion: &namespace.NameVersion{Dir: at.Dir, Name: at.Name, Marker: true, MarkedAt: n.imported.markedAt()}})
			}
		}
	}
	return ops, nil
}

// versionSpot returns the place of a new version whose directory exists.
func (p *Pipeline) versionSpot(n *namePlan, suffix string) object.Spot {
	name := namespace.VersionName(n.at.Name, suffix)
	return object.Spot{Dir: p.Coord.FragmentOf(n.dir.id, name), Name: name}
}

// prepareCopy gives a copy its inode ID, and stages it if it is large. It is in its file's partition, where
// their shared bytes are charged once.
func (p *participants) prepareCopy(ctx context.Context, save *namespace.SaveFile, large bool, lastIDs map[object.PartitionID]object.InodeID) (err error) {
	if large {
		if save.Staged, err = p.stage(ctx, save.Inode); err != nil {
			return err
		}
	}
	id := save.Inode.Partition()
	if lastIDs[id] == 0 {
		r, err := p.Coord.Apply(ctx, id, &namespace.Command{ReserveIDs: &namespace.ReserveIDs{}})
		if err != nil {
			return err
		}
		lastIDs[id] = object.NewInodeID(id, r.Index, 0)
	}
	lastIDs[id]++
	save.As = lastIDs[id]
	return nil
}

func (p *participants) stage(ctx context.Context, file object.InodeID) (*namespace.StagedCopy, error) {
	r, err := p.Content.OpenInode(ctx, file)
	if err != nil {
		return nil, cmp.Or(types.IgnoreStale(err), errVersionsChanged())
	}
	defer r.Close()
	body, err := p.Content.Share(ctx, []*content.Reader{r}, file.Partition())
	if err != nil {
		return nil, err
	}
	p.staged = append(p.staged, &namespace.StagedCopy{Of: *r.Inode(), Body: body})
	return p.staged[len(p.staged)-1], nil
}

// unstage drops the staged contents that no copy has taken.
func (p *participants) unstage() {
	for _, c := range p.staged {
		p.Content.Unstage(c.Of.ID.Partition(), c.Body)
	}
}

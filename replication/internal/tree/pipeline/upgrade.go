package pipeline

import (
	"context"
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the forms of the log from before formats.VersionEdits, which a cluster writes until its
// upgrade is finished. Versions are links, and most are made before the change that needs them. A link
// that a failure leaves is hidden, and the next change reuses it.

// mayDisplace reports whether a single step can be a batch in those forms: a mount's unlink, or its rename
// within a directory.
func (r *resolver) mayDisplace(s *stepPlan) bool {
	_, displaces := s.DisplacedAt()
	dangling := s.names[0].file == nil && s.names[0].named != 0
	return displaces && !dangling && s.Location == nil && (s.Move == nil || s.Move.Dir == s.Move.NewDir) && r.Cluster.Uses(formats.Tenants)
}

func displaced(e *namespace.VersionEdit) *namespace.Displaced {
	d := &namespace.Displaced{Inode: e.Inode, Btime: e.Btime}
	if e.Saved != "" {
		d.Name, d.Dir, d.Below = namespace.VersionName(e.At.Name, e.Saved), e.Dir, e.Below
	}
	return d
}

// saveBeforehand does the work of participants, in entries of its own.
func (a *attempt) saveBeforehand(ctx context.Context, pl *requestPlan) error {
	first := &pl.steps[0]
	// A queued call is conditional on its file's ctime, and a recall would wait for it.
	quiet := (a.Queued || first.local || first.Seen != nil) && a.Cluster.Uses(formats.Tenants)
	if m := first.Move; quiet || m != nil && m.NoReplace && m.Dir == m.NewDir {
		ctx = txn.ForHolder(ctx)
	}
	links := map[object.PartitionID][]namespace.PutDentry{}
	for i := range pl.steps {
		s := &pl.steps[i]
		for j := range s.names {
			n := &s.names[j]
			if birth := a.rebirth(s, j); birth != nil {
				born := &namespace.SetAttr{Inode: n.named, Born: birth.Btime, Null: birth.Null}
				if _, err := a.Coord.Apply(ctx, n.named.Partition(), &namespace.Command{SetAttr: born}); types.IgnoreStale(err) != nil {
					return err
				}
			}
			if n.copied {
				return a.copyBeforehand(ctx, n)
			}
			if n.saved != "" && !n.inEntry {
				at, bucket := a.versionSpot(n, n.saved), n.location.Bucket
				links[at.Dir.Partition()] = append(links[at.Dir.Partition()],
					namespace.PutDentry{Dir: at.Dir, Name: at.Name, Inode: n.named, Type: n.file.Type, From: n.file.Home(), Counted: bucket, In: bucket})
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(links)) {
		if err := a.link(ctx, id, links[id], quiet); err != nil {
			return replanIfOvertaken(err)
		}
	}
	return nil
}

// copyBeforehand saves the copy of a Revise. Of two that have planned for the same version, one finds its
// name taken.
func (p *Pipeline) copyBeforehand(ctx context.Context, n *namePlan) error {
	r, err := p.Content.OpenInode(ctx, n.named)
	if err != nil {
		return err
	}
	defer r.Close()
	if r.Inode().Btime != n.file.Btime {
		return errVersionsChanged()
	}
	at := p.versionSpot(n, n.saved)
	_, err = p.Versions.PutCopy(ctx, &paths.Location{Dir: at.Dir, Name: at.Name}, n.saved, r)
	if object.IsKind(err, object.KindQuota) {
		if copied, _ := p.Versions.FindCopy(ctx, n.location, r.Inode()); copied != nil {
			return errVersionsChanged() // the other has used the last of the quota
		}
	}
	return replanIfOvertaken(err)
}

// replanIfOvertaken asks for another attempt if a version's name is taken, or its file or directory is gone.
func replanIfOvertaken(err error) error {
	if object.IsKind(err, object.KindStale) || object.IsKind(err, object.KindExists) {
		return errVersionsChanged()
	}
	return err
}

// link makes files noncurrent versions in a partition. Unless quiet is set, there is only one.
func (p *Pipeline) link(ctx context.Context, id object.PartitionID, links []namespace.PutDentry, quiet bool) (err error) {
	mut := txn.Mutation{InVersions: true}
	if l := links[0]; !quiet {
		_, err = p.Dentries.Link(ctx, mut, l.Inode, l.Dir, l.Name, txn.Resolution{}, false)
		return err
	}
	tx := txn.Transaction{Decider: id, FinishLazily: true, Concurrent: true,
		Decide: func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{Links: &links} }}
	for _, l := range links {
		tx.Operations = append(tx.Operations, txn.Operation{Partition: l.Inode.Partition(),
			Do: namespace.Half{Raise: &namespace.Raise{Inode: l.Inode, Version: true, Quiet: true, Bucket: l.In}}})
	}
	_, err = p.Coord.Transact(ctx, mut, tx)
	return err
}

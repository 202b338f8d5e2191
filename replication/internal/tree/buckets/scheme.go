package buckets

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// How chunks are kept is a setting of a bucket, handed down by its directories
// (namespace/scheme.go). A scheme's width needs a layout in the control state: it is
// there before any bucket names the scheme, and whoever meets it waits for its map.

const (
	// schemeTries is how often a layout is planned anew when nodes changed meanwhile.
	schemeTries = 10
)

// provide makes the layout of a scheme, unless there is one. KindInvalid: the cluster
// cannot keep data so, and why.
func (svc *Service) provide(ctx context.Context, scheme object.Scheme) error {
	if err := scheme.Check(); err != nil {
		return err
	}
	if scheme == object.DefaultScheme {
		return nil
	}
	for attempt := 0; ; attempt++ {
		s, err := svc.Coord.Control(ctx)
		if err != nil {
			return err
		}
		if err := enoughNodes(s, scheme); err != nil {
			return err
		}
		if err := SpreadOut(s, scheme); err != nil {
			return err
		}
		if cluster.HasScheme(s, scheme) {
			return svc.Cluster.AwaitScheme(ctx, scheme)
		}
		all := svc.Peers.QueryMembers(ctx, s)
		c, err := control.NewWidth(s, scheme.Width(), cluster.DataShards(scheme), func(id control.NodeID) bool { return all[string(id)].NearFull })
		if err != nil {
			return err
		}
		r, err := svc.Coord.ProposeControl(ctx, c)
		if err != nil {
			return err
		}
		if err := r.Err(); !object.IsKind(err, object.KindConflict) || attempt == schemeTries {
			if err != nil {
				return err
			}
			return svc.Cluster.AwaitScheme(ctx, scheme)
		}
		if err := background.Backoff(ctx, attempt); err != nil {
			return err
		}
	}
}

// enoughNodes refuses what a cluster cannot keep on as many different nodes as it
// takes. Up to the default number of copies is always possible: those that have no
// node yet are made when nodes join.
func enoughNodes(s *control.State, scheme object.Scheme) error {
	nodes, need := 0, scheme.Width()
	for _, p := range s.Plannable() {
		if p.Weight > 0 {
			nodes++
		}
	}
	switch {
	case nodes >= need || scheme.Copies() && need <= object.DefaultScheme.Width():
		return nil
	case scheme.Copies():
		return object.Errorf(object.KindInvalid, "%d copies need %d nodes that take data, the cluster has %d: add nodes, or choose replicated:%d", need, need, nodes,
			max(nodes, object.DefaultScheme.Width()))
	case nodes < 3:
		return object.Errorf(object.KindInvalid, "%s needs %d nodes that take data, one for each shard, and the cluster has %d: add nodes, or choose copies (replicated:3)", scheme, need, nodes)
	}
	return object.Errorf(object.KindInvalid, "%s needs %d nodes that take data, one for each shard, and the cluster has %d: add nodes, choose copies (replicated:3), or fewer shards (rs:%d+1)",
		scheme, need, nodes, nodes-1)
}

// SpreadOut refuses shards in a layout that copies or other shards have used since
// there were fewer nodes, until its groups have got as many holders as there are shards.
func SpreadOut(s *control.State, scheme object.Scheme) error {
	l := s.Layout(scheme.Width())
	if scheme.Copies() || l == nil {
		return nil
	}
	short := 0
	for _, g := range l.Groups {
		if slices.Contains(g.Holders, placement.None) {
			short++
		}
	}
	if short == 0 {
		return nil
	}
	return object.Errorf(object.KindUnavailable, "data is still being moved to nodes that joined: %d of %d groups of chunks have not %d holders yet: try again when it is done, or choose copies",
		short, len(l.Groups), scheme.Width())
}

// SetScheme changes how a bucket's data is kept: what is written from now on at once,
// what is there in the background (see Rewriting). KindInvalid: the cluster has too few
// nodes for it. The same setting once more has everything looked at again.
func (svc *Service) SetScheme(ctx context.Context, mut coord.Mutation, bucket string, scheme object.Scheme) (types.Bucket, error) {
	b, err := svc.Paths.Bucket(ctx, bucket)
	if err == nil {
		err = svc.provide(ctx, scheme)
	}
	if err == nil {
		_, err = svc.Coord.Idempotent(ctx, mut, func(mut coord.Mutation) (*namespace.Result, error) {
			return svc.Coord.Commit(ctx, mut, b.Root.Partition(), &namespace.Command{Rewrite: &namespace.Rewrite{Dir: b.Root, Scheme: scheme, Bucket: b.Root}})
		})
	}
	if err != nil {
		return types.Bucket{}, object.WithOp(err, "set storage", bucket, "")
	}
	b.Scheme = scheme
	return b, nil
}

// Rewriting is how far a bucket's data is with following its setting.
type Rewriting struct {
	Scheme  object.Scheme // the setting
	Started time.Time
	Pass    int    // over the bucket's names; the last one finds nothing to change
	Seen    uint64 // names and directories that this pass has seen
	Walked  bool   // the passes are over
	Left    uint64 // then: about the files of the cluster that are still to be rewritten
}

// Rewriting tells how far the rewriting of a bucket's data is; nil: it has ended.
func (svc *Service) Rewriting(ctx context.Context, b types.Bucket) (*Rewriting, error) {
	var r *namespace.Rewrite
	err := svc.Coord.InView(ctx, b.Root.Partition(), func(v *namespace.View) (err error) {
		r, err = v.Rewrite(b.Root)
		return err
	})
	if err != nil || r == nil {
		return nil, err
	}
	p := r.Progress
	return &Rewriting{Scheme: r.Scheme, Started: time.Unix(0, r.Started), Pass: p.Pass, Seen: p.Seen, Walked: p.Walked, Left: p.Left}, nil
}

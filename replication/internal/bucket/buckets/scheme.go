package buckets

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A bucket's scheme is inherited through its directories (namespace/scheme.go). Each scheme width
// needs a chunk placement in the control state. The placement is created before any bucket uses the
// scheme, and a node that meets the scheme waits until its map has it.

const (
	// maxPlanRetries bounds the replanning of a placement after membership changes.
	maxPlanRetries = 10
)

// EnsurePlacement creates the chunk placement for a scheme if there is none. It returns KindInvalid
// if the cluster cannot support the scheme.
func (svc *Service) EnsurePlacement(ctx context.Context, scheme object.Scheme) error {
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
		if err := checkNodeCount(s, scheme); err != nil {
			return err
		}
		if err := CheckPlacementComplete(s, scheme); err != nil {
			return err
		}
		if member.HasScheme(s, scheme) {
			return svc.Cluster.AwaitScheme(ctx, scheme)
		}
		all := svc.Peers.QueryMembers(ctx, s)
		c, err := control.NewWidth(s, scheme.Width(), member.DataShards(scheme),
			func(id control.NodeID) bool { return all[string(id)].NearFull })
		if err != nil {
			return err
		}
		r, err := svc.Coord.ProposeControl(ctx, c)
		if err != nil {
			return err
		}
		if err := r.Err(); !object.IsKind(err, object.KindConflict) || attempt == maxPlanRetries {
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

// placeNewBucket returns the scheme of a new bucket, and ensures its placement.
func (svc *Service) placeNewBucket(ctx context.Context, o types.BucketOptions) (object.Scheme, error) {
	if o.HasScheme || o.Scheme != object.DefaultScheme {
		return o.Scheme, svc.EnsurePlacement(ctx, o.Scheme)
	}
	s, err := svc.Coord.Control(ctx)
	if err != nil {
		return 0, err
	}
	scheme := s.Settings.Scheme
	// The creator did not choose the scheme, and through S3 cannot choose another. So a node that is
	// gone does not stop it, as it does not stop the writers of the other buckets.
	if scheme != object.DefaultScheme && member.HasScheme(s, scheme) && s.Staying() >= scheme.Width() {
		return scheme, svc.Cluster.AwaitScheme(ctx, scheme)
	}
	err = svc.EnsurePlacement(ctx, scheme)
	if object.IsKind(err, object.KindInvalid) {
		err = object.Errorf(object.KindInvalid, "new buckets get the scheme that 'bucketdb cluster settings' shows: %w", err)
	}
	return scheme, err
}

// CheckScheme returns why EnsurePlacement would refuse a scheme.
func (svc *Service) CheckScheme(ctx context.Context, scheme object.Scheme) error {
	if err := scheme.Check(); err != nil || scheme == object.DefaultScheme {
		return err
	}
	s, err := svc.Coord.Control(ctx)
	if err != nil {
		return err
	}
	return cmp.Or(checkNodeCount(s, scheme), CheckPlacementComplete(s, scheme))
}

// checkNodeCount rejects a scheme that needs more nodes than the cluster has. Up to the default
// number of copies is always allowed: missing copies are made when nodes join.
func checkNodeCount(s *control.State, scheme object.Scheme) error {
	nodes, joining, need := 0, 0, scheme.Width()
	for _, p := range s.Plannable() {
		if p.Weight > 0 {
			nodes++
		}
	}
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.State() == control.NodeJoining && n.Weight > 0 {
			joining++
		}
	}
	switch {
	case nodes >= need || scheme.Copies() && need <= object.DefaultScheme.Width():
		return nil
	case nodes+joining >= need:
		return object.Errorf(object.KindInvalid,
			"%s needs %d nodes that take data, and the cluster has %d: try again when 'bucketdb cluster nodes' shows none as joining",
			scheme, need, nodes)
	case scheme.Copies():
		return object.Errorf(object.KindInvalid,
			"%d copies need %d nodes that take data, the cluster has %d: add nodes, or choose replicated:%d", need, need, nodes,
			max(nodes, object.DefaultScheme.Width()))
	case nodes < 3:
		return object.Errorf(object.KindInvalid,
			"%s needs %d nodes that take data, one for each shard, and the cluster has %d: add nodes, or choose copies (replicated:3)",
			scheme, need, nodes)
	}
	return object.Errorf(object.KindInvalid,
		"%s needs %d nodes that take data, one for each shard, and the cluster has %d: "+
			"add nodes, choose copies (replicated:3), or fewer shards (rs:%d+1)",
		scheme, need, nodes, nodes-1)
}

// CheckPlacementComplete rejects an erasure-coded scheme while its placement, created when the cluster was
// smaller, still has groups with fewer replica nodes than shards.
func CheckPlacementComplete(s *control.State, scheme object.Scheme) error {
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
	return object.Errorf(object.KindUnavailable,
		"data is still being moved to nodes that joined: %d of %d chunk groups have fewer than %d nodes: "+
			"try again when it is done, or choose copies",
		short, len(l.Groups), scheme.Width())
}

// SetScheme changes a bucket's scheme. New writes use it at once, and existing data is re-encoded
// in the background (see Rewriting). Setting the same scheme again rescans the bucket. It returns
// KindInvalid if the cluster has too few nodes.
func (svc *Service) SetScheme(ctx context.Context, mut txn.Mutation, bucket string, scheme object.Scheme) (types.Bucket, error) {
	b, err := svc.Paths.Bucket(ctx, bucket)
	if err == nil {
		err = svc.EnsurePlacement(ctx, scheme)
	}
	if err == nil {
		_, err = svc.Coord.Idempotent(ctx, mut, func(mut txn.Mutation) (*namespace.Result, error) {
			return svc.Coord.Commit(ctx, mut, b.Root.Partition(),
				&namespace.Command{Rewrite: &namespace.Rewrite{Dir: b.Root, Scheme: scheme, Bucket: b.Root}})
		})
	}
	if err != nil {
		return types.Bucket{}, object.WithOp(err, "set storage", bucket, "")
	}
	b.Scheme = scheme
	return b, nil
}

// Rewriting is the progress of re-encoding a bucket's data.
type Rewriting struct {
	Scheme  object.Scheme // the target
	Started time.Time
	Pass    int    // the current pass; the last one finds nothing to change
	Seen    uint64 // names and directories visited in this pass
	Walked  bool   // all passes have finished
	Left    uint64 // once Walked, an estimate of the cluster's files awaiting re-encoding
}

// Rewriting returns the progress of re-encoding a bucket, or nil if none is running.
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
	return &Rewriting{Scheme: r.Scheme, Started: time.Unix(0, r.Started), Pass: p.Pass, Seen: p.Seen,
		Walked: p.Walked, Left: p.Left}, nil
}

package quota

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// pollTimeout bounds the wait for a node's report. A node that misses it is still polled, but
	// not waited for until it responds again.
	pollTimeout = 3 * time.Second
	// diskTimeout is how long the polled node waits for its disks.
	diskTimeout = 500 * time.Millisecond
	// maxEstimateAge is the age at which a report is too old even for an estimate.
	maxEstimateAge = 10 * time.Second
	// lowSpace is the free space below which writers are warned.
	lowSpace = 4 << 30
)

// capacity returns how much data of a scheme the cluster's disks can store, and how many bytes are
// reserved on them. since is as for remoteSpace.
func (enf *Enforcer) capacity(
	ctx context.Context, scheme object.Scheme, since time.Time,
) (u types.Usage, reserved reservedBytes, err error) {
	others := enf.remoteSpace(ctx, since)
	own, err := enf.localSpace(ctx)
	reserved = sumReserved(own.Reserved, others)
	all := map[control.NodeID]spaceReport{control.NodeID(enf.Cluster.NodeID): own}
	maps.Copy(all, others)
	var active, draining []types.Usage
	s := enf.Cluster.State()
	for id, report := range all {
		switch {
		case report.Disks.TotalBytes == 0:
		case s != nil && !takesChunks(s.Node(id)):
			draining = append(draining, report.Disks)
		default:
			active = append(active, report.Disks)
		}
	}
	if len(active) < scheme.Width() { // no other node can replace them
		active = append(active, draining...)
	}
	if len(active) == 0 {
		return u, reservedBytes{}, err
	}
	usable := func(scheme object.Scheme, part func(types.Usage) uint64) uint64 {
		free := make([]uint64, len(active))
		for i, u := range active {
			free[i] = part(u)
		}
		return usableCapacity(free, copies.SchemeOf(scheme))
	}
	return types.Usage{
		TotalBytes:  usable(scheme, func(u types.Usage) uint64 { return u.TotalBytes }),
		FreeBytes:   usable(scheme, func(u types.Usage) uint64 { return u.FreeBytes }),
		TotalInodes: usable(object.DefaultScheme, func(u types.Usage) uint64 { return u.TotalInodes }),
		FreeInodes:  usable(object.DefaultScheme, func(u types.Usage) uint64 { return u.FreeInodes }),
	}, reserved, nil
}

func takesChunks(node *control.Node) bool {
	return node != nil && !node.Draining && !node.Gone && node.Weight > 0
}

// usableCapacity returns how much data of a scheme fits on nodes with the given free space; there
// must be at least one. Each copy or shard needs its own node, so the limit is the highest level S
// to which Width nodes can be filled in parallel: Σ min(free, S) ≥ Width·S (McNaughton's bound for
// preemptive scheduling, 1959). It is higher if a quorum has more, since writes proceed without
// full nodes.
func usableCapacity(free []uint64, scheme copies.Scheme) uint64 {
	slices.SortFunc(free, func(a, b uint64) int { return cmp.Compare(b, a) })
	width := min(scheme.Width(), len(free))
	var rest uint64
	for _, r := range free {
		rest += r
	}
	level := rest / uint64(width)
	for i := 0; free[i] > level; i++ { // node i stores a piece of every chunk and has space to spare
		rest -= free[i]
		level = rest / uint64(width-i-1)
	}
	return max(level, free[min(scheme.Quorum(width), width)-1]) * uint64(scheme.Data)
}

// schemeAt returns the scheme of data written to or under an inode, or the default where the scheme
// does not affect capacity.
func (enf *Enforcer) schemeAt(ctx context.Context, id object.InodeID) (object.Scheme, error) {
	if s := enf.Cluster.State(); id == 0 || s == nil || len(s.Nodes) == 1 {
		return object.DefaultScheme, nil
	}
	ino, err := enf.Coord.GetAttr(ctx, id)
	if err != nil {
		return object.DefaultScheme, types.IgnoreStale(err)
	}
	return ino.Scheme, nil
}

// UsageAt returns the cluster's capacity, in bytes of files, for an inode's scheme and limited by
// its bucket's quota. Inode 0 selects the default scheme and no quota. An unresponsive node counts
// with its last report.
func (enf *Enforcer) UsageAt(ctx context.Context, ino object.InodeID) (types.Usage, error) {
	disks, quota, err := enf.capacitiesAt(ctx, ino)
	u := disks
	if quota.TotalBytes > 0 {
		u.TotalBytes, u.FreeBytes = min(u.TotalBytes, quota.TotalBytes), min(u.FreeBytes, quota.FreeBytes)
	}
	if quota.TotalInodes > 0 {
		u.TotalInodes, u.FreeInodes = min(u.TotalInodes, quota.TotalInodes), min(u.FreeInodes, quota.FreeInodes)
	}
	u.Quota = u.FreeBytes < disks.FreeBytes || u.FreeInodes < disks.FreeInodes
	return u, err
}

// capacitiesAt returns the capacity of the disks for an inode's scheme, and that of its bucket's quota. A
// total of the latter is 0 if the quota has no such limit.
func (enf *Enforcer) capacitiesAt(ctx context.Context, ino object.InodeID) (disks, quota types.Usage, err error) {
	now := time.Now()
	scheme, err := enf.schemeAt(ctx, ino)
	if err != nil {
		return disks, quota, err
	}
	if disks, _, err = enf.capacity(ctx, scheme, now); err != nil {
		return disks, quota, err
	}
	q, ok, err := enf.QuotaAt(ctx, ino)
	if err != nil || !ok {
		return disks, quota, err
	}
	left, err := enf.remaining(ctx, q, now)
	return disks, types.Usage{TotalBytes: uint64(q.Bytes), FreeBytes: uint64(left.Bytes), TotalInodes: uint64(q.Inodes), FreeInodes: uint64(left.Inodes)}, err
}

// FreeDisks estimates how many more bytes of a scheme fit on the disks, up to lowSpace, and reports
// whether that is low. A client that buffers writes should then request a reservation.
func (enf *Enforcer) FreeDisks(ctx context.Context, scheme object.Scheme) (left int64, low bool) {
	left = lowSpace
	if u, _, err := enf.capacity(ctx, scheme, time.Time{}); err == nil {
		left = int64(min(u.FreeBytes, lowSpace))
	}
	return left, left < lowSpace
}

// FreeQuota is like FreeDisks, but for the quota of the bucket with the given root.
func (enf *Enforcer) FreeQuota(ctx context.Context, bucket object.InodeID) (left int64, low bool) {
	if s := enf.Cluster.State(); s != nil && len(s.Quotas) > 0 {
		if q, ok := s.Quota(bucket); ok && q.Bytes > 0 {
			u, err := enf.remaining(ctx, q, recently())
			return u.Bytes, err == nil && u.Bytes < lowSpace
		}
	}
	return 0, false
}

// CheckDisks returns KindNoSpace if the disks cannot take so many more bytes of a scheme.
func (enf *Enforcer) CheckDisks(ctx context.Context, scheme object.Scheme, bytes int64) error {
	u, _, err := enf.capacity(ctx, scheme, time.Now())
	if err == nil && u.TotalBytes > 0 && uint64(bytes) > u.FreeBytes {
		return object.Errorf(object.KindNoSpace, "the disks have no space for %d more bytes", bytes)
	}
	return err
}

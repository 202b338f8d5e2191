package coord

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// RequireProtocol raises the protocol floor to version, which binds current and future members. It
// fails with KindVersion if a member does not support that version.
func (co *Coordinator) RequireProtocol(ctx context.Context, version uint64) error {
	switch s := co.Cluster.State(); {
	case s != nil && s.Floor.Version >= version:
		return nil
	case s != nil && !s.AllSpeak(version):
		return object.Errorf(object.KindVersion, "a node does not support protocol version %d: upgrade all nodes first", version)
	}
	if err := co.Administer(ctx, Mutation{}, "require version",
		&control.Command{RaiseFloor: &control.Floor{Version: version}}); err != nil {
		return err
	}
	// Adopting the state also raises the directory format.
	return co.Cluster.AwaitState(ctx, func(s *control.State) bool { return s.Floor.Version >= version })
}

const (
	// raiseTimeout bounds how long a write waits for the protocol floor to rise. After a failure,
	// writes use the older protocol for raiseBackoff.
	raiseTimeout = 10 * time.Second
	raiseBackoff = time.Minute
)

// floorRaiser lets one write at a time raise the protocol floor.
type floorRaiser struct {
	mu     wait.Mutex // guards failed; held during an attempt
	failed time.Time
}

// Upgraded reports whether the cluster uses version 8 of the protocol. It first raises the floor
// as far as all members allow, after which no older node can join or return.
func (co *Coordinator) Upgraded(ctx context.Context) bool {
	floor := nextFloor(co.Cluster.State())
	if floor == 0 {
		return co.Cluster.Unified()
	}
	if co.Cluster.Unified() { // no write needs a later version, so none waits for it
		if co.floor.mu.TryLock() {
			co.Background.Go(func() { co.raiseFloorAndUnlock(co.Background.Context(), floor) })
		}
		return true
	}
	co.floor.mu.Lock()
	co.raiseFloorAndUnlock(ctx, floor)
	return co.Cluster.Unified()
}

// raiseFloorAndUnlock makes one attempt, unless another failed a moment ago, and releases floor.mu.
func (co *Coordinator) raiseFloorAndUnlock(ctx context.Context, floor uint64) {
	defer co.floor.mu.Unlock()
	if time.Since(co.floor.failed) < raiseBackoff {
		return
	}
	own, cancel := context.WithTimeout(co.Background.Context(), raiseTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	if err := co.RequireProtocol(own, floor); err != nil && ctx.Err() == nil {
		co.floor.failed = time.Now()
		co.Background.LogFailure("raising the protocol version", err)
	}
}

// nextFloor returns the highest version above the floor that all members support, or 0.
func nextFloor(s *control.State) uint64 {
	for _, version := range [...]uint64{control.MirrorProtocol, namespace.FragmentProtocol, control.SignInProtocol, control.GrowthProtocol,
		namespace.ScaleProtocol, types.PackProtocol,
		namespace.TreeProtocol, namespace.WhiteoutProtocol,
		namespace.TenantProtocol, namespace.ConditionProtocol,
		types.PageProtocol, namespace.SnapshotProtocol, namespace.DelegationProtocol, cluster.LeaseProtocol, namespace.UnifiedProtocol} {
		if s != nil && s.Floor.Version < version && s.AllSpeak(version) {
			return version
		}
	}
	return 0
}

// setProtocol chooses the rules by which a command is applied. Only a client's change raises the
// floor, so a cluster that was upgraded but not written to can still be downgraded.
func (co *Coordinator) setProtocol(ctx context.Context, c *namespace.Command) {
	changes := c.Put != nil || c.Splice != nil || c.SetAttr != nil || c.Move != nil || c.Publish != nil || c.Tmpfile != nil ||
		c.Prepare != nil || c.Batch != nil
	if changes && co.Upgraded(ctx) || co.Cluster.Unified() {
		c.Protocol = namespace.UnifiedProtocol
	}
	if co.Cluster.HasFloor(namespace.DelegationProtocol) {
		c.Protocol = namespace.DelegationProtocol
	}
	if co.Cluster.HasFloor(control.MirrorProtocol) {
		c.Protocol = control.MirrorProtocol
	}
}

package txn

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Require returns once the cluster uses a feature, and otherwise fails with KindVersion. It raises
// the protocol floor for a feature up to formats.AutomaticProtocol. A later one needs a finished
// upgrade.
func (co *Coordinator) Require(ctx context.Context, f formats.Feature) error {
	if co.Cluster.Uses(f) {
		return nil
	}
	if f.In(formats.AutomaticProtocol) {
		return co.RaiseFloor(ctx, f.Protocol())
	}
	s, err := co.Control(ctx) // another node may just have finished the upgrade
	if err != nil {
		return err
	}
	if !s.Floor.Has(f) {
		return object.Errorf(object.KindVersion, "this needs the formats of release %s (%s), but the cluster's upgrade is not "+
			"finished: run 'bucketdb cluster upgrade finish', after which no node can return to %s", f.Release(), f, formats.PreviousRelease)
	}
	return co.Cluster.AwaitState(ctx, func(s *control.State) bool { return s.Floor.Has(f) })
}

// RaiseFloor raises the protocol floor to version, which binds current and future members. It fails
// with KindVersion if a member does not support that version. Only package upgrade may go beyond
// formats.AutomaticProtocol.
func (co *Coordinator) RaiseFloor(ctx context.Context, version uint64) error {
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

// Unified reports whether the cluster uses formats.UnifiedRules. It first raises the floor as far
// as it may rise by itself.
func (co *Coordinator) Unified(ctx context.Context) bool {
	floor := nextFloor(co.Cluster.State())
	if floor == 0 {
		return co.Cluster.Uses(formats.UnifiedRules)
	}
	if co.Cluster.Uses(formats.UnifiedRules) { // no write needs a later version, so none waits for it
		if co.floor.mu.TryLock() {
			co.Background.Go(func() { co.raiseFloorAndUnlock(co.Background.Context(), floor) })
		}
		return true
	}
	co.floor.mu.Lock()
	co.raiseFloorAndUnlock(ctx, floor)
	return co.Cluster.Uses(formats.UnifiedRules)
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
	if err := co.RaiseFloor(own, floor); err != nil && ctx.Err() == nil {
		co.floor.failed = time.Now()
		co.Background.LogFailure("raising the protocol version", err)
	}
}

// nextFloor returns the highest version above the floor that all members support, or 0. It stops at
// formats.AutomaticProtocol, so that nodes can return to the release that they came from.
func nextFloor(s *control.State) uint64 {
	for version := uint64(formats.AutomaticProtocol); s != nil && version > s.Floor.Version && formats.UnifiedRules.In(version); version-- {
		if s.AllSpeak(version) {
			return version
		}
	}
	return 0
}

// ruleChanges are the features that changed how entries are applied, newest first.
var ruleChanges = [...]formats.Feature{formats.Rules25, formats.Rules24, formats.Revisions, formats.Mirrors, formats.Delegations, formats.UnifiedRules}

// setProtocol chooses the rules by which a command is applied. Only a client's change raises the
// floor, so a cluster that was not written to can still return to the build that it came from.
func (co *Coordinator) setProtocol(ctx context.Context, c *namespace.Command) {
	if c.RaisesFloor() {
		co.Unified(ctx)
	}
	c.QueuesPlaintext = co.Cluster.Uses(formats.EncryptionQueue) && co.Cluster.State().Encrypts(0)
	for _, f := range ruleChanges {
		if co.Cluster.Uses(f) {
			c.Protocol = f.Protocol()
			return
		}
	}
}

// setTime dates a command. While the date is in doubt, stamps need the latest that it can be, and object
// locks the earliest.
func (co *Coordinator) setTime(c *namespace.Command) {
	date := co.Cluster.Clock.Read()
	c.Now, c.Doubt = date.Latest.UnixNano(), 0
	if date.Doubt != "" && formats.Rules24.In(c.Protocol) { // the intent of an upgrade is also proposed under an older floor
		c.Doubt = int64(date.Latest.Sub(date.Earliest))
	}
}

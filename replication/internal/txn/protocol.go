package txn

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Require returns once the cluster uses a feature, and fails with KindVersion if that needs an upgrade
// to be finished.
func (co *Coordinator) Require(ctx context.Context, f formats.Feature) error {
	if co.Cluster.Uses(f) {
		return nil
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
// with KindVersion if a member does not support that version. Only package upgrade may call it.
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

// ruleChanges are the features that changed how entries are applied, newest first.
var ruleChanges = [...]formats.Feature{formats.Rules25, formats.Rules24, formats.Revisions, formats.Mirrors, formats.Delegations, formats.UnifiedRules}

// setProtocol chooses the rules by which a command is applied. Below formats.Baseline it refuses all but
// those that administer the cluster, which are the same in every release.
func (co *Coordinator) setProtocol(ctx context.Context, c *namespace.Command) error {
	if !c.IsAdministrative() {
		if err := co.Require(ctx, formats.Baseline); err != nil {
			return err
		}
	}
	c.QueuesPlaintext = co.Cluster.Uses(formats.Baseline) && co.Cluster.State().Encrypts(0)
	if i := slices.IndexFunc(ruleChanges[:], co.Cluster.Uses); i >= 0 {
		c.Protocol = ruleChanges[i].Protocol()
	}
	c.Mount = mountOf(ctx)
	if !formats.Rules25.In(c.Protocol) {
		c.Mount, c.Flush = 0, nil
	}
	return nil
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

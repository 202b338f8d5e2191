package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/access"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/upgrade"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// openCluster opens this store's replicas and registers the process with its cluster, which it
// founds or joins at the first start. That must precede the first request: the cluster drops
// whatever belongs to no registered incarnation.
func (n *Node) openCluster(ctx context.Context) (err error) {
	listener, err := n.bind(ctx)
	if err != nil {
		return err
	}
	if listener != nil {
		defer func() {
			if err != nil {
				_ = listener.Close() // harmless if the transport closes it too
			}
		}()
	}
	if err := n.openTransport(); err != nil {
		return err
	}
	if err := n.openSteward(); err != nil {
		return err
	}
	if err := n.seedControlGroup(); err != nil {
		return err
	}
	return n.host.Start(ctx, func(ctx context.Context) error {
		n.background.Go(n.followState)
		n.background.Go(n.watchLog)
		n.background.Go(n.healer.Run)
		if !n.cluster.Standalone {
			n.background.Go(n.followPeersState)
		}
		return n.foundOrJoin(ctx, listener)
	})
}

// openTransport prepares the connections to other nodes, and the routing to leaders.
func (n *Node) openTransport() (err error) {
	n.book = steward.NewBook()
	n.cluster.Net, err = transport.Open(transport.Options{
		Node: n.cfg.NodeID, Advertise: n.peerAddress, Release: formats.ReleaseOf(n.cfg.versions[1]), Versions: n.cfg.versions,
		Secrets: n.secrets.Current, Resolve: n.book.Resolve, Greeted: n.book.Greeted, Takes: n.admission.AcceptAppend,
		Methods: member.MethodNames, Logger: n.log, Env: n.cfg.Env, Span: n.cluster.Clock.Span,
	})
	if err != nil {
		return err
	}
	if n.dir.IsOutdated() {
		n.setOutdated(true)
	}
	n.cluster.Net.HandleHTTP(n.copies.Handler())
	n.pins.Serve(n.cluster.Net)
	n.handleCalls()
	n.coord.Access, err = access.New(access.Config{
		Self: n.cfg.NodeID, Transport: n.cluster.Net, Check: n.admission.AdmitProposal,
		Gate: n.delegations.Gate, Leases: n.usesLeases, Logger: n.log,
	})
	return err
}

// openSteward prepares the reconciler, which moves replicas and chunks to where the plan has them.
func (n *Node) openSteward() error {
	self, err := n.joinRequest()
	if err != nil {
		return err
	}
	floor := n.dir.SealedFor() // of a new store; one that only restores its records keeps its floor
	n.steward, err = steward.Open(steward.Config{
		Self: self, Floor: floor, Secrets: n.secrets.Current, Dir: n.cfg.MetadataPath, FS: n.cfg.FS, Seeds: n.cfg.Join,
		ReplicaDir: n.dir.ReplicaPath(), Dropped: n.gc.NoteDrop, Rejoining: n.dir.Rejoining,
		Host: n.host, Transport: n.cluster.Net, Book: n.book,
		Propose: n.coord.ProposeControl, State: n.coord.ControlState,
		Adopted: n.repair.AdoptedEpoch, Copy: n.repair.CopyGroups, Verified: n.repair.VerifiedGroups,
		Full:     func(id control.NodeID) bool { return n.peers.IsFull(string(id)) },
		Rank:     func(id control.NodeID) uint8 { return uint8(n.faults.Rank(string(id))) },
		NearFull: n.disks.NearlyFull.Load, NearlyEmpty: n.nearlyEmpty, Inherit: n.growth.Inherit,
		Space: func() (uint8, bool) { // deleted chunks may take space until their packs are rewritten
			return n.disks.FreePercent(), n.repair.Steady() && n.gc.Steady() && n.jobs.CheckResumed(jobs.Packs) == nil
		},
		Waiting: n.reportWaiting, Disowned: n.dir.AdviseReplace, Logger: n.log,
	})
	if object.IsKind(err, object.KindInvalid) || object.IsKind(err, object.KindCorrupt) {
		return n.dir.AdviseReplace(err)
	}
	return err
}

// A cluster is nearly empty while its data partitions have applied fewer than nearlyEmptyEntries
// together, not counting the entriesToForm that elections and membership changes take in each.
const (
	nearlyEmptyEntries = 1024
	entriesToForm      = 16
)

// nearlyEmpty is steward.Config.NearlyEmpty. It is false unless every partition has a local
// replica.
func (n *Node) nearlyEmpty() bool {
	applied := uint64(0)
	for _, p := range n.coord.Partitions()[txn.FirstData:] {
		r := p.Local()
		if r == nil {
			return false
		}
		applied += max(r.Machine.Applied(), entriesToForm) - entriesToForm
	}
	return applied < nearlyEmptyEntries
}

// foundOrJoin founds or joins a cluster if the store has none, and waits until the node can serve.
func (n *Node) foundOrJoin(ctx context.Context, listener net.Listener) error {
	if listener != nil {
		if err := n.cluster.Net.Serve(listener); err != nil {
			return err
		}
	}
	n.background.Go(n.faults.Run) // registering needs a control leader that works
	switch {
	case n.steward.Joined():
		if err := n.checkRecords(); err != nil {
			return err
		}
	case len(n.cfg.Join) > 0:
		if err := n.steward.Join(ctx, n.cfg.Join); err != nil {
			return err
		}
		if err := n.seedControlGroup(); err != nil {
			return err
		}
	default:
		id, err := object.ParseUploadID(n.dir.Identity.Cluster)
		if err != nil {
			return n.dir.ErrBadIdentity()
		}
		settings := control.DefaultSettings()
		if n.cfg.ReplicationFactor != 0 {
			settings.RF = n.cfg.ReplicationFactor
		}
		if err := n.steward.Bootstrap(ctx, control.Bootstrap{Cluster: control.ClusterID(id), Partitions: n.dir.Identity.Partitions, Groups: n.cfg.Env.ChunkGroups, Settings: settings}); err != nil {
			return err
		}
	}
	n.reportWaiting("the node is opening its replicas and registering with the cluster", nil)
	if err := n.steward.Start(ctx); err != nil {
		return err
	}
	if err := n.awaitState(ctx); err != nil {
		return err
	}
	return n.awaitNewestState(ctx)
}

// awaitNewestState waits until the node has adopted a state that was the newest at some time after
// its start. An epoch that the node reported as adopted thus stays adopted across a crash, even if
// its local control state went back: that epoch was committed, so the linearizable read includes
// it.
func (n *Node) awaitNewestState(ctx context.Context) error {
	for round := 0; ; round++ {
		s, err := n.coord.Control(ctx)
		if err == nil {
			n.adoptIfSuperseded(s)
			err = n.cluster.AwaitEpoch(ctx, s.Epoch)
		}
		if err == nil {
			n.repair.BeginServing()
			n.steward.Wake()
			return nil
		}
		if types.IsTransient(err) {
			n.reportWaiting(waitsForMajority, err)
		}
		if why := background.Backoff(ctx, round); why != nil || !types.IsTransient(err) {
			return err
		}
	}
}

// checkRecords fails for the only node of a cluster if its replica records are missing. It would
// otherwise wait forever for other nodes to tell it which replicas it has.
func (n *Node) checkRecords() error {
	if !n.cluster.Alone() {
		return nil
	}
	_, err := n.cfg.FS.Stat(datadir.OpRead, filepath.Join(n.cfg.MetadataPath, steward.RecordsName))
	if errors.Is(err, fs.ErrNotExist) {
		return object.Errorf(object.KindCorrupt, "%s has lost its file %s: restore it from a backup, or remove %s too and start again, "+
			"which loses nothing because the cluster has no other node",
			n.cfg.MetadataPath, steward.RecordsName, steward.IdentityName)
	}
	return err
}

// awaitState waits until the node has the cluster map, and until the partitions whose only replica
// is local are ready.
func (n *Node) awaitState(ctx context.Context) error {
	tick := time.NewTicker(member.MapPoll)
	defer tick.Stop()
	for n.adoptState(); n.cluster.State() == nil; n.adoptState() {
		n.reportWaiting("the node has not received the cluster map yet: check that the other nodes are running and can reach it at "+n.peerAddress, nil)
		select {
		case <-ctx.Done():
			return object.Errorf(object.KindUnavailable, "this node has not received the cluster map yet: "+
				"check that the other nodes are running and can reach it at %s: %w", n.peerAddress, ctx.Err())
		case <-tick.C:
		}
	}
	for _, p := range n.coord.Partitions() {
		r := p.Local()
		if r == nil || len(r.Group.Members()) != 1 { // a joining replica has no members yet
			continue
		}
		n.reportWaiting(fmt.Sprintf("partition %d is replaying its log", p.ID), nil)
		err := r.Group.WaitReady(ctx)
		if errors.Is(err, meta.ErrDamaged) && p.ID != object.Control {
			continue // the others can still be copied out
		}
		if err != nil && p.Local() == r { // unless it was dropped meanwhile
			return object.Errorf(object.KindUnavailable, "partition %d did not become ready: %w", p.ID, err)
		}
	}
	return nil
}

// leaveCluster closes what openCluster opened.
func (n *Node) leaveCluster() error {
	var errs []error
	if n.steward != nil { // first, because it uses Access until its replicas are closed
		errs = append(errs, n.steward.Close())
	}
	if n.coord.Access != nil {
		n.coord.Access.Close()
	}
	if n.cluster.Net != nil {
		errs = append(errs, n.cluster.Net.Close())
	}
	return errors.Join(errs...)
}

// joinRequest describes this process to the control group.
func (n *Node) joinRequest() (control.Join, error) {
	store, err := object.ParseUploadID(n.dir.Identity.Store)
	if err != nil {
		return control.Join{}, n.dir.ErrBadIdentity()
	}
	return control.Join{Node: control.NodeID(n.cfg.NodeID), Store: control.StoreID(store), Incarnation: control.Incarnation(n.cluster.Incarnation),
		API: n.apiAddress(), Peer: n.peerAddress, Zone: n.cfg.Zone, Weight: cmp.Or(n.cfg.Weight, defaultWeight), Versions: n.recordedVersions()}, nil
}

// seedControlGroup gives the router the nodes that may have the control group, as stored at the
// last start or received on joining. They serve until the first map arrives.
func (n *Node) seedControlGroup() error {
	id, err := steward.LoadIdentity(n.cfg.FS, n.cfg.MetadataPath)
	if err != nil || id == nil {
		return err
	}
	var others []access.Place
	for node := range id.Peers {
		if string(node) != n.cfg.NodeID {
			others = append(others, access.Place{Node: string(node), Replica: string(node)})
		}
	}
	if len(others) > 0 {
		n.cluster.SetAlone(false)
		n.coord.Access.Update(0, map[object.PartitionID][]access.Place{object.Control: others})
	}
	return nil
}

// oldestRecord is a protocol version that every node record ever written includes.
const oldestRecord = 1

// recordedVersions returns the protocol versions for this node's record in the map. A new record
// must share a version with the existing ones, which may all be old if the whole cluster was
// stopped and upgraded; so the range reaches back to oldestRecord. That admits no old node, because
// connections negotiate the versions that the nodes really speak.
func (n *Node) recordedVersions() control.Versions {
	v := control.Versions{Min: n.cfg.versions[0], Max: n.cfg.versions[1]}
	if v.Min <= transport.MinVersion {
		v.Min = oldestRecord
	}
	return v
}

// initControl creates the root directory, unless it exists. It waits out elections and overload, and
// returns the index of its entry.
func (n *Node) initControl(ctx context.Context) (index uint64, _ error) {
	for round := 0; ; round++ {
		r, err := n.coord.Apply(ctx, object.Control, &namespace.Command{Init: &namespace.Init{}})
		if err == nil {
			return r.Index, nil
		}
		if n.cluster.Alone() || !types.IsTransient(err) { // a single node has no peer to wait for
			return 0, err
		}
		n.reportWaiting(waitsForMajority, err)
		if background.Backoff(ctx, round) != nil || n.wal.Err() != nil {
			return 0, err
		}
	}
}

// awaitDirectories keeps the node from serving while a recovery may have left a directory two names.
func (n *Node) awaitDirectories(ctx context.Context, controlIndex uint64) error {
	const what = "the recovered cluster is checking its directories, which needs every surviving node"
	err := n.recount.AwaitDirectories(ctx, controlIndex, func(err error) { n.reportWaiting(what, err) })
	if err != nil {
		return object.Errorf(object.KindUnavailable, "%s: %w", what, err)
	}
	return nil
}

// reportWaiting passes the reason for a slow start to Config.Waiting.
func (n *Node) reportWaiting(what string, err error) {
	if n.cfg.Waiting == nil {
		return
	}
	if err != nil {
		what += " (" + err.Error() + ")"
	}
	if n.outdated.Load() {
		what = upgrade.Unfinished + ": " + upgrade.WaysOn + ". For now, " + what
	}
	n.cfg.Waiting(what)
}

// waitsForMajority is the only reason why the control group stays silent for long.
const waitsForMajority = "the node is waiting for a majority of the cluster's voters, which reads and writes need: " +
	"check that the other nodes are running and can reach this one"

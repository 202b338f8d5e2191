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

	"github.com/skshohagmiah/bucketdb/replication/access"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/datadir"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/pins"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// chunkGroups is the number of chunk groups of a cluster, for ever: the grain in
	// which chunks move between nodes.
	chunkGroups = 1024
	// defaultWeight leaves room for nodes that take less than others.
	defaultWeight = 100
)

// openCluster opens the replicas of this store and makes it known to its cluster;
// the first time it founds one, or joins one. It comes before the first request:
// what belongs to no incarnation on record is given up.
func (n *Node) openCluster(ctx context.Context) (err error) {
	listener, err := n.bind(ctx)
	if err != nil {
		return err
	}
	if listener != nil {
		defer func() {
			if err != nil {
				_ = listener.Close() // twice where the transport has it already
			}
		}()
	}
	self, err := n.joinRequest()
	if err != nil {
		return err
	}
	n.book = steward.NewBook()
	if n.cluster.Net, err = transport.Open(transport.Options{Node: n.cfg.NodeID, Advertise: n.peerAddress, Release: version(), Versions: n.cfg.versions, Secrets: n.secrets.Current,
		Resolve: n.book.Resolve, Takes: n.admission.AcceptAppend, Methods: cluster.MethodNames, Logger: n.log}); err != nil {
		return err
	}
	n.cluster.Net.HandleHTTP(n.copies.Handler())
	n.pins.Serve(n.cluster.Net)
	n.handleCalls()
	if n.coord.Access, err = access.New(access.Config{Self: n.cfg.NodeID, Transport: n.cluster.Net, Check: n.admission.AdmitProposal, Logger: n.log}); err != nil {
		return err
	}
	if n.steward, err = steward.Open(steward.Config{Self: self, Secrets: n.secrets.Current, Dir: n.cfg.MetadataPath, FS: n.cfg.FS,
		Seeds: n.cfg.Join, Host: n.host, Transport: n.cluster.Net, Book: n.book, Propose: n.coord.ProposeControl, State: n.coord.ControlState,
		Adopted: n.repair.AdoptedEpoch, Copy: n.repair.CopyGroups, Verified: n.repair.VerifiedGroups, Waiting: n.reportWaiting, Full: func(id control.NodeID) bool { return n.peers.IsFull(string(id)) }, NearFull: n.disks.NearlyFull.Load, NearlyEmpty: n.nearlyEmpty, Logger: n.log}); err != nil {
		return err
	}
	if err := n.seedControlGroup(); err != nil {
		return err
	}
	return n.host.Start(ctx, func(ctx context.Context) error {
		n.background.Go(n.followState)
		n.background.Go(n.watchLog)
		return n.foundOrJoin(ctx, listener)
	})
}

// nearlyEmptyEntries bounds the log entries that the data partitions of a nearly empty cluster have
// applied, beside entriesToForm for each, which elections and changes of members take.
const (
	nearlyEmptyEntries = 1024
	entriesToForm      = 16
)

// nearlyEmpty is steward.Config.NearlyEmpty. Only a node with a replica of every partition can tell.
func (n *Node) nearlyEmpty() bool {
	applied := uint64(0)
	for _, p := range n.coord.Partitions[coord.FirstData:] {
		r := p.Local()
		if r == nil {
			return false
		}
		applied += max(r.Machine.Applied(), entriesToForm) - entriesToForm
	}
	return applied < nearlyEmptyEntries
}

// foundOrJoin founds or joins a cluster where the store is of none, and starts.
func (n *Node) foundOrJoin(ctx context.Context, listener net.Listener) error {
	if listener != nil {
		if err := n.cluster.Net.Serve(listener); err != nil {
			return err
		}
	}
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
		if err := n.steward.Bootstrap(ctx, control.Bootstrap{Cluster: control.ClusterID(id), Partitions: n.cfg.Partitions, Groups: n.cfg.groups, Settings: settings}); err != nil {
			return err
		}
	}
	n.reportWaiting("it opens its replicas and tells the cluster that it has started", nil)
	if err := n.steward.Start(ctx); err != nil {
		return err
	}
	if err := n.awaitState(ctx); err != nil {
		return err
	}
	return n.awaitNewestState(ctx)
}

// awaitNewestState waits until this node has adopted the newest map that there was at some
// time after its start. So an epoch that it said it has adopted stays adopted when it
// crashes, though what it has of the control state may go back: what was adopted
// was committed, and is in what is read here.
func (n *Node) awaitNewestState(ctx context.Context) error {
	for round := 0; ; round++ {
		s, err := n.coord.Control(ctx)
		if err == nil {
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

// checkRecords refuses to wait for others where there are none: the only node of a
// cluster without its replica records would ask for ever who it is.
func (n *Node) checkRecords() error {
	if !n.cluster.Alone() {
		return nil
	}
	_, err := n.cfg.FS.Stat(datadir.OpRead, filepath.Join(n.cfg.MetadataPath, steward.RecordsName))
	if errors.Is(err, fs.ErrNotExist) {
		return object.Errorf(object.KindCorrupt, "%s has lost its file %s: restore it from a backup, or remove %s as well and start again; this node is the only one of its cluster, and nothing is lost by that",
			n.cfg.MetadataPath, steward.RecordsName, steward.IdentityName)
	}
	return err
}

// awaitState waits until this node has the map, and, of partitions that have no other
// replica, until they answer.
func (n *Node) awaitState(ctx context.Context) error {
	tick := time.NewTicker(cluster.MapPoll)
	defer tick.Stop()
	for n.adoptState(); n.cluster.State() == nil; n.adoptState() {
		n.reportWaiting("it has not received the cluster's map yet: check that the other nodes run and reach it at "+n.peerAddress, nil)
		select {
		case <-ctx.Done():
			return object.Errorf(object.KindUnavailable, "this node has not received the cluster's map yet: check that the other nodes run and reach it at %s: %w", n.peerAddress, ctx.Err())
		case <-tick.C:
		}
	}
	if p := n.cluster.State().Header.Partitions; p != n.cfg.Partitions {
		return object.Errorf(object.KindInvalid, "the cluster has %d partitions, not %d: start this node on empty directories with -partitions %d", p, n.cfg.Partitions, p)
	}
	for _, p := range n.coord.Partitions {
		r := p.Local()
		if r == nil || len(r.Group.Members()) != 1 { // none: it is joining, and waits for its leader
			continue
		}
		n.reportWaiting(fmt.Sprintf("partition %d applies its log", p.ID), nil)
		if err := r.Group.WaitReady(ctx); err != nil && p.Local() == r { // else the cluster has taken it back meanwhile
			return object.Errorf(object.KindUnavailable, "partition %d did not become ready: %w", p.ID, err)
		}
	}
	return nil
}

// leaveCluster ends what openCluster began.
func (n *Node) leaveCluster() error {
	var errs []error
	if n.steward != nil { // first: its rounds ask through access, and closing a replica detaches it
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

// joinRequest is how this process presents itself.
func (n *Node) joinRequest() (control.Join, error) {
	store, err := object.ParseUploadID(n.dir.Identity.Store)
	if err != nil {
		return control.Join{}, n.dir.ErrBadIdentity()
	}
	return control.Join{Node: control.NodeID(n.cfg.NodeID), Store: control.StoreID(store), Incarnation: control.Incarnation(n.cluster.Incarnation),
		API: n.apiAddress(), Peer: n.peerAddress, Zone: n.cfg.Zone, Weight: cmp.Or(n.cfg.Weight, defaultWeight), Versions: n.recordedVersions(),
		Partitions: n.cfg.Partitions}, nil
}

// apiAddress is where clients reach this node: one that listens at all addresses is at
// the host where other nodes reach it.
func (n *Node) apiAddress() string {
	host, port, err := net.SplitHostPort(n.cfg.API)
	at, _, atErr := net.SplitHostPort(n.peerAddress)
	if ip := net.ParseIP(host); err != nil || atErr != nil || host != "" && (ip == nil || !ip.IsUnspecified()) {
		return n.cfg.API
	}
	return net.JoinHostPort(at, port)
}

// openPins makes the table of what readers and open files need. A node that opens
// no port is alone for good, and asks nobody.
func (n *Node) openPins() (err error) {
	o := pins.Options{Node: n.cfg.NodeID, Period: n.cfg.LeasePeriod, Partitions: n.cfg.Partitions + 1, Logger: n.log}
	if !n.cluster.Standalone {
		o.Call = n.callPins
		o.Leader = func(id object.PartitionID) (string, bool) { return n.coord.Access.Leader(id) }
		o.Leads = func(ctx context.Context, id object.PartitionID) (uint64, error) {
			return n.coord.ConfirmLeadership(ctx, id)
		}
		o.Find = func(ctx context.Context, id object.PartitionID) error { return n.coord.Access.FindLeader(ctx, id) }
	}
	n.pins, err = pins.New(o)
	return err
}

// callPins asks a node, which may be this one.
func (n *Node) callPins(ctx context.Context, node string, method uint16, request []byte) ([]byte, error) {
	switch {
	case node != n.cfg.NodeID:
		return n.cluster.Net.Call(ctx, node, method, request)
	case method == pins.MethodLease:
		return n.pins.HandleLease(ctx, transport.Peer{Node: node}, request)
	}
	return n.pins.HandlePins(ctx, transport.Peer{Node: node}, request)
}

// seedControlGroup tells access where the control group may be, from what was kept at the last
// start or told by who let this node join, until there is a map.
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

// followState follows the control state.
func (n *Node) followState() {
	for {
		select {
		case <-n.background.Context().Done():
			return
		case <-n.cluster.Changed:
			n.adoptState()
			n.users.Refresh()
			n.steward.Wake()
		}
	}
}

// adoptState tells everybody here where replicas are, by the control state that this node has.
func (n *Node) adoptState() {
	n.adopting.Lock()
	defer n.adopting.Unlock()
	s, err := n.coord.ControlState(n.background.Context(), false)
	if err != nil {
		if !object.IsKind(err, object.KindNotFound) && !object.IsKind(err, object.KindUnavailable) {
			n.background.LogFailure("the cluster's map", err)
		}
		return
	}
	if old := n.cluster.State(); old != nil && old.Epoch > s.Epoch {
		return // a replica that is being filled anew
	}
	table := make(map[object.PartitionID][]access.Place, len(s.Partitions))
	for i := range s.Partitions {
		id := object.PartitionID(i)
		table[id] = nil // on the map, even if none of its replicas can be used
		for _, r := range s.Replicas(id) {
			if !r.Lost && r.State != control.Joining && r.State != control.Removed {
				table[id] = append(table[id], access.Place{Node: string(r.ID.Node), Replica: r.ID.String()})
			}
		}
		n.cluster.NearFirst(s, table[id])
	}
	n.background.LogFailure("raising the directory format", n.dir.AdoptFormat(n.cluster.State(), s))
	n.cluster.Net.SetFloor(s.Floor.Version)
	n.cluster.SetAlone(len(s.Nodes) == 1)
	n.repair.AdoptPlacement(n.cluster.State(), s)
	n.coord.Access.Update(s.Epoch, table)
	n.repair.SetRates(s)
	n.content.RewritePacer.SetRate(cmp.Or(s.Settings.RewriteRate, n.cfg.rewriteRate))
	n.cluster.Adopt(s)
	if len(s.Webhooks) > 0 { // one may have come, or gone, while something waits
		for _, p := range n.coord.Partitions {
			p.NoticeAdded.Notify()
		}
	}
	n.events.ReplicasChanged() // replicas may have come or gone
}

// oldestRecord is the version that all records of nodes name which were ever written.
const oldestRecord = 1

// recordedVersions are the versions of the protocol that the map has of this node. Who speaks the oldest of this build names those of
// before, too: a cluster that is stopped and started again with this build has only such records, of which each new one has to
// share a version. It lets nobody in: nodes that speak with each other compare what they speak.
func (n *Node) recordedVersions() control.Versions {
	v := control.Versions{Min: n.cfg.versions[0], Max: n.cfg.versions[1]}
	if v.Min == transport.MinVersion {
		v.Min = oldestRecord
	}
	return v
}

// initControl waits, as the whole start does, for a control group that is between leaders or busy.
func (n *Node) initControl(ctx context.Context) error {
	for round := 0; ; round++ {
		_, err := n.coord.Apply(ctx, object.Control, &namespace.Command{Init: &namespace.Init{}})
		if err == nil || n.cluster.Alone() || !types.IsTransient(err) { // alone, there is nobody to wait for
			return err
		}
		n.reportWaiting(waitsForMajority, err)
		if background.Backoff(ctx, round) != nil || n.wal.Err() != nil {
			return err
		}
	}
}

// waitsForMajority: nothing else keeps the control group from answering for long.
const waitsForMajority = "it waits for a majority of the cluster's voters, without which nothing can be read or written: check that the other nodes run and reach this one"

// reportWaiting tells whoever started this node what it waits for.
func (n *Node) reportWaiting(what string, err error) {
	if n.cfg.Waiting == nil {
		return
	}
	if err != nil {
		what += " (" + err.Error() + ")"
	}
	n.cfg.Waiting(what)
}

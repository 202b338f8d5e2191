package replication

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Check compares the namespace with its invariants: every dentry names an inode, link counts are right, every inode has a name, every extent's chunk is on record with the right number of references and on disk, and nothing is on disk that no record names, locks exclude each other, and the usage of buckets is what it says.
func (n *Node) Check(ctx context.Context) (*CheckReport, error) {
	return n.checker.Check(ctx)
}

// Control is the control state, linearizable.
func (n *Node) Control(ctx context.Context) (state *control.State, err error) {
	return n.coord.Control(ctx)
}

// ChunkStatus is the state of now.
func (n *Node) ChunkStatus() ChunkStatus {
	return n.repair.Status()
}

// Leads reports whether this node leads the partition of an inode, as far as it knows.
func (n *Node) Leads(ino object.InodeID) bool {
	return n.coord.Leads(ino)
}

// TransferLeadership has the replica at node to lead a partition, the control group (0) included; "" is whichever other replica is furthest.
func (n *Node) TransferLeadership(ctx context.Context, partition object.PartitionID, to string, keep time.Duration) (leader string, err error) {
	return n.admin.TransferLeadership(ctx, partition, to, keep)
}

// Drain begins to move everything that a node has to others; the node goes on serving meanwhile, and as a coordinator after it.
func (n *Node) Drain(ctx context.Context, node string, undo bool) error {
	return n.admin.Drain(ctx, mutationOf(ctx), node, undo)
}

// Remove ends a node's membership for ever: its store never comes back, its id may, with an empty one.
func (n *Node) Remove(ctx context.Context, node string) error {
	return n.admin.Remove(ctx, mutationOf(ctx), node)
}

// SetWeight changes a node's share of the data, in proportion to the other nodes' weights; 100 is what a node begins with, 0 gives everything away.
func (n *Node) SetWeight(ctx context.Context, node string, weight uint32) error {
	return n.admin.SetWeight(ctx, mutationOf(ctx), node, weight)
}

// SetZone names what fails together with a node; replicas of one partition keep to different zones where they can.
func (n *Node) SetZone(ctx context.Context, node, zone string) error {
	return n.admin.SetZone(ctx, mutationOf(ctx), node, zone)
}

// Settings are the cluster's, linearizable.
func (n *Node) Settings(ctx context.Context) (Settings, error) {
	return n.admin.Settings(ctx)
}

// Configure changes the cluster's settings and returns them as they are then.
func (n *Node) Configure(ctx context.Context, change func(*Settings)) (Settings, error) {
	return n.admin.Configure(ctx, mutationOf(ctx), change)
}

// View is a picture of the cluster.
func (n *Node) View(ctx context.Context) (*Overview, error) {
	return n.admin.View(ctx)
}

// Upgraded reports whether the cluster uses version 8 of the protocol.
func (n *Node) Upgraded(ctx context.Context) bool {
	return n.coord.Upgraded(ctx)
}

// Usage is the capacity of the disks.
func (n *Node) Usage(ctx context.Context) (Usage, error) {
	return n.disks.Usage(ctx)
}

// ClusterID names the cluster that this node belongs to, for as long as it runs.
func (n *Node) ClusterID() string {
	return n.cluster.ClusterID()
}

// Users are the cluster's users, at most some seconds old, or a minute while the control group does not answer; then KindUnavailable.
func (n *Node) Users(ctx context.Context) (*control.Users, error) {
	return n.users.Users(ctx)
}

// UsersNow are the cluster's users as they were at some time after the call began.
func (n *Node) UsersNow(ctx context.Context) (*control.Users, error) {
	return n.users.UsersNow(ctx)
}

// SetRoot gives root its access key.
func (n *Node) SetRoot(ctx context.Context, id, secret string, given bool) error {
	return n.users.SetRoot(ctx, mutationOf(ctx), id, secret, given)
}

// AddUser makes a user, who may make buckets and nothing else.
func (n *Node) AddUser(ctx context.Context, name string) error {
	return n.users.AddUser(ctx, mutationOf(ctx), name)
}

// RemoveUser ends a user with all keys and grants.
func (n *Node) RemoveUser(ctx context.Context, name string) error {
	return n.users.RemoveUser(ctx, mutationOf(ctx), name)
}

// AddKey gives a user an access key; instead, if not "", ends in the same step.
func (n *Node) AddKey(ctx context.Context, user, id, secret, instead string) error {
	return n.users.AddKey(ctx, mutationOf(ctx), user, id, secret, instead)
}

// RemoveKey ends an access key of a user.
func (n *Node) RemoveKey(ctx context.Context, user, id string) error {
	return n.users.RemoveKey(ctx, mutationOf(ctx), user, id)
}

// Grant gives a user a role in a bucket, named by its root directory; object.RootInode is all buckets and the cluster.
func (n *Node) Grant(ctx context.Context, user string, bucket object.InodeID, role control.Role) error {
	return n.users.Grant(ctx, mutationOf(ctx), user, bucket, role)
}

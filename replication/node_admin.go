package replication

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Check verifies the invariants of the whole store, and reports what is broken. It is one pass by this
// node alone, which stops when ctx ends. On a store in use, a change may appear as a problem. It
// reads the headers of all chunks, unless the cluster is a single node.
func (n *Node) Check(ctx context.Context) (*CheckReport, error) {
	return n.checker.Check(ctx)
}

// RunCheck starts the job that checks the store, and returns when that is done. It first waits for a
// check that began earlier. The check goes on if ctx ends.
func (n *Node) RunCheck(ctx context.Context, o CheckOptions) (CheckStatus, error) {
	return n.checker.Run(ctx, o)
}

// StartCheck is as api.Client.StartCheck.
func (n *Node) StartCheck(ctx context.Context, o CheckOptions) (CheckStatus, error) {
	return n.checker.Start(ctx, o)
}

// AwaitCheck is as api.Client.AwaitCheck.
func (n *Node) AwaitCheck(ctx context.Context, id string) (CheckStatus, error) {
	return n.checker.Await(ctx, id)
}

// CancelCheck is as api.Client.CancelCheck.
func (n *Node) CancelCheck(ctx context.Context) (CheckStatus, error) { return n.checker.Cancel(ctx) }

// LastCheck is as api.Client.LastCheck.
func (n *Node) LastCheck(ctx context.Context) (CheckStatus, error) { return n.checker.Last(ctx) }

// LocalControl returns the state of the control group that this node has last adopted, which may be
// stale, or an empty one before the first. Callers must not modify it.
func (n *Node) LocalControl() *control.State {
	if state := n.cluster.State(); state != nil {
		return state
	}
	return new(control.State)
}

// Control returns the control state, linearizably. Callers must not modify it.
func (n *Node) Control(ctx context.Context) (state *control.State, err error) {
	return n.coord.Control(ctx)
}

// ChunkStatus reports on the chunks that this node stores.
func (n *Node) ChunkStatus() ChunkStatus {
	return n.repair.Status()
}

// NodeID returns this node's ID.
func (n *Node) NodeID() string { return n.cluster.NodeID }

// RemoteReads returns how many requests for ranges of chunks this node has sent to others.
func (n *Node) RemoteReads() int64 {
	return n.copies.Stats().RemoteReads
}

// Leads reports whether this node believes that it leads the partition of an inode.
func (n *Node) Leads(ino object.InodeID) bool {
	return n.coord.Leads(ino)
}

// LedPartitions returns the partitions that this node believes it leads.
func (n *Node) LedPartitions() (led []object.PartitionID) {
	for _, p := range n.coord.Partitions() {
		if p.LeaderReplica() != nil {
			led = append(led, p.ID)
		}
	}
	return led
}

// TransferLeadership moves a partition's leadership to a node ("": any other) for the time keep.
func (n *Node) TransferLeadership(ctx context.Context, partition object.PartitionID, to string, keep time.Duration) (leader string, err error) {
	return n.admin.TransferLeadership(ctx, partition, to, keep)
}

// Drain begins to move a node's data to the others, or with undo stops that.
func (n *Node) Drain(ctx context.Context, node string, undo bool) error {
	return n.admin.Drain(ctx, mutationOf(ctx), node, undo)
}

// Remove ends a node's membership for good. A node that responds must be drained first.
func (n *Node) Remove(ctx context.Context, node string) error {
	return n.admin.Remove(ctx, mutationOf(ctx), node)
}

// SetWeight sets a node's share of the data. The default is 100.
func (n *Node) SetWeight(ctx context.Context, node string, weight uint32) error {
	return n.admin.SetWeight(ctx, mutationOf(ctx), node, weight)
}

// SetZone sets a node's failure domain.
func (n *Node) SetZone(ctx context.Context, node, zone string) error {
	return n.admin.SetZone(ctx, mutationOf(ctx), node, zone)
}

// Grow raises the number of data partitions to total. They take data once Progress.Adding is 0.
func (n *Node) Grow(ctx context.Context, total int) error {
	return n.admin.Grow(ctx, mutationOf(ctx), total)
}

// Settings returns the cluster's settings, linearizably.
func (n *Node) Settings(ctx context.Context) (Settings, error) {
	return n.admin.Settings(ctx)
}

// Configure changes the cluster's settings. It may call change several times.
func (n *Node) Configure(ctx context.Context, change func(*Settings)) (Settings, error) {
	return n.admin.Configure(ctx, mutationOf(ctx), change)
}

// View returns an overview of the cluster, for which it queries every node.
func (n *Node) View(ctx context.Context) (*Overview, error) {
	return n.admin.View(ctx)
}

// Usage returns the capacity of this node's disks.
func (n *Node) Usage(ctx context.Context) (Usage, error) {
	return n.disks.Usage(ctx)
}

// ClusterID returns the id of this node's cluster.
func (n *Node) ClusterID() string {
	return n.cluster.ClusterID()
}

// FormerClusterIDs returns the IDs that this node's cluster had before its recoveries.
func (n *Node) FormerClusterIDs() (ids []string) {
	if s := n.cluster.State(); s != nil {
		for _, id := range s.Former {
			ids = append(ids, steward.ClusterName(id))
		}
	}
	return ids
}

// Users returns the cluster's users from a cache. Callers must not modify them.
func (n *Node) Users(ctx context.Context) (*control.Users, error) {
	return n.users.Users(ctx)
}

// UsersNow is Users, but reads the control group first.
func (n *Node) UsersNow(ctx context.Context) (*control.Users, error) {
	return n.users.UsersNow(ctx)
}

// SetRoot sets root's access key. Unless given is set, an existing key stays.
func (n *Node) SetRoot(ctx context.Context, id, secret string, given bool) error {
	return n.users.SetRoot(ctx, mutationOf(ctx), id, secret, given)
}

// AddUser creates a user.
func (n *Node) AddUser(ctx context.Context, name string) error {
	return n.users.AddUser(ctx, mutationOf(ctx), name)
}

// RemoveUser removes a user with all keys and grants.
func (n *Node) RemoveUser(ctx context.Context, name string) error {
	return n.users.RemoveUser(ctx, mutationOf(ctx), name, false)
}

// DropUser is RemoveUser without remembering the removal, so that the user's keys can be added again.
func (n *Node) DropUser(ctx context.Context, name string) error {
	return n.users.RemoveUser(ctx, mutationOf(ctx), name, true)
}

// ChangeUser renames, disables or enables a user.
func (n *Node) ChangeUser(ctx context.Context, c control.ChangeUser) error {
	if err := n.mirrors.FollowRename(ctx, c.Name, c.NewName); err != nil {
		return err
	}
	return n.users.ChangeUser(ctx, mutationOf(ctx), c)
}

// RememberRemovals adds the access keys that another cluster has removed to those that this one refuses
// to add.
func (n *Node) RememberRemovals(ctx context.Context, list []control.Removal) error {
	return n.users.Remember(ctx, mutationOf(ctx), list)
}

// AddKey gives a user an access key, and in the same step removes the key instead, unless that is
// "". It refuses a key that was removed, with KindConflict.
func (n *Node) AddKey(ctx context.Context, user, id, secret, instead string) error {
	return n.users.AddKey(ctx, mutationOf(ctx), user, id, secret, instead, false)
}

// ReviveKey is AddKey for a key that may have been removed.
func (n *Node) ReviveKey(ctx context.Context, user, id, secret, instead string) error {
	return n.users.AddKey(ctx, mutationOf(ctx), user, id, secret, instead, true)
}

// ChangeSignIn changes an identity provider, or revokes a user's sessions. With a zero change it
// only makes sure that the users have a SessionSecret.
func (n *Node) ChangeSignIn(ctx context.Context, c control.SignIn) error {
	return n.users.ChangeSignIn(ctx, mutationOf(ctx), c)
}

// RemoveKey removes an access key of a user.
func (n *Node) RemoveKey(ctx context.Context, user, id string) error {
	return n.users.RemoveKey(ctx, mutationOf(ctx), user, id, false)
}

// DropKey is RemoveKey without remembering the removal.
func (n *Node) DropKey(ctx context.Context, user, id string) error {
	return n.users.RemoveKey(ctx, mutationOf(ctx), user, id, true)
}

// Grant gives a user a role in a bucket, or with object.RootInode in all buckets.
func (n *Node) Grant(ctx context.Context, user string, bucket object.InodeID, role control.Role) error {
	return n.users.Grant(ctx, mutationOf(ctx), user, bucket, role)
}

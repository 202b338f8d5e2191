package server

import (
	"context"
	"io"
	"time"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// objectStore reads and writes objects by key.
type objectStore interface {
	Copy(ctx context.Context, bucket, key, newBucket, newKey string, o replication.CopyOptions) (replication.Object, error)
	Delete(ctx context.Context, bucket, key string, c replication.Conditions) error
	DeleteVersion(ctx context.Context, bucket, key, id string) (marker bool, err error)
	LinkObject(ctx context.Context, bucket, key, newBucket, newKey string) error
	List(ctx context.Context, bucket string, o replication.ListOptions) (replication.ListPage, error)
	OpenVersion(ctx context.Context, bucket, key, id string) (r *replication.Reader, err error)
	Put(ctx context.Context, bucket, key string, body io.Reader, o replication.PutOptions) (replication.Object, error)
	RenameObject(ctx context.Context, bucket, key, newBucket, newKey string, f replication.RenameFlags) error
	Stat(ctx context.Context, bucket, key string) (replication.Object, error)
	StatVersion(ctx context.Context, bucket, key, id string) (o replication.Object, err error)
	Versions(ctx context.Context, bucket string, o replication.VersionOptions) (page replication.VersionPage, err error)
}

// uploadStore runs multipart uploads.
type uploadStore interface {
	AbortUpload(ctx context.Context, bucket, key, upload string) error
	CompleteSparseUpload(ctx context.Context, bucket, key, upload string, parts []replication.Part, size int64, data []replication.Range, c replication.Conditions) (replication.Object, error)
	CompleteUpload(ctx context.Context, bucket, key, upload string, parts []replication.Part, c replication.Conditions, seal ...func(*object.Inode)) (replication.Object, error)
	CreateUpload(ctx context.Context, bucket, key string, o replication.PutOptions) (replication.Upload, error)
	Parts(ctx context.Context, bucket, key, upload string, after, limit int) ([]replication.Part, error)
	PutPart(ctx context.Context, bucket, key, upload string, number int, body io.Reader, size int64) (replication.Part, error)
	Uploads(ctx context.Context, bucket, prefix, after string, limit int) ([]replication.Upload, error)
}

// bucketStore manages buckets, their settings and their space.
type bucketStore interface {
	Bucket(ctx context.Context, name string) (replication.Bucket, error)
	BucketAt(ctx context.Context, root object.InodeID) (string, error)
	BucketByRoot(ctx context.Context, root object.InodeID) (replication.Bucket, error)
	BucketUsage(ctx context.Context, b replication.Bucket) (replication.BucketUsage, error)
	Buckets(ctx context.Context) ([]replication.Bucket, error)
	DeleteBucket(ctx context.Context, name string) error
	DiskRoom(ctx context.Context, ino *object.Inode) (left int64, few bool)
	Encrypts(root object.InodeID) bool
	GrantsQuota(bucket object.InodeID) bool
	Keeps(i *object.Inode) bool
	MakeBucket(ctx context.Context, name string, o replication.BucketOptions) (replication.Bucket, error)
	QuotaRoom(ctx context.Context, bucket object.InodeID) (left int64, few bool)
	Reserve(ctx context.Context, dir object.InodeID, o replication.ReserveOptions) (replication.Reservation, error)
	RetainedBySnapshots(ctx context.Context, bucket string) (int64, error)
	Rewriting(ctx context.Context, b replication.Bucket) (*replication.Rewriting, error)
	Room(ctx context.Context, ino *object.Inode) (left int64, few bool)
	SetCompression(ctx context.Context, bucket, name string) error
	SetEncryption(ctx context.Context, bucket string, on bool) error
	SetQuota(ctx context.Context, bucket string, q replication.Quota) (replication.Bucket, error)
	SetScheme(ctx context.Context, bucket string, scheme object.Scheme) (replication.Bucket, error)
	SetVersioning(ctx context.Context, bucket string, enabled bool) error
	SetWebhook(ctx context.Context, bucket string, h *replication.Webhook) error
	Upgraded(ctx context.Context) bool
	UsageAt(ctx context.Context, ino object.InodeID) (replication.Usage, error)
	VersioningOf(root object.InodeID) (enabled, ever bool)
	Webhook(root object.InodeID) *replication.Webhook
}

// snapshotStore manages and reads snapshots.
type snapshotStore interface {
	CreateSnapshot(ctx context.Context, bucket, name string) (replication.Snapshot, error)
	DeleteSnapshot(ctx context.Context, bucket, name string) error
	DiffSnapshots(ctx context.Context, bucket, from, to string, o replication.DiffOptions) (replication.DiffPage, error)
	OpenSnapshot(ctx context.Context, bucket, name string) (*replication.SnapshotTree, error)
	RestoreSnapshot(ctx context.Context, bucket, name string, o replication.RestoreOptions) (replication.RestoreProgress, error)
	ScheduleFailure(ctx context.Context, bucket string) (*replication.ScheduleFailure, error)
	SetSnapshotSchedule(ctx context.Context, bucket string, s replication.SnapshotSchedule) error
	SnapshotSchedule(ctx context.Context, bucket string) (replication.SnapshotSchedule, error)
	SnapshotUsage(ctx context.Context, bucket string) (map[uint64]int64, error)
	Snapshots(ctx context.Context, bucket string) ([]replication.Snapshot, error)
}

// lockStore grants file locks and client leases.
type lockStore interface {
	CancelLock(ctx context.Context, ino object.InodeID) (granted bool, err error)
	CloseLease(ctx context.Context, s object.ClientID) error
	Lock(ctx context.Context, ino object.InodeID, l object.Lock, wait time.Duration) (replication.LockAnswer, error)
	LockRecalls(ctx context.Context, s object.ClientID, wait time.Duration) ([]uint32, error)
	OpenLease(ctx context.Context, s object.ClientID) (time.Duration, error)
	RenewLease(ctx context.Context, s object.ClientID) (time.Duration, error)
	TestLock(ctx context.Context, ino object.InodeID, l object.Lock) (conflict *object.Lock, err error)
	Unlock(ctx context.Context, ino object.InodeID, l object.Lock) error
}

// userStore manages users, access keys and grants.
type userStore interface {
	AddKey(ctx context.Context, user, id, secret, instead string) error
	AddUser(ctx context.Context, name string) error
	Grant(ctx context.Context, user string, bucket object.InodeID, role control.Role) error
	RemoveKey(ctx context.Context, user, id string) error
	RemoveUser(ctx context.Context, name string) error
	Users(ctx context.Context) (*control.Users, error)
	UsersNow(ctx context.Context) (*control.Users, error)
}

// clusterAdmin reports and changes the cluster's state.
type clusterAdmin interface {
	Behind() bool
	Check(ctx context.Context) (*replication.CheckReport, error)
	Clients(ctx context.Context) (replication.ClientListing, error)
	Configure(ctx context.Context, change func(*replication.Settings)) (replication.Settings, error)
	Drain(ctx context.Context, node string, undo bool) error
	EvictClient(ctx context.Context, session object.ClientID) (replication.ClientEviction, error)
	FailedDisks() int
	Happened(ctx context.Context) (bool, error)
	LedPartitions() []object.PartitionID
	LoadHistory(ctx context.Context) replication.LoadHistory
	Ready() error
	RecordRequest(r replication.ServedRequest)
	Remove(ctx context.Context, node string) error
	SetWeight(ctx context.Context, node string, weight uint32) error
	SetZone(ctx context.Context, node, zone string) error
	Settings(ctx context.Context) (replication.Settings, error)
	Status(ctx context.Context) (replication.Status, error)
	Subscribe(since map[object.PartitionID]uint64) *replication.Subscription
	TransferLeadership(ctx context.Context, partition object.PartitionID, to string, keep time.Duration) (leader string, err error)
	View(ctx context.Context) (*replication.Overview, error)
	Watches(i *object.Inode) bool
}

// fileStore reads and writes files by inode ID.
type fileStore interface {
	Accessed(ctx context.Context, reads []replication.Access) error
	AllEntries(ctx context.Context, dir object.InodeID, cursor string, limit int) ([]object.DirEntry, string, error)
	ConfirmSettings(ctx context.Context, ino object.InodeID) error
	CopyRange(ctx context.Context, src object.InodeID, srcOff int64, dst object.InodeID, dstOff, length int64) (*object.Inode, int64, error)
	Create(ctx context.Context, dir object.InodeID, name string, node replication.NewNode, exclusive bool) (*object.Inode, bool, error)
	CreateWith(ctx context.Context, dir object.InodeID, name string, node replication.NewNode, body io.Reader, o replication.WriteOptions) (*object.Inode, error)
	DirHomes(ctx context.Context, dir object.InodeID) (roots []object.InodeID, err error)
	Discard(ctx context.Context, ino, draft object.InodeID) (*object.Inode, error)
	Draft(ctx context.Context, ino object.InodeID) (*object.Inode, error)
	EarlierFiles(ctx context.Context, dir object.InodeID, after string, limit int) (list []object.DirEntry, next string, err error)
	EarlierVersion(ctx context.Context, dir object.InodeID, name, id string) (*object.Inode, error)
	EarlierVersions(ctx context.Context, dir object.InodeID, name, after string, limit int) (list []object.DirEntry, next string, err error)
	FileHomes(ctx context.Context, ino object.InodeID, at object.Spot) (roots []object.InodeID, err error)
	GetAttr(ctx context.Context, ino object.InodeID) (i *object.Inode, err error)
	Hold(ctx context.Context, session object.ClientID, inos []object.InodeID) error
	Link(ctx context.Context, ino, dir object.InodeID, name string) (*object.Inode, error)
	Lookup(ctx context.Context, dir object.InodeID, name string) (*object.Inode, error)
	MountEntries(ctx context.Context, dir object.InodeID, cursor string, limit int, plus bool) ([]object.DirEntry, string, error)
	OpenInode(ctx context.Context, ino object.InodeID) (*replication.Reader, error)
	OpenInodeAt(ctx context.Context, ino object.InodeID, from, to int64) (*replication.Reader, error)
	PublishSteps(ctx context.Context, ino, draft object.InodeID, size int64, a replication.SetAttr) (*object.Inode, []uint64, error)
	Punch(ctx context.Context, ino object.InodeID, off, length int64, grow bool) (*object.Inode, error)
	PunchRanges(ctx context.Context, ino object.InodeID, ranges []replication.Range) (*object.Inode, uint64, error)
	Release(ctx context.Context, session object.ClientID, inos []object.InodeID) error
	RemoveXattr(ctx context.Context, ino object.InodeID, name string) error
	Rename(ctx context.Context, dir object.InodeID, name string, newDir object.InodeID, newName string, f replication.RenameFlags) error
	Resolve(ctx context.Context, bucket, path string) (*object.Inode, error)
	Rmdir(ctx context.Context, dir object.InodeID, name string) error
	Seek(ctx context.Context, ino object.InodeID, off, block int64, hole bool) (int64, error)
	SetAttr(ctx context.Context, ino object.InodeID, a replication.SetAttr) (*object.Inode, error)
	SetXattr(ctx context.Context, ino object.InodeID, name string, value []byte, create, replace bool) error
	Snap(ctx context.Context, ino, dir object.InodeID, name string) error
	Tmpfile(ctx context.Context, session object.ClientID, dir object.InodeID, node replication.NewNode, linkable bool) (*object.Inode, error)
	Unlink(ctx context.Context, dir object.InodeID, name string) error
	Write(ctx context.Context, ino object.InodeID, off int64, body io.Reader, o replication.WriteOptions) (*object.Inode, int64, error)
	WriteRanges(ctx context.Context, ino object.InodeID, ranges []replication.Range, body io.Reader, a replication.SetAttr) (*object.Inode, uint64, error)
}

// delegationStore grants and renews the delegations of mounts.
type delegationStore interface {
	ApplyBatch(ctx context.Context, b replication.DelegatedBatch) (replication.DelegatedApplied, error)
	CreateDelegated(ctx context.Context, c replication.DelegatedCreation) (_ *object.Inode, claimed bool, _ error)
	Delegate(ctx context.Context, req replication.DelegationRequest) (*replication.DelegationPage, error)
	DelegateWithin(ctx context.Context, req replication.DelegationRequest, authorize func([]object.InodeID) error) (*replication.DelegationPage, error)
	DelegationStats() replication.DelegationStats
	RenewDelegations(ctx context.Context, node string, req replication.DelegationRenewal) (*replication.DelegationRenewed, error)
	RenewDelegationsWithin(ctx context.Context, node string, req replication.DelegationRenewal, authorize func([]object.InodeID) error) (*replication.DelegationRenewed, error)
	Unclaim(ctx context.Context, claims []replication.DelegationClaim) error
}

// labelStore tells which buckets inodes are in.
type labelStore interface {
	LabelMarks() replication.LabelMarks
	LabelProgress(ctx context.Context) *replication.LabelProgress
	Labels(ctx context.Context, inos ...object.InodeID) (map[object.InodeID]replication.Label, error)
	TicketSecret(ctx context.Context) ([]byte, error)
}

// backend is what the handlers may use of a node, by subject.
type backend struct {
	objectStore  objectStore
	uploadStore  uploadStore
	bucketStore  bucketStore
	lockStore    lockStore
	userStore    userStore
	clusterAdmin clusterAdmin
	fileStore    fileStore

	delegationStore delegationStore
	snapshotStore   snapshotStore
	labelStore      labelStore
}

func newBackend(n *replication.Node) backend { return backend{n, n, n, n, n, n, n, n, n, n} }

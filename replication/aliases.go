package replication

import (
	"context"
	"io"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/buckets"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/webhooks"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/admin"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/upgrade"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/events"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/locks"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/check"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/recount"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/history"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/recovery"
)

// The types of a node's API are defined, and documented, by the subsystems that use them.
type (
	Token         = types.Token
	Conditions    = types.Conditions
	PutOptions    = types.PutOptions
	Object        = types.Object
	Bucket        = types.Bucket
	ListOptions   = types.ListOptions
	ListPage      = types.ListPage
	NewNode       = types.NewNode
	SetAttr       = types.SetAttr
	Access        = types.Access
	WriteOptions  = types.WriteOptions
	Range         = types.Range
	RenameFlags   = types.RenameFlags
	Part          = types.Part
	PartOptions   = types.PartOptions
	Upload        = types.Upload
	Usage         = types.Usage
	Fault         = types.Fault
	ChunkStatus   = types.ChunkStatus
	Encryption    = types.Encryption
	CopyOptions   = types.CopyOptions
	Quota         = types.Quota
	BucketOptions = types.BucketOptions
	Retention     = types.Retention
	Webhook       = types.Webhook

	Event        = events.Event
	EventKind    = events.Kind
	Subscription = events.Subscription

	LockStatus = locks.Status
	LockAnswer = locks.Answer

	NodeStatus      = admin.NodeStatus
	Settings        = admin.Settings
	Overview        = admin.Overview
	PlacedPartition = admin.PlacedPartition
	ReplicaStatus   = admin.ReplicaStatus
	GroupsOfWidth   = admin.GroupsOfWidth
	Progress        = admin.Progress

	RecountStatus = recount.Status
	UpgradeStatus = upgrade.Status
	UpgradeState  = upgrade.State
	UpgradeNode   = upgrade.Node

	ProblemKind  = check.ProblemKind
	Problem      = check.Problem
	CheckOptions = check.Options
	CheckReport  = check.Report
	CheckStatus  = check.Status

	BucketUsage    = quota.BucketUsage
	BucketHoldings = quota.BucketHoldings
	ReserveOptions = quota.ReserveOptions
	Reservation    = quota.Reservation
	QuotaClient    = quota.Client

	Reader = content.Reader
	// RemoteRun is a part of a file that only other nodes store.
	RemoteRun = content.RemoteRun

	Rewriting = buckets.Rewriting

	Version        = history.Version
	VersionOptions = history.VersionOptions
	VersionPage    = history.VersionPage

	WebhookStatus = webhooks.Status
)

// So are its constants.
const (
	DefaultListLimit = types.DefaultListLimit
	MaxListLimit     = types.MaxListLimit

	EventEntry = events.KindEntry
	EventInode = events.KindInode
	EventGap   = events.KindGap

	ProblemMissing    = check.ProblemMissing
	ProblemReferences = check.ProblemReferences
	ProblemNames      = check.ProblemNames
	ProblemStray      = check.ProblemStray
	ProblemUnchecked  = check.ProblemUnchecked
	ProblemLocks      = check.ProblemLocks
	ProblemUsage      = check.ProblemUsage
	ProblemSnapshots  = check.ProblemSnapshots
	ProblemReplicas   = check.ProblemReplicas
	MaxProblems       = check.MaxProblems

	UpgradeMixed     = upgrade.Mixed
	UpgradePending   = upgrade.Pending
	UpgradeHeld      = upgrade.Held
	UpgradeFinishing = upgrade.Finishing
	UpgradeFinished  = upgrade.Finished

	DefaultCompression = content.DefaultCompression

	DefaultKeepLead = admin.DefaultKeepLead
	MaxKeepLead     = admin.MaxKeepLead
	MaxZone         = admin.MaxZone
	MaxWeight       = admin.MaxWeight

	MaxLockWait = locks.MaxWait

	NullVersion = versions.NullVersion
)

// ProblemKinds returns all kinds of problems, in their order.
func ProblemKinds() []ProblemKind { return check.ProblemKinds() }

// UpgradeStates returns all states of an upgrade.
func UpgradeStates() []UpgradeState { return upgrade.States() }

// Unsummed wraps a body whose SHA-256 the node need not compute. At the body's end, sum returns the
// one that the caller knows by then, or nil. It is not for parts of a multipart upload.
func Unsummed(r io.Reader, sum func() []byte) io.Reader { return content.Unsummed(r, sum) }

// Copied is Unsummed for a body that has the bytes of an open file from an offset on. StorePart then shares the
// file's chunks if it can. It needs PartOptions.Seal.
func Copied(body io.Reader, source *Reader, offset int64) io.Reader {
	return content.Copied(body, source, offset)
}

// Verified wraps a body whose reader itself computes the SHA-256, and fails before its last bytes
// unless that is sum. The node stores sum unchecked, so with any other reader data is lost.
func Verified(r io.Reader, sum [32]byte) io.Reader { return content.Verified(r, sum) }

// VersionTime returns when a version was created, or zero for NullVersion.
func VersionTime(id string) time.Time { return versions.VersionTime(id) }

// Inspect reports what a stopped node has of its cluster, for a recovery. Like Recover and
// Recovering, it uses only MetadataPath, FS and Logger of cfg.
func Inspect(ctx context.Context, cfg Config) (*recovery.Report, error) {
	return datadir.Inspect(ctx, cfg.dir())
}

// Recover carries out a recovery plan on a stopped node. After an error or a crash, call it again
// with the same plan until it succeeds; the node does not start meanwhile.
func Recover(ctx context.Context, cfg Config, plan *recovery.Plan) error {
	return datadir.Recover(ctx, cfg.dir(), plan)
}

// Detach makes a stopped copy of a node a member of the copy of its cluster that has the given name.
// That copy and the original refuse each other's connections. It uses cfg as Inspect does.
func Detach(cfg Config, name string) error { return datadir.Detach(cfg.dir(), name) }

// Rejoin prepares an empty cfg.MetadataPath, so that the stopped node of cfg.StoragePaths returns to its
// cluster with its chunks. cfg.Join serves a start that has none. With replace, the path may have a store,
// which is moved into the returned directory.
func Rejoin(cfg Config, replace bool) (kept string, err error) {
	return datadir.Rejoin(cfg.dir(), replace)
}

// RejoinWithDisks is Rejoin for a node whose dead metadata disk had chunks too. cfg.StoragePaths are its
// remaining disks, and the empty directories in added take the place of the lost ones.
func RejoinWithDisks(cfg Config, added []string) error {
	return datadir.RejoinWithDisks(cfg.dir(), added)
}

// LogLoss describes what a damaged log has lost.
type LogLoss = datadir.Loss

// Salvage returns what the damaged log of a stopped node without peers has lost. With force, it
// replaces the log and keeps the rest. It uses cfg as Inspect does.
func Salvage(ctx context.Context, cfg Config, force bool) (*LogLoss, error) {
	return datadir.Salvage(ctx, cfg.dir(), force)
}

// Recovering returns the plan that was begun on a stopped node and has not ended, or nil.
func Recovering(cfg Config) (*recovery.Plan, error) { return datadir.Recovering(cfg.dir()) }

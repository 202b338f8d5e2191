// Package formats is the table of BucketDB's releases, and of what each added to the node protocol
// and to the stored data. Every gate that depends on a format asks this table.
//
// A cluster's protocol floor is the version that all its members speak, now and for good. A node
// uses a Feature only if the floor includes it.
//
// New records and rules wait until the upgrade is finished. The previous release ignores unknown
// fields, so until then access must be closed by means that it enforces. See "Adding a format" in
// docs/develop/format.md.
package formats

import "fmt"

const (
	// Release is the version number of this build.
	Release = "0.6.0"
	// Protocol is the newest node protocol of this build. All changes of one release share it.
	Protocol = 25
	// Directory is the directory format that goes with Protocol.
	Directory = 23
	// Revision tells apart the builds that lead to Release. Raise it with every change of what
	// Protocol or Directory mean. A build refuses the data and the peers of another revision.
	Revision = 25

	// PreviousRelease is the release to which nodes can return until an upgrade is finished.
	PreviousRelease = "0.5.0"
	// PreviousProtocol is its newest protocol.
	PreviousProtocol = 24

	// FirstSealed is the oldest protocol whose upgrade can be held, and for which stores are sealed.
	FirstSealed = 23
)

// Feature is something that a build without it would refuse or misread. Its number is not stored.
type Feature uint8

// The features, in the order of the table.
const (
	Users Feature = iota
	Versioning
	Encryption
	EmbeddedMembers
	Webhooks
	Drafts
	UnifiedRules
	LeaderLeases
	Delegations
	Snapshots
	PagedChunks
	QueuedConditions
	Tenants
	Whiteouts
	QueuedTrees
	Packs
	Splits
	Growth
	SignIn
	SplitDelegations
	Mirrors
	Revisions
	Recounts
	BoundHolders
	ForgottenBuckets
	NamedLinks
	VersionEdits
	MountRetention
	EncryptedArrivals
	LinkEvents
	UserLimits
	UnfinishedUsage
	Sites
	RmdirByName
	Rules24
	EncryptionQueue
	Standby
	Failover
	QueuedLog
	LocalMkdir
	History
	Invitations
	WebhooksOff
	ClusterScheme
	KeyRotation
	SessionReset
	Rules25

	featureCount
)

// Newest is a feature of this release: a cluster uses it once its upgrade is finished. It changes
// with every release, so it must never gate a format.
const Newest = featureCount - 1

// Baseline is a feature of the previous release. No node serves or runs a job before its cluster has
// it, so only the apply rules and the code that runs before that gate an older feature.
const Baseline = Rules24

// row describes a feature.
type row struct {
	release   string // the first that has it
	protocol  uint64
	directory int // the format in STORE.json that keeps older builds out
	name      string
}

// table is ordered by protocol. A new feature gets Release, Protocol and Directory as literals.
var table = [featureCount]row{
	Users:           {"0.1.0", 2, 1, "users"},
	Versioning:      {"0.1.0", 4, 2, "versioning"},
	Encryption:      {"0.1.0", 5, 3, "encryption"},
	EmbeddedMembers: {"0.1.0", 5, 3, "members without an address for clients"},
	Webhooks:        {"0.1.0", 6, 4, "webhooks"},
	Drafts:          {"0.1.0", 7, 5, "drafts"},

	UnifiedRules: {"0.2.0", 8, 6, "the same times, ETags and owners through every API"},
	LeaderLeases: {"0.2.0", 9, 7, "leader leases"},
	Delegations:  {"0.2.0", 10, 8, "delegations and cached locks"},
	Snapshots:    {"0.2.0", 11, 9, "snapshots"},
	PagedChunks:  {"0.2.0", 12, 10, "paged chunks"},

	QueuedConditions: {"0.3.0", 13, 11, "conditional queued calls"},
	Tenants:          {"0.3.0", 14, 12, "bucket labels and quota grants"},
	Whiteouts:        {"0.3.0", 15, 13, "whiteouts"},
	QueuedTrees:      {"0.3.0", 16, 14, "queued rmdir, symbolic links and content"},
	Packs:            {"0.3.0", 17, 15, "packs"},
	Splits:           {"0.3.0", 18, 16, "path epochs and split directories"},
	Growth:           {"0.3.0", 19, 17, "added partitions"},
	SignIn:           {"0.3.0", 20, 18, "identity providers and temporary credentials"},
	SplitDelegations: {"0.3.0", 21, 19, "delegations in split directories"},
	Mirrors:          {"0.3.0", 22, 20, "mirrors and path hints"},

	Revisions:    {"0.4.0", 23, 21, "format revisions"},
	Recounts:     {"0.4.0", 23, 21, "raising counts after a recovery"},
	BoundHolders: {"0.4.0", 23, 21, "holders of delegations that are bound to their users"},

	ForgottenBuckets:  {"0.4.0", 23, 21, "dropping the last records of deleted buckets"},
	NamedLinks:        {"0.4.0", 23, 21, "links that are conditional on their file having a name"},
	VersionEdits:      {"0.4.0", 23, 21, "versions and delete markers that are committed with their change"},
	MountRetention:    {"0.4.0", 23, 21, "default retention for the files of mounts"},
	EncryptedArrivals: {"0.4.0", 23, 21, "encrypting a file that enters an encrypted bucket"},
	LinkEvents:        {"0.4.0", 23, 21, "events for all names of a file"},
	UserLimits:        {"0.4.0", 23, 21, "limits of users"},
	UnfinishedUsage:   {"0.4.0", 23, 21, "counting unfinished and nameless data"},
	Sites:             {"0.4.0", 23, 21, "mirrors of all buckets, and configuration keys"},
	RmdirByName:       {"0.4.0", 23, 21, "removing a directory that has just replaced another"},

	Rules24:         {"0.5.0", 24, 22, "entries that are applied by the rules of protocol 24"},
	EncryptionQueue: {"0.5.0", 24, 22, "encrypting every file that moves into an encrypted bucket"},
	Standby:         {"0.5.0", 24, 22, "remembered removals, disabled users, and the names and terms of a standby"},
	Failover:        {"0.5.0", 24, 22, "chunk groups that fail over before they are rebuilt"},
	QueuedLog:       {"0.5.0", 24, 22, "queueing every change with --writeback, and caching linked files"},
	LocalMkdir:      {"0.5.0", 24, 22, "creating a directory in one entry"},
	History:         {"0.5.0", 24, 22, "copies that keep the IDs, times and locks of versions"},
	Invitations:     {"0.5.0", 24, 22, "tokens that join a node or connect a client"},
	WebhooksOff:     {"0.5.0", 24, 22, "webhooks that are turned off"},
	ClusterScheme:   {"0.5.0", 24, 22, "a storage scheme for all new buckets"},
	KeyRotation:     {"0.5.0", 24, 22, "letting users rotate their own keys"},
	SessionReset:    {"0.5.0", 24, 22, "revoking all temporary credentials"},

	Rules25: {"0.6.0", 25, 23, "entries that are applied by the rules of protocol 25"},
}

// Features returns all features, oldest first.
func Features() []Feature {
	all := make([]Feature, featureCount)
	for i := range all {
		all[i] = Feature(i)
	}
	return all
}

// In reports whether a protocol version includes the feature.
func (f Feature) In(protocol uint64) bool { return protocol >= table[f].protocol }

// Protocol returns the first protocol version that includes the feature.
func (f Feature) Protocol() uint64 { return table[f].protocol }

// Directory returns the first directory format that includes the feature.
func (f Feature) Directory() int { return table[f].directory }

// Release returns the version number of the first release that has the feature.
func (f Feature) Release() string { return table[f].release }

// String names the feature for messages.
func (f Feature) String() string { return table[f].name }

// DirectoryOf returns the directory format of a store under a protocol floor.
func DirectoryOf(floor uint64) int {
	directory := 1
	for _, r := range table {
		if r.protocol <= floor {
			directory = r.directory
		}
	}
	return directory
}

// RevisionOf returns the revision of a protocol that this build reads and writes. Versions up to
// 22 have none, and a released one keeps that of its release.
func RevisionOf(protocol uint64) uint64 {
	switch protocol {
	case Protocol:
		return Revision
	case 24:
		return 23
	case 23:
		return 13
	}
	return 0
}

// SealOf returns the protocol for which a store with a directory format is sealed, or 0 if a store
// gets that format without finishing an upgrade.
func SealOf(directory int) uint64 {
	for _, r := range table {
		if r.directory == directory && r.protocol >= FirstSealed {
			return r.protocol
		}
	}
	return 0
}

// ReleaseOf names the build whose newest protocol is the given one. Builds before 0.4.0 do not
// report a version number. A build between two releases is named after the later, as "0.3.0-dev".
func ReleaseOf(protocol uint64) string {
	for i, r := range table {
		if r.protocol < protocol {
			continue
		}
		if r.protocol > protocol || i+1 < len(table) && table[i+1].release == r.release && table[i+1].protocol > protocol {
			return r.release + "-dev"
		}
		return r.release
	}
	return fmt.Sprintf("newer than %s", Release)
}

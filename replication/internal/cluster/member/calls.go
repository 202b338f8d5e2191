package member

import (
	"context"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/replication/internal/access"
	"github.com/skshohagmiah/bucketdb/replication/internal/pins"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These are the transport methods that the node's subsystems serve. The numbers cross the wire:
// never reuse one.
const (
	MethodUploads   uint16 = 0x60 // orphans: which of these uploads are in progress
	MethodEvents    uint16 = 0x61 // events: long poll for the events of partitions
	MethodStatus    uint16 = 0x62 // peers: exchange disk, clock and key status
	MethodInfo      uint16 = 0x63 // peers: node info, in JSON
	MethodRanges    uint16 = 0x64 // chunks: ask a leader which chunks the caller must store
	MethodTransfer  uint16 = 0x65 // admin: ask a leader to transfer its leadership
	MethodKeepLead  uint16 = 0x66 // admin: ask the new leader to keep the leadership
	MethodSpace     uint16 = 0x67 // quota: free space
	MethodProbe     uint16 = 0x68 // faults: exchange reports of bad links and slow disks
	MethodReleased  uint16 = 0x6e // openfiles: which of these references were released lately
	MethodOpenFiles uint16 = 0x6f // openfiles: which of these files have references

	MethodLease      uint16 = 0x70 // locks: register or renew a client lease
	MethodLockWait   uint16 = 0x71 // locks: long poll for one lock
	MethodLockQueues uint16 = 0x72 // locks: collect wait edges
	MethodLockBatch  uint16 = 0x73 // locks: long poll for many locks
	MethodContest    uint16 = 0x74 // locks: end those of these sessions whose lease has lapsed

	MethodDelegate    uint16 = 0x78 // delegations: list a directory at its leader, and delegate it
	MethodDelegations uint16 = 0x79 // delegations: long poll for recalls and leases

	MethodHolders uint16 = 0x88 // clients: list a node's holders of delegations
	MethodEvict   uint16 = 0x89 // clients: end a session's delegations

	MethodLockRecall uint16 = 0x8a // locks: leave a recall for a session that polls the node

	MethodLoad    uint16 = 0x90 // load: the last hour of a node's client traffic
	MethodBusiest uint16 = 0x91 // load: that of its busiest users and buckets

	MethodFind   uint16 = 0x98 // paths: read a file by name at its partition's leader
	MethodInodes uint16 = 0x99 // paths: read the inodes of a page there

	MethodEndUploads   uint16 = 0xb0 // growth: settle the uploads of a retiring width
	MethodAwaitUploads uint16 = 0xb1 // chunks: wait for the uploads from before a failover
	MethodRecentChunks uint16 = 0xb2 // chunks: ask a leader for the chunks recorded after an index
	MethodHasChunks    uint16 = 0xb3 // chunks: which of these chunks a node has

	MethodSeal    uint16 = 0xc0 // upgrade: make the previous release refuse the node's directories
	MethodCapture uint16 = 0xc1 // check: keep a replica's state at a marker that is yet to come
	// 0xc2 is retired.

	MethodCheckWork   uint16 = 0xc8 // check: start or poll a part of another node's check
	MethodCheckStatus uint16 = 0xc9 // check: describe or await the checks that a node runs

	MethodJobs uint16 = 0xd0 // admin: describe or run the background jobs

	MethodPauseCrossings uint16 = 0xd8 // recount: delay the entries that decide across partitions
)

// MethodNames names the methods in traces. It also turns a duplicate number into a compile error;
// otherwise the later handler would silently serve both methods.
var MethodNames = map[uint16]string{
	MethodUploads: "Uploads", MethodEvents: "Events", MethodStatus: "Peer", MethodInfo: "Facts",
	MethodRanges: "Ranges", MethodTransfer: "Hand", MethodKeepLead: "Lead", MethodSpace: "Room",
	MethodLease: "Lease", MethodLockWait: "LockWait", MethodLockQueues: "LockQueues", MethodLockBatch: "LockCrowd",
	MethodContest: "Contest", MethodReleased: "Released",
	MethodDelegate: "Delegate", MethodDelegations: "RenewDelegations",
	MethodHolders: "Holders", MethodEvict: "Evict", MethodLockRecall: "LockRecall", MethodLoad: "Load", MethodProbe: "Probe",
	MethodFind: "Find", MethodInodes: "Inodes", MethodBusiest: "Busiest",
	MethodEndUploads: "EndUploads", MethodSeal: "Seal", MethodCapture: "Capture",
	MethodPauseCrossings: "PauseCrossings", MethodOpenFiles: "OpenFiles", MethodJobs: "Jobs",
	MethodRecentChunks: "RecentChunks", MethodHasChunks: "HasChunks",
	MethodCheckWork: "CheckWork", MethodCheckStatus: "CheckStatus",
	access.MethodPropose: "Propose", access.MethodIndex: "ReadIndex", access.MethodView: "View",
	access.MethodLeasedIndexes: "LeasedIndexes",
	steward.MethodReport:       "Report", steward.MethodCreate: "Create", steward.MethodJoin: "Join",
	steward.MethodLocate: "Locate", steward.MethodRejoin: "Rejoin",
	pins.MethodLease: "PinLease", pins.MethodPins: "Pins",
}

// Call sends a CBOR request to another node and decodes the response.
func Call[Resp any](ctx context.Context, m *Member, node string, method uint16, req any) (resp Resp, err error) {
	b, err := cbor.Marshal(req)
	if err != nil {
		return resp, err
	}
	if b, err = m.Net.Call(ctx, node, method, b); err != nil {
		return resp, err
	}
	if err := cbor.Unmarshal(b, &resp); err != nil {
		return resp, object.Errorf(object.KindInternal, "cannot decode the response of node %s to call %#x: %w", node, method, err)
	}
	return resp, nil
}

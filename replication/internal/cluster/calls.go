package cluster

import (
	"context"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/replication/access"
	"github.com/skshohagmiah/bucketdb/replication/pins"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The methods of the transport that a Node itself serves. The numbers cross the wire:
// never used again for something else.
const (
	MethodUploads  uint16 = 0x60 // audit.go: ids of uploads → which are under way
	MethodEvents   uint16 = 0x61 // events_feed.go: feedAsk → feedAnswer
	MethodStatus   uint16 = 0x62 // peers.go: peerNews → peerNews
	MethodInfo     uint16 = 0x63 // facts.go: (empty) → factSheet, in JSON, so that nodes of other releases read it too
	MethodRanges   uint16 = 0x64 // ranges.go: who leads a partition → what the node that asks has to hold, by ranges
	MethodTransfer uint16 = 0x65 // lead.go: who leads a partition ← transfer: hand it on → who leads it now
	MethodKeepLead uint16 = 0x66 // lead.go: whom the leadership is handed to ← leadAsk → leadAnswer
	MethodSpace    uint16 = 0x67 // capacity.go: (anything) → roomNews

	MethodLease      uint16 = 0x70 // leases.go: leaseAsk → leaseAnswer
	MethodLockWait   uint16 = 0x71 // locks.go: lockAsk → LockAnswer
	MethodLockQueues uint16 = 0x72 // deadlock.go: (anything) → []lockEdge
	MethodLockBatch  uint16 = 0x73 // lock_crowd.go: crowdAsk → []crowdAnswer
)

// MethodNames are what the methods are called in traces. Two methods of one number would not compile: of two handlers
// the later one would answer for both.
var MethodNames = map[uint16]string{
	MethodUploads: "Uploads", MethodEvents: "Events", MethodStatus: "Peer", MethodInfo: "Facts", MethodRanges: "Ranges", MethodTransfer: "Hand", MethodKeepLead: "Lead",
	MethodSpace: "Room", MethodLease: "Lease", MethodLockWait: "LockWait", MethodLockQueues: "LockQueues", MethodLockBatch: "LockCrowd",
	access.MethodPropose: "Propose", access.MethodIndex: "ReadIndex", access.MethodView: "View",
	access.MethodLeasedIndexes: "LeasedIndexes",
	steward.MethodReport:       "Report", steward.MethodCreate: "Create", steward.MethodJoin: "Join",
	pins.MethodLease: "PinLease", pins.MethodPins: "Pins",
}

// Call asks another node, in CBOR.
func Call[A any](ctx context.Context, m *Member, node string, method uint16, ask any) (answer A, err error) {
	b, err := cbor.Marshal(ask)
	if err != nil {
		return answer, err
	}
	if b, err = m.Net.Call(ctx, node, method, b); err != nil {
		return answer, err
	}
	if err := cbor.Unmarshal(b, &answer); err != nil {
		return answer, object.Errorf(object.KindInternal, "the answer of node %s to call %#x cannot be read: %w", node, method, err)
	}
	return answer, nil
}

package events

import (
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The cluster tests of package replication reach private state through these functions.

// Subscribers returns the number of open subscriptions.
func Subscribers(svc *Service) int {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	return svc.subs
}

// ForgetUpTo makes it seem that a partition's events up to an index have left the ring.
func ForgetUpTo(svc *Service, p object.PartitionID, index uint64) {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	svc.lost[p] = index
}

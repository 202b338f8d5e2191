package nodetest

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Subscriber reads a subscription.
type Subscriber struct {
	t     testing.TB
	Sub   *replication.Subscription
	Names map[string]int
	Gaps  map[object.PartitionID]int
	At    map[object.PartitionID]uint64
}

// Subscribe reads the change stream from the given indexes on.
func Subscribe(t testing.TB, n *Node, since map[object.PartitionID]uint64) *Subscriber {
	return &Subscriber{t: t, Sub: n.Subscribe(since), Names: map[string]int{}, Gaps: map[object.PartitionID]int{}, At: map[object.PartitionID]uint64{}}
}

// Until reads events until done, for at most a minute.
func (l *Subscriber) Until(what string, done func() bool) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), time.Minute)
	defer cancel()
	for !done() {
		list, err := l.Sub.Next(ctx)
		if err != nil {
			l.t.Fatalf("waiting for %s: %v; names %v", what, err, l.Names)
		}
		for _, e := range list {
			if e.Index < l.At[e.Partition] {
				l.t.Errorf("event %+v comes after index %d", e, l.At[e.Partition])
			}
			l.At[e.Partition] = max(l.At[e.Partition], e.Index)
			switch e.Kind {
			case replication.EventGap:
				l.Gaps[e.Partition]++
			case replication.EventEntry:
				l.Names[e.Name]++
			}
		}
	}
}

// Has returns the condition that each name has had an event.
func (l *Subscriber) Has(names []string) func() bool {
	return func() bool {
		return !slices.ContainsFunc(names, func(name string) bool { return l.Names[name] == 0 })
	}
}

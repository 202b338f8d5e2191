// Package workload is the random operations that the nemesis sends to a cluster,
// and the record from which their results are checked.
//
// This package is an implementation detail of BucketDB and is not meant to be used as an API.
package workload

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/linear"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The buckets of a run, which the test creates. Each gets every second key.
const (
	Bucket       = "box"
	ShardsBucket = "shards"
)

const (
	// Registers is how many keys of a generation have a history of their own.
	Registers = 4
	// generationLength is how long clients work on one set of keys. Short histories are quick to
	// check, and what is left of each is read again at the end.
	generationLength = 10 * time.Second
	// shardsPrefix marks the keys of ShardsBucket.
	shardsPrefix = "rs-"
)

// Run is what all clients of one run share. It is safe for concurrent use.
type Run struct {
	T       testing.TB
	History *linear.History

	tolerated  []object.Kind
	next       atomic.Int64
	generation atomic.Int64

	mu       sync.Mutex // guards the fields below
	values   map[[32]byte]string
	etags    map[string]string // by value: the ETag under which it was last seen
	kept     map[string]string // the acknowledged values of keys that are written once
	tried    map[string]bool   // all such keys
	failures map[string]int    // by kind
}

// NewRun starts a history. Errors of the tolerated kinds count as unknown outcomes, as the
// transient ones do.
func NewRun(t testing.TB, tolerated ...object.Kind) *Run {
	return &Run{
		T: t, History: linear.NewHistory(),
		tolerated: append(tolerated, object.KindUnavailable, object.KindTimeout, object.KindCanceled, object.KindOverload, object.KindConflict),
		values:    map[[32]byte]string{}, etags: map[string]string{},
		kept: map[string]string{}, tried: map[string]bool{}, failures: map[string]int{},
	}
}

// Next returns a number that no other call returns.
func (r *Run) Next() int64 { return r.next.Add(1) }

// Generation is the number of the set of keys in use.
func (r *Run) Generation() int { return int(r.generation.Load()) }

// AdvanceGenerations moves the clients on to new keys at intervals, until ctx ends.
func (r *Run) AdvanceGenerations(ctx context.Context) {
	for wait.Sleep(ctx, generationLength) == nil {
		r.generation.Add(1)
	}
}

// Prefix is what the i-th of some keys begins with. It decides their bucket.
func Prefix(i int) string { return []string{"", shardsPrefix}[i%2] }

// BucketOf is the bucket that a key, or a prefix, belongs to.
func BucketOf(key string) string {
	if strings.HasPrefix(key, shardsPrefix) {
		return ShardsBucket
	}
	return Bucket
}

// RegisterKey is the key of a register of a generation.
func RegisterKey(generation, k int) string {
	return fmt.Sprintf("%sreg/%d/%d", Prefix(k), generation, k)
}

// RandomSize is the size of inline content, or sometimes of a chunk.
func RandomSize(rng *rand.Rand) int {
	if rng.IntN(4) == 0 {
		return 20_000 + rng.IntN(40_000)
	}
	return rng.IntN(2000)
}

// NewValue returns a unique value, and content of the given size that stands for it.
func (r *Run) NewValue(size int) (string, []byte) {
	value := fmt.Sprintf("v%d", r.Next())
	content := []byte(value + strings.Repeat(".", max(size-len(value), 0)))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.values[sha256.Sum256(content)] = value
	return value, content
}

// ValueOf is the value whose content has a digest.
func (r *Run) ValueOf(digest [32]byte) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if v, ok := r.values[digest]; ok {
		return v
	}
	return fmt.Sprintf("content that no client wrote (%x)", digest[:6])
}

// CountFailure adds to the failures that Summary lists.
func (r *Run) CountFailure(kind string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failures[kind]++
}

// Outcome classifies the error of an operation. A kind that no operation may return fails the test.
func (r *Run) Outcome(what string, err error) linear.Output {
	if err == nil {
		return linear.Output{Result: linear.OK}
	}
	kind := object.KindOf(err)
	r.CountFailure(kind.String())
	switch {
	case kind == object.KindNotFound:
		return linear.Output{Result: linear.Missing}
	case kind == object.KindPrecondition:
		return linear.Output{Result: linear.Refused}
	case !slices.Contains(r.tolerated, kind):
		r.T.Errorf("%s: %v (%s)", what, err, kind)
	}
	return linear.Output{Result: linear.Unknown}
}

// Keep has write store a value under a key that no client touches again. Once write has reported
// success, Client.CheckKept must find it.
func (r *Run) Keep(key, value string, write func() (acknowledged bool)) {
	r.mu.Lock()
	r.tried[key] = true
	r.mu.Unlock()
	if write() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.kept[key] = value
	}
}

// Kept returns the acknowledged values of Keep, by key.
func (r *Run) Kept() map[string]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.kept)
}

// Summary describes the run for a log.
func (r *Run) Summary() string {
	all, unknown := r.History.Counts()
	r.mu.Lock()
	defer r.mu.Unlock()
	return fmt.Sprintf("%d operations, %d of an unknown outcome, %d keys kept, errors: %v", all, unknown, len(r.kept), r.failures)
}

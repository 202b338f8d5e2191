package fs

import (
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// Backend is the cluster as a mount uses it: the filesystem methods of api.Client, whose
// documentation applies here too. Each call is one linearizable step, and errors are *object.Error.
// Implementations are safe for concurrent use, retry where that is safe, and return when ctx ends.
type Backend = cluster.Backend

// Kept is the idempotency token of one mutation of a file's content. See api.Kept.
type Kept = cluster.Kept

// EventStream is an open stream of changes. Close may be called while Next blocks.
type EventStream = cluster.EventStream

// Locking is a request for one lock. See api.Locking.
type Locking = cluster.Locking

// Locker is the part of Backend that serves file locks.
type Locker = cluster.Locker

// NewBackend returns a Backend that uses c.
func NewBackend(c *api.Client) Backend { return cluster.REST{Client: c} }

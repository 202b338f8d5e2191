// Package inject describes what a test replaces in a node or a client: the network, the clocks and
// a few sizes. Package sim supplies the replacements.
package inject

import (
	"context"
	"net"
	"time"
)

// DialFunc is the signature of net.Dialer.DialContext.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// Env is the environment of one process. Each zero field stands for what production uses.
type Env struct {
	Dial   DialFunc
	Listen func(ctx context.Context, network, address string) (net.Listener, error)
	// BootClock times leases. It counts from any moment and never jumps.
	BootClock func() time.Duration
	// WallClock dates files, sessions and schedules.
	WallClock func() time.Time

	WALSegment, MemTable int64 // sizes in bytes
	ChunkGroups          int   // of a cluster that the node founds
	LargeDirectory       int   // the number of names from which a directory is split

	Protocol     uint64        // the newest that the node speaks, as if it ran an earlier release
	UpgradeAfter time.Duration // the running time after which an upgrade finishes by itself

	Inspect func(Stores) // is called once by a node that has started
}

// Stores shows what a node stores, until it is closed.
type Stores interface {
	// CountChunks returns the number of chunks and shards on its disks.
	CountChunks(ctx context.Context) (int, error)
	// EachKey visits the key of each record in its replicas. A key is valid only during the call.
	EachKey(visit func(control bool, key []byte)) error
	// WatchProposals has the node pass each entry that it proposes from now on to a function.
	WatchProposals(see func(entry []byte))
}

// Dialer returns e.Dial under d's timeout, or d's own function if e.Dial is nil.
func (e Env) Dialer(d *net.Dialer) DialFunc {
	switch {
	case e.Dial == nil:
		return d.DialContext
	case d.Timeout == 0:
		return e.Dial
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, d.Timeout)
		defer cancel()
		return e.Dial(ctx, network, address)
	}
}

// ListenTCP opens a port with e.Listen, or with the operating system if that is nil.
func (e Env) ListenTCP(ctx context.Context, address string) (net.Listener, error) {
	if e.Listen == nil {
		return new(net.ListenConfig).Listen(ctx, "tcp", address)
	}
	return e.Listen(ctx, "tcp", address)
}

// Peeker is a connection from Env.Dial. It has no descriptor to peek at.
type Peeker interface {
	// NothingToRead reports whether a Read would wait.
	NothingToRead() bool
}

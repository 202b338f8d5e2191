package replication

import (
	"context"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
)

const (
	// raiseTimeout bounds how long a write waits for the protocol floor to rise, and raiseBackoff is
	// for how long writes then go on by the earlier rules.
	raiseTimeout = 10 * time.Second
	raiseBackoff = time.Minute
)

// floorRaiser lets one write at a time raise the protocol floor.
type floorRaiser struct {
	mu     sync.Mutex // guards failed; held during an attempt
	failed time.Time
}

// unified reports whether entries are applied by the rules of namespace.UnifiedProtocol.
func (n *Node) unified() bool {
	s := n.state.Load()
	return s != nil && s.Floor.Version >= namespace.UnifiedProtocol
}

// Upgraded reports whether the cluster uses version 8 of the protocol. If all members speak that, it
// raises the floor first, after which no older node can join or return.
func (n *Node) Upgraded(ctx context.Context) bool {
	if s := n.state.Load(); s == nil || n.unified() || !s.AllSpeak(namespace.UnifiedProtocol) {
		return n.unified()
	}
	n.floor.mu.Lock()
	defer n.floor.mu.Unlock()
	if time.Since(n.floor.failed) >= raiseBackoff {
		own, cancel := context.WithTimeout(n.ctx, raiseTimeout) // without the token and notices of ctx
		defer cancel()
		defer context.AfterFunc(ctx, cancel)()
		if err := n.require(own, namespace.UnifiedProtocol); err != nil && ctx.Err() == nil {
			n.floor.failed = time.Now()
			n.logged("raising the protocol version", err)
		}
	}
	return n.unified()
}

// setProtocol chooses the rules by which a command is applied. Only a client's change raises the
// floor, so a cluster that was upgraded but not written to can still be downgraded.
func (n *Node) setProtocol(ctx context.Context, c *namespace.Command) {
	changes := c.Put != nil || c.Splice != nil || c.SetAttr != nil || c.Move != nil || c.Publish != nil || c.Tmpfile != nil || c.Prepare != nil
	if n.unified() || changes && n.Upgraded(ctx) {
		c.Protocol = namespace.UnifiedProtocol
	}
}

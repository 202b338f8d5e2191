// Package nodetest is the fixture of the tests that need a running node: nodes and clusters in a
// simulation, clients that speak their protocols, injected faults, and assertions.
//
// Tests import it with a dot, and begin with NewNode or Members inside sim.Run. A helper that takes
// a key but no bucket means the bucket "box", and one that returns no error fails the test itself.
// A function named Use… exercises a feature, both for that feature's tests and for those that need
// every kind of log entry. A helper that only one group needs stays with that group's tests.
package nodetest

import (
	"cmp"
	"context"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/replication/internal/testhook"
	"github.com/skshohagmiah/bucketdb/replication/transport"
)

// Config is a node's configuration with the settings that only tests have.
type Config struct {
	replication.Config
	testhook.Options
	Starting func(*Node) // runs before the background work starts
}

// Dir returns the directories of a node that is not running. c must have FS and Logger.
func (c Config) Dir() *datadir.Dir {
	return &datadir.Dir{
		FS: c.FS, Log: c.Logger, MetadataPath: c.MetadataPath, StoragePaths: c.StoragePaths,
		NodeID: cmp.Or(c.NodeID, "node1"), Partitions: c.Partitions, Join: c.Join,
		Protocol: cmp.Or(c.Versions[1], c.Env.Protocol, transport.MaxVersion),
		MemTable: c.Env.MemTable, WALSegment: c.Env.WALSegment,
	}
}

// Node is a node with access to its subsystems.
type Node struct {
	*replication.Node
	Parts testhook.Parts
	// Config is a copy of its configuration, with the defaults. Opening that restarts the node.
	Config Config
}

// Open is replication.Open. The caller closes the node.
func Open(ctx context.Context, cfg Config) (*Node, error) {
	n := &Node{Config: cfg}
	ctx = testhook.With(ctx, testhook.Hooks[*replication.Node, replication.Config]{
		Options: cfg.Options,
		Starting: func(node *replication.Node, completed replication.Config, parts testhook.Parts) {
			n.Node, n.Config.Config, n.Parts = node, completed, parts
			if cfg.Starting != nil {
				cfg.Starting(n)
			}
		},
	})
	if _, err := replication.Open(ctx, cfg.Config); err != nil {
		return nil, err
	}
	return n, nil
}

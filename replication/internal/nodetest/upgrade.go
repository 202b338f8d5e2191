package nodetest

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// UpgradeAfter replaces the seven days after which an upgrade finishes by itself.
const UpgradeAfter = time.Minute

// ReleasedCluster is a cluster of the release with the given protocol, with one object.
func ReleasedCluster(t *testing.T, protocol uint64, count int) []*Node {
	t.Helper()
	nodes := Members(t, count, func(_ int, cfg *Config) {
		cfg.Env.Protocol, cfg.Env.UpgradeAfter, cfg.Partitions = protocol, UpgradeAfter, 1
		cfg.FS = vfs.NewFaulty(cfg.FS)
	})
	AwaitReplicas(t, nodes[0], count, count)
	_, err := nodes[0].CreateBucket(t.Context(), "box", "me")
	Must(t, errors.Join(err, PutResent(t, nodes[0], "box", "k", []byte("old"))))
	return nodes
}

// SwitchTo restarts a node as the build whose newest protocol is the given one.
func SwitchTo(t *testing.T, n *Node, protocol uint64) *Node {
	t.Helper()
	Must(t, n.Close())
	cfg := n.Config
	cfg.Env.Protocol, cfg.Versions = protocol, [2]uint64{}
	return OpenMember(t, cfg)
}

// WantFormat checks the directory format of nodes, and the floor of those that run.
func WantFormat(t *testing.T, protocol uint64, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		ident, err := datadir.ReadIdentity(vfs.OS(), n.Config.MetadataPath)
		Must(t, err)
		if ident.Version != formats.DirectoryOf(protocol) || ident.Revision != formats.RevisionOf(protocol) {
			t.Fatalf("node %s has %+v, want the format of protocol %d", n.Config.NodeID, ident, protocol)
		}
		if floor := n.Parts.Cluster.State().Floor.Version; !n.Parts.Closing.Load() && floor != protocol {
			t.Fatalf("node %s has the floor %d, want %d", n.Config.NodeID, floor, protocol)
		}
	}
}

// untilTold ends a start when it has told why it waits, and who is to be upgraded.
type untilTold struct {
	testWriter
	cancel context.CancelFunc
}

func (w untilTold) Write(b []byte) (int, error) {
	if line := string(b); strings.Contains(line, "retrying") && strings.Contains(line, "Run releases that work together") {
		w.cancel()
	}
	return w.testWriter.Write(b)
}

// OpenSpeaking opens a node's store as a release that speaks other versions of the protocol.
// One that nobody answers for that reason waits, since the others may be upgraded next.
func OpenSpeaking(t *testing.T, cfg Config, lowest, highest uint64) (*Node, error) {
	t.Helper()
	cfg.Versions = [2]uint64{lowest, highest}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cfg.Logger = slog.New(slog.NewTextHandler(untilTold{testWriter{t}, cancel}, &slog.HandlerOptions{Level: slog.LevelWarn}))
	n, err := Open(ctx, cfg)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		t.Errorf("a start that waited for two minutes never told whom to upgrade: %v", err)
	}
	if err == nil {
		t.Cleanup(func() { _ = n.Close() })
	}
	return n, err
}

// NodeInOpenUpgrade returns a single node that writes the formats of the previous release.
func NodeInOpenUpgrade(t *testing.T) *Node {
	cfg := NewConfig(t)
	cfg.Env.Protocol = formats.PreviousProtocol
	n := SwitchTo(t, OpenNode(t, cfg), formats.Protocol)
	Must(t, n.HoldUpgrade(t.Context(), true))
	return n
}

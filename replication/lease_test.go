package replication

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/transport"
)

func TestLeaseProtocolStartsWithTheFirstWriteAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	old, err := speaking(t, cfg, transport.MinVersion, cluster.LeaseProtocol-1)
	must(t, err)
	_, err = old.CreateBucket(t.Context(), "box", "me")
	must(t, err)
	if !old.cluster.Unified() || old.usesLeases() {
		t.Errorf("a cluster of the earlier protocol has the floor %v", old.cluster.State().Floor)
	}
	must(t, old.Close())

	n := openNode(t, cfg)
	waitFor(t, "the node's versions to be on record", func() bool { return n.cluster.State().AllSpeak(cluster.LeaseProtocol) })
	if n.usesLeases() {
		t.Error("leases are allowed before the floor has risen")
	}
	mustPut(t, n, "k", []byte("v"))
	waitFor(t, "leases to be allowed", n.usesLeases)
	must(t, n.Close())

	cfg.NoLeaderLeases = true
	if n = openNode(t, cfg); n.usesLeases() || !n.cluster.HasFloor(cluster.LeaseProtocol) {
		t.Error("leases are allowed although they are turned off")
	}
}

package cluster_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// TestClusterOfOne: a store is a cluster from its first start, and each start
// tells the control group which process it is and where.
func TestClusterOfOne(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		var before *control.State
		var incarnations []control.Incarnation
		for _, api := range []string{"", "127.0.0.1:9080", "127.0.0.1:9081"} {
			cfg.API = api
			n, err := Open(t.Context(), cfg)
			if err != nil {
				t.Fatal(err)
			}
			state, err := n.Control(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			me := state.Node(control.NodeID(n.Config.NodeID))
			if me == nil || me.State() != control.NodeUp || me.API != api || me.Incarnation != control.Incarnation(n.Parts.Cluster.Incarnation) {
				t.Fatalf("%+v", me)
			}
			if before != nil && (state.Cluster != before.Cluster || state.Epoch < before.Epoch || me.Store != before.Nodes[0].Store) {
				t.Errorf("cluster %x epoch %d became cluster %x epoch %d", before.Cluster, before.Epoch, state.Cluster, state.Epoch)
			}
			if len(state.Partitions) != 1+cfg.Partitions || len(state.Replicas(3)) != 1 || state.Replicas(3)[0].ID.String() != n.Config.NodeID {
				t.Errorf("partition 3 is at %v", state.Replicas(3))
			}
			st, err := n.Status(t.Context())
			if err != nil || st.Cluster != object.UploadID(state.Cluster).String() || len(st.Nodes) != 1 || st.Nodes[0].State != "up" || st.Nodes[0].API != api {
				t.Errorf("%+v, %v", st, err)
			}
			before, incarnations = state, append(incarnations, me.Incarnation)
			if err := n.Close(); err != nil {
				t.Fatal(err)
			}
		}
		if past := before.Nodes[0].Past; len(past) != 2 || past[0] != incarnations[1] || past[1] != incarnations[0] {
			t.Errorf("past incarnations %x of %x", past, incarnations)
		}
	})
}

// TestOtherClustersLayout: a description of the store that was taken from
// another cluster does not open.
func TestOtherClustersLayout(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		n, err := Open(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		l := n.Parts.Dir.Identity
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		for _, cluster := range []string{types.RandomID().String(), "no id"} {
			l.Cluster = cluster
			if err := datadir.WriteIdentity(vfs.OS(), cfg.MetadataPath, &l); err != nil {
				t.Fatal(err)
			}
			n, err := Open(t.Context(), cfg)
			if !object.IsKind(err, object.KindCorrupt) || !strings.Contains(err.Error(), "backup") {
				t.Errorf("cluster %s: %v", cluster, err)
			}
			if err == nil {
				_ = n.Close()
			}
		}
	})
}

// TestRecordsAreGone: the only node of a cluster says what to do, rather than wait
// for others to tell it; what it says brings everything back.
func TestRecordsAreGone(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		n, err := Open(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := n.CreateBucket(t.Context(), "box", "me"); err != nil {
			t.Fatal(err)
		}
		MustPut(t, n, "a/b", []byte("hello"))
		old := n.Parts.Coord.DataPartitions()
		grown(t, 2*old, n)
		added := dirFrom(t, n, object.PartitionID(old+1))
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		remove := func(name string) {
			t.Helper()
			if err := os.Remove(filepath.Join(cfg.MetadataPath, name)); err != nil {
				t.Fatal(err)
			}
		}
		remove(steward.RecordsName)
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		_, err = Open(ctx, cfg)
		if assert.Kind(t, err, object.KindCorrupt); !strings.Contains(err.Error(), steward.IdentityName) {
			t.Errorf("no way out is named: %v", err)
		}
		remove(steward.IdentityName)
		n = OpenNode(t, cfg)
		ObjectSet{added + "/f": added}.Check(t, n)
		if got := MustGet(t, n, "a/b"); string(got) != "hello" {
			t.Errorf("%q", got)
		}
	})
}

// TestControlGroupFailsWhileOpening: a node alone does not wait for what will not come.
func TestControlGroupFailsWhileOpening(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		cfg.Opened = func(r *txn.Replica) {
			if r.Group.ID() == object.Control {
				r.Group.Fail(errors.New("its state cannot be stored (test)"))
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		n, err := Open(ctx, cfg)
		if err == nil {
			_ = n.Close()
		}
		if assert.Kind(t, err, object.KindUnavailable); ctx.Err() != nil || !strings.Contains(err.Error(), "(test)") {
			t.Errorf("%v", err)
		}
	})
}

// TestFoundedStoreDoesNotJoin: its replicas are those of another cluster.
func TestFoundedStoreDoesNotJoin(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		n, err := Open(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		if err := os.Remove(filepath.Join(cfg.MetadataPath, steward.IdentityName)); err != nil {
			t.Fatal(err)
		}
		cfg.API, cfg.Peer, cfg.Join = "127.0.0.1:1", FreeAddress(t), []string{FreeAddress(t)}
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		_, err = Open(ctx, cfg)
		assert.Kind(t, err, object.KindExists)
	})
}

// TestStartBesideAJoiningReplica: a replica that a move had only begun to make when its node
// was killed waits for the leader of its partition, or is taken back. The start of the node
// waits for neither.
func TestStartBesideAJoiningReplica(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := Members(t, 2, func(_ int, cfg *Config) { cfg.ReplicationFactor = 1 })
		AwaitReplicas(t, nodes[0], 2, 1)
		n := nodes[1]
		var p *txn.Partition
		for _, q := range n.Parts.Coord.Partitions() {
			if q.Local() == nil {
				p = q
			}
		}
		if p == nil {
			t.Fatal("every partition has a replica at n2")
		}
		name := control.ReplicaID{Node: "n2", Generation: 1000}
		if _, err := n.Parts.Host.Open(t.Context(), p.ID, name, steward.Join); err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := n.Parts.Host.Close(p.ID, name); err != nil {
				t.Error(err)
			}
		}()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := n.Parts.AwaitState(ctx); err != nil {
			t.Errorf("the start waits: %v", err)
		}
	})
}

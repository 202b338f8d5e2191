package simulate

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const bucket = "shared"

// scenario is a cluster of three nodes with one bucket.
type scenario struct {
	t *testing.T
	// quota gives the bucket one, and splits has the cluster split directories of two names.
	quota, splits bool
	// tokenLife is that of the mounts' options.
	tokenLife time.Duration
	// endpoint, if set, is the only one that new mounts get.
	endpoint string

	log     sim.Log
	rng     *rand.Rand
	cluster *simcluster.Cluster
	admin   *api.Client
	root    object.InodeID
	users   []api.Credentials // the root user, and one of the bucket
}

// split has an empty directory split.
func (s *scenario) split(dir object.InodeID) {
	t, ctx, file := s.t, s.t.Context(), api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644}
	for _, name := range []string{"x", "y"} {
		_, _, err := s.admin.Make(ctx, dir, name, file)
		must(t, err)
	}
	simcluster.Eventually(t, "the split", func() error {
		n, err := s.cluster.Nodes[0].Store().GetAttr(ctx, dir)
		if err == nil && (n.Split == nil || !n.Split.Moved.All) {
			err = fmt.Errorf("it is at %+v", n.Split)
		}
		return err
	})
	for _, name := range []string{"x", "y"} {
		_, err := s.admin.Remove(ctx, dir, name)
		must(t, err)
	}
}

func (s *scenario) startCluster() {
	large, partitions := 0, 2
	if s.splits {
		large, partitions = 2, 3
	}
	s.cluster = simcluster.Start(s.t, simcluster.Options{Log: &s.log, Server: server.Options{RequireAuth: true},
		LargeDirectory: large, Configure: func(c *replication.Config) { c.Partitions = partitions }})
	s.addBucketAndUser()
}

func (s *scenario) addBucketAndUser() {
	t, ctx := s.t, s.t.Context()
	root := s.cluster.RootCredentials()
	s.admin = s.cluster.Client(sim.Net(t).Local, api.ClientOptions{Authorize: root.Authorize()})
	b, err := s.admin.MakeBucket(ctx, api.NewBucket{Name: bucket})
	must(t, err)
	if s.quota {
		_, err = s.admin.SetQuota(ctx, bucket, api.Quota{Bytes: 1 << 30})
		must(t, err)
	}
	must(t, s.admin.AddUser(ctx, "tenant"))
	must(t, s.admin.Grant(ctx, "tenant", api.Grant{Bucket: bucket, Role: "write"}))
	tenant, err := s.admin.AddKey(ctx, "tenant", "")
	must(t, err)
	s.root, s.users = object.InodeID(b.Root), []api.Credentials{root, tenant}
	time.Sleep(2 * time.Second) // each node learns of the user by itself
}

// leaderOf waits for a partition's leader.
func (s *scenario) leaderOf(id object.PartitionID) *simcluster.Node {
	leader := -1
	simcluster.Eventually(s.t, "a leader", func() error {
		placement, err := s.admin.ClusterPartitions(s.t.Context())
		if err != nil {
			return err
		}
		if leader = slices.IndexFunc(s.cluster.Nodes, func(n *simcluster.Node) bool { return n.Name == placement.Partitions[id].Leader }); leader < 0 {
			return fmt.Errorf("partition %d has none", id)
		}
		return nil
	})
	return s.cluster.Nodes[leader]
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

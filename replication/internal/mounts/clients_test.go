package mounts_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/clients"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Every node lists a client's delegations and locks, wherever they are, and can evict it. A node
// that does not respond is reported.
func TestClientsOfThreeNodes(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		ctx := t.Context()
		var nodes []*Node
		for i := range 3 {
			cfg := MemberConfig(t, fmt.Sprintf("n%d", i+1))
			cfg.Partitions, cfg.LeasePeriod = 3, time.Hour
			if i > 0 {
				cfg.Join = []string{nodes[0].Config.Peer}
			}
			nodes = append(nodes, OpenMember(t, cfg))
		}
		if _, err := nodes[0].CreateBucket(ctx, "box", "me"); err != nil {
			t.Fatal(err)
		}
		AwaitThreeReplicas(t, nodes[0])
		x, y := DirsApart(t, nodes[0])
		f, g := NewFile(t, nodes[0], x, "f", "x").ID, NewFile(t, nodes[0], y, "g", "x").ID
		mount, other := NewLocker(t, nodes[0]), NewLocker(t, nodes[1])
		mount.Lock(f, ExclusiveLock(1, 0, 9))
		mount.Lock(f, ExclusiveLock(1, 20, 29))
		mount.Lock(g, ExclusiveLock(1, 0, 9))
		other.Lock(g, ExclusiveLock(1, 20, 29))
		bystander := clients.Client{Session: other.Session, Lease: namespace.LeaseActive, LockedFiles: 1}

		lists := func(n *Node, want ...clients.Client) error {
			got, err := n.Clients(ctx)
			for i := range got.Clients {
				got.Clients[i].Active = false // nobody renews the delegation leases
			}
			missing := slices.ContainsFunc(want, func(c clients.Client) bool { return !slices.Contains(got.Clients, c) })
			if err == nil && (missing || len(got.Clients) != len(want) || got.Problems != nil) {
				return fmt.Errorf("got %+v, want %+v", got, want)
			}
			return err
		}
		for _, n := range nodes {
			Eventually(t, "the listing at "+n.Config.NodeID, func() error {
				// A new holder starts from nothing, whichever leaders an earlier attempt met.
				for _, each := range nodes {
					each.Parts.Delegations.Evict(mount.Session)
				}
				holder := types.RandomID()
				for _, dir := range []object.InodeID{x, y} {
					client := replication.DelegationClient{Session: mount.Session, User: "ana", Address: "here"}
					if _, err := n.Delegate(ctx, replication.DelegationRequest{Holder: holder, Client: client, Dir: dir, Limit: 10}); err != nil {
						return err
					}
				}
				return lists(n, bystander, clients.Client{Session: mount.Session, User: "ana", Address: "here",
					Directories: 2, Lease: namespace.LeaseActive, LockedFiles: 2})
			})
		}

		// The evicting node has no delegation of the client, so it must ask the others.
		evictor := nodes[slices.IndexFunc(nodes, func(n *Node) bool { return len(n.Parts.Delegations.Holders()) == 0 })]
		var evicted replication.ClientEviction
		Eventually(t, "the eviction", func() error {
			e, err := evictor.EvictClient(ctx, mount.Session)
			evicted.Delegations, evicted.Lease = evicted.Delegations || e.Delegations, evicted.Lease || e.Lease
			if err != nil && !object.IsKind(err, object.KindNotFound) {
				return err
			}
			return lists(evictor, bystander)
		})
		if !evicted.Delegations || !evicted.Lease {
			t.Errorf("the eviction reports %+v", evicted)
		}
		other.Lock(f, ExclusiveLock(1, 0, 9))
		_, err := nodes[0].RenewLease(ctx, mount.Session)
		assert.Kind(t, err, object.KindSessionEnded)

		if err := nodes[2].Close(); err != nil {
			t.Fatal(err)
		}
		Eventually(t, "reports of the stopped node", func() error {
			list, err := nodes[0].Clients(ctx)
			if err != nil {
				return err
			}
			e, err := nodes[0].EvictClient(ctx, mount.Session)
			problems := slices.Concat(list.Problems, e.Problems)
			if err == nil && (len(list.Clients) != 1 || len(problems) != 2 || strings.Count(fmt.Sprint(problems), "node n3: ") < 2) {
				return fmt.Errorf("got %+v and %+v", list, e)
			}
			return err
		})
	})
}

package replication

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/clients"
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
			cfg := memberConfig(t, fmt.Sprintf("n%d", i+1))
			cfg.Partitions, cfg.LeasePeriod = 3, time.Hour
			if i > 0 {
				cfg.Join = []string{nodes[0].cfg.Peer}
			}
			nodes = append(nodes, openMember(t, cfg))
		}
		if _, err := nodes[0].CreateBucket(ctx, "box", "me"); err != nil {
			t.Fatal(err)
		}
		settled(t, nodes[0])
		x, y := apart(t, nodes[0])
		f, g := newFile(t, nodes[0], x, "f", "x").ID, newFile(t, nodes[0], y, "g", "x").ID
		mount, other := newLocker(t, nodes[0]), newLocker(t, nodes[1])
		mount.lock(f, exclusive(1, 0, 9))
		mount.lock(f, exclusive(1, 20, 29))
		mount.lock(g, exclusive(1, 0, 9))
		other.lock(g, exclusive(1, 20, 29))
		bystander := clients.Client{Session: other.session, Lease: namespace.LeaseActive, LockedFiles: 1}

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
			eventually(t, "the listing at "+n.cfg.NodeID, func() error {
				// A new holder starts from nothing, whichever leaders an earlier attempt met.
				for _, each := range nodes {
					each.delegations.Evict(mount.session)
				}
				holder := types.RandomID()
				for _, dir := range []object.InodeID{x, y} {
					client := DelegationClient{Session: mount.session, User: "ana", Address: "here"}
					if _, err := n.Delegate(ctx, DelegationRequest{Holder: holder, Client: client, Dir: dir, Limit: 10}); err != nil {
						return err
					}
				}
				return lists(n, bystander, clients.Client{Session: mount.session, User: "ana", Address: "here",
					Directories: 2, Lease: namespace.LeaseActive, LockedFiles: 2})
			})
		}

		// The evicting node has no delegation of the client, so it must ask the others.
		evictor := nodes[slices.IndexFunc(nodes, func(n *Node) bool { return len(n.delegations.Holders()) == 0 })]
		var evicted ClientEviction
		eventually(t, "the eviction", func() error {
			e, err := evictor.EvictClient(ctx, mount.session)
			evicted.Delegations, evicted.Lease = evicted.Delegations || e.Delegations, evicted.Lease || e.Lease
			if err != nil && !object.IsKind(err, object.KindNotFound) {
				return err
			}
			return lists(evictor, bystander)
		})
		if !evicted.Delegations || !evicted.Lease {
			t.Errorf("the eviction reports %+v", evicted)
		}
		other.lock(f, exclusive(1, 0, 9))
		_, err := nodes[0].RenewLease(ctx, mount.session)
		assert.Kind(t, err, object.KindSessionEnded)

		if err := nodes[2].Close(); err != nil {
			t.Fatal(err)
		}
		eventually(t, "reports of the stopped node", func() error {
			list, err := nodes[0].Clients(ctx)
			if err != nil {
				return err
			}
			e, err := nodes[0].EvictClient(ctx, mount.session)
			problems := slices.Concat(list.Problems, e.Problems)
			if err == nil && (len(list.Clients) != 1 || len(problems) != 2 || strings.Count(fmt.Sprint(problems), "node n3: ") < 2) {
				return fmt.Errorf("got %+v and %+v", list, e)
			}
			return err
		})
	})
}

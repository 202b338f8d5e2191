package simulate

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A node is cut off before it has followed up a release. The session opens the file again through another
// node, and falls silent.
func TestDelayedReleaseLeavesALaterParkedReference(t *testing.T) {
	sim.RunSerial(t, func(t *testing.T) {
		s, ctx := &scenario{t: t, rng: rand.New(rand.NewPCG(1, 0))}, t.Context()
		s.startCluster()
		p, at := s.newProgram(s.mount("creator", false, s.users[0])), object.Spot{Dir: s.root, Name: "f"}
		h := p.createOpen(t, at)
		session, file := object.ClientID{1}, []object.InodeID{h.File.ID}
		p.core.Release(h)
		p.unmount()
		nodes := s.cluster.Nodes
		isKept := func() error {
			list, err := nodes[0].Store().Clients(ctx)
			for _, c := range list.Clients {
				if c.Session == session && c.KeptFiles == 1 {
					return nil
				}
			}
			return errors.Join(err, errors.New("the file is not kept"))
		}
		sim.Net(t).Cut(nodes[2].Host, nodes[0].Host, nodes[1].Host)
		must(t, nodes[2].Store().Release(ctx, session, file))
		simcluster.Eventually(t, "the next open", func() error { return nodes[0].Store().Hold(ctx, session, file) })
		simcluster.Eventually(t, "the reference to be parked", isKept)
		sim.Net(t).Heal()
		time.Sleep(2 * time.Minute)
		must(t, isKept())
	})
}

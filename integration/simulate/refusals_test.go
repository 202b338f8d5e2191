package simulate

import (
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A client takes a refusal as final, so a node that may have missed a grant must not refuse.
func TestCutOffNodeRefusesNothingThatItCannotKnow(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		p, ctx := newPatient(t, 3), t.Context()
		admin := p.client(p.others...)
		key := addTenant(t, admin, "reader")
		as := func(o api.ClientOptions) map[string]func() error {
			c := p.Client(sim.Net(t).Local, o, p.sick)
			return map[string]func() error{
				"by key": func() error { _, err := c.Head(ctx, "box", "first", api.Conditions{}); return err },
				"put": func() error {
					_, err := c.Put(ctx, "box", "new", strings.NewReader("x"), api.PutOptions{Size: 1})
					return err
				},
				"by inode": func() error { _, err := c.GetAttr(ctx, object.InodeID(p.box.Root)); return err },
				"cluster":  func() error { _, err := c.ClusterSettings(ctx); return err },
			}
		}
		requests := as(api.ClientOptions{Authorize: key.Authorize(), Retries: -1})
		requests["anonymous"] = as(api.ClientOptions{Retries: -1})["by key"]
		for name, request := range requests {
			if err := request(); err == nil || object.IsKind(err, object.KindUnavailable) {
				t.Errorf("%s, without a role: %v, want a refusal", name, err)
			}
		}

		sim.Net(t).Cut(p.sick.Host, p.others[0].Host, p.others[1].Host)
		must(t, admin.Grant(ctx, "reader", api.Grant{Bucket: "*", Role: "write"}))
		time.Sleep(5 * time.Second)
		for _, name := range []string{"cluster", "anonymous", "by key", "put", "by inode"} { // the slow ones last
			if err := requests[name](); !object.IsKind(err, object.KindUnavailable) && !object.IsKind(err, object.KindTimeout) {
				t.Errorf("%s, at the node that is cut off: %v, want it to be unavailable", name, err)
			}
		}
		sim.Net(t).Heal()
	})
}

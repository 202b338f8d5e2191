package simulate

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
)

// A node that has missed the new secret must not call a new session invalid, which would keep its
// client from trying another node.
func TestRevokingAllSessionsReachesANodeThatWasCutOff(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s := &site{t: t, ctx: t.Context(), Cluster: simcluster.Start(t, simcluster.Options{Nodes: 3, Server: server.Options{RequireAuth: true}})}
		root, first, cutOff := s.RootCredentials(), s.Nodes[0], s.Nodes[2]
		s.client = s.Client(sim.Net(t).Local, api.ClientOptions{Authorize: root.Authorize()}, first)
		assume := func() api.Credentials {
			session, err := auth.New(first.Store()).AssumeRole(s.ctx, auth.Key{ID: root.AccessKey, Secret: root.SecretKey, User: "root"}, auth.Wish{})
			s.must(err)
			return api.Credentials{AccessKey: session.ID, SecretKey: session.Secret}
		}
		responds := func(status int, c api.Credentials) error {
			resp, body := s.get(cutOff.API+"/buckets", func(r *http.Request) { s.must(c.Authorize()(r)) })
			if resp.StatusCode != status || status == 503 && !strings.Contains(body, "does not know the session") {
				return fmt.Errorf("%s: %s", resp.Status, body)
			}
			return nil
		}
		want := func(when string, status int, c api.Credentials) {
			t.Helper()
			if err := responds(status, c); err != nil {
				t.Errorf("%s: %v", when, err)
			}
		}
		old := assume()
		want("at first", 200, old)

		sim.Net(t).Cut(cutOff.Host, first.Host, s.Nodes[1].Host)
		s.must(s.client.RevokeAllSessions(s.ctx))
		fresh := assume()
		want("a new session, while the node is cut off", 503, fresh)

		sim.Net(t).Heal()
		simcluster.Eventually(t, "the node to accept the new session", func() error { return responds(200, fresh) })
		want("the old session, once it is back", 401, old)
		s.must(cutOff.Stop())
		cutOff.Start()
		s.must(cutOff.AwaitStart())
		want("the old session, after a restart", 401, old)
	})
}

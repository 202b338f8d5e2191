package simulate

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/sigv4"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
)

// guardedNode is a lone node that requires credentials, and has the object box/key.
type guardedNode struct {
	*site
	node *simcluster.Node
	root api.Credentials
}

func withGuardedNode(t *testing.T, test func(guardedNode)) {
	sim.Run(t, func(t *testing.T) {
		s := &site{t: t, ctx: t.Context(), Cluster: simcluster.Start(t, simcluster.Options{Nodes: 1, S3: true, Server: server.Options{RequireAuth: true}})}
		g := guardedNode{s, s.Nodes[0], s.RootCredentials()}
		s.client = s.Client(sim.Net(t).Local, api.ClientOptions{Authorize: g.root.Authorize()}, g.node)
		_, err := s.client.CreateBucket(s.ctx, "box", "")
		s.must(err)
		s.putThrough(g.node, "box", "key")
		test(g)
	})
}

func (g guardedNode) restart(ahead time.Duration) {
	g.must(g.node.Stop())
	g.node.Host.SetWallClockAhead(ahead)
	g.node.Start()
	g.must(g.node.AwaitStart())
}

// proof is a request that can be sent again unchanged.
type proof struct {
	name, url string
	header    http.Header
}

func (g guardedNode) want(when string, admitted bool, proofs ...proof) {
	g.t.Helper()
	for _, p := range proofs {
		resp, body := g.get(p.url, func(r *http.Request) { r.Header = p.header })
		if code := resp.StatusCode; admitted && code != 200 || !admitted && code != 401 && code != 403 {
			g.t.Errorf("%s %s: %s: %s", p.name, when, resp.Status, body)
		}
	}
}

func (g guardedNode) restProof(name, header, value string) proof {
	return proof{name, g.node.API + "/objects/box/key", http.Header{header: {value}}}
}

func (g guardedNode) token(name string, c api.Credentials, left time.Duration) proof {
	return g.restProof(name, "Authorization", "Bearer "+c.Token(time.Now().Add(left)))
}

func (g guardedNode) signature(ahead time.Duration) proof {
	r := httptest.NewRequest("GET", "http://"+g.node.S3+"/box/key", nil)
	g.signed(g.root, ahead)(r)
	return proof{"a signature", g.node.S3 + "/box/key", r.Header}
}

func (g guardedNode) presigned(ahead, life time.Duration) proof {
	query := sigv4.Presign("s3", g.node.S3, "/box/key", g.root.AccessKey, g.root.SecretKey, time.Now().Add(ahead), life)
	return proof{"a presigned URL", g.node.S3 + "/box/key?" + query.Encode(), http.Header{}}
}

func TestEndedAccessStaysEndedWhenTheClockGoesBack(t *testing.T) {
	withGuardedNode(t, func(g guardedNode) {
		proofs := []proof{g.signature(0), g.presigned(0, time.Minute), g.token("a token", g.root, 17*time.Minute)}
		g.want("at first", true, proofs...)
		g.setDate(day)
		g.want("a day later", false, proofs...)
		g.node.Host.SetWallClockAhead(0)
		g.want("after the step", false, proofs...)
		g.restart(0)
		g.want("after a restart", false, proofs...)
		time.Sleep(time.Second)
		g.want("that is new", true, g.signature(0))
		g.must(g.client.ConfirmClock(g.ctx, time.Now()))
	})
}

func TestAccessThatEndedInALongDowntimeStaysEnded(t *testing.T) {
	withGuardedNode(t, func(g guardedNode) {
		proofs := []proof{g.signature(0), g.presigned(0, time.Minute), g.token("a token", g.root, 20*time.Minute)}
		g.want("at first", true, proofs...)
		g.restart(30 * day)
		g.want("a month later", false, proofs...)
	})
}

func TestAccessAfterAPauseDoesNotReturnWithTheCountedTime(t *testing.T) {
	withGuardedNode(t, func(g guardedNode) {
		const pause = sigv4.MaxSkew + 5*time.Second
		g.node.Host.SetWallClockAhead(pause)
		link := g.presigned(pause, 2*time.Second)
		g.want("at first", true, link)
		for range 3 {
			time.Sleep(3 * time.Second)
			g.want("that has expired", false, link)
		}
	})
}

func TestRightClocksAreServedBesideAClientWithTheWrongOne(t *testing.T) {
	withGuardedNode(t, func(g guardedNode) {
		const ahead = sigv4.MaxSkew + 5*time.Minute
		g.node.Host.SetWallClockAhead(ahead)
		first := g.signature(ahead)
		g.want("by the node's clock", true, first)
		time.Sleep(ahead + time.Minute)
		g.want("by the node's clock", true, g.signature(ahead))
		link, err := g.client.Share(g.ctx, "box", "key", time.Minute)
		g.must(err)
		g.want("by a right clock", true, g.signature(0), g.presigned(0, time.Minute), proof{"a link", g.node.API + link.Path, http.Header{}})
		g.want("that has expired by the clock that made it", false, first)
	})
}

func TestWhatANodeIssuesByAWrongDateEndsWithThatDate(t *testing.T) {
	withGuardedNode(t, func(g guardedNode) {
		const ahead = 30 * day
		g.restart(ahead)
		var own string
		client := g.Client(sim.Net(g.t).Local, api.ClientOptions{Authorize: func(r *http.Request) error {
			err := g.root.Authorize()(r)
			own = r.Header.Get("Authorization")
			return err
		}}, g.node)
		link, err := client.Share(g.ctx, "box", "key", time.Hour)
		g.must(err)
		authority, key := auth.New(g.node.Store()), auth.Key{ID: g.root.AccessKey, Secret: g.root.SecretKey, User: "root"}
		session, err := authority.AssumeRole(g.ctx, key, auth.Wish{})
		g.must(err)
		cookie := authority.CookieOf(httptest.NewRequest("GET", "/", nil), key)
		proofs := []proof{{"a link", g.node.API + link.Path, http.Header{}}, g.restProof("a login", "Cookie", cookie.Name+"="+cookie.Value),
			g.token("a session", api.Credentials{AccessKey: session.ID, SecretKey: session.Secret}, ahead+day),
			g.restProof("the token of a client", "Authorization", own)}
		g.want("in doubt", true, proofs...)
		g.restart(ahead)
		g.want("after a restart", true, proofs...)
		g.restart(0)
		g.want("once the clock is set", false, proofs...)
		_, err = client.Put(g.ctx, "box", "large", strings.NewReader(strings.Repeat("x", 200_000)), api.PutOptions{})
		g.must(err)
		g.setDate(ahead)
		g.want("when its date has come", false, proofs...)
	})
}

func TestLinkOutlastsTheConfirmationOfItsDate(t *testing.T) {
	withGuardedNode(t, func(g guardedNode) {
		g.restart(30 * day)
		link, err := g.client.Share(g.ctx, "box", "key", time.Hour)
		g.must(err)
		g.setDate(30 * day)
		g.restart(30 * day)
		g.want("after the confirmation", true, proof{"a link", g.node.API + link.Path, http.Header{}})
	})
}

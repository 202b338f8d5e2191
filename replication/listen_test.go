package replication

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/secrets"
)

func TestAddressesThatOthersReach(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for _, c := range []struct{ host, want string }{{"node1", "node1:80"}, {"node1:90", "node1:90"}, {"::1", "[::1]:80"}, {"[::1]", "[::1]:80"}, {"[::1]:90", "[::1]:90"}} {
			if got := reachedAt(c.host, 80); got != c.want {
				t.Errorf("%s: %s, want %s", c.host, got, c.want)
			}
		}
		n := &Node{peerAddress: "10.0.0.1:8080"}
		for api, want := range map[string]string{"0.0.0.0:9080": "10.0.0.1:9080", ":9080": "10.0.0.1:9080", "[::]:9080": "10.0.0.1:9080", "127.0.0.1:9080": "127.0.0.1:9080", "name:9080": "name:9080", "": ""} {
			if n.cfg.API = api; n.apiAddress() != want {
				t.Errorf("%q: %q, want %q", api, n.apiAddress(), want)
			}
		}
		for a, want := range map[string]bool{"127.0.0.1:1": true, "localhost:1": true, "[::1]:1": true, ":1": false, "0.0.0.0:1": false, "10.0.0.1:1": false, "name:1": false, "nonsense": false} {
			if secrets.OnLoopback(a) != want {
				t.Errorf("%q: %v", a, !want)
			}
		}
	})
}

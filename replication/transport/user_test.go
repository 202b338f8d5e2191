package transport

import (
	"context"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// strangerConn is a connection whose other end belongs to another user of the machine.
type strangerConn struct{ net.Conn }

func (strangerConn) PeerUID() int { return os.Geteuid() + 1 }

type strangerListener struct{ net.Listener }

func (l strangerListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return strangerConn{c}, err
}

func TestNodesOfDifferentUsersNeedASecret(t *testing.T) {
	for name, secrets := range map[string][]Secret{"without": nil, "with": {NewSecret()}} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				var b book
				wantRefusal := func(err error, words string) {
					t.Helper()
					if secrets != nil {
						must(t, err)
					} else if !object.IsKind(err, object.KindUnavailable) || !strings.Contains(err.Error(), words) {
						t.Errorf("got %v, want an outage with %q", err, words)
					}
				}

				accepting := sim.Net(t).NewHost().Env()
				listen := accepting.Listen
				accepting.Listen = func(ctx context.Context, network, address string) (net.Listener, error) {
					l, err := listen(ctx, network, address)
					return strangerListener{l}, err
				}
				open(t, &b, Options{Node: "accepting", Secrets: secrets, Env: accepting})
				plain := open(t, &b, Options{Node: "plain", Secrets: secrets})
				_, err := plain.Call(t.Context(), "accepting", testMethod, nil)
				wantRefusal(err, "same user")

				dialling := sim.Net(t).NewHost().Env()
				dial := dialling.Dial
				dialling.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
					c, err := dial(ctx, network, address)
					return strangerConn{c}, err
				}
				_, err = open(t, &b, Options{Node: "dialling", Secrets: secrets, Env: dialling}).Call(t.Context(), "plain", testMethod, nil)
				wantRefusal(err, "--cluster-secret-file")
			})
		})
	}
}

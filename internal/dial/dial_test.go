package dial

import (
	"context"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
)

// connTo is a connection that knows only its address.
type connTo struct {
	net.Conn
	address string
}

func connect(ctx context.Context, _, address string) (net.Conn, error) {
	switch address {
	case "silent:80":
		<-ctx.Done()
		return nil, ctx.Err()
	case "closed:80":
		return nil, syscall.ECONNREFUSED
	}
	return connTo{address: address}, nil
}

func TestConnectionsOutlastFaultsOfNameServers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const slow, short, long = 5 * time.Second, time.Second, time.Minute
		timeout, unknown := &net.DNSError{IsTimeout: true}, &net.DNSError{IsNotFound: true}
		d := &dialer{connect: connect, hosts: map[string]*lookup{}}
		for _, step := range []struct {
			what         string
			takes, limit time.Duration
			addresses    []string
			err          error
			want         string
		}{
			{"a caller gives the first lookup up", slow, short, []string{"a"}, nil, ""},
			{"its next attempt has the result", slow, short, []string{"a"}, nil, "a:80"},
			{"the host moves", 0, short, []string{"b"}, nil, "b:80"},
			{"all name servers are silent", 4 * slow, short, nil, timeout, "b:80"},
			{"they fail at once", 0, short, nil, timeout, "b:80"},
			{"the name is removed", 0, short, nil, unknown, ""},
			{"its address stays forgotten", 0, short, nil, timeout, ""},
			{"a caller waits for the third name server", 2 * slow, long, []string{"c"}, nil, "c:80"},
			{"only the last address works", 0, short, []string{"silent", "closed", "d"}, nil, "d:80"},
			{"none works", 0, short, []string{"closed", "silent"}, nil, ""},
		} {
			d.lookUp = func(context.Context, string) ([]string, error) {
				time.Sleep(step.takes)
				return step.addresses, step.err
			}
			ctx, cancel := context.WithTimeout(t.Context(), step.limit)
			conn, err := d.dial(ctx, "tcp", "store.test:80")
			cancel()
			if got, _ := conn.(connTo); got.address != step.want || (err != nil) != (step.want == "") {
				t.Errorf("%s: connected to %q, want %q: %v", step.what, got.address, step.want, err)
			}
			<-d.hosts["store.test"].done
		}
	})
}

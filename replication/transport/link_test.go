package transport

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

// lateConn returns from a write only after the response has arrived, as on a busy machine.
type lateConn struct{ net.Conn }

func (c lateConn) Write(b []byte) (int, error) {
	defer time.Sleep(10 * time.Millisecond)
	return c.Conn.Write(b)
}

func TestIdleConnectionSurvivesAnEarlyPong(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		bk, s, host := &book{}, NewSecret(), sim.Net(t).NewHost().Env()
		var dials atomic.Int64
		env := host
		env.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			dials.Add(1)
			c, err := host.Dial(ctx, network, address)
			return lateConn{c}, err
		}
		a := open(t, bk, Options{Node: "a", Secrets: []Secret{s}, Env: env})
		open(t, bk, Options{Node: "b", Secrets: []Secret{s}})
		must(t, echo(t, a, "b", "x"))
		for began := time.Now(); time.Since(began) < 3*pongTimeout; time.Sleep(100 * time.Millisecond) {
			if a.Stalls("b") || dials.Load() != 1 {
				t.Fatalf("after %v: stalls %v, %d dials", time.Since(began), a.Stalls("b"), dials.Load())
			}
		}
	})
}

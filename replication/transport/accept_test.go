package transport

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

// interruptHandshakes has node "member" dial node "joiner", and the other way round, and calls
// interrupt between each two messages of the handshake. Then the joiner joins. Neither node may warn.
func interruptHandshakes(t *testing.T, interrupt func(t *testing.T, joiner *Node, a, b *sim.Host)) {
	const delay = 10 * time.Millisecond
	for _, dialer := range []string{"member", "joiner"} {
		for after := delay / 2; after < 8*delay; after += delay {
			t.Run(fmt.Sprintf("%s dials %v earlier", dialer, after), func(t *testing.T) {
				sim.Run(t, func(t *testing.T) {
					var warnings syncBuffer
					log := slog.New(slog.NewTextHandler(&warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
					network, addresses, secrets := sim.Net(t), &book{}, []Secret{NewSecret()}
					a, b := network.NewHost(), network.NewHost()
					network.Delay(a, b, delay)
					network.Delay(b, a, delay)
					member := open(t, addresses, Options{Node: "member", Secrets: secrets, Env: a.Env(), Logger: log})
					joiner := open(t, addresses, Options{Node: "joiner", Cluster: "none", Secrets: secrets, Env: b.Env(), Logger: log})
					from, to := member, "joiner"
					if dialer == "joiner" {
						from, to = joiner, "member"
					}

					var call sync.WaitGroup
					call.Go(func() { _ = echo(t, from, to, "interrupted") })
					time.Sleep(after)
					interrupt(t, joiner, a, b)
					call.Wait()
					must(t, joiner.SetCluster("c1"))

					eventually(t, "a new connection", func() bool { return echo(t, from, to, "again") == nil })
					if text := warnings.String(); text != "" {
						t.Error(text)
					}
				})
			})
		}
	}
}

func TestJoinDuringHandshakeIsNoRefusal(t *testing.T) {
	interruptHandshakes(t, func(t *testing.T, joiner *Node, _, _ *sim.Host) { must(t, joiner.SetCluster("c1")) })
}

func TestJoinBeforeGreetingIsNoRefusal(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var warnings syncBuffer
		log := slog.New(slog.NewTextHandler(&warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
		addresses, secrets := &book{}, []Secret{NewSecret()}
		member := open(t, addresses, Options{Node: "member", Secrets: secrets})
		joiner := open(t, addresses, Options{Node: "joiner", Cluster: "none", Secrets: secrets, Logger: log})
		address, err := addresses.resolve("joiner")
		must(t, err)
		silent, err := member.dialWire(t.Context(), address, "joiner", alpnFrames)
		must(t, err)
		eventually(t, "the end of the TLS handshake", func() bool { return len(joiner.wires()) == 1 })

		must(t, joiner.SetCluster("c1"))
		if _, err := silent.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("the connection from before the join has not ended: %v", err)
		}
		if text := warnings.String(); text != "" {
			t.Error(text)
		}
	})
}

func TestResetDuringHandshakeIsNoRefusal(t *testing.T) {
	interruptHandshakes(t, func(t *testing.T, _ *Node, a, b *sim.Host) { sim.Net(t).Drop(a, b) })
}

func TestDisplacedHandshakeIsLogged(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var warnings syncBuffer
		addresses := &book{}
		open(t, addresses, Options{Node: "a", Secrets: []Secret{NewSecret()}, Logger: slog.New(slog.NewTextHandler(&warnings, nil))})
		address, err := addresses.resolve("a")
		must(t, err)
		dial := sim.Net(t).NewHost().Env().Dial
		for range maxHandshakes + 1 {
			silent, err := dial(t.Context(), "tcp", address)
			must(t, err)
			defer silent.Close()
		}
		eventually(t, "a warning", func() bool { return warnings.String() != "" })
		if text := warnings.String(); !strings.Contains(text, "refused a connection") || !strings.Contains(text, "256 newer connections") {
			t.Errorf("the warning does not name the cause: %s", text)
		}
	})
}

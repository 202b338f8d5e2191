package sim

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// pair is a connection from the test's host to a process on another.
type pair struct {
	*Network
	t              *testing.T
	server         *Process
	address        string
	client, accept net.Conn
}

func newPair(t *testing.T) *pair {
	p := &pair{Network: Net(t), t: t, server: Net(t).NewHost().NewProcess()}
	l, err := p.server.Env().ListenTCP(t.Context(), "127.0.0.1:0")
	must(t, err)
	p.address = l.Addr().String()
	p.client = Dial(t, p.address)
	p.accept, err = l.Accept()
	must(t, err)
	return p
}

func (p *pair) send(text string) {
	p.t.Helper()
	_, err := io.WriteString(p.accept, text)
	must(p.t, err)
}

// receive reads at the client for up to a minute.
func (p *pair) receive() (string, error) {
	must(p.t, p.client.SetReadDeadline(time.Now().Add(time.Minute)))
	b := make([]byte, 100)
	n, err := p.client.Read(b)
	return string(b[:n]), err
}

func (p *pair) wantText(want string) {
	p.t.Helper()
	if got, err := p.receive(); got != want || err != nil {
		p.t.Errorf("read %q, %v; want %q", got, err, want)
	}
}

func (p *pair) wantReadError(want error) {
	p.t.Helper()
	_, err := p.receive()
	wantError(p.t, err, want)
}

func (p *pair) dial() error {
	ctx, cancel := context.WithTimeout(p.t.Context(), time.Minute)
	defer cancel()
	_, err := Env(p.t).Dial(ctx, "tcp", p.address)
	return err
}

func TestBytesArriveInOrderAfterTheirDelay(t *testing.T) {
	Run(t, func(t *testing.T) {
		p, start := newPair(t), time.Now()
		p.Delay(p.server.host, p.Local, time.Second)
		p.send("slow")
		p.Heal()
		p.send(" fast")
		must(t, p.accept.Close())
		p.wantText("slow fast")
		if took := time.Since(start); took != time.Second+Latency {
			t.Errorf("the bytes took %v", took)
		}
		p.wantReadError(io.EOF)
		_, err := p.client.Write([]byte("x"))
		wantError(t, err, syscall.EPIPE)
	})
}

func TestCutHoldsBytesAndDialsUntilHealed(t *testing.T) {
	Run(t, func(t *testing.T) {
		p := newPair(t)
		p.Cut(p.Local, p.server.host)
		p.send("held")
		p.wantReadError(os.ErrDeadlineExceeded)
		wantError(t, p.dial(), context.DeadlineExceeded)
		time.AfterFunc(time.Second, func() { p.HealBetween(p.server.host, p.Local) })
		p.wantText("held")
		must(t, p.dial())
	})
}

func TestFirewallStopsOnlyWhatOneHostDials(t *testing.T) {
	Run(t, func(t *testing.T) {
		p := newPair(t)
		p.Firewall(p.server.host, p.Local)
		p.send("passes")
		p.wantText("passes")
		p.Firewall(p.Local, p.server.host)
		p.send("held")
		p.wantReadError(os.ErrDeadlineExceeded)
		wantError(t, p.dial(), context.DeadlineExceeded)
		p.Heal()
		p.wantText("held")
	})
}

func TestLostWritesArriveLate(t *testing.T) {
	Run(t, func(t *testing.T) {
		p, late := newPair(t), 0
		p.Lose(p.server.host, p.Local, 0.2)
		for range 100 {
			start := time.Now()
			p.send("x")
			if p.wantText("x"); time.Since(start) > retransmitAfter {
				late++
			}
		}
		if late < 10 || late > 30 {
			t.Errorf("%d of 100 writes were late", late)
		}
	})
}

func TestPausedHostAcceptsButIsSilent(t *testing.T) {
	Run(t, func(t *testing.T) {
		p := newPair(t)
		p.server.host.Pause()
		p.send("held")
		must(t, p.dial())
		p.wantReadError(os.ErrDeadlineExceeded)
		p.server.host.Resume()
		p.wantText("held")
	})
}

func TestDropLosesBytesInFlight(t *testing.T) {
	Run(t, func(t *testing.T) {
		p := newPair(t)
		p.send("lost")
		p.Drop(p.Local, p.server.host)
		p.wantReadError(syscall.ECONNRESET)
		must(t, p.dial())
	})
}

func TestKillClosesButPowerOffIsSilent(t *testing.T) {
	Run(t, func(t *testing.T) {
		p := newPair(t)
		p.send("sent")
		p.server.Kill()
		p.wantText("sent")
		p.wantReadError(io.EOF)
		wantError(t, p.dial(), syscall.ECONNREFUSED)

		p = newPair(t)
		p.send("lost")
		p.server.host.PowerOff()
		p.server.Kill()
		p.wantReadError(os.ErrDeadlineExceeded)
		wantError(t, p.dial(), context.DeadlineExceeded)
		p.server.host.PowerOn()
		p.wantReadError(syscall.ECONNRESET)
	})
}

func TestWriterWaitsForItsReader(t *testing.T) {
	Run(t, func(t *testing.T) {
		p := newPair(t)
		must(t, p.client.SetWriteDeadline(time.Now().Add(time.Minute)))
		n, err := p.client.Write(make([]byte, 2*window))
		if wantError(t, err, os.ErrDeadlineExceeded); n != window {
			t.Errorf("%d bytes were accepted", n)
		}
	})
}

func TestBootClockKeepsItsValueWhenTheRateChanges(t *testing.T) {
	Run(t, func(t *testing.T) {
		h := Net(t).NewHost()
		start := h.BootClock()
		time.Sleep(time.Second)
		h.SetClockRate(2)
		time.Sleep(time.Second)
		if got := h.BootClock() - start; got != 3*time.Second {
			t.Errorf("the clock has advanced by %v", got)
		}
	})
}

func TestRefusedHostCannotDialUntilHealed(t *testing.T) {
	Run(t, func(t *testing.T) {
		p := newPair(t)
		p.Refuse(p.server.host, p.Local)
		p.send("a")
		p.wantText("a")

		p.Refuse(p.Local, p.server.host)
		p.wantReadError(syscall.ECONNRESET)
		_, err := p.Local.Env().Dial(t.Context(), "tcp", p.address)
		wantError(t, err, syscall.ECONNREFUSED)
		p.HealBetween(p.Local, p.server.host)
		Dial(t, p.address)
	})
}

package sim

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/inject"
)

// Host is a machine on a Network, with clocks of its own. It is safe for concurrent use.
type Host struct {
	net *Network
	ip  netip.Addr

	off, paused bool    // guarded by Network.mu
	traffic     Traffic // likewise

	clockMu sync.Mutex // guards the fields below
	rate    float64
	rateSet time.Time     // when rate was set
	uptime  time.Duration // at rateSet
	ahead   time.Duration // of the wall clock
}

// NewHost adds a machine to the network.
func (n *Network) NewHost() *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hosts++
	ip := netip.AddrFrom4([4]byte{127, 0, byte(n.hosts >> 8), byte(n.hosts)})
	return &Host{net: n, ip: ip, rate: 1, rateSet: time.Now(), uptime: time.Hour}
}

// BootClock is the clock that times the host's leases.
func (h *Host) BootClock() time.Duration {
	h.clockMu.Lock()
	defer h.clockMu.Unlock()
	return h.bootClock()
}

func (h *Host) bootClock() time.Duration {
	return h.uptime + time.Duration(float64(time.Since(h.rateSet))*h.rate)
}

// SetClockRate makes the boot clock run at a multiple of the true rate from now on.
func (h *Host) SetClockRate(rate float64) {
	h.clockMu.Lock()
	defer h.clockMu.Unlock()
	h.uptime, h.rateSet, h.rate = h.bootClock(), time.Now(), rate
}

// WallClock is the host's date and time.
func (h *Host) WallClock() time.Time {
	h.clockMu.Lock()
	defer h.clockMu.Unlock()
	return time.Now().Add(h.ahead)
}

// SetWallClockAhead steps the wall clock to d after the true time.
func (h *Host) SetWallClockAhead(d time.Duration) {
	h.clockMu.Lock()
	defer h.clockMu.Unlock()
	h.ahead = d
}

// Pause makes the host's processes look stopped until Resume: the host accepts connections, but no
// byte passes in or out and no sync of its Disk returns. Their timers still fire.
func (h *Host) Pause() { h.net.change(func() { h.paused = true }) }

// Resume ends a Pause.
func (h *Host) Resume() { h.net.change(func() { h.paused = false }) }

// PowerOff silences the host until PowerOn. Its peers do not learn that connections have ended.
func (h *Host) PowerOff() { h.net.change(func() { h.off = true }) }

// PowerOn ends a PowerOff.
func (h *Host) PowerOn() { h.net.change(func() { h.off = false }) }

// Process owns connections and ports on a Host.
type Process struct {
	host   *Host
	killed bool // guarded by Network.mu
}

// NewProcess starts a process on the host.
func (h *Host) NewProcess() *Process { return &Process{host: h} }

// Env returns the environment of a new process that is never killed.
func (h *Host) Env() inject.Env { return h.NewProcess().Env() }

// Env returns what a node or a client needs to run as this process. The sizes are small, so that a
// short test fills WAL segments and every node gets chunks.
func (p *Process) Env() inject.Env {
	n := p.host.net
	return inject.Env{
		Dial:      func(ctx context.Context, _, address string) (net.Conn, error) { return n.dial(ctx, p, address) },
		Listen:    func(_ context.Context, _, address string) (net.Listener, error) { return n.listen(p, address) },
		BootClock: p.host.BootClock, WallClock: p.host.WallClock,
		WALSegment: 1 << 20, ChunkGroups: 16,
	}
}

// Kill closes the process's connections and ports, and lets it open no others. Its goroutines run
// on, but no peer hears of them again.
func (p *Process) Kill() {
	n := p.host.net
	n.change(func() {
		p.killed = true
		for _, l := range n.listeners {
			if l.owner == p {
				l.close()
			}
		}
		for c := range n.conns {
			if c.owner != p {
				continue
			}
			if p.host.off || p.host.paused { // what the host still had to send is lost
				c.out.reset()
			}
			c.close()
		}
	})
}

// sleep waits for d, and then while the host is paused. A killed process hardly waits, so that it
// is soon gone.
func (p *Process) sleep(d time.Duration) {
	for n, elapsed := p.host.net, time.After(d); ; {
		n.mu.Lock()
		paused, killed, changed := p.host.paused, p.killed, n.changed
		n.mu.Unlock()
		switch {
		case killed:
			time.Sleep(time.Microsecond)
			return
		case elapsed == nil && !paused:
			return
		}
		select {
		case <-elapsed:
			elapsed = nil
		case <-changed:
		}
	}
}

// Traffic is what a host has sent and received. A message is one write to a connection.
type Traffic struct{ Messages, Bytes int64 }

func (t *Traffic) add(bytes int) { t.Messages, t.Bytes = t.Messages+1, t.Bytes+int64(bytes) }

// Traffic returns the host's totals.
func (h *Host) Traffic() Traffic {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	return h.traffic
}

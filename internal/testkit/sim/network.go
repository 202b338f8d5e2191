package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Latency is how long bytes take from one host to another. It is not zero, so that the clock
// advances while a client sends one request after another.
const Latency = 500 * time.Microsecond

// Network connects the hosts of one simulation with streams that behave like TCP connections. Its
// addresses are on loopback, but no socket is opened. It is safe for concurrent use.
type Network struct {
	// Local is the host of the test itself.
	Local *Host

	mu        sync.Mutex // guards the fields below, and the hosts, listeners and streams
	hosts     int
	lastPort  uint16
	listeners map[netip.AddrPort]*listener
	conns     map[*conn]struct{}
	links     map[link]linkState
	luck      *rand.Rand    // decides which packets are lost
	changed   chan struct{} // closed and replaced when a link or a host changes
}

// link is one direction between two hosts.
type link struct{ from, to *Host }

type linkState struct {
	cut        bool
	firewalled bool // connections that are dialed over the link carry nothing
	refused    bool // dials over the link fail
	delay      time.Duration
	loss       float64
}

func newNetwork() *Network {
	n := &Network{
		lastPort: 10000, changed: make(chan struct{}), luck: rand.New(rand.NewPCG(1, 1)),
		listeners: map[netip.AddrPort]*listener{}, conns: map[*conn]struct{}{}, links: map[link]linkState{},
	}
	n.Local = n.NewHost()
	return n
}

// FreeAddress returns a host:port at which nothing listens, and which no other call returns. Any
// host may listen at it.
func (n *Network) FreeAddress() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.newPort(n.Local.ip).String()
}

func (n *Network) newPort(ip netip.Addr) netip.AddrPort {
	n.lastPort = max(n.lastPort+1, 10000)
	return netip.AddrPortFrom(ip, n.lastPort)
}

// Cut stops all traffic between a and each of the others. Connections stay open, and their bytes
// arrive after Heal, as TCP retransmits them.
func (n *Network) Cut(a *Host, others ...*Host) {
	for _, b := range others {
		if a != b {
			n.CutOneWay(a, b)
			n.CutOneWay(b, a)
		}
	}
}

// CutOneWay is Cut for one direction.
func (n *Network) CutOneWay(from, to *Host) {
	n.changeLink(from, to, func(s *linkState) { s.cut = true })
}

// Firewall stops the connections that one host dials to another, open ones too. Those that the
// other dials go on.
func (n *Network) Firewall(from, to *Host) {
	n.changeLink(from, to, func(s *linkState) { s.firewalled = true })
}

// Refuse closes a host's ports to another host: its dials fail at once, and the connections that it
// has dialed are reset. Those that are dialed the other way go on.
func (n *Network) Refuse(from, to *Host) {
	n.changeLink(from, to, func(s *linkState) {
		s.refused = true
		for c := range n.conns {
			if c.dialed == (link{from, to}) {
				c.out.reset()
				c.in.reset()
			}
		}
	})
}

// Delay adds d to the latency of what one host sends to another from now on.
func (n *Network) Delay(from, to *Host, d time.Duration) {
	n.changeLink(from, to, func(s *linkState) { s.delay = d })
}

// Lose drops a share of the packets that one host sends to another, which must be below 1. A lost
// write is sent again after a time that doubles, and holds up the writes behind it.
func (n *Network) Lose(from, to *Host, share float64) {
	n.changeLink(from, to, func(s *linkState) { s.loss = share })
}

func (n *Network) changeLink(from, to *Host, apply func(*linkState)) {
	n.change(func() {
		s := n.links[link{from, to}]
		apply(&s)
		n.links[link{from, to}] = s
	})
}

// Drop resets the connections between two hosts. The bytes in flight are lost.
func (n *Network) Drop(a, b *Host) {
	n.change(func() {
		for c := range n.conns {
			if c.out.link == (link{a, b}) || c.out.link == (link{b, a}) {
				c.out.reset()
				c.in.reset()
			}
		}
	})
}

// Heal ends the faults of all links.
func (n *Network) Heal() { n.change(func() { clear(n.links) }) }

// HealBetween ends the faults of the links between a and each of the others.
func (n *Network) HealBetween(a *Host, others ...*Host) {
	n.change(func() {
		for _, b := range others {
			delete(n.links, link{a, b})
			delete(n.links, link{b, a})
		}
	})
}

// change applies a change and lets everything that waits look again.
func (n *Network) change(apply func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	apply()
	close(n.changed)
	n.changed = make(chan struct{})
	for c := range n.conns {
		c.in.readable.Notify()
		c.out.writable.Notify()
	}
}

// reaches reports whether packets pass over a link. The caller holds n.mu.
func (n *Network) reaches(l link) bool { return !n.links[l].cut && !l.from.off && !l.to.off }

// retransmitAfter is how long TCP waits before it first sends a lost packet again.
const retransmitAfter = 200 * time.Millisecond

// latency returns how long the next write takes over a link. The caller holds n.mu.
func (n *Network) latency(l link) time.Duration {
	s := n.links[l]
	d := Latency + s.delay
	for pause := retransmitAfter; s.loss > 0 && pause < time.Minute && n.luck.Float64() < s.loss; pause *= 2 {
		d += pause
	}
	return d
}

// connects reports whether a connection can be dialed over a link. The caller holds n.mu.
func (n *Network) connects(l link) bool {
	return n.reaches(l) && n.reaches(link{l.to, l.from}) && !n.links[l].firewalled
}

// parseAddress takes an IP address or localhost, and a port.
func parseAddress(address string) (netip.AddrPort, error) {
	at, err := netip.ParseAddrPort(strings.Replace(address, "localhost:", "127.0.0.1:", 1))
	if err != nil {
		return at, &net.DNSError{Err: "no such host", Name: address, IsNotFound: true}
	}
	return at, nil
}

func opError(op string, address netip.AddrPort, err error) error {
	if errno, ok := err.(syscall.Errno); ok {
		err = os.NewSyscallError(op, errno)
	}
	return &net.OpError{Op: op, Net: "tcp", Addr: net.TCPAddrFromAddrPort(address), Err: err}
}

// dial connects a process to an address. It waits while the link is cut.
func (n *Network) dial(ctx context.Context, from *Process, address string) (net.Conn, error) {
	at, err := parseAddress(address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	for handshake := time.After(2 * Latency); ; {
		var changed <-chan struct{}
		if handshake == nil {
			var c net.Conn
			if c, changed, err = n.connect(from, at); changed == nil {
				return c, err
			}
		}
		select {
		case <-handshake:
			handshake = nil
		case <-changed:
		case <-ctx.Done():
			return nil, opError("dial", at, ctx.Err())
		}
	}
}

// connect returns a connection, an error, or a channel that says when to try again.
func (n *Network) connect(from *Process, at netip.AddrPort) (net.Conn, <-chan struct{}, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[at]
	switch {
	case from.killed:
		return nil, nil, opError("dial", at, syscall.ENETDOWN)
	case l != nil && n.links[link{from.host, l.owner.host}].refused:
		return nil, nil, opError("dial", at, syscall.ECONNREFUSED)
	case l != nil && !n.connects(link{from.host, l.owner.host}):
		return nil, n.changed, nil
	case l == nil || l.closed:
		return nil, nil, opError("dial", at, syscall.ECONNREFUSED)
	}
	near, far := n.newConnPair(from, l.owner, n.newPort(from.host.ip), at)
	l.backlog = append(l.backlog, far)
	l.arrived.Broadcast()
	return near, nil, nil
}

// listener stays in Network.listeners after Close, because its address still belongs to its host.
type listener struct {
	owner   *Process
	at      netip.AddrPort
	arrived *sync.Cond
	backlog []*conn
	closed  bool
}

func (n *Network) listen(p *Process, address string) (net.Listener, error) {
	at, err := parseAddress(address)
	if err != nil {
		return nil, fmt.Errorf("listen: %w", err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if at.Port() == 0 {
		at = n.newPort(at.Addr())
	}
	if l := n.listeners[at]; p.killed || l != nil && !l.closed {
		return nil, opError("listen", at, syscall.EADDRINUSE)
	}
	l := &listener{owner: p, at: at, arrived: sync.NewCond(&n.mu)}
	n.listeners[at] = l
	return l, nil
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.at) }

func (l *listener) Accept() (net.Conn, error) {
	l.arrived.L.Lock()
	defer l.arrived.L.Unlock()
	for len(l.backlog) == 0 {
		if l.closed {
			return nil, opError("accept", l.at, net.ErrClosed)
		}
		l.arrived.Wait()
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

func (l *listener) Close() error {
	l.arrived.L.Lock()
	defer l.arrived.L.Unlock()
	l.close()
	return nil
}

func (l *listener) close() {
	for _, c := range l.backlog {
		c.out.reset()
		c.close()
	}
	l.backlog, l.closed = nil, true
	l.arrived.Broadcast()
}

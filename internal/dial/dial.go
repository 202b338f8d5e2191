// Package dial connects to hosts by name, also while name servers are slow or down.
//
// If a machine's first name server is down, every lookup takes five seconds. That is longer than
// BucketDB waits for a connection, and net.Dialer counts the lookup against that time, so no attempt
// would ever succeed. Here a lookup has its own time and outlives its caller. Every connection still
// starts one, but uses the host's previous addresses if that is slow or gets no response.
package dial

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/inject"
)

const (
	// lookupTimeout bounds a lookup, which may try each domain of a search list at each name server.
	lookupTimeout = time.Minute
	// firstWait is how long a connection waits for a host without previous addresses. It outlasts two
	// dead name servers, and leaves a client time for its other endpoints.
	firstWait = 12 * time.Second
	// refreshWait is the age of a lookup from which connections use the previous addresses.
	refreshWait = 500 * time.Millisecond
	// nextAddressDelay is the head start of each of a host's addresses, as in RFC 8305.
	nextAddressDelay = 250 * time.Millisecond
)

// New returns a function that connects with d, whose Timeout then applies to each address. It is safe
// for concurrent use. It remembers each host, so it is meant for a fixed set of them.
func New(env inject.Env, d *net.Dialer) inject.DialFunc {
	if env.Dial != nil { // a simulated network has its own names
		return env.Dialer(d)
	}
	return (&dialer{connect: d.DialContext, lookUp: net.DefaultResolver.LookupHost, hosts: map[string]*lookup{}}).dial
}

type dialer struct {
	connect inject.DialFunc
	lookUp  func(ctx context.Context, host string) ([]string, error)

	mu    sync.Mutex
	hosts map[string]*lookup // the latest of each
}

// lookup is one resolution of a host's name.
type lookup struct {
	began    time.Time
	previous []string
	done     chan struct{}
	// These are valid after done.
	addresses []string
	err       error
}

func (d *dialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(address) // connect reports a malformed one
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return d.connect(ctx, network, address)
	}
	addresses, err := d.resolve(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	return d.connectToAny(ctx, network, addresses, port)
}

func (d *dialer) resolve(ctx context.Context, host string) ([]string, error) {
	l, limit := d.runningLookup(host), firstWait
	if l.previous != nil {
		limit = refreshWait - time.Since(l.began)
	}
	select {
	case <-l.done:
		return l.addresses, l.err
	case <-ctx.Done():
	case <-time.After(limit):
		if l.previous != nil {
			return l.previous, nil
		}
	}
	return nil, &net.DNSError{Name: host, Err: "no name server has responded yet", IsTimeout: true, UnwrapErr: ctx.Err()}
}

// runningLookup starts a lookup of a host, unless one is running.
func (d *dialer) runningLookup(host string) *lookup {
	d.mu.Lock()
	defer d.mu.Unlock()
	l := &lookup{began: time.Now(), done: make(chan struct{})}
	if last := d.hosts[host]; last != nil {
		select {
		case <-last.done:
			l.previous = last.addresses
		default:
			return last
		}
	}
	d.hosts[host] = l
	go func() {
		defer close(l.done)
		ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
		defer cancel()
		l.addresses, l.err = d.lookUp(ctx, host)
		if l.err != nil && !isUnknownHost(l.err) && l.previous != nil {
			l.addresses, l.err = l.previous, nil
		}
	}()
	return l
}

func isUnknownHost(err error) bool {
	e, ok := errors.AsType[*net.DNSError](err)
	return ok && e.IsNotFound
}

// connectToAny returns the first connection that succeeds, or else the first error.
func (d *dialer) connectToAny(ctx context.Context, network string, addresses []string, port string) (_ net.Conn, err error) {
	type result struct {
		conn net.Conn
		err  error
	}
	results, returned := make(chan result), make(chan struct{})
	defer close(returned)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	try := func(address string) {
		conn, err := d.connect(ctx, network, net.JoinHostPort(address, port))
		select {
		case results <- result{conn, err}:
		case <-returned:
			if err == nil {
				conn.Close()
			}
		}
	}
	for started, failed := 0, 0; failed < len(addresses); {
		if started < len(addresses) {
			go try(addresses[started])
			started++
		}
		select {
		case <-time.After(nextAddressDelay):
		case r := <-results:
			if r.err == nil {
				return r.conn, nil
			}
			err = cmp.Or(err, r.err)
			failed++
		}
	}
	return nil, cmp.Or(err, errors.New("the host has no address"))
}

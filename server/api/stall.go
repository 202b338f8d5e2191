package api

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptrace"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// watchedFrom is the size from which a body is watched: the system takes smaller ones
// off our hands, whatever the other side does.
const watchedFrom = 32 << 10

// errSilent is why an attempt was ended by watchWrite or watchNode.
var errSilent = errors.New("the node is not responding")

// watchWrite ends an attempt, by cancel, when its body does not get on its way: the
// other side takes no bytes for the time stall, and net/http waits in a write, for
// which it knows no limit. (A process that is stopped keeps its connections open.)
// answer, of how many bytes were sent, is the time for the answer after that; nil: it is the
// HTTP client's. The returned context belongs into the request, and stop is called when the attempt ends.
// Both times begin again if paced, which is asked while they run, reports that the user's rate is the cause.
func watchWrite(ctx context.Context, g *guard, stall time.Duration, answer func(sent int64) time.Duration, paced func() bool, cancel func(why error)) (_ context.Context, stop func()) {
	done := make(chan struct{})
	written := wait.NewSignal()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteRequest: func(w httptrace.WroteRequestInfo) {
		if w.Err != nil {
			return // net/http may try another connection
		}
		written.Notify()
	}})
	go func() {
		tick := time.NewTicker(max(stall/4, time.Millisecond))
		defer tick.Stop()
		last, since := int64(-1), time.Now()
		var excused atomic.Bool
		overdue := func(limit time.Duration) bool {
			if excused.Swap(false) {
				since = time.Now()
			}
			if time.Since(since) >= limit {
				return true
			}
			go func() { excused.CompareAndSwap(false, paced()) }() // a silent node must not delay its own timeout
			return false
		}
		for {
			select {
			case <-done:
				return
			case <-written: // the timeout of the answer counts from here
				if answer == nil {
					return
				}
				sent, _ := g.progress()
				d := answer(sent)
				for since = time.Now(); !closedWithin(done, min(d/4, d-time.Since(since))); {
					if overdue(d) {
						cancel(fmt.Errorf("%w: it received the body but sent no response within %s", errSilent, d))
						break
					}
				}
				return
			case now := <-tick.C:
				given, reading := g.progress()
				if given != last || reading {
					last, since = given, now
				} else if given > 0 && overdue(stall) {
					cancel(fmt.Errorf("%w: it accepted no data for %s", errSilent, stall))
					return
				}
			}
		}
	}()
	return ctx, func() { close(done) }
}

// watchNode ends an attempt that may take long, by cancel, when its node does not respond to a probe
// either, or is not ready while another one is. Otherwise the client would wait for a node that is
// stuck as for one that works. stop is called when the attempt ends.
func (c *Client) watchNode(ctx context.Context, k *call, node int, cancel func(why error)) (stop func()) {
	ctx, end := context.WithCancel(ctx)
	every, repeatable := c.opts.AnswerTimeout/5, !k.once
	watch := time.AfterFunc(every, func() {
		for {
			err := c.probe(ctx, node, "/readyz")
			unready := repeatable && object.IsKind(err, object.KindUnavailable)
			if (unanswered(err) || unready && c.anotherIsReady(ctx, node, every)) && ctx.Err() == nil {
				cancel(fmt.Errorf("%w: %v", errSilent, err))
			}
			if closedWithin(ctx.Done(), every) {
				return
			}
		}
	})
	return func() { watch.Stop(); end() }
}

// anotherIsReady reports whether an endpoint other than this one says within limit that it is ready.
func (c *Client) anotherIsReady(ctx context.Context, than int, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	ready := make(chan bool, len(c.nodes.urls))
	for i := range c.nodes.urls {
		go func() { ready <- i != than && c.probe(ctx, i, "/readyz") == nil }()
	}
	for range c.nodes.urls {
		if <-ready {
			return true
		}
	}
	return false
}

func closedWithin(done <-chan struct{}, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-done:
		return true
	case <-t.C:
		return false
	}
}

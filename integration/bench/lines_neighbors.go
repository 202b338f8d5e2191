package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

const (
	floodClients = 256
	// floodOfConnections is more than a node has request slots.
	floodOfConnections = 2000
	// quietPause separates the requests of the quiet user.
	quietPause = 20 * time.Millisecond
	// A slow download reads slowPiece bytes every slowPause.
	slowPiece, slowPause = 25_000, 250 * time.Millisecond

	floodObject = "flood/large"
)

var timesAsLong = unit{"times as long", true}

// flood is what each client of a careless user repeats, through REST.
type flood struct {
	what    string
	clients int
	send    func(f *flooder, worker, i int) error
}

// flooder is that user at one deployment.
type flooder struct {
	*frontend
	ctx       context.Context // ends with the flood
	client    *http.Client
	authorize func(*http.Request) error
	prefix    string       // of its new keys
	served    atomic.Int64 // steps: requests, or pieces of downloads
}

// neighborLines compare a quiet user's S3 uploads beside another user's flood with the same uploads
// while that flood goes to a second deployment on this machine.
func (b *bench) neighborLines() (lines []line) {
	put := func(size int) func(*flooder, int, int) error {
		return func(f *flooder, worker, i int) error { return f.change(http.MethodPut, size, worker, i) }
	}
	elsewhere := map[*target]*deployment{}
	for _, f := range []flood{
		{"4 KiB uploads", floodClients, put(smallSize)},
		{"4 KiB uploads", floodOfConnections, put(smallSize)},
		{"1 MiB uploads", floodClients, put(middleSize)},
		{"64 MiB downloads", floodClients, func(f *flooder, worker, _ int) error { return f.download(worker, middleSize, 0) }},
		{"slow downloads", floodOfConnections, func(f *flooder, worker, _ int) error { return f.download(worker, slowPiece, slowPause) }},
		{"listings", floodClients, func(f *flooder, worker, _ int) error { return f.count(f.list(f.lists[worker%len(f.lists)])) }},
		{"deletions of new keys", floodClients, func(f *flooder, worker, i int) error {
			return errors.Join(f.change(http.MethodPut, 0, worker, i), f.change(http.MethodDelete, 0, worker, i))
		}},
	} {
		lines = append(lines, line{row: row{fmt.Sprintf("neighbors: a quiet PUT beside %d clients' %s", f.clients, f.what), timesAsLong},
			samples: 2, optional: true, on: isBuild,
			prepare: steps(b.needAPI(s3API), func(t *target) (err error) {
				if elsewhere[t] == nil {
					elsewhere[t], err = b.twinOf(t)
				}
				return err
			}),
			measure: func(t *target) (float64, error) {
				apart, err := b.quietLatency(t, f, elsewhere[t])
				if err != nil {
					return 0, err
				}
				beside, err := b.quietLatency(t, f, t.nodes)
				return beside.Seconds() / apart.Seconds(), err
			}})
	}
	return lines
}

// twinOf starts another deployment like a target's, and stores in both what the floods read.
func (b *bench) twinOf(t *target) (*deployment, error) {
	twin, err := b.deploy(t.nodes.binary, t.nodes.buckets, len(t.nodes.Nodes))
	if err != nil {
		return nil, err
	}
	stop := t.stop
	t.stop = func() error { return errors.Join(twin.Close(), stop()) }
	for _, d := range []*deployment{t.nodes, twin} {
		rest, err := b.restGateway(d)
		if err == nil {
			err = errors.Join(b.names(rest), rest.putIfMissing(floodObject, largeSize))
		}
		if err != nil {
			return nil, err
		}
	}
	return twin, nil
}

// quietLatency returns the median time of a target's 4 KiB PUT while a deployment is flooded. A PUT that
// fails ends the run of this build; another build's is repeated, and noted.
func (b *bench) quietLatency(t *target, kind flood, flooded *deployment) (time.Duration, error) {
	t.keys++
	f, stop, err := b.startFlood(kind, flooded, fmt.Sprint("flood/", t.keys))
	if err != nil {
		return 0, err
	}
	defer stop()
	flowing := func() error {
		if f.served.Load() == 0 {
			return errors.New("no request of the flood was served")
		}
		return nil
	}
	if err := errors.Join(b.sleep(5*b.window), harness.Poll(b.ctx, operationTime, flowing)); err != nil {
		return 0, err
	}
	var times []time.Duration
	quiet, began, before := t.apis[s3API], time.Now(), f.served.Load()
	for start, i := began, 0; i == 0 || time.Since(began) < 10*b.window; i++ {
		_, err := quiet.send(http.MethodPut, fmt.Sprint(quiet.bases[i%len(quiet.bases)], "quiet/", t.keys, "-", i), smallSize)
		took := time.Since(start)
		if err != nil && t.role == current || b.sleep(quietPause) != nil {
			return 0, errors.Join(err, b.ctx.Err())
		}
		if err != nil {
			b.note("%s refused the quiet user beside %d clients' %s.", t.name, kind.clients, kind.what)
			continue
		}
		times, start = append(times, took), time.Now()
	}
	if slices.Sort(times); len(times) == 0 {
		return time.Since(began), nil
	}
	median := times[len(times)/2]
	b.phase(fmt.Sprintf("%s, flooded: %t; the quiet PUT took %v, and the flood made %.0f steps a second", t.name, flooded == t.nodes,
		median.Round(10*time.Microsecond), float64(f.served.Load()-before)/time.Since(began).Seconds()))
	return median, nil
}

// startFlood runs a flood until stop is called. Its clients ignore errors.
func (b *bench) startFlood(kind flood, d *deployment, prefix string) (_ *flooder, stop func(), _ error) {
	rest, err := b.restGateway(d)
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithCancel(b.ctx)
	f := &flooder{frontend: rest, ctx: ctx, client: browser(), authorize: d.keys[restBucket].Authorize(), prefix: prefix}
	var clients sync.WaitGroup
	for worker := range kind.clients {
		clients.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				if kind.send(f, worker, i) != nil {
					_ = b.sleep(slowPause) // the loop ends with the run
				}
			}
		})
	}
	return f, func() { cancel(); clients.Wait(); f.client.CloseIdleConnections(); rest.close() }, nil
}

func (f *flooder) count(err error) error {
	if err == nil {
		f.served.Add(1)
	}
	return err
}

func (f *flooder) change(method string, size, worker, i int) error {
	_, err := f.send(method, fmt.Sprint(f.bases[worker%len(f.bases)], f.prefix, "-", worker, "-", i), size)
	return f.count(err)
}

// download reads the large object in pieces, with a pause after each.
func (f *flooder) download(worker int, piece int64, pause time.Duration) error {
	req, err := http.NewRequestWithContext(f.ctx, http.MethodGet, f.bases[worker%len(f.bases)]+floodObject, nil)
	if err == nil {
		err = f.authorize(req)
	}
	if err != nil {
		return err
	}
	resp, err := f.client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	for f.ctx.Err() == nil {
		if _, err := io.CopyN(io.Discard, resp.Body, piece); f.count(err) != nil {
			break
		}
		time.Sleep(pause)
	}
	return nil
}

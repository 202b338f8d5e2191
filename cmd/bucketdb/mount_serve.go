//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"net"
	"net/http"
	"runtime"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// mount serves a mount until it is unmounted or ctx ends, and calls mounted once programs can use it.
func (a *app) mount(ctx context.Context, o fs.Options, metrics string, mounted func(*slog.Logger) error) error {
	a.renewal.patient = true
	client, err := a.client(api.ClientOptions{RetryFor: o.OpTimeout, Retries: math.MaxInt, LoadBalancer: a.loadBalancer})
	if err != nil {
		return err
	}
	defer client.Close()
	if o.Logger, err = a.logger(a.io.err); err != nil {
		return err
	}
	defer startTraces(a.env, o.Logger, "bucketdb-mount", o.Dir)()
	o.Backend = fs.NewBackend(client)
	keepsUser := o.Writeback && a.keyFile != nil
	if keepsUser {
		a.keyFile.keepUser(client)
	}
	var l net.Listener
	if metrics != "" && !o.Keeper.IsSuccessor() {
		if l, err = net.Listen("tcp", metrics); err != nil {
			return cli.Advise(err, "Name another port with --metrics.")
		}
		defer l.Close()
	}
	server, err := fs.Mount(ctx, o)
	if err != nil && ctx.Err() != nil {
		return errInterrupted
	}
	if err != nil {
		return err
	}
	if o.Keeper != nil && o.Keeper.Failed.Err() != nil {
		keepsUser, metrics = false, "" // the next mount needs the address
	}
	if keepsUser { // only now, because Mount explains a cluster that does not respond
		limit := cmp.Or(o.OpTimeout, fs.DefaultOpTimeout)
		if o.Keeper.IsSuccessor() { // its keeper is waiting
			limit = maxIdentifyTimeout
		}
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		if err := a.keyFile.learnUser(ctx, client); err != nil {
			o.Logger.Warn("cannot learn the mount's user yet; it keeps its key until that is known, or the key is refused", "error", err)
		}
	}
	addReaderProcs(a.env, server.MemoryNeed())
	if metrics != "" {
		ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
		defer stop()
		if o.Keeper != nil {
			context.AfterFunc(o.Keeper.Failed, stop)
		}
		go serveMountMetrics(ctx, l, metrics, server, o.Logger)
	}
	if err := mounted(o.Logger); err != nil {
		return errors.Join(err, server.Unmount())
	}
	ended := make(chan error, 1)
	go func() { ended <- server.Wait() }()
	ballast := newBallast(a.env, server.MemoryNeed())
	defer runtime.KeepAlive(ballast)
	for {
		limitHeap(a.env, server.MemoryNeed()+int64(len(ballast)))
		select {
		case err := <-ended:
			return err
		case <-ctx.Done():
			return unmountWhenFree(server, ended, o.Logger)
		case <-time.After(time.Second):
		}
	}
}

// serveMountMetrics serves until ctx ends. If l is nil, it waits for the address, which a predecessor may
// still have.
func serveMountMetrics(ctx context.Context, l net.Listener, address string, server *fs.Server, log *slog.Logger) {
	const retry, quietTries = 100 * time.Millisecond, 150
	for try := 0; l == nil; try++ {
		var err error
		if l, err = net.Listen("tcp", address); err != nil && try == quietTries {
			log.Warn("the mount serves no metrics until their address is free", "error", err)
		} else if err != nil && wait.Sleep(ctx, retry) != nil {
			return
		}
	}
	pages := http.NewServeMux()
	pages.Handle("GET /metrics", promhttp.HandlerFor(server.Metrics(), promhttp.HandlerOpts{}))
	srv := http.Server{Handler: pages, ReadHeaderTimeout: 10 * time.Second}
	context.AfterFunc(ctx, func() { srv.Close() })
	_ = srv.Serve(l) // until it is closed
}

// newBallast returns memory that the collector counts as live, though it is never touched and so
// never resident. The collector runs whenever the heap has doubled, which for a small heap takes a
// tenth of the CPU time. A user who sets a limit gets no ballast, since it would count against that.
func newBallast(env lookupEnv, heap int64) []byte {
	if _, set := env("GOMEMLIMIT"); set {
		return nil
	}
	return make([]byte, min(heap/16, 32<<20))
}

// addReaderProcs raises GOMAXPROCS by the number of threads that may wait for FUSE requests. Each
// keeps its P while it is blocked in read(2). With no P idle, the runtime's monitor takes them back
// every 20 µs, which is a fifth of the CPU time of an operation served from memory. Call it after
// mounting, because go-fuse derives its number of readers from GOMAXPROCS.
//
// More Ps let handlers allocate further ahead of the collector, so a small heap does without.
func addReaderProcs(env lookupEnv, heap int64) {
	if _, set := env("GOMAXPROCS"); !set && heap >= defaultMountMemory/2 {
		procs := runtime.GOMAXPROCS(0)
		runtime.GOMAXPROCS(procs + min(max(procs, 2), 16) + 1)
	}
}

// unmountWhenFree flushes and unmounts. It waits out an outage and the programs that still use the
// mount, since either may have data that the cluster lacks.
func unmountWhenFree(mounted *fs.Server, ended <-chan error, logger *slog.Logger) error {
	for first := true; ; first = false {
		mounted.AwaitStored()
		err := mounted.Unmount()
		if !object.IsKind(err, object.KindBusy) {
			return err
		}
		if first {
			logger.Warn("waiting for the programs that use the mount; send a second signal to stop waiting", "error", err)
		}
		select {
		case err := <-ended:
			return err
		case <-time.After(200 * time.Millisecond):
		}
	}
}

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
)

const (
	scrapeTime     = 10 * time.Second // for one node to respond
	maxMetricsPage = 32 << 20
)

var errFirstSample = errors.New("it responds again; its rates follow in the next report")

// topSource is a node or a mount whose metrics top reads. It is not safe for concurrent use.
type topSource struct {
	name string
	open func(context.Context) (io.ReadCloser, error)

	last   samples // nil if the last update has read nothing
	lastAt time.Time
	rates  samples // between the last two updates; nil if err is set
	err    error
}

func (s *topSource) update(ctx context.Context) {
	previous, previousAt := s.last, s.lastAt
	s.last, s.err = s.read(ctx)
	s.lastAt, s.rates = time.Now(), nil
	switch {
	case s.err != nil:
	case previous == nil:
		s.err = errFirstSample
	default:
		s.rates = s.last.ratesSince(previous, s.lastAt.Sub(previousAt))
	}
}

func (s *topSource) read(ctx context.Context) (samples, error) {
	ctx, cancel := context.WithTimeout(ctx, scrapeTime)
	defer cancel()
	page, err := s.open(ctx)
	if err != nil {
		return nil, err
	}
	defer page.Close()
	all, err := parseSamples(io.LimitReader(page, maxMetricsPage))
	if err != nil {
		return nil, fmt.Errorf("cannot read the metrics of %s: %w", s.name, err)
	}
	return all, nil
}

func mountSource(dir string) *topSource {
	return &topSource{name: dir, open: func(context.Context) (io.ReadCloser, error) {
		f, err := os.Open(filepath.Join(dir, ".stats"))
		if errors.Is(err, fs.ErrNotExist) {
			err = advise(fmt.Errorf("%s is not the mount point of a BucketDB mount", dir), "Name the directory of 'bucketdb mount', or nothing for the cluster.")
		}
		return f, err
	}}
}

// nodeSources returns the members of the cluster, ordered by ID. It prefers the addresses of
// --endpoint to the advertised ones, which this machine may be unable to reach.
func (a *app) nodeSources(ctx context.Context) (sources []*topSource, closeAll func(), err error) {
	views, errs := make([]api.Cluster, len(a.endpoints)), make([]error, len(a.endpoints))
	var all sync.WaitGroup
	for i, endpoint := range a.endpoints {
		all.Go(func() { views[i], errs[i] = a.clusterAt(ctx, endpoint) })
	}
	all.Wait()
	first := slices.Index(errs, nil)
	if first < 0 {
		return nil, nil, cmp.Or(errors.Join(errs...), usagef("bucketdb top", "--endpoint names no node"))
	}
	endpoints := map[string]string{} // by node ID; "" if it advertises no address
	for _, n := range views[first].Nodes {
		if n.State != "removed" {
			endpoints[n.ID] = advertisedURL(n, a.endpoints[first])
		}
	}
	for i, view := range views {
		if errs[i] == nil {
			endpoints[view.Node] = a.endpoints[i]
		}
	}
	var clients []*api.Client
	for _, id := range slices.Sorted(maps.Keys(endpoints)) {
		client, err := a.clientAt(endpoints[id], scrapeTime)
		if endpoints[id] == "" {
			err = errors.New("it advertises no API address")
		}
		open := func(context.Context) (io.ReadCloser, error) { return nil, err }
		if err == nil {
			clients, open = append(clients, client), client.Metrics
		}
		sources = append(sources, &topSource{name: id, open: open})
	}
	return sources, func() {
		for _, c := range clients {
			c.Close()
		}
	}, nil
}

func (a *app) clusterAt(ctx context.Context, endpoint string) (api.Cluster, error) {
	client, err := a.clientAt(endpoint, scrapeTime)
	if err != nil {
		return api.Cluster{}, err
	}
	defer client.Close()
	return client.Cluster(ctx)
}

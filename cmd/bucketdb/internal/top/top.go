// Package top samples the metrics of nodes or of a mount, and derives rates and latencies.
package top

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

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// Options say when reports are made.
type Options struct {
	Interval time.Duration
	Count    int // 0: until the context ends
}

// Dialer returns a client of one node that waits up to timeout for a response.
type Dialer func(endpoint string, timeout time.Duration) (*api.Client, error)

// SampleMount reports on the mount at dir, until its metrics cannot be read or show fails.
func SampleMount(ctx context.Context, dir string, o Options, show func(Report) error) error {
	mount := mountSource(dir)
	return sample(ctx, []*source{mount}, o, func(int) error {
		if mount.last == nil {
			return mount.err
		}
		return show(mountReport(mount.rates))
	})
}

// SampleCluster reports on all nodes of the cluster at the endpoints. It continues after a report
// for which no node responded, and returns an error for that at the end.
func SampleCluster(ctx context.Context, endpoints []string, dial Dialer, o Options, show func(Report) error) error {
	nodes, err := nodeSources(ctx, endpoints, dial)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if n.client != nil {
			defer n.client.Close()
		}
	}
	var missed error
	err = sample(ctx, nodes, o, func(round int) error {
		if missed == nil && !responded(nodes) {
			missed = fmt.Errorf("no node responded for report %d: %w", round, nodes[0].err)
		}
		return show(clusterReport(nodes))
	})
	return cmp.Or(err, missed)
}

func responded(sources []*source) bool {
	return slices.ContainsFunc(sources, func(s *source) bool { return s.last != nil })
}

// sample updates the sources at each interval, and calls report after all updates but the first.
func sample(ctx context.Context, sources []*source, o Options, report func(round int) error) error {
	for round := 0; ; round++ {
		start := time.Now()
		var all sync.WaitGroup
		for _, s := range sources {
			all.Go(func() { s.update(ctx) })
		}
		all.Wait()
		err := ctx.Err()
		if err == nil && round > 0 {
			err = report(round)
		} else if err == nil && !responded(sources) {
			err = sources[0].err
		}
		if err != nil || round == o.Count && o.Count > 0 {
			return err
		}
		if err := wait.Sleep(ctx, o.Interval-time.Since(start)); err != nil {
			return err
		}
	}
}

const (
	scrapeTime     = 10 * time.Second // for one node to respond
	maxMetricsPage = 32 << 20
)

var errFirstSample = errors.New("it responds again; its rates follow in the next report")

// source is a node or a mount whose metrics top reads. It is not safe for concurrent use.
type source struct {
	name   string
	open   func(context.Context) (io.ReadCloser, error)
	client *api.Client // of a node that has an address

	last   samples // nil if the last update has read nothing
	lastAt time.Time
	rates  samples // between the last two updates; nil if err is set
	err    error
}

func (s *source) update(ctx context.Context) {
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

func (s *source) read(ctx context.Context) (samples, error) {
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

func mountSource(dir string) *source {
	return &source{name: dir, open: func(context.Context) (io.ReadCloser, error) {
		f, err := os.Open(filepath.Join(dir, ".stats"))
		if errors.Is(err, fs.ErrNotExist) {
			err = cli.Advise(fmt.Errorf("%s is not the mount point of a BucketDB mount", dir), "Name the directory of 'bucketdb mount', or nothing for the cluster.")
		}
		return f, err
	}}
}

// nodeSources returns the members of the cluster, ordered by ID. It prefers the given
// endpoints to the advertised ones, which this machine may be unable to reach.
func nodeSources(ctx context.Context, given []string, dial Dialer) (sources []*source, err error) {
	views, errs := make([]api.Cluster, len(given)), make([]error, len(given))
	var all sync.WaitGroup
	for i, endpoint := range given {
		all.Go(func() { views[i], errs[i] = clusterAt(ctx, dial, endpoint) })
	}
	all.Wait()
	first := slices.Index(errs, nil)
	if first < 0 {
		return nil, cmp.Or(errors.Join(errs...), cli.Usagef("--endpoint names no node"))
	}
	endpoints := map[string]string{} // by node ID; "" if it advertises no address
	for _, n := range views[first].Nodes {
		if n.State != "removed" {
			endpoints[n.ID] = remote.AdvertisedURL(n, given[first])
		}
	}
	for i, view := range views {
		if errs[i] == nil {
			endpoints[view.Node] = given[i]
		}
	}
	for _, id := range slices.Sorted(maps.Keys(endpoints)) {
		s, err := &source{name: id}, errors.New("it advertises no API address")
		if endpoints[id] != "" {
			s.client, err = dial(endpoints[id], scrapeTime)
		}
		if s.open = s.client.Metrics; err != nil {
			s.open = func(context.Context) (io.ReadCloser, error) { return nil, err }
		}
		sources = append(sources, s)
	}
	return sources, nil
}

func clusterAt(ctx context.Context, dial Dialer, endpoint string) (api.Cluster, error) {
	client, err := dial(endpoint, scrapeTime)
	if err != nil {
		return api.Cluster{}, err
	}
	defer client.Close()
	return client.Cluster(ctx)
}

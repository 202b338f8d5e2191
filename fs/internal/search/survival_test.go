package search

import (
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file takes the status at its word: it kills as many nodes as the cluster is said to survive.

const (
	promisedFailures feature = "promised-failures"

	ruleFlatters = "the status promises more than the cluster survives"
	// witnessFiles, each in a directory of its own, are enough to reach most partitions and nodes.
	witnessFiles = 8
)

// witness has files in a bucket of each scheme that a site uses.
type witness struct {
	*site
	buckets []string
	keys    []string // in each bucket
}

// newWitnesses stores files at each site of several nodes, before the lasting fault strikes.
func (n *nemesis) newWitnesses() (all []*witness) {
	for _, s := range n.sites {
		if s.weak == nil || !n.adopts(promisedFailures) {
			continue
		}
		w, schemes := &witness{site: s}, []*api.Storage{nil}
		if s.mayUseShards() {
			schemes = append(schemes, &shards)
		}
		for _, scheme := range schemes {
			name := s.unique("witness")
			w.buckets = append(w.buckets, name)
			s.persist("making a bucket", func() error {
				_, err := s.admin.MakeBucket(s.ctx, api.NewBucket{Name: api.Name(name), Storage: scheme, Compression: "none"})
				return ignoring(err, object.KindExists)
			})
		}
		s.persist("storing files", func() error { return w.write(s.admin) })
		all = append(all, w)
	}
	return all
}

// witnessContent is too large to be stored inline.
func witnessContent(key string) string { return strings.Repeat(key, 3000) }

// inEachBucket makes a request in each bucket, with the time that a mount would give it.
func (w *witness) inEachBucket(request func(ctx context.Context, bucket string) error) error {
	for _, name := range w.buckets {
		ctx, cancel := context.WithTimeout(w.ctx, opTimeout)
		err := request(ctx, name)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}

func (w *witness) write(c *api.Client) error {
	for range witnessFiles {
		key := w.unique("dir") + "/file"
		if err := w.inEachBucket(func(ctx context.Context, bucket string) error {
			_, err := c.Put(ctx, bucket, key, strings.NewReader(witnessContent(key)), api.PutOptions{})
			return err
		}); err != nil {
			return err
		}
		w.keys = append(w.keys, key)
	}
	return nil
}

func (w *witness) read(c *api.Client) error {
	for _, key := range w.keys {
		if err := w.inEachBucket(func(ctx context.Context, bucket string) error {
			r, err := c.Get(ctx, bucket, key, api.GetOptions{})
			if err != nil {
				return err
			}
			defer r.Close()
			got, err := io.ReadAll(r)
			if err == nil && string(got) != witnessContent(key) {
				err = fmt.Errorf("%s/%s has other content", bucket, key)
			}
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

// checkPromises runs once the status has had time to see the faults, and the other clients have stopped.
func (n *nemesis) checkPromises(witnesses []*witness) {
	for _, w := range witnesses {
		if n.ctx.Err() == nil {
			n.checkPromise(w)
		}
	}
}

// checkPromise kills nodes that are well, because their loss harms most.
func (n *nemesis) checkPromise(w *witness) {
	if !w.persist("storing files", func() error { return w.write(w.admin) }) { // an idle disk does not show that it fails writes
		return
	}
	n.sleep(recoveryTime)
	well := slices.DeleteFunc(w.nodes(), func(node *simcluster.Node) bool {
		return slices.ContainsFunc(w.timeline.since(time.Now()), func(d disturbance) bool { return d.node == node && d.name != lostCopies })
	})
	n.rng.Shuffle(len(well), func(i, j int) { well[i], well[j] = well[j], well[i] })
	options := api.ClientOptions{Authorize: w.root.Authorize(), Retries: math.MaxInt, RetryFor: opTimeout}
	c := w.cluster.Client(w.newClientHost(), options, well...)
	var status api.Cluster
	if !w.persist("reading the status", func() (err error) { status, err = c.Cluster(w.ctx); return err }) {
		return
	}
	t := *status.Tolerance
	n.note("PHASE promised failures", "site", w.name, "tolerance", t, "health", status.Health)
	for i, node := range well[:min(max(t.Failures, t.WriteFailures), len(well))] {
		defer n.begin(w.site, promisedFailures, node, severe)()
		node.Kill()
		defer node.Start()
		var err error
		if i+1 == t.Failures {
			err = w.read(c)
		}
		if i+1 == t.WriteFailures && err == nil {
			err = w.write(c)
		}
		if err != nil {
			n.failf(ruleFlatters, "%s said %+v, but after %d failures, the last of %s: %v", status.Node, t, i+1, node.Name, err)
		}
	}
}

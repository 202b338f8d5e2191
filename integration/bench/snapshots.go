package main

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// snapshots measures how long a snapshot takes, and what snapshots cost writers.
func (b *bench) snapshots() error {
	files, many, kept := 10_000, 1_000_000, 100
	if b.short {
		files, many, kept = 50, 100, 3
	}
	return errors.Join(
		b.withBuckets("snapshots-one", 1, func(c *api.Client) error { return b.creationTimes(c, "one node", files, many) }),
		b.withBuckets("snapshots-three", 3, func(c *api.Client) error { return b.creationTimes(c, "three nodes", files) }),
		b.withBuckets("snapshots-none", 1, func(plain *api.Client) error {
			return b.withBuckets("snapshots-many", 1, func(c *api.Client) error { return b.writeCosts(plain, c, files, kept) })
		}))
}

// withBuckets runs measure on a new deployment that has the buckets "box" and "other".
func (b *bench) withBuckets(name string, nodes int, measure func(*api.Client) error) (err error) {
	d, err := b.deploy(name, b.binary, nodes)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	if err := errors.Join(createBucket(d.Nodes[0].URL(), "box"), createBucket(d.Nodes[0].URL(), "other")); err != nil {
		return err
	}
	c, err := d.Client(0, api.ClientOptions{})
	if err != nil {
		return err
	}
	defer c.Close()
	return measure(c)
}

// putRange stores the files with numbers in [from, to), a thousand to a directory.
func (b *bench) putRange(c *api.Client, bucket string, from, to int, data []byte) (time.Duration, error) {
	g, ctx := errgroup.WithContext(b.ctx)
	g.SetLimit(readers)
	start := time.Now()
	for i := from; i < to && ctx.Err() == nil; i++ {
		g.Go(func() error {
			_, err := c.Put(ctx, bucket, fmt.Sprintf("%d/%d", i/1000, i), bytes.NewReader(data), api.PutOptions{})
			return err
		})
	}
	err := g.Wait()
	return time.Since(start), errors.Join(err, b.ctx.Err())
}

// creationTimes fills a bucket to each size, and takes snapshots beside one writer.
func (b *bench) creationTimes(c *api.Client, where string, sizes ...int) error {
	const samples = 5
	have := 0
	for _, size := range sizes {
		if _, err := b.putRange(c, "box", have, size, noise(100)); err != nil {
			return err
		}
		have = size
		var done atomic.Bool
		var writer errgroup.Group
		var pause time.Duration
		writer.Go(func() error {
			for !done.Load() {
				took, err := b.putRange(c, "box", 0, 1, noise(100))
				if pause = max(pause, took); err != nil {
					return err
				}
			}
			return nil
		})
		times, err := b.takeSnapshots(c, samples)
		done.Store(true)
		if err := errors.Join(err, writer.Wait()); err != nil {
			return err
		}
		b.row(fmt.Sprintf("snapshot of %d files, %s, slowest of %d", size, where, samples), slices.Max(times).Round(time.Millisecond).String(),
			pause.Round(time.Millisecond).String(), "the slowest PUT meanwhile", "", "under 1 s")
	}
	return nil
}

func (b *bench) takeSnapshots(c *api.Client, count int) (times []time.Duration, err error) {
	for range count {
		start := time.Now()
		if _, err := c.CreateSnapshot(b.ctx, "box", ""); err != nil {
			return nil, err
		}
		times = append(times, time.Since(start))
	}
	return times, nil
}

// writeCosts replaces every file of two buckets, on a node without snapshots and on one whose bucket
// "box" has many. A snapshot precedes each sample, so every write there has something to preserve.
// Both nodes get the same writes, and times are means, because compactions slow only some samples.
func (b *bench) writeCosts(plain, c *api.Client, files, snapshots int) error {
	targets := []struct {
		c      *api.Client
		bucket string
		total  time.Duration
	}{{c: plain, bucket: "box"}, {c: c, bucket: "box"}, {c: plain, bucket: "other"}, {c: c, bucket: "other"}}
	rounds, rest := 9, 3*time.Second // for the garbage collector
	if b.short {
		rounds, rest = 2, 0
	}
	for round := range rounds {
		for i := range targets {
			t := &targets[(i+round)%len(targets)]
			took, err := b.putRange(t.c, t.bucket, 0, files, noise(4<<10))
			if err := errors.Join(err, b.sleep(rest)); err != nil {
				return err
			}
			if round > 0 { // the first creates the files
				t.total += took
			}
		}
		if _, err := b.takeSnapshots(c, snapshots); err != nil {
			return err
		}
		snapshots = 1
	}
	mean := func(i int) time.Duration { return targets[i].total / time.Duration(rounds-1) }
	b.times(fmt.Sprintf("replace %d files of 4 KiB, with snapshots", files), mean(1), mean(0), "a node without snapshots", "at most 1.3")
	b.times("the same in another bucket of that node", mean(3), mean(2), "a node without snapshots", "1")
	return nil
}

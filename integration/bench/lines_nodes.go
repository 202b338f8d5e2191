package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func (b *bench) idleLine() line {
	return line{row: row{"node: idle CPU", percentOfCore}, samples: 1, on: isBuild, measure: func(t *target) (float64, error) {
		load, err := b.cpuLoad(b.idle, t)
		return 100 * load / float64(len(t.nodes.Nodes)), err
	}}
}

// nodeLines follow the workloads whose traces they measure.
func (b *bench) nodeLines() []line {
	return []line{{row: row{"node: peak memory", mebibytes}, samples: 1, stage: besideFirst, on: func(t *target) bool { return isBuild(t) && t.role != firstRelease },
		measure: func(t *target) (float64, error) {
			peaks, err := t.nodes.each((*harness.Node).PeakMemory)
			if err != nil {
				return 0, err
			}
			return float64(slices.Max(peaks) >> 20), nil
		}}}
}

func (b *bench) failureLines() []line {
	failure := func(name string, u unit, on func(*target) bool, measure func(*target) (float64, error)) line {
		return line{row: row{"failure: " + name, u}, samples: 1, optional: true, stage: disruptive, on: on, measure: measure}
	}
	return []line{
		failure("a killed mount's lock is free", milliseconds, isBuild, b.lockLapse),
		failure("all partitions are writable after a kill", milliseconds, isCluster, b.withRoot(b.failover)),
		failure("a killed node is ready again", milliseconds, isBuild, b.restart),
		failure("a new node gets its share", mibPerSecond, isCluster, b.withRoot(b.rebalance)),
	}
}

// plainBucket is the bucket without settings in which root works.
const plainBucket = "plain"

// withRoot gives measure a client of root, which prefers the last node.
func (b *bench) withRoot(measure func(*target, *api.Client) (float64, error)) func(*target) (float64, error) {
	return func(t *target) (float64, error) {
		if _, err := t.nodes.bucketKey(b.ctx, harness.Bucket{}, plainBucket); err != nil {
			return 0, err
		}
		c, err := t.nodes.Client(len(t.nodes.Nodes)-1, api.ClientOptions{})
		if err != nil {
			return 0, err
		}
		defer c.Close()
		return measure(t, c)
	}
}

// putAll stores count objects in the plain bucket, and returns the milliseconds that it took.
func (b *bench) putAll(c *api.Client, count, perDirectory int, data []byte) (float64, error) {
	g, ctx := errgroup.WithContext(b.ctx)
	g.SetLimit(readers)
	start := time.Now()
	for i := 0; i < count && ctx.Err() == nil; i++ {
		g.Go(func() error {
			_, err := c.Put(ctx, plainBucket, fmt.Sprintf("%d/%d", i/perDirectory, i), bytes.NewReader(data), api.PutOptions{})
			return err
		})
	}
	err := g.Wait()
	return 1e3 * time.Since(start).Seconds(), errors.Join(err, b.ctx.Err())
}

// lockLapse kills a mount that has a lock, and takes the lock on another one.
func (b *bench) lockLapse(t *target) (float64, error) {
	flags, err := t.nodes.credentialFlags(b.ctx, t.nodes.buckets, "locks")
	if err != nil {
		return 0, err
	}
	var locked [2]time.Time
	for i := range locked {
		dir, err := os.MkdirTemp(b.dir, "killed-")
		if err != nil {
			return 0, err
		}
		m, err := harness.StartMount(b.ctx, t.nodes.binary, t.nodes.Nodes[0].URL(), "locks", dir, flags...)
		if err != nil {
			return 0, err
		}
		defer m.Detach()
		f, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_RDONLY|os.O_CREATE, 0o600)
		if err != nil {
			return 0, err
		}
		defer f.Close()
		fd := int(f.Fd())
		if err = b.within(operationTime, func() error { return unix.Flock(fd, unix.LOCK_EX) }); err == nil && i == 0 {
			err = m.Kill()
		}
		if err != nil {
			return 0, err
		}
		locked[i] = time.Now()
	}
	return 1e3 * locked[1].Sub(locked[0]).Seconds(), nil
}

// failover is how much longer it takes to write in many directories if a node has just been killed.
func (b *bench) failover(t *target, c *api.Client) (float64, error) {
	var took [3]float64 // the first round makes the directories
	for round := range took {
		var err error
		if round == len(took)-1 {
			err = t.nodes.Nodes[0].Kill()
		}
		if err == nil {
			took[round], err = b.putAll(c, 256, 1, b.in.content[:1])
		}
		if err != nil {
			return 0, err
		}
	}
	return took[2] - took[1], t.nodes.Nodes[0].Start(b.ctx)
}

func (b *bench) restart(t *target) (float64, error) {
	if err := t.nodes.Nodes[0].Kill(); err != nil {
		return 0, err
	}
	start := time.Now()
	err := t.nodes.Nodes[0].Start(b.ctx)
	return 1e3 * time.Since(start).Seconds(), err
}

// rebalance stores four times the large file's size, and adds a node.
func (b *bench) rebalance(t *target, c *api.Client) (float64, error) {
	if _, err := b.putAll(c, 64, 1, b.in.content[:len(b.in.content)/16]); err != nil {
		return 0, err
	}
	added, err := t.nodes.Add(b.ctx)
	if err != nil {
		return 0, err
	}
	start := time.Now()
	if err := added.Start(b.ctx); err != nil {
		return 0, err
	}
	if err := t.nodes.Balanced(b.ctx, t.nodes.Nodes[1], nodeIDs(t.nodes.Cluster), settleTime); err != nil {
		return 0, err
	}
	took := time.Since(start)
	moved, err := added.ChunkBytes()
	return float64(moved) / (1 << 20) / took.Seconds(), err
}

package main

import (
	"bytes"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// snapshotLines measure what snapshots cost writers, and how long one takes. Each line builds on
// the state that those before it have left.
func (b *bench) snapshotLines() []line {
	snapshots := func(name string, samples int, before int, measure func(*target, *api.Client) (float64, error)) line {
		prepare := b.withRoot(func(t *target, c *api.Client) (_ float64, err error) {
			if t.objects == 0 {
				t.objects = b.objects
				_, err = b.replaceAll(t, c)
			}
			if err != nil {
				return 0, err
			}
			return b.takeSnapshots(c, before)
		})
		return line{row: row{fmt.Sprintf("snapshots of %d files: %s", b.objects, name), milliseconds}, samples: samples, optional: true,
			stage: disruptive, on: isBuild, measure: b.withRoot(measure), prepare: func(t *target) error {
				_, err := prepare(t)
				return err
			}}
	}
	return []line{
		snapshots("replace all, without snapshots", 4, 0, b.replaceAll),
		snapshots("replace all, after 25 more snapshots", 4, 25, b.replaceAll),
		snapshots("slowest of 5, beside a writer", 1, 0, func(_ *target, c *api.Client) (float64, error) {
			snapshot, _, err := b.snapshotsBesideWriter(c)
			return snapshot, err
		}),
		snapshots("slowest PUT during 5", 1, 0, func(_ *target, c *api.Client) (float64, error) {
			_, put, err := b.snapshotsBesideWriter(c)
			return put, err
		}),
	}
}

// snapshotScaleLines compare two sizes of a bucket in which one object has changed since a snapshot.
func (b *bench) snapshotScaleLines() []line {
	changedOne := func(what string, do func(c *api.Client, snapshot string) error) line {
		return line{row: row{"scale: snapshot " + what + ", one changed file", milliseconds}, samples: 4, stage: scaled, on: isBuild, prepare: b.needObjects,
			measure: b.withRoot(func(_ *target, c *api.Client) (float64, error) {
				s, err := c.CreateSnapshot(b.ctx, s3Bucket, "")
				if err == nil {
					_, err = c.Put(b.ctx, s3Bucket, scaleKey(0, 0, 0), bytes.NewReader(noise(smallSize)), api.PutOptions{})
				}
				if err != nil {
					return 0, err
				}
				start := time.Now()
				err = do(c, s.Name)
				return 1e3 * time.Since(start).Seconds(), errors.Join(err, c.DeleteSnapshot(b.ctx, s3Bucket, s.Name))
			})}
	}
	return []line{
		changedOne("diff", func(c *api.Client, snapshot string) error {
			page, err := c.DiffSnapshots(b.ctx, s3Bucket, snapshot, "", api.ListOptions{})
			if err == nil && (len(page.Changes) != 1 || page.Cursor != "") {
				err = fmt.Errorf("the first page has %d changes, and the cursor %q", len(page.Changes), page.Cursor)
			}
			return err
		}),
		changedOne("restore", func(c *api.Client, snapshot string) error {
			_, err := c.RestoreSnapshot(b.ctx, s3Bucket, snapshot, api.RestoreOptions{NoUndo: true}, nil)
			return err
		}),
	}
}

func (b *bench) replaceAll(_ *target, c *api.Client) (float64, error) {
	return b.putAll(c, b.objects, listed, b.in.content[:smallSize])
}

// takeSnapshots returns the milliseconds of the slowest.
func (b *bench) takeSnapshots(c *api.Client, count int) (slowest float64, err error) {
	for ; count > 0 && err == nil; count-- {
		start := time.Now()
		_, err = c.CreateSnapshot(b.ctx, plainBucket, "")
		slowest = max(slowest, 1e3*time.Since(start).Seconds())
	}
	return slowest, err
}

// snapshotsBesideWriter returns the milliseconds of the slowest snapshot and of the slowest PUT.
func (b *bench) snapshotsBesideWriter(c *api.Client) (snapshot, put float64, err error) {
	var done atomic.Bool
	var writer errgroup.Group
	writer.Go(func() (err error) {
		for err == nil && !done.Load() {
			var took float64
			took, err = b.putAll(c, 1, listed, b.in.content[:100])
			put = max(put, took)
		}
		return err
	})
	snapshot, err = b.takeSnapshots(c, 5)
	done.Store(true)
	err = errors.Join(err, writer.Wait())
	return snapshot, put, err
}

package search

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A trick repeats something that takes a bucket over its quota, often enough to pass its bound if that
// did not hold. A refusal or a fault ends it.

// helping is the size of a trick's files. Two do not fit the quota.
const helping = gluttonQuota * 9 / 10

func (f *feast) playTrick(operating context.Context, c *api.Client, rng *rand.Rand) {
	trick := pick(rng, f.growLinked, f.moveDirectories, f.interruptRestores)
	f.vet("overfilling "+f.bucket, ignoring(trick(operating, c, rng), object.KindQuota))
	f.empty()
}

func (f *feast) checkStored(what string, bytes, quotas int64) {
	if bytes > quotas*gluttonQuota {
		f.failf(ruleOverBound, "%s has %d bytes after %s, and a quota of %d", f.bucket, bytes, what, gluttonQuota)
	}
}

func (f *feast) wasDisturbed(since time.Time) bool {
	return slices.ContainsFunc(f.timeline.since(since), func(d disturbance) bool { return d.impact > harmless || f.has(shortLeases) })
}

// growLinked links empty files into the bucket, and then fills each as a mount of the other bucket does,
// and removes it there. Root writes, which needs no path hints.
func (f *feast) growLinked(operating context.Context, c *api.Client, rng *rand.Rand) error {
	other, err := c.Bucket(f.ctx, f.other)
	if err != nil {
		return err
	}
	var files []api.Object
	for range 6 {
		key := f.unique("linked")
		o, err := c.Put(f.ctx, f.other, key, strings.NewReader(""), api.PutOptions{})
		if err == nil {
			err = c.LinkObject(f.ctx, f.other, key, api.Target{Bucket: api.Name(f.bucket), Key: api.Name(key)})
		}
		if files = append(files, o); err != nil {
			return err
		}
	}
	start, asMount := time.Now(), api.WithGrant(f.ctx, fmt.Sprintf("%032x", rng.Uint64()))
	for i, file := range files {
		grant, err := f.admin.Reserve(asMount, object.InodeID(other.Root), helping, helping)
		if err != nil || grant.Bytes < helping || operating.Err() != nil {
			return err
		}
		_, _, err = f.admin.Write(asMount, object.InodeID(file.Inode), 0, strings.NewReader(strings.Repeat("g", helping)), api.WriteOptions{Size: helping})
		if object.IsKind(err, object.KindQuota) && !f.wasDisturbed(start) {
			f.failf("a quota refuses what a grant covers", "%s, linked into %s: %v", f.other, f.bucket, err)
		} else if err != nil {
			return err
		}
		quotas := int64(3) // its own, and twice the other's
		if f.wasDisturbed(start) {
			quotas++ // of a lapsed grant
		}
		f.checkStored("writes to linked files", int64(i+1)*helping, quotas)
		if err := f.neverRefused(c.Delete(f.ctx, f.other, string(file.Key), api.Conditions{})); err != nil {
			return err
		}
	}
	return nil
}

// moveDirectories moves full directories into the bucket, and goes on writing in them.
func (f *feast) moveDirectories(operating context.Context, c *api.Client, rng *rand.Rand) error {
	data := strings.Repeat("g", helping)
	for i := 0; i < 4 && operating.Err() == nil; i++ {
		dir := f.unique("moved") + "/"
		err := f.store(c, f.other, dir+"sub/file", data)
		if err == nil {
			err = c.RenameObject(f.ctx, f.other, dir, api.Target{Bucket: api.Name(f.bucket), Key: api.Name(dir)})
		}
		if addUnless(err, &f.named, data) != nil || wait.Sleep(operating, upTo(rng, 2*time.Second)) != nil {
			return err
		}
		for j := 0; j < 4 && err == nil; j++ {
			err = f.put(c, fmt.Sprint(dir, "sub/", j), data)
		}
		// Its own, the other's for a move, and once more for writes to a directory that is not yet relabeled.
		if f.checkStored("moves of directories", f.named.Load(), 3); ignoring(err, object.KindQuota) != nil {
			return err
		}
	}
	return nil
}

// interruptRestores restores snapshots of different files, and hangs up soon after each has begun.
func (f *feast) interruptRestores(operating context.Context, c *api.Client, _ *rand.Rand) (err error) {
	const snapshots = 4
	prefix := f.unique("restored") + "-"
	name := func(i int) string { return fmt.Sprint(prefix, i) }
	defer func() {
		for i := range snapshots {
			f.vet("deleting a snapshot", ignoring(c.DeleteSnapshot(f.ctx, f.bucket, name(i)), object.KindNotFound))
		}
	}()
	for i := range snapshots {
		// The directories keep a restore busy between its first write and its first deletion.
		if err = errors.Join(f.purge(f.bucket, prefix), f.store(c, f.bucket, name(i), strings.Repeat("g", helping))); err == nil {
			err = f.store(c, f.bucket, name(i)+"-then/a/b/c/d/e", "")
		}
		if err == nil {
			_, err = c.CreateSnapshot(f.ctx, f.bucket, name(i))
		}
		if err != nil || operating.Err() != nil {
			return err
		}
	}
	for i := range snapshots - 1 {
		f.restoreUntilWritten(c, name(i))
		page, err := f.admin.List(f.ctx, f.bucket, api.ListOptions{Prefix: prefix})
		if err != nil {
			return err
		}
		var stored int64
		for _, o := range page.Objects {
			stored += o.Size
		}
		f.checkStored("interrupted restores", stored, 2)
	}
	return nil
}

// restoreUntilWritten cancels the restore of a snapshot once the key of the same name exists.
func (f *feast) restoreUntilWritten(c *api.Client, name string) {
	restoring, hangUp := context.WithCancel(f.ctx)
	defer f.holders.Wait()
	defer hangUp()
	f.holders.Go(func() {
		defer hangUp()
		for pause := time.Millisecond; wait.Sleep(restoring, pause) == nil; pause += pause / 8 {
			if page, err := f.admin.List(restoring, f.bucket, api.ListOptions{Prefix: name, Limit: 1}); err == nil && len(page.Objects) > 0 {
				return
			}
		}
	})
	_, err := c.RestoreSnapshot(restoring, f.bucket, name, api.RestoreOptions{NoUndo: true}, nil)
	if restoring.Err() == nil {
		f.vet("restoring "+name, ignoring(err, object.KindQuota))
	}
}

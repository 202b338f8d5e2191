package search

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	glutton feature = "glutton"
	// The glutton may have so many buckets, each with this quota.
	gluttonBuckets, gluttonQuota = 2, 60_000

	ruleOverBound = "a tenant stores more than its bound"
)

// overeat is a user with limits who stores all that it can, through two clients at once.
func (w *world) overeat(operating context.Context) {
	s, rng := w.sites[0], w.rng("glutton")
	if !w.has(glutton) || !s.limit(operating, string(glutton),
		api.Limits{Buckets: new(int64(gluttonBuckets)), QuotaBytes: new(int64(gluttonQuota)), Public: new(false)}) {
		return
	}
	clients := []*api.Client{s.connect(s.newClientHost().Env(), s.glutton, rng), s.connect(s.newClientHost().Env(), s.glutton, rng)}
	for wait.Sleep(operating, upTo(rng, 4*time.Second)) == nil {
		w.use(glutton)
		if owned := s.grabBuckets(clients); len(owned) == gluttonBuckets {
			i := rng.IntN(gluttonBuckets)
			if f := (&feast{site: s, bucket: owned[i], other: owned[1-i]}); rng.IntN(2) == 0 {
				f.run(operating, clients, rng)
			} else {
				f.playTrick(operating, clients[0], rng)
			}
		}
	}
}

// grabBuckets has the clients compete for more buckets than the glutton may have, and returns those it has.
func (s *site) grabBuckets(clients []*api.Client) (owned []string) {
	var all sync.WaitGroup
	for _, c := range slices.Repeat(clients, gluttonBuckets) {
		all.Go(func() {
			_, err := c.CreateBucket(s.ctx, s.unique("pantry"), "")
			s.vet("creating a bucket", ignoring(err, object.KindQuota))
		})
	}
	all.Wait()
	list, err := s.admin.Buckets(s.ctx)
	s.vet("listing buckets", err)
	for _, b := range list {
		if b.Owner != string(glutton) {
			continue
		}
		owned = append(owned, string(b.Name))
		public := fmt.Sprintf(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::%s/*"}]}`, b.Name)
		if err := clients[0].SetPolicy(s.ctx, string(b.Name), []byte(public)); !object.IsKind(err, object.KindPermission) && !s.isTransient(err) {
			s.failf("a user makes a bucket public against its limits", "%s: %v", b.Name, err)
		}
	}
	if len(owned) > gluttonBuckets {
		s.failf(ruleOverBound, "the glutton has the buckets %q", owned)
	}
	return owned
}

// feast fills one bucket. It counts only what was acknowledged, and so does not rely on the cluster's figures.
type feast struct {
	*site
	bucket, other string
	// These are bytes: in files with a name, in parts, and in open files, which may have lost theirs.
	named, parts, open atomic.Int64
	// lostOpen means that a reference may have expired.
	lostOpen atomic.Bool

	lasting context.Context // ends the references
	holders sync.WaitGroup
}

func (f *feast) run(operating context.Context, clients []*api.Client, rng *rand.Rand) {
	lasting, end := context.WithCancel(f.ctx)
	defer f.holders.Wait()
	defer end()
	f.lasting = lasting
	start, ways := time.Now(), []func(c *api.Client, key, data string) error{f.put, f.leavePart, f.removeOpen, f.replaceOpen, f.link, f.exchange}
	ways = append(ways, slices.Repeat(ways[rng.IntN(len(ways)):][:1], 12)...)
	var all sync.WaitGroup
	for _, c := range clients {
		rng := branch(rng)
		all.Go(func() {
			for i, refusals := 0, 0; i < 10 && refusals < 2 && operating.Err() == nil; i++ {
				err := pick(rng, ways...)(c, f.unique(pick(rng, "f", "a/f", "b/f")), strings.Repeat("g", gluttonQuota/pick(rng, 3, 4, 7)))
				if f.vet("filling "+f.bucket, ignoring(err, object.KindQuota)); err != nil {
					refusals++
				}
			}
		})
	}
	all.Wait()
	named, parts, open := f.named.Load(), f.parts.Load(), f.open.Load()
	if f.lostOpen.Load() || f.wasDisturbed(start) {
		open = 0 // a node that is away reports no open files
	}
	if max(named, parts) > gluttonQuota || named+parts+open > 2*gluttonQuota {
		f.failf(ruleOverBound, "%s has %d bytes in files, %d in parts and %d in open files, and a quota of %d", f.bucket, named, parts, open, gluttonQuota)
	}
	f.empty()
}

func (f *feast) empty() {
	for _, name := range []string{f.bucket, f.other} {
		f.vet("emptying "+name, f.neverRefused(f.purge(name, "")))
	}
}

// neverRefused passes on the error of a deletion.
func (f *feast) neverRefused(err error) error {
	if object.IsKind(err, object.KindQuota) {
		f.failf("a quota refuses a deletion", "%s: %v", f.bucket, err)
	}
	return err
}

func addUnless(err error, sum *atomic.Int64, data string) error {
	if err == nil {
		sum.Add(int64(len(data)))
	}
	return err
}

func (f *feast) store(c *api.Client, bucket, key, data string) error {
	_, err := c.Put(f.ctx, bucket, key, strings.NewReader(data), api.PutOptions{})
	return err
}

func (f *feast) put(c *api.Client, key, data string) error {
	return addUnless(f.store(c, f.bucket, key, data), &f.named, data)
}

func (f *feast) leavePart(c *api.Client, key, data string) error {
	u, err := c.CreateUpload(f.ctx, f.bucket, key, api.PutOptions{})
	if err == nil {
		_, err = c.PutPart(f.ctx, f.bucket, key, u.ID, 1, strings.NewReader(data), int64(len(data)))
	}
	return addUnless(err, &f.parts, data)
}

// putOpen stores a file, and keeps it open until the feast ends. Root does that, which needs no tickets.
func (f *feast) putOpen(c *api.Client, key, data string) error {
	o, err := c.Put(f.ctx, f.bucket, key, strings.NewReader(data), api.PutOptions{})
	if err != nil {
		return err
	}
	file := []object.InodeID{object.InodeID(o.Inode)}
	f.holders.Go(func() {
		for wait.Sleep(f.lasting, time.Second) == nil {
			if f.admin.Hold(f.lasting, file) != nil {
				f.lostOpen.Store(true)
			}
		}
		_ = f.admin.Release(f.ctx, file) // otherwise it expires
	})
	return addUnless(f.admin.Hold(f.ctx, file), &f.open, data)
}

func (f *feast) removeOpen(c *api.Client, key, data string) error {
	if err := f.putOpen(c, key, data); err != nil {
		return err
	}
	return f.neverRefused(c.Delete(f.ctx, f.bucket, key, api.Conditions{}))
}

func (f *feast) replaceOpen(c *api.Client, key, data string) (err error) {
	for i := 0; i < 3 && err == nil; i++ {
		err = f.putOpen(c, key, data)
	}
	return err
}

func (f *feast) link(c *api.Client, key, data string) error {
	if err := f.store(c, f.other, key, data); err != nil {
		return err
	}
	return addUnless(c.LinkObject(f.ctx, f.other, key, api.Target{Bucket: api.Name(f.bucket), Key: api.Name(key)}), &f.named, data)
}

func (f *feast) exchange(c *api.Client, key, data string) error {
	if err := errors.Join(f.store(c, f.other, key, data), f.store(c, f.bucket, key, "")); err != nil {
		return err
	}
	return addUnless(c.RenameObject(f.ctx, f.other, key, api.Target{Bucket: api.Name(f.bucket), Key: api.Name(key), Exchange: true}), &f.named, data)
}

package search

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
)

const (
	hoarder feature = "hoarder"
	// hoardPrefix is outside the arenas. Only the checks of usage, mirrors and leaks see its files.
	hoardPrefix = "hoard/"
)

// hoard is a neighbor that keeps the bucket close to its quota. The lanes alone reach that only briefly.
func (w *world) hoard(operating context.Context) {
	if !w.has(hoarder) || !w.has(tightQuota) || w.sites[0].quota.Bytes == 0 {
		return
	}
	for rng := w.rng("hoarder"); wait.Sleep(operating, upTo(rng, 8*time.Second)) == nil && w.turns.Acquire(operating, 1) == nil; {
		if s := w.source.Load(); !s.quotaLifted.Load() {
			w.use(hoarder)
			s.vet("hoarding", s.redistribute(rng))
		}
		w.turns.Release(1)
	}
	if w.turns.Acquire(w.ctx, 1) == nil {
		defer w.turns.Release(1)
		s := w.source.Load()
		s.vet("giving up the hoard", s.purge(bucket, hoardPrefix))
	}
}

// redistribute replaces the hoard's files in a random order. Each takes little, or most of the free space.
func (s *site) redistribute(rng *rand.Rand) error {
	for _, i := range rng.Perm(3) {
		key := fmt.Sprint(hoardPrefix, i)
		purged := s.purge(bucket, key)
		b, err := s.admin.Bucket(s.ctx, bucket)
		if err = errors.Join(purged, err); err != nil || b.Usage == nil {
			return err
		}
		size := int(float64(s.quota.Bytes-b.Usage.Bytes) * pick(rng, 0.01, 0.9))
		if _, err := (restStore{s.admin}).put(s.ctx, key, strings.Repeat("h", max(size, 1)), condition{}); err != nil {
			return err
		}
	}
	return nil
}

package search

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// settingChanges are what an operator does to a bucket while clients use it. Each is repeated until it
// succeeds, as the manual says.
var settingChanges = []action[func(*site, *rand.Rand) (api.Bucket, error)]{
	{"enable-versioning", func(s *site, _ *rand.Rand) (api.Bucket, error) {
		s.mayKeep.Store(true)
		b, err := s.admin.SetVersioning(s.ctx, bucket, true)
		if err == nil {
			s.versioned.Store(!s.suspended.Load())
		}
		return b, err
	}},
	{"suspend-versioning", func(s *site, rng *rand.Rand) (api.Bucket, error) {
		if !s.suspended.Load() && (!s.mayKeep.Load() || !oneIn(rng, 3)) {
			return api.Bucket{}, nil
		}
		s.suspended.Store(true)
		s.versioned.Store(false)
		return s.admin.SetVersioning(s.ctx, bucket, false)
	}},
	{"change-encryption", func(s *site, rng *rand.Rand) (api.Bucket, error) {
		b, err := s.admin.SetEncryption(s.ctx, bucket, oneIn(rng, 2))
		if strings.Contains(fmt.Sprint(err), "source requires encryption") { // a new target assumes so until it hears otherwise
			err = object.Errorf(object.KindConflict, "%v", err)
		}
		return b, err
	}},
	{"change-compression", func(s *site, rng *rand.Rand) (api.Bucket, error) {
		return s.admin.SetCompression(s.ctx, bucket, pick(rng, "none", "snappy", "zstd"))
	}},
	{"change-scheme", func(s *site, rng *rand.Rand) (api.Bucket, error) {
		scheme := api.Storage{Type: api.StorageReplicated, Copies: 3}
		if s.mayUseShards() && oneIn(rng, 2) {
			scheme = shards
		}
		return s.admin.SetStorage(s.ctx, bucket, scheme)
	}},
	{"change-quota", func(s *site, rng *rand.Rand) (api.Bucket, error) {
		if s.has(tightQuota) { // a lower quota may refuse what mounts have accepted
			return api.Bucket{}, nil
		}
		return s.admin.SetQuota(s.ctx, bucket, pick(rng, api.Quota{}, api.Quota{Bytes: 1 << 30}, api.Quota{Bytes: 2 << 30, Files: 1 << 20}))
	}},
}

// mayUseShards reports whether the site keeps the nodes that erasure codes need.
func (s *site) mayUseShards() bool {
	return s == s.sites[0] && !s.has(loneNode) && s.has(spareNodes) && s.has(erasureCodes)
}

// lacksNodesForShards reports whether an error refuses a bucket its erasure code, while two of five nodes are gone.
func (s *site) lacksNodesForShards(err error) bool {
	return object.IsKind(err, object.KindInvalid) && strings.Contains(err.Error(), "nodes that take data") &&
		s.timeline.hasHad(time.Now().Add(-opTimeout), twoOfFive)
}

func (w *world) changeSettings(operating context.Context) {
	rng, deck := w.rng("settings"), weighted(w.swarm, settingChanges)
	for len(deck) > 0 && wait.Sleep(operating, upTo(rng, 15*time.Second)) == nil {
		s, change := pick(rng, w.sites...), pick(rng, deck...)
		w.use(change.feature)
		w.note("OPERATOR", "change", change.feature, "site", s.name)
		end := s.timeline.begin(string(change.feature), nil, harmless)
		s.persist(string(change.feature), func() error {
			_, err := change.do(s, rng)
			return err
		})
		end()
	}
}

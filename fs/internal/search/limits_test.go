package search

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
)

const (
	// userRates slows down the tenant's mounts and REST clients. That excuses no failure.
	userRates feature = "user-rates"
	slowUser  string  = "slow"
)

// limit sets a user's limits as soon as the site's formats allow that, and reports whether it has.
func (s *site) limit(operating context.Context, user string, l api.Limits) bool {
	for s.upgrading.Load() {
		if wait.Sleep(operating, time.Second) != nil {
			return false
		}
	}
	return s.persist("limiting "+user, func() error { return s.admin.SetLimits(s.ctx, api.LimitsChange{User: user, Set: l}) })
}

func (w *world) limitRates(operating context.Context) {
	rng := w.rng("rates")
	for _, s := range w.sites {
		if w.has(tenants) && w.adopts(userRates) {
			s.limit(operating, slowUser, api.Limits{RequestsPerSecond: new(pick[int64](rng, 20, 100)), BytesPerSecond: new(pick[int64](rng, 256<<10, 2<<20))})
		}
	}
}

// retryingUser is anyUser for a client that waits when it is told to slow down.
func (s *site) retryingUser(rng *rand.Rand) (name string, key api.Credentials) {
	if name, key = s.anyUser(rng); key == s.tenant && s.has(userRates) {
		return slowUser, s.slow
	}
	return name, key
}

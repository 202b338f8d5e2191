package auth

import (
	"cmp"

	"golang.org/x/time/rate"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxRated bounds the number of access keys whose rates are tracked.
const maxRated = 10_000

// Rates bound the requests of each access key at this node. nil bounds nothing. It is safe for concurrent use.
type Rates struct {
	limit rate.Limit
	burst int
	keys  cache.LRU[string, *rate.Limiter]
}

// NewRates allows each key so many requests a second, and as many at once after a second of silence. 0: any number.
func NewRates(perSecond int) *Rates {
	if perSecond == 0 {
		return nil
	}
	return newRates(rate.Limit(perSecond), perSecond)
}

// NewBurstRates is NewRates with a burst of its own.
func NewBurstRates(perSecond, burst int) *Rates { return newRates(rate.Limit(perSecond), burst) }

func newRates(limit rate.Limit, burst int) *Rates {
	keys := cache.NewLRU[string, *rate.Limiter](maxRated)
	return &Rates{limit: limit, burst: burst, keys: keys}
}

// TakeSignIn is KindOverload when an address or a user has had its share of sign-ins.
func (r *Rates) TakeSignIn(from string) error {
	if r.of(from).Allow() {
		return nil
	}
	return object.Errorf(object.KindOverload, "too many sign-ins from %s: wait a few seconds", from)
}

// Take is KindOverload when a key has had its share. Sessions cost nothing to make, so they share
// that of the key which began them, or of their federated user.
func (r *Rates) Take(who Identity) error {
	key := who.AccessKey
	if who.Session != nil {
		key = cmp.Or(who.Session.Parent, who.User)
	}
	if r == nil || r.of(key).Allow() {
		return nil
	}
	if who.AccessKey == "" {
		return object.Errorf(object.KindOverload, "anonymous requests exceeded this node's limit of %d per second", r.burst)
	}
	return object.Errorf(object.KindOverload, "the access key %s exceeded this node's limit of %d requests per second", who.AccessKey, r.burst)
}

// spent reports whether a key has had its share. It remembers nothing.
func (r *Rates) spent(key string) bool {
	l, ok := r.keys.Peek(key)
	return ok && l.Tokens() < 1
}

func (r *Rates) of(key string) *rate.Limiter {
	if l, ok := r.keys.Get(key); ok {
		return l
	}
	l := rate.NewLimiter(r.limit, r.burst)
	if existing, ok, _ := r.keys.PeekOrAdd(key, l); ok {
		return existing
	}
	return l
}

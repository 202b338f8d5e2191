package auth

import (
	"sync"

	"golang.org/x/time/rate"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxRated bounds the access keys whose rates are remembered; beyond it all begin anew.
const maxRated = 10_000

// Rates bound the requests of each access key at this node. nil bounds nothing. It is safe for concurrent use.
type Rates struct {
	limit rate.Limit
	burst int

	mu   sync.Mutex // guards keys
	keys map[string]*rate.Limiter
}

// NewRates allows each key so many requests a second, and as many at once after a second of silence. 0: any number.
func NewRates(perSecond int) *Rates {
	if perSecond == 0 {
		return nil
	}
	return &Rates{limit: rate.Limit(perSecond), burst: perSecond, keys: map[string]*rate.Limiter{}}
}

// Take is KindOverload when a key has had its share.
func (r *Rates) Take(who Identity) error {
	if r == nil || r.of(who.AccessKey).Allow() {
		return nil
	}
	if who.AccessKey == "" {
		return object.Errorf(object.KindOverload, "anonymous requests exceeded this node's limit of %d per second", r.burst)
	}
	return object.Errorf(object.KindOverload, "the access key %s exceeded this node's limit of %d requests per second", who.AccessKey, r.burst)
}

// spent reports whether a key has had its share. It remembers nothing.
func (r *Rates) spent(key string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	l := r.keys[key]
	return l != nil && l.Tokens() < 1
}

func (r *Rates) of(key string) *rate.Limiter {
	r.mu.Lock()
	defer r.mu.Unlock()
	l := r.keys[key]
	if l == nil {
		if len(r.keys) >= maxRated {
			clear(r.keys)
		}
		l = rate.NewLimiter(r.limit, r.burst)
		r.keys[key] = l
	}
	return l
}

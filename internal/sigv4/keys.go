package sigv4

import (
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/cache"
)

const (
	cachedKeys = 4096
	// maxCachedScope bounds the memory of an entry, since a client chooses the region.
	maxCachedScope = 128
)

// KeyCache has recent signing keys. Deriving one takes four of the five HMACs of a request. An entry
// is found by the secret, which every request looks up, so it is of no use after a revocation. It
// is safe for concurrent use.
type KeyCache struct{ keys cache.LRU[keyInput, []byte] }

// keyInput is all that a signing key depends on.
type keyInput struct{ secret, date, region, service string }

// NewKeyCache returns an empty cache.
func NewKeyCache() *KeyCache { return &KeyCache{cache.NewLRU[keyInput, []byte](cachedKeys)} }

// derive returns a signing key, which the caller must not modify. k may be nil.
func (k *KeyCache) derive(secret string, c claim) []byte {
	in := keyInput{secret, c.date, c.region, c.service}
	if k == nil || len(in.date)+len(in.region)+len(in.service) > maxCachedScope {
		return in.derive()
	}
	key, found := k.keys.Get(in)
	if !found {
		key = in.derive()
		// The scope is part of a header or a URL, which can be long.
		k.keys.Add(keyInput{secret, strings.Clone(in.date), strings.Clone(in.region), strings.Clone(in.service)}, key)
	}
	return key
}

func (in keyInput) derive() []byte {
	key := []byte("AWS4" + in.secret)
	for _, part := range []string{in.date, in.region, in.service, terminal} {
		key = mac(key, part)
	}
	return key
}

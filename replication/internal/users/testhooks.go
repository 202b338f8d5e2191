package users

import (
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
)

// The cluster tests of package replication reach private state through these functions.

// Cached returns the users in the cache, however old they are.
func Cached(svc *Service) *control.Users { return svc.cache.known.Load().Users }

// SetAge makes it seem that the control group was last asked d ago.
func SetAge(svc *Service, d time.Duration) {
	k := *svc.cache.known.Load()
	k.asked, k.tried = time.Now().Add(-d), time.Now().Add(-d)
	svc.cache.known.Store(&k)
}

package txn

import (
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
)

// maxTokenIdle is how long an idle session stays reusable. It is far below the 24 hours after which
// partitions expire one.
const maxTokenIdle = time.Hour

// tokenPool lends tokens to mutations that arrive without one, such as those from S3, so that the
// node can propose an entry again after a lost response. A session serves one mutation at a time,
// and each acknowledges the previous one, so few results stay stored.
type tokenPool struct {
	mu   sync.Mutex    // guards free
	free []pooledToken // most recently used last
}

type pooledToken struct {
	types.Token
	used time.Time
}

func (pool *tokenPool) take() types.Token {
	pool.mu.Lock()
	defer pool.mu.Unlock()
	last := len(pool.free) - 1
	if last < 0 || time.Since(pool.free[last].used) > simhook.Size(simhook.SessionIdle, 24*maxTokenIdle)/24 {
		pool.free = nil
		return NewSessionToken()
	}
	t := pool.free[last].Token
	pool.free = pool.free[:last]
	t.Seq, t.Ack = t.Seq+1, t.Seq
	return t
}

// release returns a token to the pool, unless its outcome is indeterminate and its entry may still
// be applied.
func (pool *tokenPool) release(t types.Token, err error) {
	if err != nil && types.IsIndeterminate(err) {
		return
	}
	pool.mu.Lock()
	defer pool.mu.Unlock()
	pool.free = append(pool.free, pooledToken{t, time.Now()})
}

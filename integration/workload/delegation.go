package workload

import (
	"context"
	"fmt"
	"path"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/linear"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// HoldDelegations lists the directories that other clients change, as a mount does: from its cache,
// while a delegation's lease lasts by the given clock. It never acknowledges a recall, so only the
// end of the lease keeps those listings true. When working ends, it returns how many leases it had.
func (c *Client) HoldDelegations(working context.Context, clock func() time.Duration) (leases int64) {
	for wait.Sleep(working, time.Second+time.Duration(c.Rand.Int64N(int64(2*time.Second)))) == nil {
		generation, first := c.Generation(), 2*c.Rand.IntN(2)
		cached, until := c.delegate(working, generation, first, clock)
		in := linear.Input{Group: fmt.Sprintf("names/%d", generation), Verb: linear.List, From: first, End: first + 2}
		if clock() < until {
			leases++
		}
		for clock() < until {
			c.History.Do(c.ID, in, func() linear.Output { return cached })
			time.Sleep(50 * time.Millisecond)
		}
	}
	return leases
}

// delegate returns the listing of the directory of two names, and until when it may be used.
func (c *Client) delegate(ctx context.Context, generation, first int, clock func() time.Duration) (cached linear.Output, until time.Duration) {
	key := nameGroup{gen: generation}.key(first)
	dir, err := c.API.Resolve(ctx, BucketOf(key), path.Dir(key))
	if err != nil {
		return cached, 0
	}
	sent := clock()
	page, err := c.API.Delegate(api.WithHolder(ctx, &api.Holder{ID: fmt.Sprintf("%032x", c.Next())}), dir.ID, 1, "", linear.Names)
	if err != nil || page.Grant == nil || len(page.Entries) == 0 { // an empty directory may have been replaced
		return cached, 0
	}
	cached.Result = linear.OK
	for _, e := range page.Entries {
		for name := first; name < first+2; name++ {
			if string(e.Name) == path.Base(nameGroup{gen: generation}.key(name)) {
				cached.Values[name] = linear.Present
			}
		}
	}
	return cached, sent + time.Duration(page.Grant.Lease.Millis)*time.Millisecond*7/8
}

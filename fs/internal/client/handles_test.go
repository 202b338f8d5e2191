package client

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
)

func TestSearchTimesOutOnlyWithoutProgress(t *testing.T) {
	for delay, want := range map[time.Duration]error{10 * time.Second: errNoName, time.Hour: context.DeadlineExceeded} {
		bubble.Test(t, func(t *testing.T) {
			d := newSortedDir(10*pageSize, "f%05d")
			c := newClient(t, d)
			d.delay = delay
			var searches sync.WaitGroup
			for range 3 {
				searches.Go(func() {
					ctx, done := c.Ops.Begin(t.Context())
					defer done()
					if _, err := c.search(ctx, 42); !errors.Is(err, want) {
						t.Errorf("with %v for each page: %v, want %v", delay, err, want)
					}
				})
			}
			searches.Wait()
		})
	}
}

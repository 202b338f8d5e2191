package main

import (
	"context"
	"log/slog"
	"runtime/debug"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb"
	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
)

// A node bounds its heap, unless the user did.
func TestMemoryLimit(t *testing.T) {
	before := debug.SetMemoryLimit(-1)
	defer debug.SetMemoryLimit(before)
	for _, c := range []struct {
		env         map[string]string
		chunk, want int64
	}{
		{map[string]string{"GOMEMLIMIT": "off"}, 4 << 20, before},
		{nil, 4 << 20, 384 << 20},
		{nil, 64 << 20, 416 << 20},
	} {
		limitMemory(func(name string) (string, bool) { v, ok := c.env[name]; return v, ok }, &bucketdb.Config{ChunkSize: c.chunk})
		if got := debug.SetMemoryLimit(-1); got != c.want {
			t.Errorf("%v with chunks of %d: %d bytes, want %d", c.env, c.chunk, got, c.want)
		}
	}
}

func TestNodeStartsWithoutRootCredentialsAndStoresThemLater(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		calls := 0
		end := ensureEventually(t.Context(), time.Second, slog.New(slog.DiscardHandler), func(ctx context.Context) error {
			if calls++; calls < 3 {
				<-ctx.Done()
			}
			return ctx.Err()
		})
		time.Sleep(time.Minute)
		end()
		if calls != 3 {
			t.Errorf("it tried %d times, want until the third succeeds", calls)
		}
	})
}

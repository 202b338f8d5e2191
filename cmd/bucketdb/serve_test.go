package main

import (
	"context"
	"log/slog"
	"runtime/debug"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb"
	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
	"github.com/skshohagmiah/bucketdb/storage/object"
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

// A node that asks for credentials goes on while others are too old to know users, and has them when they are not.
func TestRootCredentialsWaitForTheUpgrade(t *testing.T) {
	old, other := object.Errorf(object.KindVersion, "n2 is too old"), object.Errorf(object.KindPermission, "another error")
	for name, c := range map[string]struct {
		answers     []error
		first, last error
	}{
		"all know users":     {[]error{nil}, nil, nil},
		"refused at once":    {[]error{other}, other, nil},
		"upgraded meanwhile": {[]error{old, old, nil}, nil, nil},
		"refused later":      {[]error{old, other}, nil, other},
	} {
		asked, failed := make(chan error, len(c.answers)), make(chan error, 1)
		for _, err := range c.answers {
			asked <- err
		}
		end, err := ensureAfterUpgrade(t.Context(), time.Millisecond, slog.New(slog.DiscardHandler), func(context.Context) error { return <-asked }, failed)
		if err != c.first {
			t.Errorf("%s: %v, want %v", name, err, c.first)
		}
		for deadline := time.Now().Add(time.Minute); len(asked) > 0 && time.Now().Before(deadline); {
			time.Sleep(time.Millisecond)
		}
		if c.last != nil {
			if err := <-failed; err != c.last {
				t.Errorf("%s: %v, want %v", name, err, c.last)
			}
		}
		end()
		if len(asked)+len(failed) > 0 {
			t.Errorf("%s: it asked %d times too few, and failed %d times more", name, len(asked), len(failed))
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

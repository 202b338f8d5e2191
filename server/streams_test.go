package server

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestUsersShareStreams(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var nodeLog, clientLog sim.Log
		f := newFixture(t, Options{RequireAuth: true, MaxStreams: 6, Logger: slog.New(slog.NewTextHandler(&nodeLog, nil))})
		_, err := f.client.CreateBucket(t.Context(), "hers", "admin")
		check(t, err)
		// takeAll opens streams until one is refused, and returns the count of those that are open.
		takeAll := func(ctx context.Context, user, bucket, role string) *atomic.Int32 {
			key, open := f.user(user), new(atomic.Int32)
			f.grant(user, bucket, role)
			c := clientAt(t, f.addr, api.ClientOptions{Authorize: key.Authorize(), Retries: -1, Logger: slog.New(slog.NewTextHandler(&clientLog, nil))})
			for range 7 {
				stream, err := c.Events(ctx, nil)
				if object.IsKind(err, object.KindOverload) {
					break
				}
				check(t, err)
				open.Add(1)
				go func() {
					defer open.Add(-1)
					defer stream.Close()
					for err == nil {
						_, err = stream.Next()
					}
				}()
			}
			time.Sleep(time.Second)
			return open
		}
		ctx, leave := context.WithCancel(t.Context())
		defer leave()
		var users []*atomic.Int32
		for _, u := range [][3]string{{"admin", "*", "owner"}, {"ana", "hers", "read"}, {"bob", "*", "read"}} {
			users = append(users, takeAll(ctx, u[0], u[1], u[2]))
			for i, open := range users {
				if int(open.Load()) != 6/len(users) {
					t.Errorf("user %d of %d has %d streams", i, len(users), open.Load())
				}
			}
		}
		leave()
		time.Sleep(time.Second)
		if n := takeAll(t.Context(), "eve", "hers", "read").Load(); n != 6 {
			t.Errorf("a tenant alone has %d streams", n)
		}
		if strings.Count(string(nodeLog.Bytes()), "refusing streams") != 1 || strings.Count(string(clientLog.Bytes()), "too many streams") != 4 {
			t.Errorf("the node has logged %s, and the clients %s", nodeLog.Bytes(), clientLog.Bytes())
		}
	})
}

package main

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// keyCluster knows whose keys are, and answers the client of a --writeback mount.
type keyCluster struct {
	t      *testing.T
	path   string
	client *api.Client

	mu       sync.Mutex
	users    map[string]string // by access key
	slowness time.Duration     // of the answer to the question whose a key is
	served   string            // the user of the last other request that was accepted
}

func newKeyCluster(t *testing.T) *keyCluster {
	c, file := newUnknownUser(t)
	if err := errors.Join(file.learnUser(t.Context(), c.client), c.request()); err != nil {
		t.Fatal(err)
	}
	return c
}

func newUnknownUser(t *testing.T) (*keyCluster, *credentialsFile) {
	c := &keyCluster{t: t, path: filepath.Join(t.TempDir(), "key")}
	file, err := followCredentials(c.path, c.replaceKey("OLDKEY", "first"), slog.New(slog.DiscardHandler))
	if err == nil {
		c.client, err = api.NewClient([]string{"http://127.0.0.1:1"}, api.ClientOptions{HTTPClient: &http.Client{Transport: c},
			Authorize: file.authorize, Reauthorize: file.reauthorize, RetryFor: 30 * time.Second, Retries: math.MaxInt})
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.client.Close(); time.Sleep(time.Minute) }) // a read of the file ends
	file.keepUser(c.client)
	return c, file
}

// replaceKey revokes all keys, and stores a new one in the file.
func (c *keyCluster) replaceKey(name, user string) api.Credentials {
	key := api.Credentials{AccessKey: name, SecretKey: strings.Repeat("s", 40)}
	c.accept(map[string]string{name: user})
	if err := os.WriteFile(c.path, []byte(key.Text()), 0o600); err != nil {
		c.t.Error(err)
	}
	return key
}

func (c *keyCluster) accept(users map[string]string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.users = users
}

func (c *keyCluster) slowDown(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.slowness = d
}

func (c *keyCluster) request() error { return c.client.DeleteBucket(c.t.Context(), "box") }

func (c *keyCluster) RoundTrip(r *http.Request) (*http.Response, error) {
	c.mu.Lock()
	user, slowness, asks := "", c.slowness, strings.HasSuffix(r.URL.Path, "/login")
	for key, owner := range c.users {
		if strings.Contains(r.Header.Get("Authorization"), key) {
			user = owner
		}
	}
	if !asks && user != "" {
		c.served = user
	}
	c.mu.Unlock()
	w := httptest.NewRecorder()
	w.Header().Set(api.HeaderCluster, "1")
	switch {
	case asks:
		if err := errors.Join(wait.Sleep(r.Context(), slowness), json.NewEncoder(w).Encode(api.Login{Required: true, User: user})); err != nil {
			return nil, err
		}
	case user == "":
		w.Header().Set(api.HeaderError, object.KindUnauthenticated.String())
		w.WriteHeader(http.StatusUnauthorized)
	default:
		w.WriteHeader(http.StatusNoContent)
	}
	return w.Result(), nil
}

func TestKeyIsTakenOnlyOnceItsUserIsKnown(t *testing.T) {
	for _, slowness := range []time.Duration{0, 1500 * time.Millisecond, 5 * time.Second} {
		bubble.Test(t, func(t *testing.T) {
			c := newKeyCluster(t)
			c.slowDown(slowness)
			c.replaceKey("FOREIGNKEY", "second")
			if err := c.request(); !object.IsKind(err, object.KindUnauthenticated) || c.served != "first" {
				t.Errorf("answers take %s: with another user's key, a request of %q ended with %v", slowness, c.served, err)
			}
			c.replaceKey("NEWKEY", "first")
			if err := c.request(); err != nil {
				t.Errorf("answers take %s: after a rotation: %v", slowness, err)
			}
		})
	}
}

func TestUserIsLearnedLaterIfNotAtTheStart(t *testing.T) {
	for name, obstruct := range map[string]func(*keyCluster){
		"no answer":                 func(c *keyCluster) { c.slowDown(time.Hour) },
		"a node that lacks the key": func(c *keyCluster) { c.accept(nil) },
	} {
		bubble.Test(t, func(t *testing.T) {
			c, file := newUnknownUser(t)
			obstruct(c)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_ = file.learnUser(ctx, c.client)
			c.slowDown(0)
			c.accept(map[string]string{"OLDKEY": "first"})
			time.Sleep(rereadEvery)
			if err := c.request(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(rereadEvery)
			c.replaceKey("FOREIGNKEY", "second")
			if err := c.request(); err == nil || c.served != "first" {
				t.Errorf("%s: with another user's key, a request of %q ended with %v", name, c.served, err)
			}
		})
	}
}

func TestEveryRotationHasItsGrace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newKeyCluster(t)
		c.accept(nil)
		if err := c.request(); !object.IsKind(err, object.KindUnauthenticated) {
			t.Fatal(err)
		}
		if start := time.Now(); c.request() == nil || time.Since(start) > rereadEvery {
			t.Errorf("the next refusal took %s", time.Since(start))
		}
		c.accept(map[string]string{"OLDKEY": "first"})
		time.Sleep(time.Hour)

		c.accept(nil)
		time.AfterFunc(rotationGrace-time.Second, func() { c.replaceKey("NEWKEY", "first") })
		if err := c.request(); err != nil {
			t.Error(err)
		}
	})
}

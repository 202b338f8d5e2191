package renew

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// cluster issues sessions of a minute, and accepts only the latest renewal.
type cluster struct {
	mu            sync.Mutex
	issued, tries int
	user          string
	failure       error
	log           strings.Builder
}

func (c *cluster) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.log.Write(p)
}

func (c *cluster) change(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	do()
}

func (c *cluster) signIn(_ context.Context, proof api.NewSession) (api.Session, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tries++; c.failure != nil || proof.Renewal != "" && proof.Renewal != fmt.Sprint(c.issued) {
		return api.Session{}, errors.Join(c.failure, object.Errorf(object.KindUnauthenticated, "refused"))
	}
	c.issued++
	return api.Session{User: c.user + proof.IDToken, Token: fmt.Sprint("token", c.issued), SecretKey: "s", ExpiresIn: 60, Renewal: fmt.Sprint(c.issued)}, nil
}

func (c *cluster) login(t *testing.T, path, user string) {
	c.change(func() { c.user, c.failure = user, nil })
	term, err := SignIn(c.signIn).term(t.Context(), api.NewSession{})
	if err = errors.Join(err, Store(t.Context(), path, Login{Term: term})); err != nil {
		t.Fatal(err)
	}
}

func (c *cluster) keep(t *testing.T, source Source, patient bool) *Keeper {
	k, err := Start(Options{Source: source, Log: slog.New(slog.NewTextHandler(c, nil)), Patient: patient})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(k.Close)
	return k
}

func (c *cluster) loginFile(path string) Source {
	return LoginFile{File: path, Connect: func(Login) (SignIn, error) { return c.signIn, nil }}
}

func authorize(k *Keeper) error { return k.Authorize(&http.Request{Header: http.Header{}}) }

func TestProcessesShareOneLogin(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, path := &cluster{}, filepath.Join(t.TempDir(), "new", "login")
		c.login(t, path, "ana")
		keepers := []*Keeper{c.keep(t, c.loginFile(path), true), c.keep(t, c.loginFile(path), true), c.keep(t, c.loginFile(path), false)}
		for range 310 {
			time.Sleep(time.Second)
			for _, k := range keepers {
				if err := authorize(k); err != nil {
					t.Fatal(err)
				}
			}
		}
		c.change(func() {
			if c.tries != 11 || c.issued != 11 || c.log.Len() > 0 {
				t.Errorf("ten renewals are due, but %d of %d attempts succeeded: %s", c.issued-1, c.tries-1, &c.log)
			}
		})
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%v, %v", info.Mode(), err)
		}
	})
}

func TestFailedRenewalIsAnOutageUntilTheSameUserLogsIn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, path := &cluster{}, filepath.Join(t.TempDir(), "login")
		c.login(t, path, "ana")
		mount, command := c.keep(t, c.loginFile(path), true), c.keep(t, c.loginFile(path), false)
		c.change(func() { c.failure = object.Errorf(object.KindUnauthenticated, "the account is disabled") })
		want := func(after time.Duration, logs string, ofMount, ofCommand error) {
			t.Helper()
			time.Sleep(after)
			for k, want := range map[*Keeper]error{mount: ofMount, command: ofCommand} {
				if err := authorize(k); (err == nil) != (want == nil) || object.KindOf(err) != object.KindOf(want) {
					t.Fatalf("got %v, want %v", err, want)
				}
			}
			c.change(func() {
				if !strings.Contains(c.log.String(), logs) {
					t.Fatalf("the log lacks %q: %s", logs, &c.log)
				}
			})
		}
		outage, refusal := &object.Error{Kind: object.KindUnavailable}, &object.Error{Kind: object.KindUnauthenticated}
		want(35*time.Second, "the account is disabled", nil, nil)
		want(10*time.Minute, "unsent data is kept", outage, refusal)
		if command.Reauthorize(t.Context(), time.Now()) || !mount.Reauthorize(t.Context(), time.Now()) {
			t.Error("a command must give up, and a mount must not")
		}
		c.change(func() {
			if c.tries > 40 {
				t.Errorf("%d attempts in ten minutes", c.tries)
			}
		})
		c.login(t, path, "bob")
		want(3*time.Second, "", outage, refusal)
		c.login(t, path, "ana")
		want(3*time.Second, "renewed again", nil, nil)
	})
}

func TestLoginAtAnotherClusterIsNotAdopted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, path := &cluster{}, filepath.Join(t.TempDir(), "login")
		c.login(t, path, "ana")
		source := c.loginFile(path).(LoginFile)
		source.Accept = func(l Login) bool { return l.Term.Session.Token == "token1" }
		k := c.keep(t, source, true)
		time.Sleep(20 * time.Second)
		c.login(t, path, "ana")
		time.Sleep(20 * time.Second)
		if err := authorize(k); err != nil || k.Session().Token != "token1" {
			t.Errorf("the session is %+v: %v", k.Session(), err)
		}
	})
}

func TestRefusedSessionIsReplacedOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, path := &cluster{}, filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(path, []byte("pod\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		k := c.keep(t, TokenFile{File: path, SignIn: c.signIn}, false)
		time.Sleep(5 * time.Second)
		if !k.Reauthorize(t.Context(), time.Now()) || k.Session().Token != "token2" || k.Session().User != "pod" {
			t.Errorf("after a refusal: %+v", k.Session())
		}
		time.Sleep(time.Millisecond)
		if k.Reauthorize(t.Context(), time.Now()) {
			t.Error("a node that refuses every session would be asked for ever")
		}
	})
}

func TestOneRefusalDoesNotEndASessionThatCannotBeRenewed(t *testing.T) {
	for _, patient := range []bool{false, true} {
		for _, kind := range []object.Kind{object.KindUnauthenticated, object.KindUnavailable} {
			bubble.Test(t, func(t *testing.T) {
				c, path := &cluster{}, filepath.Join(t.TempDir(), "login")
				c.login(t, path, "ana")
				k := c.keep(t, c.loginFile(path), patient)
				c.change(func() { c.failure = object.Errorf(kind, "no renewal") })
				time.Sleep(5 * time.Second)
				if again := k.Reauthorize(t.Context(), time.Now()); !again || authorize(k) != nil {
					t.Fatalf("patient %v, %v: after one refusal: %v, %v", patient, kind, again, authorize(k))
				}
				c.change(func() {
					if strings.Contains(c.log.String(), "no valid credentials") {
						t.Errorf("the log has %s", &c.log)
					}
				})
				time.Sleep(time.Millisecond)
				waits := patient || kind == object.KindUnavailable
				if again := k.Reauthorize(t.Context(), time.Now()); again != waits || authorize(k) == nil {
					t.Fatalf("patient %v, %v: after two refusals: %v, %v", patient, kind, again, authorize(k))
				}
				if time.Sleep(maxDelay); authorize(k) != nil {
					t.Errorf("the session is never tried again: %v", authorize(k))
				}
			})
		}
	}
}

func TestOnlyALoginIsReplacedOrRemoved(t *testing.T) {
	path := filepath.Join(t.TempDir(), "credentials")
	if err := errors.Join(CheckReplaceable(path), os.WriteFile(path, []byte(api.NewCredentials().Text()), 0o600)); err != nil {
		t.Fatal(err)
	}
	if !errors.Is(CheckReplaceable(path), ErrNoLogin) || !errors.Is(Remove(t.Context(), path), ErrNoLogin) {
		t.Error("a file with a permanent key counts as a login")
	}
}

// The first format of a login stays readable.
func TestLoginFormat(t *testing.T) {
	l, err := ReadLogin("testdata/login-1.json")
	if s := l.Term.Session; err != nil || l.Endpoints[0] != "https://store.example:9080" || s.Renewal != "sealed" || s.Credentials().AccessKey != "bds1~sealed" || l.Term.Expires.IsZero() {
		t.Errorf("%+v, %v", l, err)
	}
}

func TestResumedMountStartsWithoutASession(t *testing.T) {
	k, err := Start(Options{Source: TokenFile{File: t.TempDir() + "/missing"}, Log: slog.New(slog.DiscardHandler), Patient: true, Resumed: true})
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	if _, err := k.signer(t.Context()); !object.IsKind(err, object.KindUnavailable) {
		t.Errorf("a request: %v, want an outage", err)
	}
}

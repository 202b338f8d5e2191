package main

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/token"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// home is a user who has nothing in the environment but a configuration directory.
type home struct {
	*testing.T
	dir string
}

func newHome(t *testing.T) home { return home{t, t.TempDir()} }

func (h home) file(name string) string { return filepath.Join(h.dir, "bucketdb", name) }

// want runs a command, checks its exit code and a part of its output, and returns that output.
func (h home) want(code int, says string, args ...string) string {
	h.Helper()
	var out strings.Builder
	got := run(h.Context(), args, streams{out: &out, err: &out}, envOf(map[string]string{"XDG_CONFIG_HOME": h.dir}))
	if got != code || !strings.Contains(out.String(), says) {
		h.Errorf("%q: exit code %d, want %d and %q in: %s", args, got, code, says, &out)
	}
	return out.String()
}

func (s signedSession) inviteClient(user string, flags ...string) string {
	s.Helper()
	out := s.want(exitOK, "bucketdb connect ", append([]string{"invite", "client", user}, flags...)...)
	return regexp.MustCompile(`bdbconnect1\S+`).FindString(out)
}

func TestConnectedClientNeedsNoFlags(t *testing.T) {
	root, _ := newSignedSessions(t)
	text, first, second := root.inviteClient("reader"), newHome(t), newHome(t)
	out := first.want(exitOK, "Connected as reader", "connect", "--from-file", write(t, "token", "\ufeffbucketdb connect "+text+"\r\n"))
	first.want(exitOK, "box", "ls")
	first.want(exitFailure, "reader", "user", "list")
	key, err := readCredentials(first.file("client.credentials"))
	root.Check(err)
	if strings.Contains(out, key.SecretKey) {
		t.Errorf("the secret is in output that no terminal shows: %s", out)
	}

	other := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Error("another cluster got a token of this one's key")
		}
		refuse(w, http.StatusUnauthorized, object.KindUnauthenticated)
	}))
	defer other.Close()
	first.want(exitFailure, "", "ls", "--endpoint", other.URL)
	asRoot := envOf(map[string]string{"XDG_CONFIG_HOME": first.dir, "BUCKETDB_ACCESS_KEY": root.accessKey, "BUCKETDB_SECRET_KEY": root.secretKey})
	if code := run(t.Context(), []string{"user", "list"}, streams{out: io.Discard, err: io.Discard}, asRoot); code != exitOK {
		t.Error("the stored key overrides the environment's")
	}
	first.want(exitFailure, "no stored login", "logout")

	second.want(exitFailure, "already been used", "connect", text)
	if left, _ := os.ReadDir(second.file("")); len(left) > 0 {
		t.Errorf("a refused token has left %v", left)
	}
	again := root.inviteClient("reader")
	first.want(exitFailure, "overwrites nothing", "connect", again)
	first.want(exitOK, "export BUCKETDB_CONFIG=", "connect", again, "--dir", t.TempDir())
}

func TestDefaultConfigurationAppliesOnlyToItsCluster(t *testing.T) {
	h := newHome(t)
	writeTree(t, h.file(""), map[string]string{"config.yaml": "endpoint: [https://a:1, https://b:1]\nca-file: /ca.crt\nlog-level: warn\n"})
	for line, applies := range map[string]bool{"ls": true, "ls --endpoint https://b:1/": true, "ls --endpoint https://c:1": false,
		"ls --config=": false, "health --local": false, "server": false} {
		args := strings.Fields(line)
		root := newRoot(streams{}, noEnv)
		c := child(root, args[0])
		if err := errors.Join(c.ParseFlags(args[1:]), settle(c, envOf(map[string]string{"XDG_CONFIG_HOME": h.dir}))); err != nil {
			t.Fatal(err)
		}
		if got := c.Flags().Changed("log-level"); got != applies {
			t.Errorf("%s: the file applies: %v", line, got)
		}
	}
}

func TestConnectResumesAfterALostResponse(t *testing.T) {
	root, _ := newSignedSessions(t)
	var loses atomic.Bool
	proxy := root
	proxy.session = root.through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if loses.Load() && r.Method == http.MethodPost {
			node.ServeHTTP(httptest.NewRecorder(), r)
			refuse(w, http.StatusInternalServerError, object.KindInternal)
			return
		}
		node.ServeHTTP(w, r)
	})
	proxy.Addr = strings.Replace(proxy.Addr, "127.0.0.1", "localhost", 1)
	text, h := proxy.inviteClient("reader"), newHome(t)
	loses.Store(true)
	h.want(exitFailure, "again", "connect", text)
	loses.Store(false)
	newHome(t).want(exitFailure, "already been used", "connect", text)
	h.want(exitOK, "Connected", "connect", text)
	h.want(exitOK, "box", "ls")
	list, err := root.Client.Users(t.Context())
	if err != nil || len(list.Users[0].Keys) != 2 {
		t.Errorf("want one key more, got %+v, %v", list, err)
	}
}

func TestTokenEndsWithWhatCreatedIt(t *testing.T) {
	root, admin := newSignedSessions(t)
	root.want(exitOK, "", "user", "add", "ana", "--no-key")
	admin.want(exitFailure, "owner", "invite", "client", "ana")
	root.want(exitOK, "", "grant", "reader", "*", "none")
	admin.want(exitFailure, "only an administrator", "invite", "client", "ana")
	root.want(exitFailure, "only one key", "invite", "client", "root")
	root.want(exitFailure, "30 days", "invite", "client", "ana", "--expires", "31d")
	root.want(exitFailure, "--tls-authority", "invite", "node")
	root.want(exitOK, "", "grant", "reader", "*", "owner")
	admin.want(exitFailure, "only root", "invite", "node")

	demoted, removed, revoked := admin.inviteClient("ana"), admin.inviteClient("ana"), root.inviteClient("ana")
	parsed, err := token.Parse(revoked, token.Connect)
	root.Check(err)
	root.want(exitOK, parsed.ID(), "invite", "list")
	root.want(exitOK, "", "invite", "rm", parsed.ID())
	newHome(t).want(exitFailure, "revoked", "connect", revoked)
	root.want(exitOK, "", "grant", "reader", "*", "write")
	newHome(t).want(exitFailure, "no longer an administrator", "connect", demoted)
	root.want(exitOK, "", "grant", "reader", "*", "owner")
	root.want(exitOK, "", "key", "rotate", admin.accessKey)
	newHome(t).want(exitFailure, "has been revoked", "connect", removed)
	root.want(exitOK, "ended with its key", "invite", "list")
}

func TestClientsTokenCannotJoinANode(t *testing.T) {
	root, _ := newSignedSessions(t)
	text := root.inviteClient("reader")
	parsed, err := token.Parse(text, token.Connect)
	root.Check(err)
	key := api.NewCredentials()
	for _, in := range []api.Acceptance{{}, {AccessKey: key.AccessKey, SecretKey: key.SecretKey}} {
		in.Secret, in.Machine, in.Node = parsed.Secret, token.NewMachine(), "n2"
		if _, err := root.At(root.Addr).Client.AcceptInvitation(t.Context(), in); err == nil || !strings.Contains(err.Error(), "cannot join a node") {
			t.Errorf("got %v", err)
		}
	}
	chosen := api.Acceptance{Secret: parsed.Secret, AccessKey: "admin", SecretKey: "a-password"}
	if _, err := root.At(root.Addr).Client.AcceptInvitation(t.Context(), chosen); !object.IsKind(err, object.KindInvalid) {
		t.Errorf("a key that is not random: %v", err)
	}
	newHome(t).want(exitOK, "Connected", "connect", text)
}

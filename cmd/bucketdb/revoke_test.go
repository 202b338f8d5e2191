package main

import (
	"bytes"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestOnlyTheCommandLineRevokesAllSessions(t *testing.T) {
	n, ctx := testnode.Guarded(t), t.Context()
	n.Check(n.Client.AddUser(ctx, "admin"))
	n.Check(n.Client.Grant(ctx, "admin", api.Grant{Bucket: api.AllBuckets, Role: "owner"}))
	key, err := n.Client.AddKey(ctx, "admin", "")
	n.Check(err)
	file := filepath.Join(t.TempDir(), "credentials")
	n.Check(os.WriteFile(file, []byte(key.Text()), 0o600))
	deleted := make(chan string, 1)
	watched := n.Through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if r.Method == http.MethodDelete {
			deleted <- r.URL.Path
		}
		node.ServeHTTP(w, r)
	})
	env := func(name string) (string, bool) {
		value, found := map[string]string{"BUCKETDB_ALL": "true"}[name]
		return value, found
	}
	for _, c := range []struct {
		args []string
		want string // "": a usage error
	}{
		{[]string{"admin"}, ""},
		{[]string{"admin", "--all=false"}, "/users/admin/sessions"},
		{[]string{"--all"}, "/sessions"},
		{[]string{"--all", "admin"}, ""},
		{nil, ""},
	} {
		var out bytes.Buffer
		args := append([]string{"user", "revoke", "--endpoint", watched.Addr, "--credentials-file", file}, c.args...)
		code, got := run(ctx, args, streams{out: &out, err: &out}, env), ""
		if len(deleted) > 0 {
			got = <-deleted
		}
		if got != c.want || (code == 0) != (c.want != "") {
			t.Errorf("%q deletes %q, and exits with %d: %s", c.args, got, code, &out)
		}
	}
}

package integration

import (
	"bufio"
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// ZITADEL's provider has the email address only at its UserInfo endpoint, and rotates refresh tokens.
func TestEcosystemLoginAtZitadel(t *testing.T) {
	ctx, program := t.Context(), filepath.Join(t.TempDir(), "zitadel")
	build := exec.CommandContext(ctx, "go", "build", "-trimpath", "-ldflags=-s -w", "-o", program, ".")
	build.Dir, build.Env = "zitadel", append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	provider := exec.Command(program)
	in, err := provider.StdinPipe()
	check(t, err)
	out, err := provider.StdoutPipe()
	check(t, errors.Join(err, provider.Start()))
	t.Cleanup(func() { check(t, errors.Join(in.Close(), provider.Wait())) })
	issuer, err := bufio.NewReader(out).ReadString('\n')
	check(t, err)

	n := newNode(t)
	harness.RequireAuth(n)
	check(t, n.Start(ctx))
	c := client(t, n, api.ClientOptions{})
	check(t, c.SetProvider(ctx, "corp", api.ProviderSettings{Issuer: strings.TrimSpace(issuer), ClientID: "bucketdb", ClientSecret: "secret", Scopes: []string{"email"}}))
	check(t, c.SetRule(ctx, "corp", api.Rule{Claims: map[string]string{"email": "test-user@zitadel.ch"}, Bucket: api.AllBuckets, Role: "read"}))
	device, err := c.BeginDeviceLogin(ctx, "corp")
	check(t, err)
	resp, err := http.Get(device.CompleteURL)
	check(t, err)
	check(t, resp.Body.Close())
	proof := api.NewSession{Device: device.Device}
	for i := range 3 {
		s, err := c.SignIn(ctx, proof)
		if err != nil || s.User != "corp:id1" || s.Renewal == "" {
			t.Fatalf("session %d is of %q: %v", i, s.User, err)
		}
		proof = api.NewSession{Renewal: s.Renewal}
	}
}

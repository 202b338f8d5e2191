package main

import (
	"encoding/base64"
	"io"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testissuer"
)

func TestWebhookLosesNoPartWithoutReplace(t *testing.T) {
	s := newSession(t)
	secret := write(t, "secret", base64.StdEncoding.EncodeToString(make([]byte, 32)))
	set := []string{"bucket", "webhook", "box", "http://" + s.Addr + "/hook"}
	s.ok(append(set, "--prefix", "in/", "--secret-file", secret)...)
	s.fails(exitFailure, "set with --prefix, --secret-file, so nothing was changed", append(set, "--suffix", ".png")...)
	wantOutput(t, s.ok("bucket", "webhook", "box"), "in/", "a signature")
	wantOutput(t, s.ok(append(set, "--prefix", "", "--secret-file", secret)...), "a signature")
	if got := s.ok(append(set, "--replace")...); strings.Contains(got, "a signature") {
		t.Errorf("--replace has left %s", got)
	}
}

func TestProviderLosesNoSettingWithoutReplace(t *testing.T) {
	s, _ := newSignedSessions(t)
	set := []string{"provider", "set", "corp", testissuer.Start(t, inject.Env{}).URL, "--client-id", "bucketdb"}
	s.want(exitOK, "", append(set, "--client-secret-file", write(t, "secret", "text"), "--max-session", "1h")...)
	s.want(exitFailure, "set with --client-secret-file, --max-session, so", append(set, "--scope", "groups")...)
	s.want(exitOK, "with a secret", "provider", "list")
	s.want(exitOK, "", append(set, "--replace")...)
	s.want(exitOK, "12h", "provider", "list")
	s.want(exitOK, "", append(set, "--scope", "groups")...)
}

func TestRemoteLosesNoCredentialsWithoutReplace(t *testing.T) {
	s := newSession(t)
	s.Check(s.Client.AddUser(t.Context(), "site"))
	key, err := s.Client.AddKey(t.Context(), "site", "")
	s.Check(err)
	add := func(want int, says string, flags ...string) {
		t.Helper()
		var errs strings.Builder
		args := append([]string{"remote", "add", "dr", "--endpoint", "http://" + s.Addr}, flags...)
		code := run(t.Context(), args, streams{out: io.Discard, err: &errs}, envOf(map[string]string{"BUCKETDB_ENDPOINT": s.Addr}))
		if code != want || !strings.Contains(errs.String(), says) {
			t.Errorf("%q: exit code %d: %s", flags, code, &errs)
		}
	}
	add(exitOK, "", "--credentials-file", write(t, "key", key.Text()))
	add(exitFailure, "set with --credentials-file, so")
	add(exitOK, "", "--replace")
	add(exitOK, "")
}

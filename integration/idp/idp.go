// Package idp runs npm's oidc-provider, a certified OpenID Connect provider, on loopback for tests.
// Its accounts "ana" and "pod" are in the group "staff", and "eve" is not.
package idp

import (
	"bufio"
	"cmp"
	"embed"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/oauth2"

	"github.com/skshohagmiah/bucketdb/integration/need"
)

// The clients. That of the cluster has a secret. The tokens of Brief last eight seconds.
const (
	ClientID, ClientSecret = "bucketdb", "the client+secret/1"
	Workload, Brief        = "workload", "brief"
)

// startTimeout allows for a busy machine.
const startTimeout = 2 * time.Minute

//go:embed provider/package.json provider/package-lock.json provider/provider.mjs
var files embed.FS

// Provider is a running provider. Its methods fail the test on an error.
type Provider struct {
	Issuer string
	// Stop ends it before the test does.
	Stop func()
	t    *testing.T
}

// Start installs and runs a provider that may send browsers back to these pages.
func Start(t *testing.T, pages ...string) *Provider {
	need.Command(t, "node", "npm")
	p, dir := &Provider{t: t}, t.TempDir()
	p.check(os.CopyFS(dir, files))
	dir = filepath.Join(dir, "provider")
	if out, err := exec.CommandContext(t.Context(), "npm", "ci", "--prefer-offline", "--no-audit", "--ignore-scripts", "--prefix", dir).CombinedOutput(); err != nil {
		need.Skip(t, "npm does not bring oidc-provider: %v %s", err, out)
	}
	var complaints strings.Builder
	cmd := exec.Command("node", append([]string{filepath.Join(dir, "provider.mjs"), "http://127.0.0.1/unused/"}, pages...)...)
	cmd.Stderr = &complaints
	in, err := cmd.StdinPipe()
	p.check(err)
	out, err := cmd.StdoutPipe()
	p.check(err)
	p.check(cmd.Start())
	p.Stop = sync.OnceFunc(func() {
		in.Close()
		if err := cmd.Wait(); err != nil || t.Failed() {
			t.Logf("the provider ended with %v: %s", err, &complaints)
		}
	})
	t.Cleanup(p.Stop)
	// A provider that hangs fails this test alone, and not every later test of the package.
	p.check(out.(*os.File).SetReadDeadline(time.Now().Add(startTimeout)))
	for lines := bufio.NewScanner(out); !strings.HasPrefix(p.Issuer, "http://"); p.Issuer = lines.Text() {
		if !lines.Scan() {
			_ = cmd.Process.Kill() // it may have ended
			t.Fatalf("the provider has not started: %v", cmp.Or(lines.Err(), io.EOF))
		}
	}
	return p
}

func (p *Provider) check(err error) {
	if p.t.Helper(); err != nil {
		p.t.Fatal(err)
	}
}

var (
	formAction  = regexp.MustCompile(`<form[^>]* action="([^"]+)"`)
	hiddenField = regexp.MustCompile(`<input type="hidden" name="([^"]+)" value="([^"]*)"`)
)

// SignIn opens one of the provider's addresses as a person does, submits each form, and returns the
// address of the last page.
func (p *Provider) SignIn(address, account string) *url.URL {
	p.t.Helper()
	jar, err := cookiejar.New(nil)
	p.check(err)
	browser := &http.Client{Jar: jar}
	resp, err := browser.Get(address)
	for range 10 {
		p.check(err)
		page, readErr := io.ReadAll(resp.Body)
		resp.Body.Close()
		if p.check(readErr); resp.StatusCode != http.StatusOK {
			p.t.Fatalf("%s: %s: %s", resp.Request.URL, resp.Status, page)
		}
		action := formAction.FindSubmatch(page)
		if action == nil {
			return resp.Request.URL
		}
		form := url.Values{"account": {account}}
		for _, field := range hiddenField.FindAllStringSubmatch(string(page), -1) {
			form.Set(field[1], html.UnescapeString(field[2]))
		}
		resp, err = browser.PostForm(html.UnescapeString(string(action[1])), form)
	}
	p.t.Fatalf("the forms at %s do not end", address)
	return nil
}

// Token returns an account's ID token for Workload or Brief.
func (p *Provider) Token(client, account string) string {
	p.t.Helper()
	config := oauth2.Config{ClientID: client, RedirectURL: p.Issuer + "/done", Scopes: []string{"openid", "profile", "groups"},
		Endpoint: oauth2.Endpoint{AuthURL: p.Issuer + "/auth", TokenURL: p.Issuer + "/token", AuthStyle: oauth2.AuthStyleInParams}}
	verifier := oauth2.GenerateVerifier()
	done := p.SignIn(config.AuthCodeURL("state", oauth2.S256ChallengeOption(verifier)), account)
	token, err := config.Exchange(p.t.Context(), done.Query().Get("code"), oauth2.VerifierOption(verifier))
	p.check(err)
	return token.Extra("id_token").(string)
}

// SetEnabled says whether an account can sign in and renew.
func (p *Provider) SetEnabled(account string, enabled bool) {
	resp, err := http.Post(p.Issuer+map[bool]string{true: "/enable/", false: "/disable/"}[enabled]+account, "", nil)
	p.check(err)
	p.check(resp.Body.Close())
}

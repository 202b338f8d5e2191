package browser

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/idp"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// behindProxy moves the page to a proxy with a path prefix. One server begins each sign-in, and
// another serves everything else. Requests outside the prefix fail the test.
func (p *page) behindProxy() {
	const prefix = "/apps/store"
	first := strings.TrimPrefix(p.url, "http://")
	second, err := harness.FreeAddress()
	if err != nil {
		p.t.Fatal(err)
	}
	p.listen(second)
	forward := http.StripPrefix(prefix, &httputil.ReverseProxy{FlushInterval: -1, Rewrite: func(r *httputil.ProxyRequest) {
		r.SetXForwarded()
		if r.Out.URL.Scheme, r.Out.URL.Host = "http", second; r.In.URL.Path == "/login/browser" {
			r.Out.URL.Host = first
		}
	}})
	var stray atomic.Value
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, prefix+"/") && r.URL.Path != "/favicon.ico" {
			stray.Store(r.URL.Path)
		}
		forward.ServeHTTP(w, r)
	}))
	p.t.Cleanup(func() {
		proxy.CloseClientConnections()
		if proxy.Close(); stray.Load() != nil {
			p.t.Errorf("the page requested %s, outside the prefix", stray.Load())
		}
	})
	p.url = proxy.URL + prefix + "/"
}

func TestEcosystemSignInBehindAProxy(t *testing.T) {
	p, ctx := open(t, ""), t.Context()
	p.behindProxy()
	provider := idp.Start(t, p.url)
	_, err := p.client.CreateBucket(ctx, "photos", "")
	if err == nil {
		err = p.client.SetProvider(ctx, "corp", api.ProviderSettings{Issuer: provider.Issuer, ClientID: idp.ClientID, ClientSecret: idp.ClientSecret,
			Scopes: []string{"profile", "groups"}, DashboardURLs: []string{p.url}})
	}
	if err == nil {
		err = p.client.SetRule(ctx, "corp", api.Rule{Claims: map[string]string{"groups": "staff"}, Bucket: "photos", Role: "write"})
	}
	note := filepath.Join(t.TempDir(), "note.txt")
	if err == nil {
		err = os.WriteFile(note, []byte("hello"), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	// These wait by selector, which outlasts a navigation.
	appears := func(selector string) step { return chromedp.WaitVisible(chromedp.CSS(selector)) }
	signIn := chromedp.Click(chromedp.CSS(".providers button"))

	p.do(chromedp.Navigate(p.url+"#files/photos/"), signIn, write("account", "ana\r"), appears(".who"), says(".who", "ana@example.com"))
	if at := look[string](p, "location.href"); at != p.url+"#files/photos/" {
		t.Errorf("the browser is back at %s", at)
	}
	p.do(until(`document.querySelector('input[type="file"]')`), chromedp.SetUploadFiles(chromedp.CSS(`input[type="file"]:not([webkitdirectory])`), []string{note}),
		press("note.txt"), until(`document.querySelector("pre")?.innerText === "hello"`), press("Close"),
		press("Actions for note.txt"), press("Share…"), press("Create a link"), until(`document.querySelector("#field-link")?.value`),
		says("dialog .notice", "earlier than you asked"))
	resp, err := http.Get(look[string](p, `document.querySelector("#field-link").value`))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if text, _ := io.ReadAll(resp.Body); string(text) != "hello" {
		t.Errorf("the link gives %s: %s", resp.Status, text)
	}
	if got := look[string](p, `document.querySelector(".row a").href`); got != p.url+"objects/photos/note.txt" {
		t.Errorf("the file's address is %s", got)
	}
	if said := p.said(); len(said) > 0 {
		t.Errorf("the browser's console says: %q", said)
	}

	t.Log("one refusal does not end a login that is valid")
	p.do(until(`(window.checks = () => performance.getEntriesByName(new URL("login", location.href).href).length, window.before = checks(),
		document.dispatchEvent(new Event("login-needed")))`), until(`checks() > before`), says(".who", "ana@example.com"))

	t.Log("after a revocation the provider sends the browser straight back, and then no rule admits it")
	p.do(press("Cancel"))
	if err := errors.Join(p.client.RevokeSessions(ctx, "corp:ana"),
		p.client.SetRule(ctx, "corp", api.Rule{Claims: map[string]string{"groups": "staff"}, Bucket: "photos", Role: "none"})); err != nil {
		t.Fatal(err)
	}
	p.do(chromedp.Reload(), signIn, appears(".problem:not(:empty)"), says(".problem", "no rule of provider corp"))

	t.Log("root's key works without the provider")
	provider.Stop()
	p.do(chromedp.Navigate(p.url+"dashboard/index.html"), write("field-access_key", p.root.AccessKey), write("field-secret_key", p.root.SecretKey+"\r"), says(".who", "root"))
}

package browser

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// axe is the source of axe-core, which finds what keeps people with a screen reader or weak eyes out. npm brings it.
func axe(t *testing.T) string {
	dir := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "npm", "install", "--prefer-offline", "--no-audit", "--ignore-scripts", "--prefix", dir, "axe-core@4.14.2").CombinedOutput(); err != nil {
		need.Skip(t, "npm does not bring axe-core, without which accessibility is not checked: %v %s", err, out)
	}
	source, err := os.ReadFile(filepath.Join(dir, "node_modules", "axe-core", "axe.min.js"))
	if err != nil {
		t.Fatal(err)
	}
	return string(source)
}

// TestEcosystemAccessible: axe-core has nothing to say about any view, dialog or menu, in light and in the dark.
func TestEcosystemAccessible(t *testing.T) {
	source := axe(t)
	p := open(t, "")
	if _, err := p.client.CreateBucket(t.Context(), "photos", ""); err != nil {
		t.Fatal(err)
	}
	if _, err := p.client.Put(t.Context(), "photos", "note.txt", strings.NewReader("hello"), api.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	p.connect()
	check := func(what string) {
		t.Helper()
		p.do(until(`(window.found = null, axe.run().then((r) => { window.found = r.violations.map((v) => v.id + " at " + v.nodes.map((n) => n.html).join(", ")); }), true)`),
			until(`window.found`))
		if found := look[[]string](p, "window.found"); len(found) > 0 {
			t.Errorf("%s: %q", what, found)
		}
	}
	p.do(chromedp.Navigate(p.url), chromedp.WaitVisible(chromedp.CSS("#field-access_key")))
	look[bool](p, source+"\n;true")
	check("login")
	p.do(write("field-access_key", p.root.AccessKey), write("field-secret_key", p.root.SecretKey+"\r"), chromedp.WaitVisible(chromedp.CSS(".buckets a")))
	// An upload that a reload interrupted is offered beside everything else.
	u, err := p.client.CreateUpload(t.Context(), "photos", "film.bin", api.PutOptions{})
	if err != nil {
		t.Fatal(err)
	}
	p.do(until(fmt.Sprintf(`localStorage[%q] = JSON.stringify({ user: document.querySelector(".who span").innerText, bucket: "photos", key: "film.bin", size: 1e9 })`, "upload/"+u.ID)),
		chromedp.Reload(), chromedp.WaitVisible(chromedp.CSS(".job")))
	look[bool](p, source+"\n;true")
	for _, scheme := range []string{"light", "dark"} {
		p.do(prefer(scheme))
		for view, there := range map[string]string{"files": ".buckets a", "files/photos/": ".row a", "cluster": ".map .cell", "usage": ".usage .plot", "mounts": ".mounts table", "admin": "table", "account": ".account table"} {
			p.do(show(view), chromedp.WaitVisible(chromedp.CSS(there)))
			check(view + ", " + scheme)
		}
		p.do(show("events"), until(`document.querySelector("[role=status]")?.innerText.includes("as they change now")`))
		if _, err := p.client.Put(t.Context(), "photos", "note.txt", strings.NewReader("hello"), api.PutOptions{}); err != nil {
			t.Fatal(err)
		}
		p.do(chromedp.WaitVisible(chromedp.CSS(".log a")))
		check("events, " + scheme)
		p.do(show("files/photos/"), press("note.txt"), chromedp.WaitVisible(chromedp.CSS("pre")))
		check("preview, " + scheme)
		p.do(press("Close"), press("Actions for note.txt"), says("dialog.menu", "Download"))
		check("menu, " + scheme)
		p.do(press("Type, metadata, tags…"), chromedp.WaitVisible(chromedp.CSS("#field-meta")))
		check("dialog, " + scheme)
		p.do(press("Cancel"), show("admin"), press("Actions for photos"), press("Lifecycle…"), press("Add a rule"))
		check("rules, " + scheme)
		// The node refuses a limit of no requests, and the dialog tells what it takes.
		p.do(press("Cancel"), press("Edit the limits of everyone (the default)"), write("field-requests_per_second", "0"), press("Save"),
			says("dialog .problem", "give at least 1"))
		check("refusal, " + scheme)
		p.do(press("Cancel"))
	}
	p.do(press("Actions for photos"), press("Policy…"), press("Anyone may read public/"))
	check("policy")
}

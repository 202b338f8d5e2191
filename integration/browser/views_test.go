package browser

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"
	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestEcosystemViews checks sizes, graphs, the tools of a folder, the policy editor and the mounts.
func TestEcosystemViews(t *testing.T) {
	p := open(t, "")
	p.begin()
	p.given(map[string]string{"trip/a.txt": "22", "trip/b <i>.txt": "333", "trip/c.txt": "1", "trip/raw/d.txt": "4444"})
	p.do(show("files"), says(".card", "one copy (3 with more nodes)"), show("admin"), says("td", "one copy (3 with more nodes)"))
	p.sizes()
	p.sorting()
	p.zip()
	p.deleted()
	p.selection()
	p.policy()
	p.mounts()
	p.syncConsole()
	if said := p.said(); len(said) > 0 {
		t.Errorf("the browser's console says: %q", said)
	}
}

// rows waits until the list has these names, in this order.
func rows(names ...string) step {
	return until(fmt.Sprintf(`[...document.querySelectorAll(".row a")].filter((a) => a.checkVisibility()).map((a) => a.innerText).join() === %q`, strings.Join(names, ",")))
}

// says waits until an element has a text.
func says(selector, text string) step {
	return until(fmt.Sprintf(`[...document.querySelectorAll(%q)].some((e) => e.innerText.includes(%q))`, selector, text))
}

// tick clicks a checkbox.
func tick(label string) step {
	return until(fmt.Sprintf(`((box) => box?.checkVisibility() && (box.click(), true))(document.querySelector('input[aria-label=%q]'))`, label))
}

// graphsShowTraffic waits until all three graphs have values above zero.
func graphsShowTraffic() step {
	return until(`document.querySelectorAll('.plot[aria-label*="at most"] canvas').length === 3`)
}

// saveDownloads has the browser save its downloads in a directory.
func saveDownloads(dir string) step {
	return chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
		_, err := chromedp.CallBrowser(ctx, browser.SetDownloadBehavior, browser.SetDownloadBehaviorParams{Behavior: browser.SetDownloadBehaviorBehaviorAllow, DownloadPath: dir})
		return err
	})
}

func (p *page) sizes() {
	p.do(show("files"), says(".buckets .usage", "10 B · 6 objects and folders"))
	p.picture("buckets")
	p.do(show("cluster"), until(`/Used\s+[\d.]+ [KM]iB on 1 node/.test(document.querySelector(".facts").innerText)`), says(".card", "metadata"), graphsShowTraffic(),
		says(".facts", "1 of each partition"), says(".facts", "0 node failures"))
	p.picture("graphs")
}

func (p *page) sorting() {
	const b = "b <i>.txt"
	p.do(show("files/photos/trip/"), rows("a.txt", b, "c.txt", "raw"), press("Sort by size"), rows("raw", b, "a.txt", "c.txt"))
	p.picture("sorted")
	p.do(press("Size, sorted descending"), rows("raw", "c.txt", "a.txt", b))
	p.given(map[string]string{"trip/a.txt": "22"})
	p.do(press("Sort by modified"), until(`document.querySelectorAll(".row a")[1]?.innerText === "a.txt"`),
		press("Sort by name"), rows("a.txt", b, "c.txt", "raw"), press("Name, sorted ascending"), rows("raw", "c.txt", b, "a.txt"))

	// Of a folder too large to keep, the first rows of the order are kept, not the first that were read.
	p.do(until(`(import("/dashboard/sorted.js").then(({ openListing }) => {
		const rows = () => Array.from({ length: 45000 }, (_, size) => ({ name: "f", size }));
		window.large = openListing({ path: "/login", rows }, { by: "size", descending: true }, { changed() {}, failed: console.error });
	}), true)`), until(`window.large?.done`))
	if got := look[string](p, `[large.length, large.read, large.row(0).size, large.whole()].join()`); got != "20000,45000,44999," {
		p.t.Errorf("a large sorted listing: %s", got)
	}
}

// downloadZip saves the folder that is shown, and opens the archive.
func (p *page) downloadZip(name string) *zip.ReadCloser {
	dir := p.t.TempDir()
	p.do(saveDownloads(dir), press("Download as zip"))
	for deadline := time.Now().Add(patience); ; {
		archive, err := zip.OpenReader(filepath.Join(dir, name))
		if err == nil {
			p.t.Cleanup(func() { archive.Close() })
			return archive
		}
		if time.Now().After(deadline) || wait.Sleep(p.t.Context(), 20*time.Millisecond) != nil {
			p.t.Fatal(err)
		}
	}
}

func (p *page) zip() {
	t, before := p.t, len(p.said())
	archive := p.downloadZip("trip.zip")
	if got, err := fs.ReadFile(archive, "trip/raw/d.txt"); err != nil || string(got) != "4444" || len(archive.File) != 4 {
		t.Errorf("%q, %v, among %d files", got, err, len(archive.File))
	}
	p.do(show("files/photos/none/"), says(".empty", "Nothing here yet"), press("Download as zip"), says(".message.problem", "no such folder"), press("Close this message"))
	p.forgive(before, "status of 404")
}

// deleted restores a file, then one whose folder has vanished and one that was deleted twice.
func (p *page) deleted() {
	t, ctx := p.t, p.t.Context()
	p.do(show("files/photos/"), rows("trip"), press("Deleted files"), says(".empty", "does not keep versions"))
	if _, err := p.client.SetVersioning(ctx, "photos", true); err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"trip/a.txt", "trip/c.txt", "trip/c.txt", "trip/raw/d.txt", "trip/never"} {
		if _, err := p.node.DeleteMarked(ctx, "photos", key, replication.Conditions{}); err != nil {
			t.Fatal(err)
		}
	}
	p.do(show("files/photos/trip/"), rows("b <i>.txt"), press("Deleted files"), rows("a.txt", "c.txt", "raw/d.txt"))
	p.picture("deleted")
	p.do(press("Actions for a.txt"), press("Restore"), rows("c.txt", "raw/d.txt"), tick("Select all"), says(".tools", "2 selected"), press("Restore"),
		says(".empty", "No deleted files"), press("Deleted files"), rows("a.txt", "b <i>.txt", "c.txt", "raw"))
	for key, size := range map[string]int64{"trip/a.txt": 2, "trip/c.txt": 1, "trip/raw/d.txt": 4} {
		if o, err := p.client.Head(ctx, "photos", key, api.Conditions{}); err != nil || o.Size != size {
			t.Errorf("%s: %+v, %v", key, o, err)
		}
	}

	// With versioning suspended, a restore must delete nothing by the ID "null".
	_, putErr := p.client.Put(ctx, "photos", "trip/paused/e.txt", strings.NewReader("55555"), api.PutOptions{})
	_, suspendErr := p.client.SetVersioning(ctx, "photos", false)
	_, deleteErr := p.node.DeleteMarked(ctx, "photos", "trip/paused/e.txt", replication.Conditions{})
	if err := errors.Join(putErr, suspendErr, deleteErr); err != nil {
		t.Fatal(err)
	}
	p.do(show("files/photos/trip/paused/"), says(".empty", "Nothing here yet"), press("Deleted files"), rows("e.txt"),
		press("Actions for e.txt"), press("Restore"), says(".empty", "No deleted files"))
	if o, err := p.node.Stat(ctx, "photos", "trip/paused/e.txt"); err != nil || o.Inode.Size != 5 {
		t.Errorf("the restored file: %+v, %v", o, err)
	}
}

// selection selects, sorts and downloads a folder of more than one page.
func (p *page) selection() {
	const keys = 1001
	if _, err := p.node.CreateBucket(p.t.Context(), "pages", ""); err != nil {
		p.t.Fatal(err)
	}
	var g errgroup.Group
	g.SetLimit(256)
	for i := range keys {
		g.Go(func() error {
			_, err := p.node.Put(p.t.Context(), "pages", fmt.Sprintf("%04d", i), strings.NewReader(strings.Repeat("x", i/1000)), replication.PutOptions{Size: int64(i / 1000)})
			return err
		})
	}
	if err := g.Wait(); err != nil {
		p.t.Fatal(err)
	}
	p.do(show("files/pages/"), says(".below", "1,000 items and more"), tick("Select all"), says(".tools", "1,001 selected"), tick("Select 0001"), says(".tools", "1,000 selected"),
		until(`document.querySelector(".columns input").indeterminate`))
	p.picture("selected")
	p.do(press("Clear the selection"), press("Sort by size"), until(`document.querySelector(".row a")?.innerText === "1000"`))
	// A filter counts for the selection even before the list shows it.
	p.do(until(`((s) => (s.value = "000", s.dispatchEvent(new Event("input")), document.querySelector(".columns input").click(), true))(document.querySelector("[type=search]"))`),
		until(`document.querySelector(".tools strong")?.innerText === "10 selected"`))
	if files := len(p.downloadZip("pages.zip").File); files != keys {
		p.t.Errorf("the zip has %d files", files)
	}
}

// policy adds an example, is told what is wrong, overwrites nobody else's change, and removes it.
func (p *page) policy() {
	t, ctx, before := p.t, p.t.Context(), len(p.said())
	closed := until(`!document.querySelector("dialog")`)
	p.do(show("files/photos/"), rows("trip"), press("Settings"), press("Policy…"), write("field-policy", `{"Statement": 1}`), press("Save"), says("dialog .problem", "expected a list, not a number"),
		chromedp.Clear(chromedp.CSS("#field-policy")), press("Anyone may read public/"), press("One user may read"), press("Nobody may delete"), says("dialog .missing", "access to anyone"))
	p.forgive(before, "status of 400")
	p.picture("policy")
	p.do(press("Save"), closed)
	saved, err := p.client.Policy(ctx, "photos")
	if err != nil || !strings.Contains(string(saved), "photos/public/*") || !strings.Contains(string(saved), "Deny") {
		t.Fatalf("%s, %v", saved, err)
	}
	p.do(press("Settings"), press("Policy…"), until(`document.querySelector("#field-policy")?.value.includes("Deny")`), chromedp.Clear(chromedp.CSS("#field-policy")))
	if err := p.client.SetPolicy(ctx, "photos", append(saved, ' ')); err != nil {
		t.Fatal(err)
	}
	p.do(press("Save"), says("dialog .problem", "has changed"), press("Cancel"), closed,
		press("Settings"), press("Policy…"), write("field-policy", " "), press("Save"), closed)
	if _, err := p.client.Policy(ctx, "photos"); !object.IsKind(err, object.KindNoAttr) {
		t.Errorf("the policy was not removed: %v", err)
	}
	p.forgive(before, "status of 404") // there was no policy
}

// connect opens a client lease, as a mount does, and returns its session.
func (p *page) connect() object.ClientID {
	session := object.ClientID{1, 2, 3}
	if _, err := p.node.OpenLease(p.t.Context(), session); err != nil {
		p.t.Fatal(err)
	}
	return session
}

func (p *page) mounts() {
	session := p.connect()
	id := session.String()
	p.do(press("Mounts"), says("tbody", id), says("tbody", "active"))
	p.picture("mounts")
	p.do(press("Actions for "+id), press("Evict…"), press("Evict"), until(`!document.querySelector("dialog") && !document.querySelector(".badge.good")`))
	if _, err := p.node.RenewLease(p.t.Context(), session); err == nil {
		p.t.Error("the evicted mount still has its lease")
	}
}

package browser

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestEcosystemUploads: they go on after whatever happens to the server or the page, until somebody gives them up.
func TestEcosystemUploads(t *testing.T) {
	p := open(t, "")
	p.begin()
	p.uploadGoesOn()
	p.uploadIsGivenUp()
	p.uploadOutlivesThePage()
	p.uploadOfAFolder()
	p.uploadByDrop()
	if said := p.said(); len(said) > 0 {
		t.Errorf("the browser's console says: %q", said)
	}
}

// uploadGoesOn ends the server in the middle of an upload, which waits for it and goes on with the parts that are missing.
func (p *page) uploadGoesOn() {
	t := p.t
	path, sum := randomFile(t, "long.bin", 200<<20)
	before := len(p.said())
	p.do(upload(4<<20), chromedp.SetUploadFiles(chromedp.CSS(`input[type="file"]:not([webkitdirectory])`), []string{path}), farther(0.01),
		press("Pause"), until(`document.querySelector(".job").innerText.includes("Paused")`), press("Resume"), farther(0.05))
	p.stop()
	p.do(until(`document.querySelector(".job")?.innerText.includes("Waiting for the server")`), upload(-1))
	p.listen(strings.TrimPrefix(p.url, "http://"))
	p.do(until(`[...document.querySelectorAll(".row a")].some((a) => a.innerText === "long.bin")`))
	r, err := p.client.Get(t.Context(), "photos", "long.bin", api.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if got := hashOf(t, r); got != sum {
		t.Error("what was cut off arrived as something else")
	}
	p.forgive(before, connectionLost)
}

// randomFile makes a file, and returns its SHA-256, too.
func randomFile(t *testing.T, name string, size int64) (path string, sum [32]byte) {
	t.Helper()
	path = filepath.Join(t.TempDir(), name)
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	h := sha256.New()
	_, err = io.CopyN(io.MultiWriter(f, h), rand.Reader, size)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	return path, [32]byte(h.Sum(nil))
}

func hashOf(t *testing.T, r io.Reader) [32]byte {
	t.Helper()
	h := sha256.New()
	if _, err := io.Copy(h, r); err != nil {
		t.Error(err)
	}
	return [32]byte(h.Sum(nil))
}

// upload bounds how many bytes the browser sends in a second; -1: nothing does.
func upload(bytes int) step { // its parameters are not in cdproto any more; browsers know it
	return chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
		throttle := cdp.Command[map[string]any, struct{}]{Method: "Network.emulateNetworkConditions"}
		_, err := chromedp.Call(ctx, throttle, map[string]any{"offline": false, "latency": 0, "downloadThroughput": -1, "uploadThroughput": bytes})
		return err
	})
}

// farther waits until more than a share of an upload has been sent.
func farther(share float64) step {
	return until(fmt.Sprintf(`document.querySelector(".job progress")?.value > %g`, share))
}

// uploadIsGivenUp cancels one in the middle: neither the file nor its parts stay.
func (p *page) uploadIsGivenUp() {
	t := p.t
	path, _ := randomFile(t, "unwanted.bin", 40<<20)
	p.do(until(`!document.querySelector(".job")`), upload(4<<20), chromedp.SetUploadFiles(chromedp.CSS(`input[type="file"]:not([webkitdirectory])`), []string{path}), farther(0.1),
		press("Cancel"), until(`document.querySelector(".job")?.innerText.includes("Cancelled")`), upload(-1))
	for deadline := time.Now().Add(patience); ; time.Sleep(20 * time.Millisecond) {
		l, err := p.client.Uploads(t.Context(), "photos", "", "", 0)
		if err != nil {
			t.Fatal(err)
		}
		if len(l.Uploads) == 0 {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("%+v are left", l.Uploads)
		}
	}
	if _, err := p.client.Head(t.Context(), "photos", "unwanted.bin", api.Conditions{}); !object.IsKind(err, object.KindNotFound) {
		t.Errorf("what was cancelled is there: %v", err)
	}
}

// uploadOfAFolder sends 500 files in folders, each of which arrives where it was.
func (p *page) uploadOfAFolder() {
	t, dir := p.t, filepath.Join(p.t.TempDir(), "tree")
	want := map[string]int64{}
	for i := range 500 {
		name := fmt.Sprintf("%d/%d/file %d", i%5, i%10, i)
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, make([]byte, i), 0o600)); err != nil {
			t.Fatal(err)
		}
		want["tree/"+name] = int64(i)
	}
	p.do(until(`new MutationObserver(() => { window.counted ||= /(^|\s)\d of 500 files/.test(document.querySelector(".jobs")?.innerText); })
		.observe(document.body, { subtree: true, childList: true, characterData: true }), true`),
		chromedp.SetUploadFiles(chromedp.CSS(`input[webkitdirectory]`), []string{dir}), until(`window.counted`)) // the bar is of all, from the first on
	for deadline := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		l, err := p.client.List(t.Context(), "photos", api.ListOptions{Prefix: "tree/"})
		if err != nil {
			t.Fatal(err)
		}
		got := map[string]int64{}
		for _, o := range l.Objects {
			got[string(o.Key)] = o.Size
		}
		if maps.Equal(got, want) {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("%d of %d files arrived", len(got), len(want))
		}
	}
	p.do(press("tree"), press("0"), until(`[...document.querySelectorAll(".row a")].map((a) => a.innerText).join() === "0,5"`), press("photos"),
		until(`[...document.querySelectorAll(".row a")].some((a) => a.innerText === "tree")`)) // or what is dropped next falls on the view that goes
}

// uploadOutlivesThePage reloads the page in the middle of two uploads: one goes on with the part that is missing once the same file was
// chosen again, and no other; the other one is discarded.
func (p *page) uploadOutlivesThePage() {
	t, ctx := p.t, p.t.Context()
	content := make([]byte, 40<<20)
	if _, err := rand.Read(content); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	first, second, other := filepath.Join(dir, "first.bin"), filepath.Join(dir, "second.bin"), filepath.Join(dir, "other.bin")
	for _, path := range []string{first, second, other} {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		content[0]++ // others of the same size
	}
	when := time.Now().Add(-time.Hour)
	for _, path := range []string{first, other} { // and of the same time
		if err := os.Chtimes(path, when, when); err != nil {
			t.Fatal(err)
		}
	}
	uploads := func() []api.Upload {
		l, err := p.client.Uploads(ctx, "photos", "", "", 0)
		if err != nil {
			t.Fatal(err)
		}
		return l.Uploads
	}
	// The second part of each is held up, as by a network that stalls.
	look[bool](p, `(() => {
		const { open, send } = XMLHttpRequest.prototype;
		XMLHttpRequest.prototype.open = function (method, url) { this.held = url.includes("&part=2"); open.apply(this, arguments); };
		XMLHttpRequest.prototype.send = function (body) { if (!this.held) send.call(this, body); };
		BeforeUnloadEvent.prototype.preventDefault = () => {}; // no question whether to leave
		return true;
	})()`)
	p.do(chromedp.SetUploadFiles(chromedp.CSS(`input[type="file"]:not([webkitdirectory])`), []string{first, second}))
	for deadline := time.Now().Add(patience); ; time.Sleep(20 * time.Millisecond) {
		arrived := 0
		for _, u := range uploads() {
			l, err := p.client.Parts(ctx, "photos", string(u.Key), u.ID, 0, 0)
			if err != nil {
				t.Fatal(err)
			}
			arrived += len(l.Parts)
		}
		if arrived == 4 {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("%d parts arrived", arrived)
		}
	}
	const job = `[...document.querySelectorAll(".job")].find((j) => j.innerText.includes(%q))`
	p.do(chromedp.Reload(), until(fmt.Sprintf(job, "first.bin was interrupted: 24.0 MiB of 40.0 MiB have arrived")),
		until(fmt.Sprintf(job, "second.bin was interrupted")))
	p.picture("interrupted")
	p.do(press("Discard"), until("!"+fmt.Sprintf(job, "second.bin")))
	choose := func(path string) step {
		return chromedp.SetUploadFiles(chromedp.CSS(`input[data-upload]`), []string{path})
	}
	p.do(choose(other), until(fmt.Sprintf(job, "other.bin is a different file")), choose(first),
		until(`[...document.querySelectorAll(".row a")].some((a) => a.innerText === "first.bin")`))
	r, err := p.client.Get(ctx, "photos", "first.bin", api.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	content[0] -= 3
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, content) {
		t.Errorf("what went on after a reload arrived as %d bytes, %v", len(got), err)
	}
	if sent := look[[]string](p, `performance.getEntriesByType("resource").map((e) => e.name).filter((n) => n.includes("&part=")).map((n) => n.split("&part=")[1])`); !slices.Equal(sent, []string{"2"}) {
		t.Errorf("the parts %q were sent after the reload", sent)
	}
	for deadline := time.Now().Add(patience); len(uploads()) > 0; time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%+v are left", uploads())
		}
	}
	if kept := look[int](p, "localStorage.length"); kept > 0 {
		t.Errorf("the browser keeps %d uploads that have ended", kept)
	}
}

// uploadByDrop drops a folder on the page: what is in it arrives, and so does a folder in which there is nothing.
func (p *page) uploadByDrop() {
	t, dir := p.t, filepath.Join(p.t.TempDir(), "dropped")
	if err := errors.Join(os.MkdirAll(filepath.Join(dir, "a", "empty"), 0o700), os.WriteFile(filepath.Join(dir, "a", "file"), []byte("hello"), 0o600)); err != nil {
		t.Fatal(err)
	}
	drag := func(kind input.DispatchDragEventType) step {
		return chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
			_, err := chromedp.Call(ctx, input.DispatchDragEvent, input.DispatchDragEventParams{Type: kind, X: 600, Y: 300, Data: &input.DragData{Items: []*input.DragDataItem{}, Files: []string{dir}, DragOperationsMask: 1}})
			return err
		})
	}
	p.do(drag(input.DispatchDragEventTypeDragEnter))
	for deadline := time.Now().Add(patience); ; time.Sleep(20 * time.Millisecond) { // a browser tells where the folder is again and again
		if p.do(drag(input.DispatchDragEventTypeDragOver)); look[bool](p, `document.querySelector(".dropping") !== null`) {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal("the page does not see that a folder is above it")
		}
	}
	p.do(drag(input.DispatchDragEventTypeDrop))
	for deadline := time.Now().Add(patience); ; time.Sleep(20 * time.Millisecond) {
		l, err := p.client.List(t.Context(), "photos", api.ListOptions{Prefix: "dropped/"})
		if err != nil {
			t.Fatal(err)
		}
		var keys []string
		for _, o := range l.Objects {
			keys = append(keys, string(o.Key))
		}
		if slices.Equal(keys, []string{"dropped/a/empty/", "dropped/a/file"}) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("what arrived is %q", keys)
		}
	}
}

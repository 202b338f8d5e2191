package browser

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/s3"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// patience is for one step on a machine that is busy.
const patience = 2 * time.Minute

// page is a real browser at the dashboard of a real node, which asks for credentials.
type page struct {
	t      *testing.T
	ctx    context.Context
	url    string
	node   *replication.Node
	stop   func() // ends the server; the node goes on
	root   api.Credentials
	client *api.Client
	marker chan struct{} // receives a value for each consoleMarker

	moreDisks []string // of the node, besides its one

	mu       sync.Mutex // guards problems
	problems []string
}

// open begins with the login. keys is the node's file of master keys; "": it has none.
func open(t *testing.T, keys string) *page {
	need.Command(t, "chromium")
	p := &page{t: t}
	p.serve(keys)
	p.browse()
	return p
}

// browse starts the browser.
func (p *page) browse() {
	t := p.t
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath("chromium"), chromedp.NoSandbox, chromedp.DisableGPU,
		chromedp.UserDataDir(t.TempDir()), chromedp.WindowSize(1280, 800), chromedp.StartTimeout(patience))
	ctx, end := chromedp.NewExecAllocator(t.Context(), options...)
	t.Cleanup(end)
	p.ctx, end = chromedp.NewContext(ctx)
	t.Cleanup(end)
	p.marker = make(chan struct{}, 1)
	go p.hear(chromedp.Console(p.ctx))
}

// hear gathers what the browser's console says of trouble: exceptions, refused policies, failed requests.
func (p *page) hear(messages iter.Seq2[chromedp.ConsoleMessage, error]) {
	for m, err := range messages {
		if err != nil {
			return // the browser has ended
		}
		if strings.Contains(m.Text, consoleMarker) {
			p.marker <- struct{}{}
		}
		if m.IsException() || m.Type == "error" || m.Type == "warning" {
			p.mu.Lock()
			p.problems = append(p.problems, m.String())
			p.mu.Unlock()
		}
	}
}

// said is what the console said of trouble so far.
func (p *page) said() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.problems)
}

// serve starts the node and its server. prepare may create the store first.
func (p *page) serve(keys string, prepare ...func(replication.Config)) {
	t := p.t
	config := replication.Config{MetadataPath: t.TempDir(), StoragePaths: append(p.moreDisks, t.TempDir()), Partitions: 4, BufferMemory: 64 << 20, EncryptionKeyFile: keys,
		LeasePeriod: time.Hour} // no test renews a client lease
	for _, f := range prepare {
		f(config)
	}
	node, err := replication.Open(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := node.Close(); err != nil {
			t.Error(err)
		}
	})
	root, err := auth.EnsureRoot(t.Context(), node, nil, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	p.root = api.Credentials{AccessKey: root.ID, SecretKey: root.Secret}
	p.node = node
	addr, err := harness.FreeAddress() // stays reserved while a test restarts the server
	if err != nil {
		t.Fatal(err)
	}
	p.listen(addr)
	p.url = "http://" + addr
	if p.client, err = api.NewClient([]string{addr}, api.ClientOptions{Authorize: p.root.Authorize()}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.client.Close)
}

// listen starts a server of the node, which ends with p.stop or with the test.
func (p *page) listen(addr string) {
	t := p.t
	s, err := server.New(p.node, server.Options{RequireAuth: true, Lifecycle: s3.Lifecycle()})
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	p.stop = sync.OnceFunc(func() {
		ctx, cancel := context.WithCancel(context.Background())
		cancel() // what is under way is cut off
		if err := s.Shutdown(ctx); err != nil && !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(p.stop)
}

// step is one thing that a person does or sees.
type step = chromedp.Action[chromedp.Void]

// do takes steps in the browser, and fails the test with what the page shows where one is not possible.
func (p *page) do(steps ...step) {
	p.t.Helper()
	for i, step := range steps {
		ctx, cancel := context.WithTimeout(p.ctx, patience)
		err := chromedp.Do(ctx, step)
		cancel()
		if err != nil {
			later, cancel := context.WithTimeout(p.ctx, patience)
			defer cancel()
			text, _ := chromedp.Run(later, chromedp.Evaluate[string]("document.body.innerText")) // it tells more, if it can
			p.t.Fatalf("step %d: %v; the page shows %q, the console %q", i+1, err, text, p.said())
		}
	}
}

// look evaluates an expression in the page.
func look[T any](p *page, expression string) (v T) {
	p.t.Helper()
	p.do(chromedp.Func(func(ctx context.Context, target *chromedp.Target) (err error) {
		v, err = chromedp.Evaluate[T](expression)(ctx, target)
		return err
	}))
	return v
}

// until waits for something to be true in the page. (chromedp.Poll makes a function of text, which the page's policy forbids.)
func until(condition string) step {
	return chromedp.Func(func(ctx context.Context, target *chromedp.Target) error {
		for {
			is, err := chromedp.Evaluate[bool]("!!("+condition+")")(ctx, target)
			if err != nil || is {
				return err
			}
			select {
			case <-ctx.Done():
				return fmt.Errorf("it never came true that %s", condition)
			case <-time.After(20 * time.Millisecond):
			}
		}
	})
}

// press clicks the button, link or item that is called so; the last one, which is in front.
func press(name string) step {
	const find = `[...document.querySelectorAll("button, a")].filter((b) => (b.getAttribute("aria-label") ?? b.innerText).trim() === %q && b.checkVisibility() && !b.disabled).at(-1)`
	return until(fmt.Sprintf(`((b) => b && (b.click(), true))(`+find+`)`, name))
}

// write replaces what a field has.
func write(id, text string) step {
	return chromedp.Steps(chromedp.WaitVisible(chromedp.CSS("#"+id)), chromedp.Clear(chromedp.CSS("#"+id)), chromedp.SendKeys(chromedp.CSS("#"+id), text))
}

// choose takes one of a field's options.
func choose(name, value string) step {
	return until(fmt.Sprintf(`((s) => s && (s.value = %q, s.value === %q))(document.querySelector("#field-%s"))`, value, value, name))
}

// fits checks that no view is wider than the window, and that the links to all views have a line each.
func (p *page) fits(what string) {
	p.t.Helper()
	if wide := look[int](p, "document.documentElement.scrollWidth - innerWidth"); wide > 0 {
		p.t.Errorf("%s is %d pixels too wide", what, wide)
	}
	if high := look[int](p, `Math.max(...[...document.querySelectorAll("header nav a")].map((a) => a.clientHeight))`); high > 45 {
		p.t.Errorf("%s: a link above is broken into lines, %d pixels high", what, high)
	}
}

// TestEcosystemInABrowser goes through the dashboard as a person does.
func TestEcosystemInABrowser(t *testing.T) {
	keys := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(keys, []byte("test:"+base64.StdEncoding.EncodeToString(make([]byte, 32))), 0o600); err != nil {
		t.Fatal(err)
	}
	p := open(t, keys)
	p.begin()
	p.files()
	p.details()
	p.versions()
	p.lifecycle()
	p.film()
	p.copies()
	p.previews()
	p.manyKeys()
	p.events()
	p.administration()
	p.onlyWhatIsSeen()
	p.firstPaint()
	p.looks()
	// No request may be in flight, or it would be refused.
	p.do(show("files/photos/"), says(".below", "The bucket holds"), says(".below", "items"))
	p.do(press("Log out"), chromedp.WaitVisible(chromedp.CSS("#field-secret_key")))
	if said := p.said(); len(said) > 0 {
		t.Errorf("the browser's console says: %q", said)
	}
}

// begin logs in, and makes a bucket.
func (p *page) begin() {
	p.t.Helper()
	p.do(chromedp.Navigate(p.url), write("field-access_key", p.root.AccessKey), write("field-secret_key", p.root.SecretKey+"\r"),
		press("Create a bucket"), write("field-name", "photos"), press("Create"), until(`location.hash === "#files/photos/"`))
}

// files uploads two files, one of them in parts, and gets one back; makes a folder, moves a file there, and deletes it.
func (p *page) files() {
	t, ctx := p.t, p.t.Context()
	small, large := []byte("hello, browser"), make([]byte, 17<<20)
	if _, err := rand.Read(large); err != nil {
		t.Fatal(err)
	}
	dir, downloads := t.TempDir(), t.TempDir()
	var names []string
	for name, content := range map[string][]byte{"a note.txt": small, "film.bin": large} {
		names = append(names, filepath.Join(dir, name))
		if err := os.WriteFile(names[len(names)-1], content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	p.do(chromedp.SetUploadFiles(chromedp.CSS(`input[type="file"]:not([webkitdirectory])`), names), until(`document.querySelectorAll(".row a").length === 2`))
	for name, want := range map[string][]byte{"a note.txt": small, "film.bin": large} {
		r, err := p.client.Get(ctx, "photos", name, api.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(r)
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s arrived as %d bytes, %v", name, len(got), err)
		}
		r.Close()
	}

	// What is there is not replaced without a question.
	note := names[slices.IndexFunc(names, func(n string) bool { return strings.HasSuffix(n, ".txt") })]
	if err := os.WriteFile(note, []byte("another"), 0o600); err != nil {
		t.Fatal(err)
	}
	before := len(p.said())
	p.do(chromedp.SetUploadFiles(chromedp.CSS(`input[type="file"]:not([webkitdirectory])`), []string{note}), press("Keep existing"))
	p.forgive(before, "status of 412") // browsers note each refusal

	p.do(press("a note.txt"), until(`document.querySelector("pre")?.innerText === "hello, browser"`), press("Close"),
		saveDownloads(downloads), press("Actions for film.bin"), press("Download"))
	deadline := time.Now().Add(patience)
	for {
		got, err := os.ReadFile(filepath.Join(downloads, "film.bin"))
		if err == nil && bytes.Equal(got, large) {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("the download has %d bytes, %v", len(got), err)
		}
		time.Sleep(20 * time.Millisecond)
	}

	p.do(press("New folder"), write("field-name", "2026"), press("Create"), press("Actions for a note.txt"), press("Move…"),
		write("field-folder", "2026/"), press("Move"), until(`!document.querySelector('[aria-label="Actions for a note.txt"]')`),
		press("2026"), press("Actions for a note.txt"), press("Rename…"),
		write("field-name", "renamed.txt"), press("Rename"), until(`document.querySelector(".row a")?.innerText === "renamed.txt"`))
	if o, err := p.client.Head(ctx, "photos", "2026/renamed.txt", api.Conditions{}); err != nil || o.Size != int64(len(small)) {
		t.Errorf("%+v, %v", o, err)
	}
	p.do(press("photos"), press("Actions for 2026"), press("Delete…"), press("Delete"), until(`document.querySelectorAll(".row a").length === 1`))
	if list, err := p.client.List(ctx, "photos", api.ListOptions{}); err != nil || len(list.Objects) != 1 {
		t.Errorf("after the folder was deleted: %+v, %v", list, err)
	}
}

// details shares a file with somebody who has no credentials, changes its metadata and tags, gives the bucket a quota, and has it encrypted.
func (p *page) details() {
	t, before := p.t, len(p.said())
	p.do(press("Actions for film.bin"), press("Share…"), press("Create a link"), until(`document.querySelector("#field-link")?.value`))
	answer, err := http.Get(look[string](p, `document.querySelector("#field-link").value`))
	if err != nil {
		t.Fatal(err)
	}
	answer.Body.Close()
	if answer.StatusCode != 200 || answer.ContentLength != 17<<20 {
		t.Errorf("the link answers %s with %d bytes", answer.Status, answer.ContentLength)
	}
	p.do(press("Cancel"), press("Actions for film.bin"), press("Type, metadata, tags…"), write("field-type", "video/x-test"), write("field-meta", "Author: Ana: and others"),
		write("field-tags", "for: Ana & Ben"), press("Save"), until(`document.querySelector("dialog .problem").innerText.includes("is invalid")`))
	p.forgive(before, "status of 400")
	p.do(write("field-tags", "for: Ana + Ben\nteam:name: größe"), press("Save"), until(`!document.querySelector("dialog")`))
	if o, err := p.client.Head(t.Context(), "photos", "film.bin", api.Conditions{}); err != nil || o.ContentType != "video/x-test" || o.Meta["author"] != "Ana: and others" {
		t.Errorf("%+v, %v", o, err)
	}
	tags := func() string {
		n, err := p.client.Attributes(t.Context(), "photos", "film.bin")
		if err != nil {
			t.Fatal(err)
		}
		tags, err := url.ParseQuery(string(n.Xattrs[object.XattrTags]))
		if err != nil {
			t.Error(err)
		}
		return fmt.Sprint(tags)
	}
	if got := tags(); got != "map[for:[Ana + Ben] team:name:[größe]]" {
		t.Errorf("the tags are %s", got)
	}
	p.do(press("Actions for film.bin"), press("Type, metadata, tags…"), until(`document.querySelector("#field-tags")?.value === "for: Ana + Ben\nteam:name: größe"`),
		write("field-tags", ""), press("Save"), until(`!document.querySelector("dialog")`))
	if got := tags(); got != "map[]" {
		t.Errorf("tags that were taken away are %s", got)
	}
	p.do(press("Admin"), press("Actions for photos"), press("Quota…"), write("field-size", "1.5"), press("Save"), until(`document.querySelector("table").innerText.includes("1.50 GiB")`))
	if b, err := p.client.Bucket(t.Context(), "photos"); err != nil || b.Quota == nil || *b.Quota != (api.Quota{Bytes: 3 << 29}) {
		t.Errorf("%+v, %v", b.Quota, err)
	}
	p.do(press("Actions for photos"), press("Compression…"), choose("compression", "zstd"), press("Save"), until(`document.querySelector("table").innerText.includes("zstd")`))
	p.do(press("Actions for photos"), press("Encryption…"), choose("encryption", "on"), press("Save"), until(`document.querySelector("table").innerText.includes("encrypted")`))
	if b, err := p.client.Bucket(t.Context(), "photos"); err != nil || !b.Encryption || b.Compression != "zstd" {
		t.Errorf("%+v, %v", b, err)
	}
	p.do(press("Actions for photos"), press("Encryption…"), choose("encryption", "off"), press("Save"), until(`!document.querySelector("table").innerText.includes("encrypted")`))
	p.do(show("files/photos/"), until(`document.querySelector(".below").innerText.includes("of 1.50 GiB")`))
}

// versions has the bucket keep them, deletes a file and takes that back, and brings back what a file was before it was replaced.
func (p *page) versions() {
	t, ctx := p.t, p.t.Context()
	p.do(press("Admin"), press("Actions for photos"), press("Versions…"), choose("keep", "on"), press("Save"), until(`!document.querySelector("dialog")`))
	if b, err := p.client.Bucket(ctx, "photos"); err != nil || b.Versioning != "enabled" {
		t.Errorf("%+v, %v", b, err)
	}
	for _, body := range []string{"first", "second"} {
		if _, err := p.client.Put(ctx, "photos", "draft", strings.NewReader(body), api.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	is := func(want string) {
		t.Helper()
		r, err := p.client.Get(ctx, "photos", "draft", api.GetOptions{})
		if err != nil {
			t.Error(err)
			return
		}
		defer r.Close()
		if got, err := io.ReadAll(r); err != nil || string(got) != want {
			t.Errorf("it is %q, %v; want %q", got, err, want)
		}
	}
	there := `[...document.querySelectorAll(".row a")].some((a) => a.innerText === "draft")`
	p.do(show("files/photos/"), until(there), press("Actions for draft"), press("Delete…"), until(`document.querySelector("dialog").innerText.includes("restored")`), press("Delete"),
		until("!"+there), press("Undo"), until(there))
	is("second")
	p.do(press("Actions for draft"), press("Versions…"), until(`((s) => s?.options.length === 2 && (s.selectedIndex = 1, true))(document.querySelector("#field-id"))`),
		press("Restore"), until(`!document.querySelector("dialog")`))
	is("first")
	if err := p.client.Delete(ctx, "photos", "draft", api.Conditions{}); err != nil {
		t.Error(err)
	}
}

// lifecycle gives the bucket rules, is told what is wrong with one, and changes one of them without losing what its form does not show. It asks before
// all objects go, and does not bring back what somebody else changed meanwhile.
func (p *page) lifecycle() {
	t, before := p.t, len(p.said())
	rules := func(want ...api.LifecycleRule) {
		t.Helper()
		want = append([]api.LifecycleRule{}, want...)
		b, err := p.client.Bucket(t.Context(), "photos")
		for i := range min(len(want), len(b.Lifecycle)) {
			if want[i].ID == "" { // it was given one
				want[i].ID = b.Lifecycle[i].ID
			}
		}
		if err != nil || !reflect.DeepEqual(b.Lifecycle, want) {
			t.Errorf("the rules are %+v, %v; want %+v", b.Lifecycle, err, want)
		}
	}
	set := func(rules ...api.LifecycleRule) {
		t.Helper()
		if _, err := p.client.SetLifecycle(t.Context(), "photos", rules); err != nil {
			t.Fatal(err)
		}
	}
	problem := func(says string) step {
		return until(fmt.Sprintf(`document.querySelector("dialog .problem").innerText.includes(%q)`, says))
	}
	open, closed := chromedp.Steps(press("Actions for photos"), press("Lifecycle…")), until(`!document.querySelector("dialog")`)
	p.do(press("Admin"), open, press("Add a rule"), press("Save"), problem("rule 1: At least one action"))
	p.forgive(before, "status of 400")
	p.do(write("field-prefix-1", "tmp/"), write("field-days-1", "30"), press("Add a rule"), write("field-version_days-2", "7"), write("field-upload_days-2", "2"))
	p.picture("lifecycle")
	p.do(press("Save"), closed)
	tmp, old := api.LifecycleRule{Prefix: "tmp/", Days: 30}, api.LifecycleRule{VersionDays: 7, UploadDays: 2}
	rules(tmp, old)
	old.ID, old.KeepVersions = "old", 3
	broken, dated := api.LifecycleRule{Prefix: "\n", Days: 5}, api.LifecycleRule{Prefix: "a/", Date: time.Date(2100, 1, 2, 0, 0, 0, 0, time.UTC)}
	set(tmp, old, broken, dated)
	p.do(open, until(`document.querySelector("dialog")?.innerText.includes("the last 3 versions are kept")`), press("Remove rule 1"), write("field-version_days-2", "8"), choose("off-2", "off"),
		press("Save"), closed)
	old.VersionDays, old.Off = 8, true
	rules(old, broken, dated)
	p.do(open, until(`document.querySelector("#field-days-3")?.disabled`), chromedp.Clear(chromedp.CSS("#field-version_days-1")), press("Save"), closed)
	old.VersionDays, old.KeepVersions = 0, 0
	rules(old, broken, dated)

	forAll := chromedp.Clear(chromedp.CSS("#field-prefix-1"))
	set(tmp)
	p.do(open, forAll, press("Save"), until(`document.querySelectorAll("dialog").length === 2`), press("Cancel"), problem("Nothing was saved"))
	rules(tmp)
	set()
	p.do(press("Save"), press("Delete them"), problem("open it again"), press("Cancel"), closed)
	rules()
	set(tmp)
	p.do(open, forAll, press("Save"), press("Delete them"), closed)
	rules(api.LifecycleRule{Days: 30})
	p.do(open, press("Remove rule 1"), press("Save"), closed)
	rules()
	p.do(show("files/photos/"))
}

// connectionLost matches what Chromium logs when a server goes away. The code depends on how far
// the request had come.
const connectionLost = `net::ERR_(CONNECTION_(REFUSED|RESET|CLOSED|ABORTED|FAILED)|SOCKET_NOT_CONNECTED|` +
	`EMPTY_RESPONSE|RESPONSE_HEADERS_TRUNCATED|INCOMPLETE_CHUNKED_ENCODING|CONTENT_LENGTH_MISMATCH)\b`

// forgive removes the console messages from index since on that match pattern, which the test
// caused. There must be at least one.
func (p *page) forgive(since int, pattern string) {
	p.t.Helper()
	caused := regexp.MustCompile(pattern).MatchString
	forgiven := func() bool {
		p.syncConsole()
		p.mu.Lock()
		defer p.mu.Unlock()
		before := len(p.problems)
		p.problems = append(p.problems[:since], slices.DeleteFunc(p.problems[since:], caused)...)
		return len(p.problems) < before
	}
	for deadline := time.Now().Add(patience); !forgiven(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			p.t.Fatalf("the console never said %q, only %q", pattern, p.said())
		}
	}
}

// consoleMarker is the message with which syncConsole finds the end of the console's stream.
const consoleMarker = "end of the console"

// syncConsole waits until hear has received all that the page has logged. Messages arrive in
// order, but may arrive after the page shows their effect.
func (p *page) syncConsole() {
	p.t.Helper()
	p.do(until(fmt.Sprintf("(console.info(%q), true)", consoleMarker)))
	select {
	case <-p.marker:
	case <-time.After(patience):
		p.t.Fatal("the console's messages do not arrive")
	}
}

// manyKeys scrolls through a large bucket: the last key comes into sight, the page never has all rows, and the keyboard gets back to the first.
func (p *page) manyKeys() {
	const step = 50_000
	keys := need.Size(step, 1_000_000)
	if _, err := p.node.CreateBucket(p.t.Context(), "plenty", ""); err != nil {
		p.t.Fatal(err)
	}
	var g errgroup.Group
	g.SetLimit(256)
	for i := range keys {
		g.Go(func() error { // past the API, which takes longer
			_, err := p.node.Put(p.t.Context(), "plenty", fmt.Sprintf("%07d", i), strings.NewReader(""), replication.PutOptions{})
			return err
		})
	}
	if err := g.Wait(); err != nil {
		p.t.Fatal(err)
	}
	p.do(chromedp.Navigate(p.url+"/#files/plenty/"), until(`document.querySelectorAll(".row a").length > 10`))
	for seen := step; seen <= keys; seen += step {
		p.do(until(fmt.Sprintf(`(document.querySelector(".scroller").scrollTop = 1e9, Number([...document.querySelectorAll(".row a")].at(-1)?.innerText) >= %d)`, seen-1)))
		if rows := look[int](p, `document.querySelectorAll(".row").length`); rows > 100 {
			p.t.Errorf("%d rows are in the page at once", rows)
		}
	}
	p.do(until(`([...document.querySelectorAll(".row a")].at(-1).focus(), true)`), chromedp.KeyEvent(kb.Home), until(`document.activeElement.innerText === "0000000"`),
		chromedp.SendKeys(chromedp.CSS(`input[type="search"]`), "000123"), until(`document.querySelectorAll(".row a").length === 10`))
}

// events watches what others do: the newest on top, a bounded number of rows, and nothing while the page is out of sight.
func (p *page) events() {
	put := func(key string) {
		p.t.Helper()
		if _, err := p.client.Put(p.t.Context(), "photos", key, strings.NewReader(""), api.PutOptions{}); err != nil {
			p.t.Fatal(err)
		}
	}
	top := func(want string) step {
		return until(fmt.Sprintf(`document.querySelector(".log li")?.innerText.replace(/\s+/g, " ").includes(%q)`, want))
	}
	hide := func(hidden bool) step {
		return until(fmt.Sprintf(`(Object.defineProperty(document, "hidden", { value: %t, configurable: true }), document.dispatchEvent(new Event("visibilitychange")))`, hidden))
	}
	const listening, row = `document.querySelector("[role=status]").innerText.includes("as they change now")`, `[...document.querySelectorAll(".log li")].some((li) => li.innerText.includes(%q))`
	put("many/old")
	p.do(press("Events"), until(listening))
	put("many/new") // in a folder that was there before
	p.do(top("put photos/many/new"))
	if err := p.client.Delete(p.t.Context(), "photos", "many/new", api.Conditions{}); err != nil {
		p.t.Fatal(err)
	}
	p.do(top("deleted photos/many/new"), hide(true), until(`!`+listening))
	put("many/unseen")
	p.do(hide(false), until(listening))
	for i := range 310 {
		put(fmt.Sprintf("many/seen%d", i))
		if i == 0 {
			p.do(top("put photos/many/seen0"), until(fmt.Sprintf(row, "the stream was interrupted")), until(`!`+fmt.Sprintf(row, "unseen")))
		}
	}
	p.do(top("put photos/many/seen309"))
	if rows := look[int](p, `document.querySelectorAll(".log li").length`); rows != 300 {
		p.t.Errorf("%d events are in the page", rows)
	}
	p.picture("events")
}

// administration makes a user, whose key works, and grants them a bucket.
func (p *page) administration() {
	p.do(press("Admin"), press("New user"), write("field-name", "ana"), press("Create"), chromedp.WaitVisible(chromedp.CSS(".secret")))
	secret := look[string](p, `document.querySelector(".secret").innerText`)
	p.do(press("Done"), press("Actions for ana"), press("Grant access…"), press("Grant"), until(`document.body.innerText.includes("read in photos")`))
	ana, err := api.ParseCredentials(secret)
	if err != nil {
		p.t.Fatalf("%q: %v", secret, err)
	}
	c, err := api.NewClient([]string{strings.TrimPrefix(p.url, "http://")}, api.ClientOptions{Authorize: ana.Authorize()})
	if err != nil {
		p.t.Fatal(err)
	}
	defer c.Close()
	if buckets, err := c.Buckets(p.t.Context()); err != nil || len(buckets) != 1 {
		p.t.Errorf("ana sees %v, %v", buckets, err)
	}
}

// show opens a view.
func show(view string) step { return until(fmt.Sprintf("(location.hash = %q, true)", view)) }

// prefer is the system's choice of light or dark. Nothing moves: who looks at colours while they change sees others.
func prefer(scheme string) step {
	return chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
		_, err := chromedp.Call(ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{
			{Name: "prefers-color-scheme", Value: scheme}, {Name: "prefers-reduced-motion", Value: "reduce"}}})
		return err
	})
}

// looks checks every view on a phone and on a desk, in the dark.
func (p *page) looks() {
	p.connect()
	p.do(prefer("dark"))
	if background := look[string](p, "getComputedStyle(document.body).backgroundColor"); background != "rgb(19, 21, 26)" {
		p.t.Errorf("in the dark the page is %s", background)
	}
	for _, width := range []int64{320, 768, 1280} {
		p.do(chromedp.EmulateViewport(width, 700))
		for view, there := range map[string]string{"files": ".buckets a", "files/photos/": ".row a", "cluster": ".map .cell", "usage": ".usage .plot", "mounts": ".mounts table", "events": ".bar button", "admin": "table", "account": ".account table"} {
			p.do(show(view), chromedp.WaitVisible(chromedp.CSS(there)))
			p.fits(fmt.Sprintf("%s at %d pixels", view, width))
			p.picture(fmt.Sprintf("%s-%d", strings.ReplaceAll(view, "/", "-"), width))
		}
	}
}

// picture keeps a screenshot in the directory that BUCKETDB_PICTURES names, for people to look at.
func (p *page) picture(name string) {
	dir := os.Getenv("BUCKETDB_PICTURES")
	if dir == "" {
		return
	}
	png, err := chromedp.Run(p.ctx, chromedp.CaptureScreenshot())
	if err != nil {
		p.t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, name+".png"), png, 0o600); err != nil {
		p.t.Error(err)
	}
}

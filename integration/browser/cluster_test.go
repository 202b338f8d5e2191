package browser

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// TestEcosystemClusterInABrowser: four nodes, each a process. A bucket is made with shards; an upload goes on after the node that the page talks to was
// killed; the page shows another one that is killed, and how it is healed; the last one is drained and removed.
func TestEcosystemClusterInABrowser(t *testing.T) {
	need.Command(t, "chromium")
	ctx, dir := t.Context(), t.TempDir()
	binary, err := harness.Build(ctx, dir, false)
	if err != nil {
		t.Fatal(err)
	}
	c, err := harness.NewCluster(ctx, harness.ClusterOptions{Binary: binary, Dir: dir, Nodes: 4, Args: []string{"-partitions", "4"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Log(c.Logs(4 << 10))
		}
	})
	if err := c.Start(ctx); err != nil {
		t.Fatal(err)
	}
	p := &page{t: t, url: c.Nodes[0].URL()}
	if p.client, err = c.Client(1, api.ClientOptions{}); err != nil { // not the one that the page talks to
		t.Fatal(err)
	}
	t.Cleanup(p.client.Close)
	p.browse()

	const well = `document.querySelector(".state.good")?.innerText.includes("Everything is up")`
	p.do(chromedp.Navigate(p.url+"/#cluster"), until(well), show("files"), press("Create a bucket"), write("field-name", "shards"), choose("storage", "rs:2:1"), press("Create"),
		until(`location.hash === "#files/shards/"`))
	if b, err := p.client.Bucket(ctx, "shards"); err != nil || b.Storage != (api.Storage{Type: api.StorageRS, Data: 2, Parity: 1}) {
		t.Errorf("%+v, %v", b, err)
	}
	path, sum := randomFile(t, "long.bin", 64<<20)
	p.do(upload(4<<20), chromedp.SetUploadFiles(chromedp.CSS(`input[type="file"]:not([webkitdirectory])`), []string{path}), farther(0.1))
	before := len(p.said())
	kill := func(n *harness.Node) {
		t.Helper()
		if err := n.Kill(); err != nil {
			t.Fatal(err)
		}
	}
	again := func(n *harness.Node) {
		t.Helper()
		if err := n.Start(ctx); err != nil {
			t.Fatal(err)
		}
	}
	kill(c.Nodes[0])
	p.do(until(`document.querySelector(".job")?.innerText.includes("Waiting for the server")`), upload(-1))
	again(c.Nodes[0])
	p.do(until(`[...document.querySelectorAll(".row a")].some((a) => a.innerText === "long.bin")`))
	p.forgive(before, connectionLost)
	r, err := p.client.Get(ctx, "shards", "long.bin", api.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if got := hashOf(t, r); got != sum {
		t.Error("what was cut off arrived as something else")
	}
	r.Close()

	card := func(id, says string) step {
		return until(fmt.Sprintf(`[...document.querySelectorAll(".card")].find((c) => c.querySelector("h3").innerText === %q)?.querySelector(".badge").innerText.includes(%q)`, id, says))
	}
	if _, err := p.client.CreateBucket(ctx, "copies", ""); err != nil {
		t.Fatal(err)
	}
	p.do(show("cluster"), until(well))
	kill(c.Nodes[2])
	p.do(card("n3", "not responding"), until(`!`+well), says(".facts", "not counting n3"), says(".missing", "node n3 does not respond"))
	p.picture("killed")
	for i := range 20 { // n3 is a holder of three in four; shards of 2+1 are not written without one of theirs
		if _, err := p.client.Put(ctx, "copies", fmt.Sprint(i), strings.NewReader(strings.Repeat("x", 1<<16)), api.PutOptions{}); err != nil {
			t.Error(err)
		}
	}
	again(c.Nodes[2])
	p.do(card("n3", "up"), until(well), until(`/Repair\s+done: \d+ cop.*\s+Scrub\s+due within a week/.test(document.querySelector(".facts").innerText)`),
		graphsShowTraffic())

	p.do(press("Actions for n4"), press("Drain…"), press("Drain"), card("n4", "can be removed"), press("Actions for n4"), press("Remove…"), press("Remove"),
		until(`[...document.querySelectorAll(".card h3")].map((n) => n.innerText).join() === "n1,n2,n3"`), until(well))
	p.do(says(".facts", "an unknown number of zone failures"))
	for _, id := range []string{"n1", "n2", "n3"} {
		p.must(p.client.ChangeNode(ctx, id, api.NodeChange{Zone: new("rack-" + id)}))
	}
	p.do(says(".facts", "1 zone failure for reading"), says(".cluster", "Zone failures are limited by"), until(well))
	p.picture("zones")
	starting := func(s string) bool { return strings.Contains(s, "status of 503") }
	if said := slices.DeleteFunc(p.said(), starting); len(said) > 0 {
		t.Errorf("the browser's console says: %q", said)
	}

	// The shards of n4 have moved indeed, not only in the page's words: any two of the three that are left have it all.
	kill(c.Nodes[0])
	if r, err = p.client.Get(ctx, "shards", "long.bin", api.GetOptions{}); err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if hashOf(t, r) != sum {
		t.Error("it reads as something else after the drain")
	}
}

func TestEcosystemDashboardWarnsOfALoneNodesDisks(t *testing.T) {
	need.Command(t, "chromium")
	p := &page{t: t, moreDisks: []string{t.TempDir()}}
	p.serve("")
	p.browse()
	status, err := p.client.Cluster(t.Context())
	if err != nil || status.DiskWarning == "" {
		t.Fatalf("the node reports no risk: %v", err)
	}
	p.become(p.root)
	p.do(show("cluster"), says(".risk", status.DiskWarning[1:]))
	p.picture("disks")
	p.quiet()
}

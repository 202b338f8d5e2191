package browser

import (
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication"
)

func TestEcosystemDashboardShowsAnUpgrade(t *testing.T) {
	need.Command(t, "chromium")
	p, ctx := &page{t: t}, t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	p.serve("", func(previous replication.Config) {
		previous.Env.Protocol = formats.PreviousProtocol
		node, err := replication.Open(ctx, previous)
		must(err)
		must(node.Close())
	})
	p.browse()
	_, err := p.client.CreateBucket(ctx, "work", "")
	must(err)
	p.do(chromedp.Navigate(p.url), write("field-access_key", p.root.AccessKey), write("field-secret_key", p.root.SecretKey+"\r"), says(".buckets", "work"))
	p.do(show("cluster"), says(".upgrade", "finishes by itself in"), says(".upgrade", "every node can return to "+formats.PreviousRelease),
		says(".upgrade h2", formats.Release+": pending"), says(".card", formats.Release), says(".state.good", "Everything is up"))
	p.fits("upgrade")
	p.picture("upgrade")
	must(p.client.HoldUpgrade(ctx, true))
	p.do(says(".upgrade", "The upgrade is held"))
	must(p.client.FinishUpgrade(ctx))
	p.do(until(`document.querySelector(".upgrade").hidden`))
	if said := p.said(); len(said) > 0 {
		t.Errorf("the browser's console says: %q", said)
	}
}

package browser

import (
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestEcosystemMirrors(t *testing.T) {
	p, ctx := open(t, ""), t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"work", "copy"} {
		_, err := p.client.CreateBucket(ctx, name, "")
		must(err)
	}
	must(p.client.SetRemote(ctx, "here", api.NewRemote{Endpoints: []string{p.url}, AccessKey: p.root.AccessKey, SecretKey: p.root.SecretKey}))
	_, err := p.client.SetMirror(ctx, "work", api.MirrorSettings{Remote: "here", RemoteBucket: "copy", EverySeconds: 1})
	must(err)
	p.do(chromedp.Navigate(p.url), write("field-access_key", p.root.AccessKey), write("field-secret_key", p.root.SecretKey+"\r"), says(".buckets", "work"))
	p.do(show("cluster"), says(".mirrors", "sending, target here/copy"), until(`!document.querySelector(".mirrors").textContent.includes("never")`))
	p.fits("mirrors")
	_, err = p.client.PromoteMirror(ctx, "copy")
	must(err)
	p.do(says(".state", "The mirror of work is failing"), says(".mirrors", "promoted"))
	if said := p.said(); len(said) > 0 {
		t.Errorf("the browser's console says: %q", said)
	}
}

package browser

import (
	"errors"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestEcosystemUsage(t *testing.T) {
	p, ctx := open(t, ""), t.Context()
	for i, name := range []string{"work", "photos"} {
		_, created := p.client.CreateBucket(ctx, name, "<b>ana</b>")
		_, limited := p.client.SetQuota(ctx, name, api.Quota{Bytes: 1 << 20})
		_, stored := p.client.Put(ctx, name, "x", strings.NewReader(strings.Repeat("x", (i+1)<<18)), api.PutOptions{})
		if err := errors.Join(created, limited, stored); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(p.client.AddUser(ctx, "ben"), p.client.SetLimits(ctx, api.LimitsChange{User: "ben", Set: api.Limits{Buckets: new(int64(0))}})); err != nil {
		t.Fatal(err)
	}
	p.do(chromedp.Navigate(p.url), write("field-access_key", p.root.AccessKey), write("field-secret_key", p.root.SecretKey+"\r"), says(".buckets", "work"))
	p.do(show("usage"), says(".busiest-users tbody", "root"), says(".busiest-buckets tbody tr", "photos"), says(".busiest-buckets .legend", "work"),
		says(".stored", "50% of 1.00 MiB"), says(".stored", "<b>ana</b>"), until(`document.querySelectorAll('.plot[aria-label*="at most"]').length === 4`))
	p.fits("usage")
	p.picture("usage")
	p.do(chromedp.EmulateViewport(320, 700))
	p.fits("usage on a phone")
	p.do(show("admin"), says("main", "no new buckets"))
	if said := p.said(); len(said) > 0 {
		t.Errorf("the browser's console says: %q", said)
	}
}

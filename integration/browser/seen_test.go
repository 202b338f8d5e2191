package browser

import (
	"context"
	"regexp"
	"slices"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"
)

// asked are the paths that the page asked for since it was loaded, or since asked was forgotten, without the page's own files.
func (p *page) asked() []string {
	p.t.Helper()
	all := look[[]string](p, `performance.getEntriesByType("resource").map((e) => new URL(e.name)).map((u) => u.pathname + u.search)`)
	return slices.DeleteFunc(all, regexp.MustCompile(`^/(dashboard/|login$|favicon)`).MatchString)
}

// onlyWhatIsSeen: of a large bucket one page is fetched until somebody scrolls, and what a view looked at again and again ends with it.
func (p *page) onlyWhatIsSeen() {
	const forget = `(performance.clearResourceTimings(), true)`
	loaded := until(`document.querySelectorAll(".row a").length > 10 && performance.getEntriesByType("resource").filter((e) => e.name.includes("plenty")).length > 2`)
	is := func(what string, want ...string) {
		p.t.Helper()
		if got := p.asked(); !slices.Equal(got, want) {
			p.t.Errorf("%s asked for %q, want %q", what, got, want)
		}
	}
	p.do(chromedp.Navigate(p.url+"/?seen#files/plenty/"), loaded) // the query has it loaded anew
	is("the first sight of a large bucket", "/buckets/plenty", "/buckets/plenty/objects?delimiter=%2F&limit=1000&prefix=", "/permissions?bucket=plenty&key=")
	p.do(show("cluster"), until(`performance.getEntriesByType("resource").filter((e) => e.name.endsWith("/cluster/load")).length > 1`), until(forget), show("files/plenty/"), loaded, until(forget),
		until(`(window.since ??= performance.now()) + 4000 < performance.now()`)) // longer than the cluster's view rests between its looks
	is("a list that lies still")
}

// firstPaint checks what a load with an empty cache costs. TestWeight bounds the bytes.
func (p *page) firstPaint() {
	cache := func(disabled bool) step {
		return chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
			_, err := chromedp.Call(ctx, network.SetCacheDisabled, network.SetCacheDisabledParams{CacheDisabled: disabled})
			return err
		})
	}
	p.do(cache(true))
	defer p.do(cache(false))
	p.do(chromedp.Reload(), until(`performance.getEntriesByName("first-contentful-paint").length`))
	const own = `performance.getEntriesByType("resource").filter((e) => e.name.includes("/dashboard/"))`
	if blocking := look[[]string](p, own+`.filter((e) => e.renderBlockingStatus === "blocking").map((e) => e.name)`); len(blocking) > 2 {
		p.t.Errorf("these files block rendering: %q", blocking)
	}
	if requests := look[int](p, own+`.length`); requests == 0 || requests > 40 {
		p.t.Errorf("the page takes %d requests for its files", requests)
	}
}

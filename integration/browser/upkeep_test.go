package browser

import (
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/skshohagmiah/bucketdb/integration/need"
)

func TestEcosystemDashboardPausesAndRunsJobs(t *testing.T) {
	need.Command(t, "chromium")
	p := &page{t: t}
	p.serve("")
	p.browse()
	if _, err := p.client.CreateBucket(t.Context(), "work", ""); err != nil {
		t.Fatal(err)
	}
	const row = `.upkeep tr:has([aria-label="Actions for vacuum"])`
	p.do(chromedp.Navigate(p.url), write("field-access_key", p.root.AccessKey), write("field-secret_key", p.root.SecretKey+"\r"), says(".buckets", "work"))
	const visible = `[...document.querySelectorAll(".upkeep tbody tr")].filter((r) => r.checkVisibility()).length`
	fold := chromedp.Click(chromedp.CSS(".upkeep summary"))
	p.do(show("cluster"), says(".upkeep", "No job needs attention"), until(visible+" === 0"), fold, until(visible+" > 20"),
		says(row, "idle"), press("Actions for vacuum"), press("Pause…"), press("Pause"), says(row, "paused"), says(".state.warn", "paused: vacuum"),
		fold, until(visible+" === 1"), says(".attention", "vacuum"), says("summary", "other jobs"))
	p.fits("jobs")
	p.picture("jobs")
	p.do(press("Actions for vacuum"), press("Resume"), until(visible+" === 0"), fold, says(row, "idle"), press("Actions for vacuum"), press("Run now"), says(row, "ago"))
	if said := p.said(); len(said) > 0 {
		t.Errorf("the browser's console says: %q", said)
	}
}

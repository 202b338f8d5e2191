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
	p.do(show("cluster"), says(row, "idle"), press("Actions for vacuum"), press("Pause…"), press("Pause"), says(row, "paused"), says(".state.warn", "paused: vacuum"))
	p.fits("jobs")
	p.picture("jobs")
	p.do(press("Actions for vacuum"), press("Resume"), says(row, "idle"), press("Actions for vacuum"), press("Run now"), says(row, "ago"))
	if said := p.said(); len(said) > 0 {
		t.Errorf("the browser's console says: %q", said)
	}
}

package browser

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestEcosystemSnapshots(t *testing.T) {
	p, ctx := open(t, ""), t.Context()
	if _, err := p.client.CreateBucket(ctx, "photos", ""); err != nil {
		t.Fatal(err)
	}
	put := func(key string) {
		if _, err := p.client.Put(ctx, "photos", key, strings.NewReader(key), api.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	put("old")
	p.do(chromedp.Navigate(p.url), write("field-access_key", p.root.AccessKey), write("field-secret_key", p.root.SecretKey+"\r"), says(".buckets", "photos"))
	p.do(show("files/photos/"), press("Snapshots"), press("New snapshot"), write("field-name", "first"), press("Create"), says("table", "first"))
	p.fits("snapshots")
	put("new")
	p.do(press("first"), says(".rows", "old"), until(`document.querySelector(".below").textContent.includes("read-only")`))
	p.do(show("snapshots/photos"), press("Actions for first"), press("Restore…"), choose("newer", "delete"), choose("mode", "dry"),
		press("Restore"), says(".job", "removed new"), press("Close"))
	p.do(press("Actions for first"), press("Restore…"), choose("newer", "delete"), press("Restore"), says(".job", "1 deleted"),
		says(".job", "undo-"), press("Close"), says("table", "restore, expires"))
	list, err := p.client.Snapshots(ctx, "photos", false)
	if err != nil || len(list) != 2 {
		t.Fatal(list, err)
	}
	p.do(press("Actions for "+list[1].Name), press("Delete…"), press("Delete"), until(`!document.querySelector("table").textContent.includes("undo-")`))
	p.do(press("Actions for first"), press("Clone…"), write("field-as", "clone"), press("Clone"), says(".jobs", "1 restored"))
	p.do(press("Actions for first"), press("Delete…"), press("Delete"), says("main", "No snapshots"))
	p.do(press("Schedule…"), write("field-daily", "7"), press("Save"), says("main", "keeps 7 daily"))
	if said := p.said(); len(said) > 0 {
		t.Errorf("the browser's console says: %q", said)
	}
}

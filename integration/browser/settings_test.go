package browser

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// withPhotos opens the Admin page as root, with the bucket "photos".
func withPhotos(t *testing.T) *page {
	p := open(t, "")
	_, err := p.client.CreateBucket(t.Context(), "photos", "")
	p.must(err)
	p.become(p.root)
	p.do(press("Admin"), says(".admin", "Of 1 bucket"))
	return p
}

// setting opens the dialog of one of the settings of "photos".
func setting(item string) step {
	return chromedp.Steps(press("Actions for photos"), press(item), until(`document.querySelector("dialog form")`))
}

// save saves a dialog, and waits until it has closed.
func save() step {
	return chromedp.Steps(press("Save"), until(`!document.querySelector("dialog")`))
}

func (p *page) photos() api.Bucket {
	p.t.Helper()
	b, err := p.client.Bucket(p.t.Context(), "photos")
	p.must(err)
	return b
}

// changed fails the test if a change of a bucket has failed.
func (p *page) changed(_ api.Bucket, err error) {
	p.t.Helper()
	p.must(err)
}

// shows checks the value of a field.
func (p *page) shows(name, want string) {
	p.t.Helper()
	if got := look[string](p, fmt.Sprintf(`document.querySelector("#field-%s").value`, name)); got != want {
		p.t.Errorf("the field %s shows %q, want %q", name, got, want)
	}
}

// texts returns the texts of the visible elements that match a selector, joined by "|".
func (p *page) texts(selector string) string {
	p.t.Helper()
	return look[string](p, fmt.Sprintf(`[...document.querySelectorAll(%q)].filter((e) => e.checkVisibility()).map((e) => e.innerText).join("|")`, selector))
}

func TestEcosystemSettingsDialogsSaveOnlyWhatWasChanged(t *testing.T) {
	p, ctx := withPhotos(t), t.Context()
	p.changed(p.client.SetVersioning(ctx, "photos", true))
	p.do(setting("Versions…"))
	p.shows("keep", "on")
	p.do(save(), setting("Compression…"))
	p.changed(p.client.SetCompression(ctx, "photos", "zstd"))
	p.do(save())
	if b := p.photos(); b.Versioning != "enabled" || b.Compression != "zstd" {
		t.Errorf("untouched dialogs left versioning %q and compression %q", b.Versioning, b.Compression)
	}

	p.changed(p.client.SetQuota(ctx, "photos", api.Quota{Bytes: 1234567890}))
	p.do(setting("Quota…"))
	p.shows("size", "1.15")
	p.changed(p.client.SetQuota(ctx, "photos", api.Quota{Bytes: 1<<53 + 1, SnapshotBytes: 5}))
	p.do(write("field-files", "70"), save())
	if got, want := *p.photos().Quota, (api.Quota{Bytes: 1<<53 + 1, Files: 70, SnapshotBytes: 5}); got != want {
		t.Errorf("the quota is %+v, want %+v", got, want)
	}

	p.do(show("snapshots/photos"), says("main", "There is no schedule"))
	p.must(p.client.SetSnapshotSchedule(ctx, "photos", api.SnapshotSchedule{Daily: 3}))
	p.do(press("Schedule…"), write("field-hourly", "2"))
	p.shows("daily", "3")
	p.must(p.client.SetSnapshotSchedule(ctx, "photos", api.SnapshotSchedule{Daily: 4}))
	p.do(save(), says("main", "2 hourly"))
	if got := p.texts("main"); !strings.Contains(got, "2 hourly, 4 daily") {
		t.Errorf("the schedule is shown as %q", got)
	}

	p.given(map[string]string{"a.txt": "1"})
	p.do(show("files/photos/"), press("Actions for a.txt"), press("Type, metadata, tags…"), write("field-type", "text/csv"))
	_, err := p.client.Put(ctx, "photos", "a.txt", strings.NewReader("2"), api.PutOptions{Meta: map[string]string{"author": "ana"}})
	p.must(err)
	p.do(save())
	if o, err := p.client.Head(ctx, "photos", "a.txt", api.Conditions{}); err != nil || o.ContentType != "text/csv" || o.Meta["author"] != "ana" {
		t.Errorf("after a change of the type: %+v, %v", o, err)
	}
	p.quiet()
}

func TestEcosystemDialogErrorsUseTheWordsOfTheForm(t *testing.T) {
	p, ctx := withPhotos(t), t.Context()
	refused := func(want string) {
		t.Helper()
		p.do(press("Save"), until(`document.querySelector("dialog .problem:not([hidden])")`))
		if got := p.texts("dialog .problem"); !strings.Contains(got, want) || strings.Contains(got, "openapi") {
			t.Errorf("the error is %q, want %q and no hint for programs", got, want)
		}
	}
	p.changed(p.client.SetLifecycle(ctx, "photos", []api.LifecycleRule{{Prefix: "a/", Days: 1, Above: new(int64(1<<53 + 1))}, {Prefix: "b/", Days: 2}}))
	p.do(setting("Lifecycle…"), press("Remove rule 2"), press("Add a rule"))
	refused("ule 3: At least one action")
	p.do(press("Remove rule 3"), save())
	if rules := p.photos().Lifecycle; len(rules) != 1 || *rules[0].Above != 1<<53+1 {
		t.Errorf("%d rules, of which the first is above %d", len(rules), *rules[0].Above)
	}
	p.do(press("Edit the limits of everyone (the default)"), write("field-quota_bytes", "0"))
	refused("“Quota of a new bucket” is 0")

	for kind := object.Kind(0); object.ParseKind(kind.String()) == kind; kind++ {
		p.do(until(fmt.Sprintf(`(import("/dashboard/api.js").then((m) => { window.shown = [%d, new m.Problem(400, { hint: %q }).hint]; }), window.shown?.[0] === %[1]d)`, kind, api.Hint(kind))))
		if hint := look[string](p, "window.shown[1]"); regexp.MustCompile(`(GET|POST) [/?]| --|token`).MatchString(hint) {
			t.Errorf("%s is shown with a hint for programs: %q", kind, hint)
		}
	}
}

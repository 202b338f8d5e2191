package browser

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestEcosystemSettingsOfferNoChoiceThatMustFail(t *testing.T) {
	p, ctx := withPhotos(t), t.Context()
	onlyCopies := func() {
		t.Helper()
		p.do(until(`document.querySelector("#field-storage")`))
		if got := look[string](p, `document.querySelector("#field-storage").textContent`); strings.Contains(got, "shards") || !strings.Contains(got, "Two copies") {
			t.Errorf("one node offers %q", got)
		}
		p.do(press("Cancel"), until(`!document.querySelector("dialog")`))
	}
	p.do(setting("Change storage…"))
	onlyCopies()
	p.do(press("New bucket"))
	onlyCopies()

	p.changed(p.client.SetVersioning(ctx, "photos", true))
	p.do(setting("Versions…"), choose("keep", "off"))
	p.changed(p.client.SetObjectLock(ctx, "photos", api.ObjectLock{}))
	p.do(press("Save"), says("dialog .problem", "Object Lock"))
	if got := p.texts("dialog .problem"); strings.Contains(got, "try again") {
		t.Errorf("a permanent refusal says %q", got)
	}
	p.do(press("Cancel"), setting("Versions…"))
	if got := p.texts("dialog button, dialog select"); got != "Close" {
		t.Errorf("with object lock the dialog offers %q", got)
	}
}

func TestEcosystemFolderOffersFollowAPolicyOnAPrefix(t *testing.T) {
	p, ctx := withPhotos(t), t.Context()
	p.given(map[string]string{"a.txt": "1", "home/other/b.txt": "2", "home/pre/mine.txt": "3"})
	pre := p.user("pre", "photos", "write")
	deny := func(resource string) {
		p.must(p.client.SetPolicy(ctx, "photos", []byte(`{"Statement":{"Effect":"Deny","Principal":{"AWS":"arn:aws:iam:::user/pre"},"Action":"s3:*",`+resource+`}}`)))
		p.become(pre)
	}
	offered := func(folder, want string) {
		t.Helper()
		p.do(show("files"), says("h1", "Files"), show("files/photos/"+folder), says(".below", "upload"))
		got := strings.NewReplacer("Deleted files|", "", "Snapshots|", "").Replace(p.texts(".place button, .tools button"))
		if got != want {
			t.Errorf("%q offers %q, want %q", folder, got, want)
		}
	}
	const everything = "Download as zip|Upload files|Upload a folder|New folder"
	deny(`"NotResource":["arn:aws:s3:::photos","arn:aws:s3:::photos/home/pre/*"]`)
	offered("", "Upload a folder")
	p.do(press("Actions for home"), until(`document.querySelector("dialog.menu")`))
	if got := p.texts("dialog.menu button"); strings.Contains(got, "zip") {
		t.Errorf("the menu of home offers %q", got)
	}
	p.do(until(`(document.querySelector("dialog.menu")?.close(), true)`))
	offered("home/", "Upload a folder|New folder")
	offered("home/pre/", everything)
	deny(`"Resource":"arn:aws:s3:::photos/*.exe"`) // which matches no object, so a zip works
	offered("", everything)
	p.quiet()
}

func TestEcosystemBucketIsPrivateOnlyIfNoObjectCanBePublic(t *testing.T) {
	p := withPhotos(t)
	const label = `td[data-head="Access"]`
	if got, summary := p.texts(label), p.texts(".all-buckets > p"); got != "objects can be public" || !strings.Contains(summary, "own ACL") {
		t.Errorf("a bucket with object ACLs is labelled %q, under %q", got, summary)
	}
	p.must(p.client.SetLimits(t.Context(), api.LimitsChange{User: api.AllUsers, Set: api.Limits{Public: new(false)}}))
	p.become(p.root)
	p.do(press("Admin"), says(label, "private"))
	if summary := p.texts(".all-buckets > p"); strings.Contains(summary, "own ACL") {
		t.Errorf("with nothing public the summary is %q", summary)
	}
}

package browser

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (p *page) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// user adds a user with a key, and with roles, each a bucket and a role.
func (p *page) user(name string, roles ...string) api.Credentials {
	p.t.Helper()
	p.must(p.client.AddUser(p.t.Context(), name))
	key, err := p.client.AddKey(p.t.Context(), name, "")
	p.must(err)
	for i := 0; i < len(roles); i += 2 {
		p.must(p.client.Grant(p.t.Context(), name, api.Grant{Bucket: api.Name(roles[i]), Role: roles[i+1]}))
	}
	return key
}

// temporary returns temporary credentials of a key's user, under a session policy or "".
func (p *page) temporary(of api.Credentials, policy string) api.Credentials {
	p.t.Helper()
	authority := auth.New(p.node)
	k, err := authority.Key(p.t.Context(), of.AccessKey)
	p.must(err)
	k, err = authority.AssumeRole(p.t.Context(), k, auth.Wish{Name: "test", Policy: policy})
	p.must(err)
	return api.Credentials{AccessKey: k.ID, SecretKey: k.Secret}
}

// become replaces the login, and loads the page again.
func (p *page) become(key api.Credentials) {
	p.t.Helper()
	// Any user who is logged in may see the account, so no request of that page is refused meanwhile.
	p.do(chromedp.Navigate(p.url+"/?login#account"), until(fmt.Sprintf(`(window.login ??= fetch("/login", { method: "POST", headers: { "Bucketdb-Csrf": "1" },
		body: JSON.stringify({ access_key: %q, secret_key: %q }) }).then((r) => { window.done = r.ok; }), window.done)`, key.AccessKey, key.SecretKey)),
		chromedp.Navigate(p.url), says("h1", "Files"))
}

// offers waits until the visible buttons in some elements are exactly these.
func offers(selector string, names ...string) step {
	return until(fmt.Sprintf(`[...document.querySelectorAll(%q)].flatMap((e) => [...e.querySelectorAll("button")]).filter((b) => b.checkVisibility())
		.map((b) => b.innerText).join("|") === %q`, selector, strings.Join(names, "|")))
}

// menuHas opens a menu, waits for exactly these items, and closes it.
func menuHas(button string, items ...string) step {
	return chromedp.Steps(press(button), offers("dialog.menu", items...), until(`(document.querySelector("dialog.menu")?.close(), !document.querySelector("dialog"))`))
}

// quiet fails if the console has an error, as it has for each refused request.
func (p *page) quiet() {
	p.t.Helper()
	p.syncConsole()
	if said := p.said(); len(said) > 0 {
		p.t.Errorf("the browser's console says: %q", said)
	}
}

func TestEcosystemDashboardOffersOnlyWhatIsPermitted(t *testing.T) {
	p, ctx := open(t, ""), t.Context()
	for _, name := range []string{"photos", "copy", "scratch"} {
		_, err := p.client.CreateBucket(ctx, name, "")
		p.must(err)
	}
	p.given(map[string]string{"a.txt": "1", "in/b.txt": "2"})
	p.must(p.client.SetRemote(ctx, "here", api.NewRemote{Endpoints: []string{p.url}, AccessKey: p.root.AccessKey, SecretKey: p.root.SecretKey}))
	_, err := p.client.SetMirror(ctx, "photos", api.MirrorSettings{Remote: "here", RemoteBucket: "copy", EverySeconds: 3600})
	p.must(err)
	_, err = p.client.CreateSnapshot(ctx, "photos", "first")
	p.must(err)
	p.must(p.client.SetLimits(ctx, api.LimitsChange{User: api.AllUsers, Set: api.Limits{Buckets: new(int64(0))}}))

	const file, details, bars = "Actions for a.txt", "Type, metadata, tags…", ".place, .tools"
	folder := func(more ...string) step {
		return offers(bars, append([]string{"Download as zip", "Deleted files", "Snapshots"}, more...)...)
	}
	for name, role := range map[string][]string{"reader": {"photos", "read"}, "mirror": {"photos", "mirror"}, "auditor": {"*", "read"}} {
		p.become(p.user(name, role...))
		p.do(says(".buckets", "read-only"), offers("main"), show("files/photos/"), folder(), says(".below", "may not upload"), rows("a.txt", "in"))
		p.picture("as-" + name)
		p.do(menuHas(file, "Download", "Share…", details), menuHas("Actions for in", "Download as zip"),
			press(file), press(details), offers("dialog", "Close"), press("Close"), tick("Select all"), offers(".tools", "Clear the selection"),
			press("Snapshots"), says("table", "first"), offers("main"))
	}

	p.become(p.user("writer", "photos", "write", "scratch", "read", "copy", "write"))
	p.do(show("files/photos/"), folder("Upload files", "Upload a folder", "New folder"),
		menuHas(file, "Download", "Share…", "Rename…", "Move…", "Copy…", details, "Delete…"),
		show("files/copy/"), says(".below", "read-only side of a mirror"), folder())

	p.become(p.user("owner", "photos", "owner"))
	p.do(show("files/photos/"), folder("Settings", "Upload files", "Upload a folder", "New folder"),
		menuHas("Settings", "Versions…", "Lifecycle…", "Policy…", "Change storage…", "Compression…", "Delete the bucket…"),
		press("Snapshots"), offers("main .bar", "Schedule…", "New snapshot"), menuHas("Actions for first", "Restore…", "Delete…"))

	admin := p.user("admin", "*", "owner")
	p.become(p.temporary(admin, `{"Statement":[{"Effect":"Allow","Action":["s3:ListBucket","s3:GetObject"],"Resource":["arn:aws:s3:::photos","arn:aws:s3:::photos/*"]},
		{"Effect":"Allow","Action":"s3:PutObject","Resource":"arn:aws:s3:::photos/in/*"}]}`))
	p.do(show("files/photos/in/"), offers(bars, "Download as zip", "Upload files", "Upload a folder", "New folder"),
		menuHas("Actions for b.txt", "Download", "Share…", "Copy…", details), show("files/photos/out/"), says(".below", "may not upload"), offers(bars, "Download as zip"))
	p.become(p.temporary(admin, `{"Statement":{"Effect":"Allow","Action":"s3:ListBucket","Resource":"arn:aws:s3:::photos"}}`))
	p.do(show("files/photos/"), says(".rows", "a.txt"), rows("in"), offers(bars, "Snapshots")) // only the folder is a link
	p.become(p.temporary(admin, ""))
	p.do(press("Account"), says(".account", "Temporary credentials cannot"), offers("main"),
		press("Admin"), press("Actions for reader"), says("dialog.menu", "Grant access…"), until(`!document.querySelector("dialog.menu").innerText.includes("New access key")`))

	p.must(p.client.SetPolicy(ctx, "scratch", []byte(`{"Statement":{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::scratch/*"}}`)))
	p.become(admin)
	row := func(bucket string) string { return `tr:has([aria-label="Actions for ` + bucket + `"])` }
	p.do(show("cluster"), says(".nodes", "up"), offers(".nodes"),
		press("Admin"), says(".admin", "Of 3 buckets, 1 is public, and 1 has no mirror."), says(row("scratch"), "public"), says(row("scratch"), "no mirror"),
		says(row("photos"), "objects can be public"), says(row("photos"), "to here"), says(row("copy"), "target"))
	for _, width := range []int64{768, 1280} {
		p.do(chromedp.EmulateViewport(width, 700))
		p.fits(fmt.Sprintf("the buckets of an administrator at %d pixels", width))
		p.picture(fmt.Sprintf("admin-buckets-%d", width))
	}
	p.do(show("files/copy/"), rows("a.txt", "in"), folder("Settings"), menuHas(file, "Download", "Share…", "Copy…", details),
		press(file), press("Copy…"), until(`[...document.querySelectorAll("#field-bucket option")].map((o) => o.value).join() === "photos,scratch"`))
	p.quiet()
}

func TestEcosystemOwnerConfiguresAndDeletesItsBucket(t *testing.T) {
	p, ctx := open(t, ""), t.Context()
	closed := until(`!document.querySelector("dialog")`)
	p.become(p.user("ana"))
	p.do(press("New bucket"), write("field-name", "photos"), press("Create"), says(".empty", "Nothing here yet"))
	p.given(map[string]string{"a.txt": "1"})
	p.do(press("Settings"), says("dialog.menu", "Lifecycle…"))
	p.picture("owner-settings")
	p.do(press("Delete the bucket…"), says("dialog", "It has files"), offers("dialog", "Close"), press("Close"), closed)
	p.must(p.client.Delete(ctx, "photos", "a.txt", api.Conditions{}))
	p.do(press("Settings"), press("Versions…"), choose("keep", "on"), press("Save"), closed,
		press("Settings"), press("Lifecycle…"), press("Add a rule"), write("field-version_days-1", "7"), press("Save"), closed)
	if b, err := p.client.Bucket(ctx, "photos"); err != nil || b.Versioning != "enabled" || len(b.Lifecycle) != 1 {
		t.Errorf("%+v, %v", b, err)
	}
	p.do(press("Settings"), press("Delete the bucket…"), press("Delete"), says("main", "No buckets yet"))
	if _, err := p.client.Bucket(ctx, "photos"); !object.IsKind(err, object.KindBucketNotFound) {
		t.Errorf("the bucket was not deleted: %v", err)
	}
	p.quiet()
}

func TestEcosystemAdministratorEditsLimitsAndUserRotatesItsKey(t *testing.T) {
	p, ctx := open(t, ""), t.Context()
	closed, ana := until(`!document.querySelector("dialog")`), p.user("ana")
	p.become(ana)
	p.do(press("Account"), says(".account", "may not rotate its own keys"), says(".account", ana.AccessKey), offers("main"))

	p.must(p.client.SetLimits(ctx, api.LimitsChange{User: "ana", Set: api.Limits{QuotaBytes: new(int64(1<<30 + 1)), RequestsPerSecond: new(int64(900))}}))
	p.become(p.root)
	p.do(press("Admin"), press("Edit the limits of everyone (the default)"), write("field-buckets", "2"), write("field-quota_bytes", "lots"), press("Save"),
		says("dialog .problem", "a size such as"), write("field-quota_bytes", "1.5G"), choose("public", "no"))
	p.picture("limits")
	p.do(press("Save"), closed, says(".admin", "2 buckets; 1.50 GiB in a new bucket; nothing public"),
		press("Actions for ana"), press("Limits…"), write("field-buckets", "unlimited"), chromedp.Clear(chromedp.CSS("#field-requests_per_second")),
		choose("rotate_keys", "yes"), press("Save"), closed, says(".admin", "may rotate keys"))
	p.picture("admin-limits")
	list, err := p.client.Limits(ctx)
	p.must(err)
	if l := list.Stored[1].Limits; *l.Buckets != api.Unlimited || *l.QuotaBytes != 1<<30+1 || l.RequestsPerSecond != nil || l.Public != nil {
		t.Errorf("ana's limits are %+v", l)
	}

	p.become(ana)
	begin := func() api.Credentials {
		p.do(press("Account"), press("Rotate "+ana.AccessKey), chromedp.WaitVisible(chromedp.CSS(".secret")), chromedp.Click(chromedp.CSS(".check input")))
		shown, err := api.ParseCredentials(look[string](p, `document.querySelector(".secret").innerText`))
		p.must(err)
		return shown
	}
	finish := func(shown api.Credentials) {
		p.do(write("field-secret", ana.SecretKey), press("Replace the key"), closed, says(".account td", shown.AccessKey), says(".account td", "this login"))
		users, err := p.node.UsersNow(ctx)
		p.must(err)
		if keys := users.ByName["ana"].Keys; len(keys) != 1 || keys[0].ID != shown.AccessKey || keys[0].Secret != shown.SecretKey {
			t.Fatalf("ana has %d keys, and not just the one that was shown", len(keys))
		}
		ana = shown
	}
	shown := begin()
	p.do(write("field-secret", "a wrong secret"), press("Replace the key"), says("dialog .problem", "current secret"))
	p.forgive(0, "status of 403")
	p.picture("rotate")
	finish(shown)
	p.picture("account")
	p.do(chromedp.EmulateViewport(320, 700))
	p.fits("the account on a phone")
	p.picture("account-phone")
	p.do(chromedp.EmulateViewport(1280, 800))

	t.Log("the response is lost")
	shown = begin()
	p.do(until(`((real) => window.fetch = async (url, init) => {
		const response = await real(url, init);
		if (url.endsWith("/rotation")) throw new TypeError("lost");
		return response;
	})(fetch)`))
	finish(shown)
	p.quiet()
}

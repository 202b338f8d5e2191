package server

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestVersionsOverREST keeps, lists, reads, restores and deletes versions.
func TestVersionsOverREST(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		ctx := t.Context()
		f.want(201, "POST", "/buckets", `{"name":"box"}`)
		if a := f.want(400, "PATCH", "/buckets/box", `{"versioning":true,"quota":{"bytes":5}}`); !strings.Contains(a.body, "only one setting") {
			t.Error(a.body)
		}
		if b, err := f.client.SetVersioning(ctx, "box", true); err != nil || b.Versioning != "enabled" {
			t.Fatalf("%+v, %v", b, err)
		}
		f.want(201, "PUT", "/objects/box/dir/k", "1")
		f.want(201, "PUT", "/objects/box/dir/k", "2")
		f.want(204, "DELETE", "/objects/box/dir/k", "")
		f.want(404, "GET", "/objects/box/dir/k", "")
		var all []api.Version
		for o := (api.ListOptions{Prefix: "dir/", Limit: 1}); ; {
			page, err := f.client.Versions(ctx, "box", o)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, page.Versions...)
			if o.Cursor = page.Cursor; o.Cursor == "" {
				break
			}
		}
		if len(all) != 3 || !all[0].Marker || !all[0].Latest || all[1].Latest || all[2].Object.Size != 1 || all[2].Object.Key != "dir/k" {
			t.Fatalf("%+v", all)
		}
		if a := f.want(200, "GET", "/objects/box/dir/k?version="+all[2].ID, ""); a.body != "1" {
			t.Error(a.body)
		}
		f.want(404, "GET", "/objects/box/dir/k?version="+all[0].ID, "")
		f.want(404, "GET", "/objects/box/dir/k?version=none", "")
		before, err := f.client.VersionBefore(ctx, "box", "dir/k")
		if err != nil || before.ID != all[1].ID {
			t.Errorf("%+v, %v", before, err)
		}
		if _, err := f.client.Restore(ctx, "box", "dir/k", all[2].ID); err != nil {
			t.Error(err)
		}
		if a := f.want(200, "GET", "/objects/box/dir/k", ""); a.body != "1" {
			t.Error(a.body)
		}
		if err := f.client.DeleteVersion(ctx, "box", "dir/k", all[1].ID); err != nil {
			t.Error(err)
		}
		f.want(404, "GET", "/objects/box/dir/k?version="+all[1].ID, "")
		if _, err := f.client.VersionBefore(ctx, "box", "never"); !object.IsKind(err, object.KindNotFound) {
			t.Error(err)
		}
		f.want(200, "PATCH", "/objects/box/dir/k?append", "+")
		f.want(200, "PATCH", "/objects/box/dir/k?attributes", `{"content_type":"text/plain"}`)
		f.want(200, "PATCH", "/objects/box/dir/k?attributes", `{"mode":384}`)
		if page, err := f.client.Versions(ctx, "box", api.ListOptions{Prefix: "dir/"}); err != nil || len(page.Versions) < 3 || page.Versions[2].Object.Size != 1 || page.Versions[1].Object.ContentType != "" ||
			page.Versions[0].Object.ContentType != "text/plain" || page.Versions[0].Object.Size != 2 {
			t.Errorf("%+v, %v", page, err)
		}
		dir, err := f.client.Resolve(ctx, "box", "dir")
		if err != nil {
			t.Fatal(err)
		}
		files, _, err := f.client.EarlierFiles(ctx, dir.ID, "", 10)
		if err != nil || len(files) != 1 || files[0].Name != "k" {
			t.Errorf("%+v, %v", files, err)
		}
		earlier, more, err := f.client.EarlierVersions(ctx, dir.ID, "k", "", 1)
		if err != nil || len(earlier) != 1 || more == "" || earlier[0].Attr.Size != 2 {
			t.Fatalf("%+v, %q, %v", earlier, more, err)
		}
		if n, err := f.client.EarlierVersion(ctx, dir.ID, "k", earlier[0].Name); err != nil || n.ID != earlier[0].Inode {
			t.Errorf("%+v, %v", n, err)
		}
		if n, err := f.client.EarlierVersion(ctx, dir.ID, "k", "none"); !object.IsKind(err, object.KindNotFound) {
			t.Errorf("%+v, %v", n, err)
		}
		f.want(400, "GET", "/fs/dirs/"+dir.ID.String()+"/versions?name=a%2Fb", "")
		f.want(404, "GET", "/fs/dirs/"+object.RootInode.String()+"/versions", "")
		if b, err := f.client.SetVersioning(ctx, "box", false); err != nil || b.Versioning != "suspended" {
			t.Errorf("%+v, %v", b, err)
		}
	})
}

// TestEncryptionWithoutKeys: a node without keys says what it takes, and leaves the bucket as it was. (With them: integration, TestEncryption.)
func TestEncryptionWithoutKeys(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		f.want(201, "POST", "/buckets", `{"name":"box"}`)
		if a := f.want(501, "PATCH", "/buckets/box", `{"encryption":true}`); !strings.Contains(a.body, "--encryption-key-file") {
			t.Error(a.body)
		}
		if b, err := f.client.SetEncryption(t.Context(), "box", false); err != nil || b.Encryption {
			t.Errorf("%+v, %v", b, err)
		}
	})
}

package server

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestBulkDeletionAuthorizesAndAuditsEachItem(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var audit logBuffer
		f, ctx := newFixture(t, Options{RequireAuth: true, Audit: slog.NewJSONHandler(&audit, nil)}), t.Context()
		_, err := f.client.CreateBucket(ctx, "box", "admin")
		check(t, err)
		_, err = f.client.SetVersioning(ctx, "box", true)
		check(t, err)
		writer := clientAt(t, f.addr, api.ClientOptions{Authorize: f.user("ana").Authorize()})
		reader := clientAt(t, f.addr, api.ClientOptions{Authorize: f.user("ben").Authorize()})
		f.grant("ana", "box", "write")
		f.grant("ben", "box", "read")
		var items []api.Listed
		for _, key := range []string{"free", "stays", "version-stays"} {
			o, err := f.client.Put(ctx, "box", key, strings.NewReader(key), api.PutOptions{})
			check(t, err)
			items = append(items, api.Listed{Key: o.Key, Inode: o.Inode})
		}
		f.want(204, "PUT", "/buckets/box/policy", `{"Statement":[
			{"Effect":"Deny","Principal":"*","Action":"s3:DeleteObject","Resource":"arn:aws:s3:::box/stays"},
			{"Effect":"Deny","Principal":"*","Action":"s3:DeleteObjectVersion","Resource":"arn:aws:s3:::box/version-stays"}]}`, as(f.root))
		wantLeft := func(items []api.Listed, want ...api.Name) {
			t.Helper()
			left, err := writer.DeleteListed(ctx, "box", items)
			check(t, err)
			if !slices.EqualFunc(left, want, func(item api.Listed, key api.Name) bool { return item.Key == key }) {
				t.Errorf("it has left %v, want %q", left, want)
			}
		}

		if _, err := reader.DeleteListed(ctx, "box", items); !object.IsKind(err, object.KindPermission) {
			t.Errorf("a reader's request returns %v", err)
		}
		if _, err := writer.DeleteListed(ctx, "box", slices.Repeat(items, api.MaxListed)); !object.IsKind(err, object.KindInvalid) {
			t.Errorf("too many items return %v", err)
		}
		wantLeft([]api.Listed{{Key: "", Inode: items[0].Inode}, {Key: "a//b"}, {Key: "free", Inode: items[1].Inode}}, "", "a//b", "free")
		wantLeft(items, "stays")

		page, err := f.client.Versions(ctx, "box", api.ListOptions{})
		check(t, err)
		items = nil
		for _, v := range slices.Backward(page.Versions) {
			items = append(items, api.Listed{Key: v.Object.Key, Inode: v.Object.Inode, Version: v.ID})
		}
		wantLeft(items, "version-stays", "version-stays", "stays")
		for _, want := range []string{`"deleted":["free","version-stays"]`, `"deleted":["free?version=` + items[3].Version} {
			if !strings.Contains(audit.String(), want) {
				t.Errorf("the audit log lacks %s: %s", want, audit.String())
			}
		}
	})
}

package server

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const assetSnapshots = "/buckets/assets/snapshots"

// has fails unless a response contains each piece, and none of those that begin with "!".
func (f *fixture) has(a answered, pieces ...string) {
	f.t.Helper()
	for _, p := range pieces {
		if text, absent := strings.CutPrefix(p, "!"); strings.Contains(a.body, text) == absent {
			f.t.Errorf("want %s in %s", p, a.body)
		}
	}
}

// resolved returns the inode at a path in the bucket assets.
func (f *fixture) resolved(path string) object.InodeID {
	f.t.Helper()
	n, err := f.node.Resolve(f.t.Context(), "assets", path)
	if err != nil {
		f.t.Fatal(err)
	}
	return n.ID
}

func TestSnapshotFiles(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f, ctx := newFixture(t, Options{}), t.Context()
		f.want(201, "PUT", "/objects/assets/.snapshots/x", "ordinary")
		f.want(204, "DELETE", "/objects/assets/.snapshots/x", "")
		large := strings.Repeat("0123456789", testChunk/8)
		for key, body := range map[string]string{"a": "old", "d/b": large, "d/c": "c"} {
			f.want(201, "PUT", "/objects/assets/"+key, body)
		}
		f.want(201, "POST", assetSnapshots, `{"name":"s"}`)
		f.want(201, "PUT", "/objects/assets/a", "new")
		f.want(204, "DELETE", "/objects/assets/d/b", "")
		f.want(201, "POST", assetSnapshots, `{"name":"s-2"}`)
		f.has(f.want(200, "GET", assetSnapshots+"?usage", ""), `"s-2"`, `"bytes"`)
		f.has(f.want(200, "GET", assetSnapshots+"/s/diff?to=s-2", ""), `"a","kind":"modified"`, `"d/b","kind":"removed"`, "!d/c")

		// The reader.
		r, err := f.client.OpenSnapshot(ctx, "assets", "s")
		if err != nil {
			t.Fatal(err)
		}
		if n, err := r.Lookup(ctx, "", "d"); err != nil || !n.IsDir() {
			t.Errorf("Lookup: %+v, %v", n, err)
		}
		if _, err := r.Lookup(ctx, "d/", "none"); !object.IsKind(err, object.KindNotFound) {
			t.Errorf("Lookup of a missing name: %v", err)
		}
		if _, content, err := r.GetWithContent(ctx, "a", 100); err != nil || string(content) != "old" {
			t.Errorf("GetWithContent: %q, %v", content, err)
		}
		if list, next, err := r.ReadDir(ctx, "d/", "", 1); err != nil || len(list) != 1 || list[0].Attr.Size != int64(len(large)) || next == "" {
			t.Errorf("ReadDir: %+v, %q, %v", list, next, err)
		}
		buf := make([]byte, 10)
		if n, err := r.ReadAt(ctx, "d/b", buf, int64(len(large))-3); err != nil || string(buf[:n]) != "789" {
			t.Errorf("ReadAt: %q, %v", buf[:n], err)
		}
		if at, err := r.Seek(ctx, "d/b", 0, 1, true); err != nil || at != int64(len(large)) {
			t.Errorf("Seek: %d, %v", at, err)
		}
		body, err := r.Open(ctx, "d/b", 1, -1)
		if err != nil {
			t.Fatal(err)
		}
		defer body.Close()
		if got, err := io.ReadAll(body); err != nil || string(got) != large[1:] {
			t.Errorf("Open: %d bytes, %v", len(got), err)
		}

		// The prefix, in pages of every size.
		for _, c := range []struct{ prefix, delimiter, want string }{
			{"", "/", "a d/"},
			{".snapshots/", "/", "s-2/ s/"},
			{".snapshots/", "", "s-2/a s-2/d/c s/a s/d/b s/d/c"},
			{".snapshots/", "-", "s- s/a s/d/b s/d/c"},
			{".snapshots/s-", "d", "s-2/a s-2/d"},
			{".snapshots/s/", "/", "s/a s/d/"},
		} {
			for _, limit := range []int{1, 2, 100} {
				var got []string
				for o := (api.ListOptions{Prefix: c.prefix, Delimiter: c.delimiter, Limit: limit}); ; {
					page, err := f.client.List(ctx, "assets", o)
					if err != nil || len(page.Objects)+len(page.Prefixes) > limit || len(got) > 10 {
						t.Fatalf("%+v: %+v, %v", o, page, err)
					}
					for _, obj := range page.Objects {
						page.Prefixes = append(page.Prefixes, obj.Key)
					}
					for _, key := range slices.Sorted(slices.Values(page.Prefixes)) {
						got = append(got, strings.TrimPrefix(string(key), ".snapshots/"))
					}
					if o.Cursor = page.Cursor; o.Cursor == "" {
						break
					}
				}
				if strings.Join(got, " ") != c.want {
					t.Errorf("%+v in pages of %d: %q", c, limit, got)
				}
			}
		}
		f.has(f.want(410, "GET", "/buckets/assets/objects?prefix=.snapshots/none/", ""), "no snapshot named none")
		const old = "/objects/assets/.snapshots/s/a"
		f.has(f.want(200, "GET", old, ""), "old")
		f.want(200, "HEAD", old, "")
		f.want(200, "POST", old+"?share=60", "")
		f.has(f.want(200, "GET", "/buckets/assets/zip?prefix=.snapshots/s/", ""), "s/d/b", "old")
		f.want(201, "POST", old+"?copy", `{"key":"back"}`)
		f.has(f.want(200, "GET", "/objects/assets/back", ""), "old")
		for _, c := range [][3]string{{"PUT", old, "x"}, {"DELETE", old}, {"PATCH", old + "?append", "x"}, {"POST", old + "?uploads"},
			{"PUT", "/objects/assets/.snapshots", "x"}, {"PUT", "/objects/assets/.snapshots/"}, {"POST", old + "?rename", `{"key":"b"}`},
			{"POST", "/objects/assets/a?copy", `{"key":".snapshots/b"}`}, {"POST", "/objects/assets/d/?rename", `{"key":".snapshots/"}`}} {
			f.has(f.want(403, c[0], c[1], c[2]), "read-only")
		}
		root, file := f.resolved("").String(), f.resolved("a").String()
		for _, c := range [][3]string{{"POST", "/entry?name=.snapshots", `{"type":"directory","mode":493}`}, {"PUT", "/entry?name=.snapshots", "x"},
			{"POST", "/link?name=.snapshots", `{"inode":"` + file + `"}`},
			{"POST", "/rename", `{"name":"d","new_dir":"` + root + `","new_name":".snapshots"}`}} {
			f.has(f.want(403, c[0], "/fs/dirs/"+root+c[1], c[2]), "read-only")
		}

		// A name that is used again is another snapshot.
		f.want(204, "DELETE", assetSnapshots+"/s", "")
		f.want(404, "GET", old, "")
		f.want(201, "POST", assetSnapshots, `{"name":"s"}`)
		if _, err := r.GetAttr(ctx, "a"); !object.IsKind(err, object.KindStale) {
			t.Errorf("reading a deleted snapshot: %v", err)
		}

		// A real entry wins.
		if _, err := f.node.Put(ctx, "assets", ".snapshots/s/a", strings.NewReader("real"), replication.PutOptions{Size: 4}); err != nil {
			t.Fatal(err)
		}
		f.has(f.want(200, "GET", old, ""), "real")
		f.has(f.want(200, "GET", "/buckets/assets/objects?prefix=.snapshots/", ""), "!s-2")
		f.want(204, "DELETE", old, "")
		f.has(f.want(200, "GET", old, ""), "new")
	})
}

func TestSnapshotRights(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f, ctx := newFixture(t, Options{RequireAuth: true}), t.Context()
		root, writer, owner := as(f.root), as(f.user("writer")), as(f.user("owner"))
		f.grant("writer", "assets", "write")
		f.grant("owner", "assets", "owner")
		for _, key := range []string{"pub/a", "leak", "hidden", "tagged", "fixed/a", "plain"} {
			f.want(201, "PUT", "/objects/assets/"+key, "old", root, api.HeaderMeta+"Of: meta-"+key)
		}
		f.want(204, "PUT", "/objects/assets/tagged?xattr="+object.XattrTags, "secret=yes", root)
		f.want(204, "PUT", "/objects/assets/plain?xattr="+policy.ListAttribute, "acl", root)
		f.want(201, "POST", assetSnapshots, `{"name":"s"}`, owner)
		for _, key := range []string{"hidden", "tagged", "fixed/a", "fixed/new", "new"} {
			f.want(201, "PUT", "/objects/assets/"+key, "new", root)
		}
		for _, c := range [][3]string{{"POST", "", "{}"}, {"PATCH", "", `{"schedule":{}}`}, {"DELETE", "/s"}, {"POST", "/s/restore", "{}"}} {
			f.want(403, c[0], assetSnapshots+c[1], c[2], writer)
		}
		f.has(f.want(200, "GET", assetSnapshots+"/s/inode?key=plain", "", writer), "meta-plain", "!trusted")
		f.has(f.want(200, "GET", assetSnapshots+"/s/inode?key=plain", "", root), "trusted")

		named, other := as(f.user("named")), as(f.user("other"))
		f.rule(`
		{'Effect':'Allow','Principal':{'AWS':'named'},'Action':'s3:GetObject','Resource':'arn:aws:s3:::assets/pub/*'},
		{'Effect':'Allow','Principal':{'AWS':'named'},'Action':'s3:ListBucket','Resource':'arn:aws:s3:::assets','Condition':{'StringLike':{'s3:prefix':'pub/*'}}},
		{'Effect':'Allow','Principal':'*','Action':'s3:GetObject','Resource':'arn:aws:s3:::assets/pub/*'},
		{'Effect':'Allow','Principal':'*','Action':'s3:ListBucket','Resource':'arn:aws:s3:::assets','Condition':{'StringLike':{'s3:prefix':'pub/*'}}},
		{'Effect':'Deny','Principal':'*','Action':'s3:GetObject','Resource':['arn:aws:s3:::assets/hidden','arn:aws:s3:::assets/.snapshots/*/leak']},
		{'Effect':'Deny','Principal':'*','Action':'s3:GetObject','Resource':'arn:aws:s3:::assets/*','Condition':{'StringEquals':{'s3:ExistingObjectTag/secret':'yes'}}},
		{'Effect':'Deny','Principal':'*','Action':'s3:ListBucket','Resource':'arn:aws:s3:::assets','Condition':{'StringLike':{'s3:prefix':'.snapshots/*/pub/old/*'}}},
		{'Effect':'Deny','Principal':'*','Action':['s3:PutObject','s3:DeleteObject'],'Resource':'arn:aws:s3:::assets/fixed/*'}`)
		for _, read := range []string{"/objects/assets/.snapshots/s/", assetSnapshots + "/s/content?key="} {
			f.want(200, "GET", read+"pub/a", "", named)
			f.want(403, "GET", read+"plain", "", named)
			f.want(403, "GET", read+"pub/a", "", other)
			f.want(401, "GET", read+"pub/a", "")
			f.want(401, "GET", read+"plain", "")
		}
		for _, list := range []string{"/buckets/assets/objects?prefix=.snapshots/s/", assetSnapshots + "/s/entries?key="} {
			f.want(200, "GET", list+"pub/", "", named)
			f.want(403, "GET", list, "", named)
			f.want(401, "GET", list+"pub/", "")
			f.want(401, "GET", list, "")
			f.want(403, "GET", list+"pub/old/", "", writer)
		}
		f.want(200, "GET", "/buckets/assets/zip?prefix=pub/", "")
		f.want(401, "GET", "/buckets/assets/zip?prefix=.snapshots/s/pub/", "")
		for _, read := range []string{"/seek?key=pub/a", "/inode?content=9&key=pub/a", "/diff?prefix=pub/"} {
			f.want(401, "GET", assetSnapshots+"/s"+read, "")
		}
		for key, status := range map[string]int{"plain": 200, "hidden": 403, "leak": 403, "tagged": 403} {
			for _, read := range []string{"/content?key=", "/seek?key=", "/inode?content=9&key=", "/inode?name="} {
				f.want(status, "GET", assetSnapshots+"/s"+read+key, "", writer)
			}
			f.want(status, "GET", "/objects/assets/.snapshots/s/"+key, "", writer)
			if status == 403 {
				f.want(403, "POST", "/objects/assets/.snapshots/s/"+key+"?copy", `{"key":"copy"}`, writer)
			}
		}
		f.want(403, "GET", "/buckets/assets/zip?prefix=.snapshots/s/", "", writer)
		for _, list := range []string{"/buckets/assets/objects?prefix=.snapshots/", assetSnapshots + "/s/diff"} {
			f.has(f.want(200, "GET", list, "", writer), "meta-fixed/a", `hidden"`, "!meta-hidden", "!meta-tagged")
		}

		f.want(403, "GET", assetSnapshots+"/s/diff?prefix=pub/old/", "", writer)

		f.has(f.want(200, "POST", assetSnapshots+"/s/restore", `{"as":"clone"}`, owner), `"failed":3`, `"error"`, "!done")
		f.want(403, "GET", "/objects/clone/hidden", "", owner)
		f.want(204, "DELETE", "/buckets/clone/policy", "", owner) // which uncovers nothing, since those files were not copied
		f.want(404, "GET", "/objects/clone/leak", "", owner)
		f.want(404, "GET", "/objects/clone/hidden", "", owner)
		f.want(404, "GET", "/objects/clone/tagged", "", owner)
		f.has(f.want(200, "GET", "/objects/clone/plain?attributes", "", owner), "meta-plain", "!"+policy.ListAttribute)

		total, err := f.client.RestoreSnapshot(ctx, "assets", "s", api.RestoreOptions{}, nil)
		if !object.IsKind(err, object.KindPermission) || total.Failed != 2 || total.Deleted != 1 {
			t.Errorf("restoring against the policy: %+v, %v", total, err)
		}
		f.has(f.want(200, "GET", "/objects/assets/fixed/a", "", root), "new")
		f.want(200, "GET", "/objects/assets/fixed/new", "", root)
		f.want(404, "POST", assetSnapshots+"/s/restore", `{"path":"none"}`, owner)
		f.want(204, "DELETE", assetSnapshots+"/s", "", owner)
	})
}

func TestDiffHonorsADenyOnEitherSnapshot(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		root, reader := as(f.root), as(f.user("reader"))
		f.grant("reader", "assets", "read")
		for _, name := range []string{"open", "secret"} {
			f.want(201, "PUT", "/objects/assets/k", name, root, api.HeaderMeta+"Of: meta-"+name)
			f.want(201, "POST", assetSnapshots, `{"name":"`+name+`"}`, root)
		}
		f.rule(`
		{'Effect':'Deny','Principal':'*','Action':'s3:GetObject','Resource':'arn:aws:s3:::assets/.snapshots/secret/*'},
		{'Effect':'Deny','Principal':'*','Action':'s3:ListBucket','Resource':'arn:aws:s3:::assets','Condition':{'StringLike':{'s3:prefix':'.snapshots/secret/k*'}}}`)
		for _, diff := range []string{"/open/diff?to=secret", "/secret/diff?to=open"} {
			f.has(f.want(200, "GET", assetSnapshots+diff, "", reader), "meta-open", "!meta-secret")
			f.want(403, "GET", assetSnapshots+diff+"&prefix=k", "", reader)
		}
	})
}

func TestOwnerOfOneBucketTriesAndUndoesARestore(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		owner := as(f.user("owner"))
		f.grant("owner", "assets", "owner")
		f.want(201, "POST", assetSnapshots, `{"name":"s"}`, owner)
		f.want(201, "PUT", "/objects/assets/thesis", "new", owner)
		const restore = assetSnapshots + "/s/restore"
		f.has(f.want(200, "POST", restore, `{"dry_run":true}`, owner), `"change":{"key":"thesis","kind":"removed"}`, `"usage":{"bytes":0`, `!"undo"`)
		f.has(f.want(200, "POST", restore, `{}`, owner), `"deleted":1`, `"undo":{"name":"undo-`, `"expires"`, `"done"`)
		f.want(204, "DELETE", assetSnapshots+"/s", "", owner)
		list, err := f.client.Snapshots(t.Context(), "assets", false)
		if err != nil || len(list) != 1 {
			t.Fatal(list, err)
		}
		f.has(f.want(200, "GET", "/objects/assets/.snapshots/"+list[0].Name+"/thesis", "", owner), "new")
		f.rule(`{'Effect':'Deny','Principal':'*','Action':'s3:ListBucket','Resource':'arn:aws:s3:::assets'}`)
		f.want(403, "POST", assetSnapshots+"/"+list[0].Name+"/restore", `{"dry_run":true}`, owner)
		f.want(204, "DELETE", "/buckets/assets", "", owner)
	})
}

func TestRestoreWithoutOutcomeFails(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		node := sim.HTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(api.HeaderCluster, "c")
			fmt.Fprintln(w, `{"restored":1}`)
		}))
		client := clientAt(t, node.URL, api.ClientOptions{})
		var seen api.RestoreProgress
		_, err := client.RestoreSnapshot(t.Context(), "assets", "s", api.RestoreOptions{}, func(p api.RestoreProgress) { seen = p })
		if !object.IsKind(err, object.KindUnavailable) || seen.Restored != 1 {
			t.Errorf("%+v, %v", seen, err)
		}
	})
}

func TestListingAMissingSnapshotFails(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		want := func(status int, prefix string) {
			t.Helper()
			for _, list := range []string{"objects", "versions", "uploads"} {
				f.want(status, "GET", "/buckets/assets/"+list+"?prefix="+prefix, "")
			}
		}
		want(410, ".snapshots/nightly/")
		want(200, ".snapshots/")

		f.want(201, "PUT", "/objects/assets/.snapshots", "a file, which is no directory")
		want(410, ".snapshots/nightly/d/")
		f.want(204, "DELETE", "/objects/assets/.snapshots", "")

		f.want(201, "PUT", "/objects/assets/.snapshots/", "")
		want(200, ".snapshots/nightly/")
		f.want(204, "DELETE", "/objects/assets/.snapshots/", "")

		f.want(201, "POST", assetSnapshots, `{"name":"empty"}`)
		want(200, ".snapshots/empty/")
		want(410, ".snapshots/nightly/")
	})
}

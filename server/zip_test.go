package server

import (
	"archive/zip"
	"bytes"
	"io"
	"maps"
	"mime"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// unzip returns the contents of an archive by name. All entries must be files or directories.
func unzip(t *testing.T, archive string) map[string]string {
	t.Helper()
	r, err := zip.NewReader(strings.NewReader(archive), int64(len(archive)))
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for _, file := range r.File {
		content, err := file.Open()
		if err != nil {
			t.Fatal(err)
		}
		raw, err := io.ReadAll(content)
		if err != nil || !file.Mode().IsRegular() && !file.Mode().IsDir() {
			t.Fatalf("%s has mode %v: %v", file.Name, file.Mode(), err)
		}
		files[file.Name] = string(raw)
	}
	return files
}

func (f *fixture) putAll(bodies map[string]string) {
	f.t.Helper()
	for key, body := range bodies {
		if _, err := f.client.Put(f.t.Context(), "assets", key, strings.NewReader(body), api.PutOptions{}); err != nil {
			f.t.Fatal(err)
		}
	}
}

func TestZipHoldsTheFolder(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		if files := unzip(t, f.want(200, "GET", "/buckets/assets/zip", "").body); len(files) != 0 {
			t.Errorf("an empty bucket: %q", files)
		}
		const name = `é "1"`
		const dir = "top/" + name + "/"
		large := strings.Repeat("0123456789", testChunk/4)
		f.putAll(map[string]string{dir: "", dir + "large": large, dir + "empty/": "", dir + "sub/zero": "", dir + "../../up": "1", dir + `..\up`: "2", dir + "/x": "3", "top/other": "4"})
		parent, err := f.client.Resolve(t.Context(), "assets", "top/"+name)
		if err != nil {
			t.Fatal(err)
		}
		for name, node := range map[string]api.NewNode{"link": {Type: api.Type(object.TypeSymlink), Mode: 0o777, Target: "../other"}, "pipe": {Type: api.Type(object.TypeFIFO), Mode: 0o644}} {
			if _, _, err := f.client.Make(t.Context(), parent.ID, name, node); err != nil {
				t.Fatal(err)
			}
		}
		a := f.want(200, "GET", "/buckets/assets/zip?prefix="+url.QueryEscape(dir), "")
		want := map[string]string{}
		for path, content := range map[string]string{"": "", "large": large, "empty/": "", "sub/zero": "", "%2E%2E/%2E%2E/up": "1", "..%5Cup": "2", "%/x": "3", "link": "../other", "pipe": ""} {
			want[name+"/"+path] = content
		}
		if got := unzip(t, a.body); !maps.Equal(got, want) {
			t.Errorf("got %.40q, want %.40q", got, want)
		}
		if kind, params, err := mime.ParseMediaType(a.header.Get("Content-Disposition")); err != nil || kind != "attachment" || params["filename"] != name+".zip" {
			t.Errorf("%q: %v", a.header.Get("Content-Disposition"), err)
		}
		if got := unzip(t, f.want(200, "GET", "/buckets/assets/zip", "").body); got["assets/top/other"] != "4" {
			t.Errorf("the whole bucket: %.40q", got)
		}
		f.want(400, "GET", "/buckets/assets/zip?prefix=top", "")
		f.want(404, "GET", "/buckets/assets/zip?prefix=none/", "")
		f.want(404, "GET", "/buckets/none/zip", "")
	})
}

func TestZipFollowsThePolicy(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		f.putAll(map[string]string{"pub/a": "1", "listed/a": "2", "mixed/a": strings.Repeat("3", 10_000), "mixed/secret": "4"})
		f.rule(`
		{'Effect':'Allow','Principal':'*','Action':'s3:GetObject','Resource':['arn:aws:s3:::assets/pub/*','arn:aws:s3:::assets/mixed/*']},
		{'Effect':'Allow','Principal':'*','Action':'s3:ListBucket','Resource':'arn:aws:s3:::assets','Condition':{'StringLike':{'s3:prefix':['pub/*','listed/*']}}},
		{'Effect':'Deny','Principal':'*','Action':'s3:GetObject','Resource':'arn:aws:s3:::assets/mixed/secret'}`)
		if got := unzip(t, f.want(200, "GET", "/buckets/assets/zip?prefix=pub/", "").body); got["pub/a"] != "1" {
			t.Errorf("%q", got)
		}
		f.want(401, "GET", "/buckets/assets/zip?prefix=listed/", "")
		f.want(401, "GET", "/buckets/assets/zip?prefix=mixed/", "")
		if a := f.want(403, "GET", "/buckets/assets/zip?prefix=mixed/", "", as(f.root)); !strings.Contains(a.body, "mixed/secret") {
			t.Errorf("the refusal does not name the object: %s", a.body)
		}
	})
}

// interruptedWriter calls interrupt before its first write.
type interruptedWriter struct {
	*httptest.ResponseRecorder
	interrupt func()
}

func (w *interruptedWriter) Write(p []byte) (int, error) {
	if w.Body.Len() == 0 {
		w.interrupt()
	}
	return w.ResponseRecorder.Write(p)
}

func TestInterruptedZipIsNoArchive(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		ana := f.user("ana")
		f.want(204, "PUT", "/users/ana/grants", `{"bucket":"assets","role":"read"}`, as(f.root))
		for _, c := range []struct {
			what      string
			interrupt func()
		}{
			{"a file is deleted", func() { f.want(204, "DELETE", "/objects/assets/b", "", as(f.root)) }},
			{"a file is denied", func() {
				f.rule(`{'Effect':'Deny','Principal':'*','Action':'s3:GetObject','Resource':'arn:aws:s3:::assets/b'}`)
			}},
			{"the key is revoked", func() { f.want(204, "DELETE", "/users/ana/keys/"+ana.AccessKey, "", as(f.root)) }},
		} {
			f.want(204, "DELETE", "/buckets/assets/policy", "", as(f.root))
			f.putAll(map[string]string{"a": strings.Repeat("a", 10_000), "b": "the second file"})
			w := &interruptedWriter{httptest.NewRecorder(), c.interrupt}
			r := httptest.NewRequest("GET", "/buckets/assets/zip", nil)
			r.SetBasicAuth(ana.AccessKey, ana.SecretKey)
			func() {
				defer func() {
					if p := recover(); p != http.ErrAbortHandler {
						t.Errorf("%s: the connection is not cut: %v", c.what, p)
					}
				}()
				f.s.Handler().ServeHTTP(w, r)
			}()
			sent := w.Body.Bytes()
			if _, err := zip.NewReader(bytes.NewReader(sent), int64(len(sent))); err == nil || len(sent) == 0 || bytes.Contains(sent, []byte("second")) {
				t.Errorf("%s: %d bytes were sent, and read as an archive with error %v", c.what, len(sent), err)
			}
		}
	})
}

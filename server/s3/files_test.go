package s3

import (
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// create makes a path as a mount does, and writes its content.
func (f *fixture) create(path, content string, node replication.NewNode) *object.Inode {
	f.t.Helper()
	ctx := f.t.Context()
	at, err := f.node.Resolve(ctx, "box", "")
	names := strings.Split(path, "/")
	for i := 0; i < len(names) && err == nil; i++ {
		next := replication.NewNode{Type: object.TypeDirectory, Mode: 0o755}
		if i == len(names)-1 {
			next = node
		}
		at, _, err = f.node.Create(ctx, at.ID, names[i], next, true)
	}
	if err == nil && content != "" {
		at, _, err = f.node.Write(ctx, at.ID, 0, strings.NewReader(content), replication.WriteOptions{Size: int64(len(content)), Attr: replication.SetAttr{Mtime: new(int64(1e9))}})
	}
	if err != nil {
		f.t.Fatal(err)
	}
	return at
}

func (f *fixture) askREST(method, target string) answered {
	w := httptest.NewRecorder()
	r := httptest.NewRequest(method, "http://127.0.0.1"+target, nil)
	r.RemoteAddr = "127.0.0.1:1"
	f.s.Handler().ServeHTTP(w, r)
	return answered{w.Code, w.Header(), w.Body.String()}
}

func TestFilesOfAMountAsObjects(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		file := replication.NewNode{Type: object.TypeRegular, Mode: 0o644}
		wantHeaders := func(a answered, body string, pairs ...string) {
			t.Helper()
			for i := 0; i < len(pairs); i += 2 {
				if got := a.header.Get(pairs[i]); !strings.HasPrefix(got, pairs[i+1]) {
					t.Errorf("%s is %q, want %q", pairs[i], got, pairs[i+1])
				}
			}
			if a.status != http.StatusOK || a.body != body {
				t.Errorf("%d %q, want %q", a.status, a.body, body)
			}
		}

		f.create("app.css", "hello", file)
		for _, a := range []answered{f.ask("GET", "/box/app.css", ""), f.askREST("GET", "/objects/box/app.css")} {
			wantHeaders(a, "hello", "Content-Type", "text/css", "Etag", `"5d41402abc4b2a76b9719d911017c592"`)
			if strings.Contains(a.header.Get("Last-Modified"), "1970") {
				t.Error("Last-Modified is the POSIX mtime")
			}
		}
		f.check(exchange{"GET", "/box/app.css", "", []string{"If-Modified-Since: Sat, 02 Jan 1999 00:00:00 GMT"}, 200, "hello"})

		f.ask("PUT", "/box/page.html", "zipped", "Content-Encoding: gzip", "Cache-Control: no-store")
		page, err := f.node.Stat(t.Context(), "box", "page.html")
		if err == nil {
			_, _, err = f.node.Write(t.Context(), page.Inode.ID, 0, strings.NewReader("<p>..."), replication.WriteOptions{Size: 6})
		}
		if err != nil {
			t.Fatal(err)
		}
		edited := f.ask("GET", "/box/page.html", "", "Accept-Encoding: identity")
		wantHeaders(edited, "<p>...", "Content-Type", "text/html", "Cache-Control", "no-store")
		if coding := edited.header.Get("Content-Encoding"); coding != "" {
			t.Errorf("new content still has the encoding %s", coding)
		}

		f.create("latest", "", replication.NewNode{Type: object.TypeSymlink, Target: "r 5.tar"})
		f.check(exchange{"PUT", "/box/copied", "", []string{"X-Amz-Copy-Source: box/latest"}, 200, ""})
		for _, key := range []string{"latest", "copied"} {
			wantHeaders(f.ask("GET", "/box/"+key, ""), "r 5.tar", "Content-Type", "inode/symlink", "X-Amz-Meta-Mode", "41471", "X-Amz-Meta-Symlink-Target", "r%205.tar")
			wantHeaders(f.askREST("GET", "/objects/box/"+key), "r 5.tar", "Bucketdb-Type", "symlink", "Bucketdb-Target", "r%205.tar")
		}

		const empty = "d41d8cd98f00b204e9800998ecf8427e"
		f.check([]exchange{
			{"PUT", "/box/d/", "", []string{"X-Amz-Tagging: a=b", "X-Amz-Meta-Color: red"}, 200, ""},
			{"PUT", "/box/e/", "", []string{"X-Amz-Copy-Source: box/d/"}, 200, empty},
			{"GET", "/box/e/?tagging", "", nil, 200, "<Key>a</Key>"},
			{"PUT", "/box/d/", "", []string{"X-Amz-Copy-Source: box/d/", "X-Amz-Metadata-Directive: REPLACE", "X-Amz-Meta-Mode: 16832"}, 200, empty},
			{"PUT", "/box/flat", "", []string{"X-Amz-Copy-Source: box/d/"}, 200, empty},
			{"PUT", "/box/full/", "", []string{"X-Amz-Copy-Source: box/app.css"}, 400, "empty object"},
		}...)
		wantHeaders(f.ask("HEAD", "/box/e/", ""), "", "X-Amz-Meta-Color", "red", "Etag", `"`+empty)
		if d, err := f.node.Stat(t.Context(), "box", "d/"); err != nil || d.Inode.Mode != 0o700 || d.Inode.Meta["color"] != "" {
			t.Errorf("a directory that was copied onto itself is %+v: %v", d.Inode, err)
		}
	})
}

func TestKeyBelowASymlinkIsRefused(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.put("object", "x")
		const says = "is a symbolic link"
		f.check([]exchange{
			{"PUT", "/box/current", "releases/1", []string{"X-Amz-Meta-Mode: 41471"}, 200, ""},
			{"PUT", "/box/current/robots.txt", "x", nil, 400, says},
			{"PUT", "/box/current/", "", nil, 400, says},
			{"PUT", "/box/current/copy", "", []string{"X-Amz-Copy-Source: box/object"}, 400, says},
			{"PUT", "/box/object/below", "x", nil, 200, ""},
		}...)
	})
}

func TestSymlinkOfS3FSIsASymlink(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		const link = "X-Amz-Meta-Mode: 41471"
		f.put("link", "a file that the link replaces")
		for _, c := range []struct{ key, body, mode, target string }{
			{"link", "../r 5.tar", link, "../r 5.tar"},
			{"new/longest", strings.Repeat("x", object.MaxSymlink), link, strings.Repeat("x", object.MaxSymlink)},
			{"too-long", strings.Repeat("x", object.MaxSymlink+1), link, ""},
			{"empty", "", link, ""},
			{"binary", "a\x00b", link, ""},
			{"file", "x", "X-Amz-Meta-Mode: 33188", ""},
			{"a.rclonelink", "x", "X-Amz-Meta-Mode: 120777", ""},
		} {
			put := f.ask("PUT", "/box/"+c.key, c.body, c.mode, "X-Amz-Meta-Uid: 7", "X-Amz-Meta-Mtime: 1000")
			o, err := f.node.Stat(t.Context(), "box", c.key)
			if err != nil {
				t.Fatalf("%s: %d %s: %v", c.key, put.status, put.body, err)
			}
			if n := o.Inode; (n.Type == object.TypeSymlink) != (c.target != "") || n.Target != c.target || n.Size != int64(len(c.body)) ||
				n.UID != 7 || n.Mtime != 1000e9 || c.target != "" && n.Mode != 0o777 {
				t.Errorf("%s is %+v", c.key, n)
			}
			if got := f.ask("GET", "/box/"+c.key, ""); got.body != c.body || got.header.Get("Etag") != fmt.Sprintf(`"%x"`, md5.Sum([]byte(c.body))) {
				t.Errorf("%s is read as %.40q, %v", c.key, got.body, got.header)
			}
		}
		f.check([]exchange{
			{"PUT", "/box/damaged", "x", []string{link, "Content-Md5: 1B2M2Y8AsgTpgAmY7PhCfg=="}, 400, "BadDigest"},
			{"PUT", "/box/link", "x", []string{link, "If-None-Match: *"}, 412, ""},
			{"PUT", "/box/link", "", []string{"X-Amz-Copy-Source: box/link", "X-Amz-Metadata-Directive: REPLACE", link, "X-Amz-Meta-Uid: 8"}, 200, ""},
		}...)
		f.ask("PUT", "/box/secret", "x", link, "X-Amz-Server-Side-Encryption: AES256") // refused by a node without a key
		if o, err := f.node.Stat(t.Context(), "box", "secret"); err == nil && o.Inode.SSE == nil {
			t.Error("a request for encryption has stored plain text")
		}
		if got := f.askREST("GET", "/objects/box/link"); got.body != "../r 5.tar" || got.header.Get("Bucketdb-Type") != "symlink" {
			t.Errorf("after a chown the link is %q, %v", got.body, got.header)
		}
	})
}

func TestNamesThatAreNoKeys(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		file := replication.NewNode{Type: object.TypeRegular, Mode: 0o644}
		paths := []string{"caf\xe9", "caf\U0010FEE9", "bell\x07", strings.Repeat(strings.Repeat("d", 200)+"/", 6) + "deep"}
		for _, path := range paths {
			f.create(path, "of "+path, file)
			if a := f.askREST("GET", "/objects/box/"+url.PathEscape(path)); a.body != "of "+path {
				t.Errorf("REST reads %q as %d %q", path, a.status, a.body)
			}
		}

		f.want(204, "PUT", "/box?policy", `{"Statement":{"Effect":"Deny","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::box/bell\u0007"}}`)
		f.want(403, "GET", "/box/"+url.PathEscape("bell\U0010FE07"), "")
		f.want(204, "DELETE", "/box?policy", "")

		contents := map[string]bool{}
		var keys []string
		for marker := ""; ; { // one key a page, so that each serves as a marker
			page, err := f.ListObjects(t.Context(), &sdk.ListObjectsInput{Bucket: aws.String("box"), Marker: &marker, MaxKeys: aws.Int32(1)})
			if err != nil {
				t.Fatal(err)
			}
			if len(page.Contents) == 0 {
				break
			}
			marker = *page.Contents[0].Key
			keys, contents[f.get(marker)] = append(keys, marker), true
		}
		for _, path := range paths {
			if !contents["of "+path] {
				t.Errorf("%q was not read", path)
			}
		}
		for _, key := range keys {
			if !strings.HasSuffix(key, "/") {
				f.put(key, "replaced")
			}
		}
		f.put("new\U0010FEFF", "escaped")
		f.want(200, "POST", "/box?delete", "<Delete><Object><Key>bell\x07</Key></Object></Delete>", "<Deleted>")
		for _, key := range append(keys, "new\U0010FEFF") {
			if !strings.HasPrefix(key, "bell") {
				f.want(200, "POST", "/box?delete", "<Delete><Object><Key>"+key+"</Key></Object></Delete>", "<Deleted>")
			}
		}
		f.want(204, "DELETE", "/box", "")
	})
}

func TestContentEncodingSurvivesARestoreByAnEarlierRelease(t *testing.T) {
	t.Parallel()
	for name, n := range map[string]*object.Inode{"unchanged": {}, "renamed since": {Modified: 1}} {
		record{ETag: "before the backup", Headers: map[string]string{"Content-Encoding": "gzip"}}.put(n)
		if got := recordOf(n).Headers["Content-Encoding"]; got != "gzip" {
			t.Errorf("%s: Content-Encoding is %q", name, got)
		}
	}
}

func TestContentEncodingOfACopyEndsWithItsContent(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		wantCoding := func(key, want string) {
			t.Helper()
			if a := f.ask("HEAD", "/box/"+key, ""); a.status != http.StatusOK || a.header.Get("Content-Encoding") != want {
				t.Errorf("%s: %d with Content-Encoding %q, want %q", key, a.status, a.header.Get("Content-Encoding"), want)
			}
		}
		file := f.create("file", "packed", replication.NewNode{Type: object.TypeRegular, Mode: 0o644})
		f.check(exchange{"PUT", "/box/page", "", []string{"X-Amz-Copy-Source: box/file", "X-Amz-Metadata-Directive: REPLACE", "Content-Encoding: br"}, 200, ""},
			exchange{"PUT", "/box/before", "", []string{"X-Amz-Copy-Source: box/page"}, 200, ""})
		wantCoding("page", "br")
		wantCoding("before", "br")

		page, err := f.node.Stat(t.Context(), "box", "page")
		if err == nil {
			_, _, err = f.node.Write(t.Context(), page.Inode.ID, 0, strings.NewReader("plain!"), replication.WriteOptions{Size: 6})
		}
		if err != nil {
			t.Fatal(err)
		}
		f.check(exchange{"PUT", "/box/after", "", []string{"X-Amz-Copy-Source: box/page"}, 200, ""})
		wantCoding("page", "")
		wantCoding("after", "")

		file.ETagValue = "" // as an earlier release wrote it
		n := *file
		r := sealCopy(&n, file, description{record: record{Headers: map[string]string{"Content-Encoding": "br"}}}, true, false, read{})
		if r.ETag == "" || r.ETag != n.ETagValue {
			t.Errorf("the copy has the ETag %q, and its record names %q", n.ETagValue, r.ETag)
		}
	})
}

func TestLocksAndKeysForADirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.versioned(types.BucketVersioningStatusEnabled)
		f.want(200, "PUT", "/box?object-lock", "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>")
		until := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
		key := make([]byte, 32)
		sum := md5.Sum(key)
		customer := []string{headerCustomer + "Algorithm: AES256", headerCustomer + "Key: " + base64.StdEncoding.EncodeToString(key),
			headerCustomer + "Key-Md5: " + base64.StdEncoding.EncodeToString(sum[:])}
		const refused = "a directory cannot be locked"
		f.check([]exchange{
			{"PUT", "/box/d/", "", []string{headerLegalHold + ": OFF"}, 200, ""},
			{"PUT", "/box/e/", "", []string{headerLockMode + ": COMPLIANCE", headerLockUntil + ": " + until}, 501, refused},
			{"PUT", "/box/e/", "", []string{headerLegalHold + ": ON", "X-Amz-Copy-Source: box/d/"}, 501, refused},
			{"GET", "/box/e/", "", nil, 404, ""},
			{"PUT", "/box/secret/", "", customer, 200, ""},
			{"GET", "/box/secret/", "", customer, 200, ""},
		}...)
		f.want(501, "PUT", "/box/d/?legal-hold", "<LegalHold><Status>ON</Status></LegalHold>", refused)
		f.want(501, "PUT", "/box/d/?retention", "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>"+until+"</RetainUntilDate></Retention>", refused)
	})
}

func TestResponseHeadersMayBeSentBack(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.put("k", "content")
		for _, name := range []string{"Tagging-Count", "Expiration", "Mp-Parts-Count", "Version-Id", "Restore", "Replication-Status", "Missing-Meta"} {
			if a := f.ask("PUT", "/box/k", "", "X-Amz-Copy-Source: box/k", "X-Amz-Metadata-Directive: REPLACE", "X-Amz-"+name+": 1"); a.status != 200 {
				t.Errorf("%s: %d %s", name, a.status, a.body)
			}
		}
	})
}

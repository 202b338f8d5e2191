package objects

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestPutOptions(t *testing.T) {
	t.Parallel()
	h := http.Header{}
	for name, value := range map[string]string{"Content-Type": "text/x", "X-Bucketdb-Meta-Colour": "grün", api.HeaderMode: "4755", api.HeaderUID: "12", api.HeaderMtime: "1500000000123456789"} {
		h.Set(name, value)
	}
	o, err := putOptions(h, 5, replication.Conditions{})
	if err != nil || o.Mode != 0o4755 || o.UID != 12 || o.Meta["colour"] != "grün" || o.Mtime.UnixNano() != 1500000000123456789 || o.Size != 5 {
		t.Errorf("%+v, %v", o, err)
	}
	for name, value := range map[string]string{api.HeaderMode: "99", api.HeaderGID: "-1", api.HeaderMtime: "x", "X-Bucketdb-Meta-A": "\xff"} {
		if _, err := putOptions(http.Header{http.CanonicalHeaderKey(name): {value}}, 0, replication.Conditions{}); !object.IsKind(err, object.KindInvalid) {
			t.Errorf("%s %q: %v", name, value, err)
		}
	}
}

// FuzzEncodeObjectList compares encodeObjectList with encoding/json.
func FuzzEncodeObjectList(f *testing.F) {
	for i, text := range []string{"", "a/b.txt", `"`, `\`, "<", ">", "&", "\n\x00", "\x7f", "ä\u2028", "\xff"} {
		f.Add(text, int64(i-2)*1_000_000_100)
	}
	f.Fuzz(func(t *testing.T, text string, n int64) {
		full := api.Object{Bucket: api.Name("b" + text), Key: api.Name(text), Size: n, ETag: text + "e", SHA256: []byte(text),
			Modified: time.Unix(0, n).UTC(), ContentType: text + "c", Meta: map[string]string{text: text}, Inode: api.ID(n),
			Version: uint64(n), LastModified: time.Unix(1, n).UTC(), Type: api.Type(object.TypeSymlink), Target: api.Name(text),
			Mode: uint32(n) | 1, HasACL: true}
		list := api.ObjectList{Objects: []api.Object{full, {}}, Prefixes: []api.Name{api.Name(text)}, Cursor: text}
		for _, v := range []reflect.Value{reflect.ValueOf(full), reflect.ValueOf(list)} {
			for field, value := range v.Fields() {
				if value.IsZero() && text != "" && n != 0 {
					t.Fatalf("the test and encodeObjectList lack the field %s", field.Name)
				}
			}
		}
		for _, list := range []api.ObjectList{list, {Objects: []api.Object{}}} {
			want, _ := json.Marshal(list)
			if got, err := encodeObjectList(list); err != nil || string(got) != string(want) {
				t.Errorf("%v\n got %s\nwant %s", err, got, want)
			}
		}
	})
}

func FuzzZipNamesStayInside(f *testing.F) {
	for _, key := range []string{"a/b", "../a", "/a", "a//", `..\a`, ".\xff./a", ".. /a", ".\x01./a", "C:/", "a/./"} {
		f.Add(key, key)
	}
	f.Fuzz(func(t *testing.T, folder, key string) {
		top := zipTop("bucket", folder)
		name := strings.TrimSuffix(top+"/"+zipPath(key), "/")
		if strings.ContainsAny(top, ":/") || strings.ContainsAny(name, "\\\x00\x01\n") || path.Clean(name) != name || !utf8.ValidString(name) {
			t.Errorf("%q in %q is named %q", key, folder, name)
		}
		for segment := range strings.SplitSeq(name, "/") {
			if strings.Trim(segment, ". ") == "" {
				t.Errorf("%q in %q is named %q", key, folder, name)
			}
		}
	})
}

func TestZipsAreLimited(t *testing.T) {
	t.Parallel()
	var s Service
	s.zipSlots().TryAcquire("", maxZips)
	c, _ := gin.CreateTestContext(httptest.NewRecorder())
	c.Request = httptest.NewRequest("GET", "/buckets/assets/zip", nil)
	err := s.getZip(c, "assets")
	if used, _ := s.zips.Usage(); !object.IsKind(err, object.KindOverload) || used != maxZips {
		t.Errorf("%v, with %d zips counted", err, used)
	}
}

// TestWritersSetNoAccessList: what a PUT says of the new file leaves out who may read it.
func TestWritersSetNoAccessList(t *testing.T) {
	t.Parallel()
	h := http.Header{}
	h.Set(api.HeaderNode, `{"type":"file","xattrs":[{"name":"`+policy.ListAttribute+`","value":"e30="},{"name":"user.a","value":"YQ=="}]}`)
	o, err := putOptions(h, 0, replication.Conditions{})
	if err != nil {
		t.Fatal(err)
	}
	var n object.Inode
	if o.Seal(&n); len(n.Xattrs) != 1 || string(n.Xattrs["user.a"]) != "a" {
		t.Errorf("%q", n.Xattrs)
	}
}

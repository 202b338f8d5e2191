package s3import

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestImportKeepsAttributes(t *testing.T) {
	node := testnode.New(t)
	old := time.Date(2001, 6, 15, 12, 0, 0, 500_000_000, time.UTC)
	attr := func(t *testing.T, bucket, key string) *object.Inode {
		t.Helper()
		n, err := node.Client.Attributes(t.Context(), bucket, key)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	imports := func(t *testing.T, source, bucket string, wantComplete bool, want string, change func(*settings)) {
		t.Helper()
		if complete, said := runImport(node, source, bucket, change); complete != wantComplete || !strings.Contains(said, want) {
			t.Fatalf("complete: %v, want %v and %q in:\n%s", complete, wantComplete, want, said)
		}
	}
	listOne := func(w http.ResponseWriter, key string, size int, etag string) {
		fmt.Fprintf(w, "<ListBucketResult><Name>src</Name>%s<Contents><Key>%s</Key><LastModified>2020-01-01T00:00:00Z</LastModified>"+
			"<ETag>%s</ETag><Size>%d</Size></Contents></ListBucketResult>", lastPage, key, etag, size)
	}

	t.Run("import of a directory", func(t *testing.T) {
		var status atomic.Int32
		source := fakeSource(t, func(w http.ResponseWriter, r *http.Request, key string) bool {
			switch {
			case key == "" && !r.URL.Query().Has("object-lock"):
				listOne(w, "d/", 0, md5ETag(""))
			case r.URL.Query().Has("tagging"):
				fmt.Fprint(w, "<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>")
			case r.Method == http.MethodHead:
				w.Header().Set("Content-Type", "application/x-directory")
				w.Header().Set("X-Amz-Meta-Mode", "16872")
				w.Header().Set("X-Amz-Meta-Uid", "1234")
				w.Header().Set("X-Amz-Object-Lock-Legal-Hold", "ON")
				w.WriteHeader(int(status.Load()))
			default:
				return false
			}
			return true
		})
		status.Store(404)
		imports(t, source, "bare", true, "1 objects copied", nil)
		status.Store(403)
		imports(t, source, "dirs", false, "missing: d/: its metadata", nil)
		status.Store(200)
		imports(t, source, "dirs", false, "missing: d/: its legal hold", nil)
		imports(t, source, "dirs", true, "0 objects copied, 1 already present", func(s *settings) { s.NoLocks = true })
		n := attr(t, "dirs", "d/")
		if n.Mode != 0o750 || n.UID != 1234 || n.ContentType != "application/x-directory" || string(n.Xattrs[object.XattrTags]) != "k=v" {
			t.Errorf("%+v", n)
		}
	})

	t.Run("import of an mtime", func(t *testing.T) {
		const content = "0123456789"
		stated := fmt.Sprintf("%d.5", old.Unix())
		source := fakeSource(t, func(w http.ResponseWriter, r *http.Request, key string) bool {
			switch {
			case key == "" && !r.URL.Query().Has("object-lock"):
				listOne(w, "f", len(content), md5ETag(content))
			case key == "f" && !r.URL.Query().Has("tagging"):
				w.Header().Set("X-Amz-Meta-Mtime", stated)
				w.Header().Set("ETag", md5ETag(content))
				http.ServeContent(w, r, "", time.Time{}, strings.NewReader(content))
			default:
				return false
			}
			return true
		})
		for bucket, change := range map[string]func(*settings){"whole": nil, "parts": func(s *settings) { s.PartSize = 6 }} {
			for _, want := range []string{"1 objects copied, 0 already present", "0 objects copied, 1 already present"} {
				imports(t, source, bucket, true, want, change)
				n := attr(t, bucket, "f")
				if n.Mtime != old.UnixNano() || n.Meta["mtime"] != stated || time.Unix(0, n.LastModified()).UTC().Year() != 2020 {
					t.Errorf("%s: %+v", bucket, n)
				}
			}
		}
	})
}

func TestImportKeepsANewerWriteWithAnOldMtime(t *testing.T) {
	node, source := testnode.New(t), fakeSource(t, func(http.ResponseWriter, *http.Request, string) bool { return false })
	if complete, said := runImport(node, source, "box", nil); !complete {
		t.Fatal(said)
	}
	c := node.Client
	put, err := c.Put(t.Context(), "box", "a", strings.NewReader("newer"), api.PutOptions{Mtime: time.Unix(1000, 0)})
	if err != nil {
		t.Fatal(err)
	}
	if complete, said := runImport(node, source, "box", nil); complete || !strings.Contains(said, "newer here") {
		t.Errorf("complete: %v:\n%s", complete, said)
	}
	if n, err := c.Attributes(t.Context(), "box", "a"); err != nil || n.ETag() != put.ETag {
		t.Errorf("the newer object became %+v, %v", n, err)
	}
}

func TestImportTiesContentEncodingToTheContent(t *testing.T) {
	node, source := testnode.New(t), fakeSource(t, func(w http.ResponseWriter, _ *http.Request, key string) bool {
		if key == "a" {
			w.Header().Set("Content-Encoding", "br")
		}
		return false
	})
	if complete, said := runImport(node, source, "box", nil); !complete {
		t.Fatal(said)
	}
	n, err := node.Client.Attributes(t.Context(), "box", "a")
	if err != nil {
		t.Fatal(err)
	}
	want := `{"headers":{"Content-Encoding":"br"},"etag":"` + n.ETag() + `"}`
	if got := string(n.Xattrs["trusted.bucketdb.s3"]); got != want {
		t.Errorf("the record is %s, want %s", got, want)
	}
}

func TestReplacedFileKeepsItsExtendedAttributes(t *testing.T) {
	node := testnode.New(t)
	for name, partSize := range map[string]int64{"whole": 100, "parts": 2} {
		t.Run(name, func(t *testing.T) {
			f, current := newStore(t, node, ""), func(o *Options) { o.History, o.PartSize = false, partSize }
			v := f.put("k", "first")
			f.completes("1 objects copied", current)
			set := func(name, value string) {
				f.Check(f.Client.SetXattr(t.Context(), f.entries("k")[0].Node.ID, name, []byte(value), false, false))
			}
			isReplaced := func(says string) {
				t.Helper()
				f.completes(says, current)
				if got := f.entries("k")[0].Node.Xattrs; string(got["user.note"]) != "mine" {
					t.Fatalf("the attributes are %q", got)
				}
			}
			set("user.note", "mine")
			v.tags = "of=source"
			isReplaced("1 objects copied")

			set("user.large", strings.Repeat("x", 60<<10))
			set("security.label", "of the old content")
			f.tagHere("k", "of=mine")
			f.put("k", "second")
			const warning = `warning: k: replacing it discards what was set here: its tags, the attribute "security.label", the attribute "user.large"`
			f.completes(warning, current, dryRun)
			isReplaced(warning)
			f.has("k", "second")
		})
	}
}

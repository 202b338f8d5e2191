package transfer

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
)

func TestLargeFileKeepsItsContentAndAttributes(t *testing.T) {
	n, dir := testnode.New(t), t.TempDir()
	var parts atomic.Int32
	counting := n.Through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if r.URL.Query().Has("part") {
			parts.Add(1)
		}
		node.ServeHTTP(w, r)
	})
	m := &Manager{Client: counting.Client, Progress: cli.NewProgress(io.Discard, "", true), Preserve: true, PartSize: 32 << 10}
	n.Shell(dir, `head -c 200000 /dev/urandom > large; chmod 640 large; touch -d 2001-06-15 large`)
	at := remote.Location{Bucket: "box", Key: "large"}
	n.Check(m.Upload(t.Context(), dir+"/large", at))
	n.Check(m.Download(t.Context(), at, dir+"/copy", -1))
	n.Shell(dir, `cmp large copy; [ "$(stat -c '%a %y' large)" = "$(stat -c '%a %y' copy)" ]`)
	if parts.Load() != 7 {
		t.Errorf("it was uploaded in %d parts, want 7", parts.Load())
	}
}

func TestCopyRefusesNamesThatWouldOverwriteEachOther(t *testing.T) {
	n := testnode.New(t)
	n.Put("box", "files/README", "files/Readme", "dirs/A/f", "dirs/a/f", "apart/a/f", "apart/b/F")
	for _, c := range []struct{ sources, copied, refused string }{
		{"bd://box/files", "files/README", "bd://box/files/Readme"},
		{"bd://box/dirs", "dirs/A/f", "bd://box/dirs/a/f"},
		{"bd://box/files/README bd://box/files/Readme", "README", "bd://box/files/Readme"},
		{"bd://box/apart bd://box/apart", "apart/a/f apart/b/F", ""},
	} {
		dst := t.TempDir()
		var errs strings.Builder
		cp := newCopier(n.Client, CopyOptions{Recursive: true, Jobs: 2}, cli.NewProgress(&errs, "cp", true), true) // as on macOS and Windows
		err := cp.run(t.Context(), strings.Fields(c.sources), dst)
		if (err != nil) != (c.refused != "") || err != nil && !strings.Contains(errs.String(), c.refused+": this system may not tell") {
			t.Errorf("%s: %v", c.sources, err)
		}
		if got := n.Shell(dst, "find * -type f -o -empty | sort | xargs"); got != c.copied+"\n" {
			t.Errorf("%s: copied %q, want %q", c.sources, got, c.copied)
		}
	}
}

func TestPartSizes(t *testing.T) {
	for _, n := range []int64{1, multipartFrom, 10 << 30, 640 << 30, 700 << 30, 1 << 50} {
		each := partSizeFor(n)
		if parts := (n + each - 1) / each; parts > maxParts || each < partSize {
			t.Errorf("%d bytes: %d parts of %d", n, parts, each)
		}
	}
}

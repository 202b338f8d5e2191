package s3import

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// runKilled is an import of which only some changes reach the node. It reports whether that was all of them.
func (f *fakeStore) runKilled(changes int32) (complete bool) {
	direct := f.Node
	defer func() { f.Node = direct }()
	var sent atomic.Int32
	f.Node = direct.Through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if r.Method != http.MethodGet {
			sent.Add(1)
		}
		if sent.Load() > changes {
			http.Error(w, "the import was killed", http.StatusBadRequest)
			return
		}
		node.ServeHTTP(w, r)
	})
	f.run(nil)
	return sent.Load() <= changes
}

func TestDirectoryOfAKilledImportFollowsTheSource(t *testing.T) {
	node := testnode.New(t)
	for name, c := range map[string]struct{ implicit, stays bool }{"dropped": {}, "implicit": {implicit: true}, "resumed": {stays: true}} {
		t.Run(name, func(t *testing.T) {
			f := newStore(t, node, "")
			f.put("file", "file")
			for changes, complete := int32(0), false; !complete; changes++ {
				key := fmt.Sprintf("parent/%d/", changes)
				if c.implicit {
					f.put(key+"inner", "inner")
				}
				f.completes("")
				d := f.put(key, "dir")
				d.tags, d.header["X-Amz-Meta-Mode"] = "k=v", "40750"
				complete = f.runKilled(changes)
				if c.stays {
					f.completes("")
					f.hasTags(key, 0, "k=v")
				}
				f.purge("dir", "inner")
				f.completes("")
				if got := f.Keys(f.bucket); got != "file" {
					t.Fatalf("after %d changes and another run, the bucket has %q", changes, got)
				}
			}
			b, err := f.Client.Bucket(t.Context(), f.bucket)
			f.Check(err)
			root, err := f.Client.GetAttr(t.Context(), object.InodeID(b.Root))
			f.Check(err)
			for name := range root.Xattrs {
				if strings.HasPrefix(name, pendingPrefix) {
					t.Errorf("the root still has %s", name)
				}
			}
		})
	}
}

func TestImportMakesDirectoriesBesideTheFilesOfAMount(t *testing.T) {
	f := newStore(t, testnode.New(t), "")
	f.put("file", "file")
	f.completes("")
	root, err := f.Client.Resolve(t.Context(), f.bucket, "")
	f.Check(err)
	for _, name := range []string{"marker", "parent"} {
		_, _, err = f.Client.Make(t.Context(), root.ID, name, api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644})
		f.Check(err)
	}
	f.put("marker/", "dir")
	f.put("parent/inner", "inner")
	f.completes("")
	if got := f.Keys(f.bucket); got != "file marker marker/ parent parent/inner" {
		t.Errorf("the bucket has %q", got)
	}
}

package simulate

import (
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// The files' labels still name a bucket without versioning.
func TestFileFromAnotherBucketKeepsAVersion(t *testing.T) {
	withRivals(t, func(t *testing.T, r *rivals) {
		ctx, p := t.Context(), r.holder
		_, err := r.admin.SetVersioning(ctx, bucket, true)
		must(t, err)
		_, err = r.admin.CreateBucket(ctx, "plain", "")
		must(t, err)
		for _, key := range []string{"dir/written", "dir/truncated", "linked"} {
			_, err := r.admin.Put(ctx, "plain", key, strings.NewReader("the old content"), api.PutOptions{})
			must(t, err)
		}
		must(t, r.admin.LinkObject(ctx, "plain", "linked", api.Target{Bucket: bucket, Key: "linked"}))
		must(t, r.admin.RenameObject(ctx, "plain", "dir/", api.Target{Bucket: bucket, Key: "dir/"}))

		inDir := r.at("written")
		inDir.Dir = p.lookup(r.at("dir"))
		p.open(inDir, syscall.O_WRONLY|syscall.O_TRUNC, func(d descriptor) { d.write("new", true) })
		inDir.Name = "truncated"
		_, err = p.core.SetAttr(ctx, p, p.lookup(inDir), client.AttrChange{SetAttr: api.SetAttr{Size: new(int64)}})
		must(t, err)
		p.open(r.at("linked"), syscall.O_WRONLY|syscall.O_TRUNC, func(d descriptor) { d.write("new", true) })

		for _, key := range []string{"dir/written", "dir/truncated", "linked"} {
			page, err := r.admin.Versions(ctx, bucket, api.ListOptions{Prefix: key})
			must(t, err)
			if !slices.ContainsFunc(page.Versions, func(v api.Version) bool { return !v.Latest && v.Object.Size > 3 }) {
				t.Errorf("%s has lost its old content: it has %d versions", key, len(page.Versions))
			}
		}
	})
}

package fs_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Statting one file after another, as rsync does, costs a few listings. Missing names cost one
// lookup each.
func TestSequentialLookupsUseListings(t *testing.T) {
	// However slow the machine is.
	dir, cluster, _ := mount(t, func(o *fs.Options) { o.CacheTTL = time.Hour })
	const files = 400
	name := func(d string, i int) string { return filepath.Join(d, fmt.Sprintf("f%03d", i)) }
	fill := func(d string) {
		n, _, err := cluster.Make(t.Context(), root(t, cluster), filepath.Base(d), api.NewNode{Type: api.Type(object.TypeDirectory), Mode: 0o755})
		ok(t, err)
		for i := range files {
			cluster.PutRaw(n.ID, filepath.Base(name(d, i)), make([]byte, i))
		}
		cluster.Calls()
	}
	// Events of what was made may still be on their way: then it costs more, and the next try is a
	// better one.
	costs := func(most int, do func(d string)) {
		t.Helper()
		eventually(t, fmt.Sprint("it costs ", most, " requests"), func() bool {
			d := filepath.Join(dir, fmt.Sprint(time.Now().UnixNano()))
			fill(d)
			do(d)
			calls := cluster.Calls()
			return calls["lookup"]+calls["readdir"]+calls["getattr"] <= most
		})
	}
	costs(8, func(d string) {
		for i := range files {
			if info, err := os.Lstat(name(d, i)); err != nil || info.Size() != int64(i) {
				t.Fatal(info, err)
			}
		}
	})
	const missing = 20
	costs(missing+5, func(d string) {
		_, err := os.Lstat(name(d, 7))
		ok(t, err)
		for i := range missing {
			if _, err := os.Lstat(name(d, 7) + fmt.Sprint("-", i)); !os.IsNotExist(err) {
				t.Fatal(err)
			}
		}
	})
}

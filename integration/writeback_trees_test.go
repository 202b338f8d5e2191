package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// The calls are those of npm, which opens many files before it writes any, and of rm -rf. The user
// has one bucket, with a quota and versions. fs/internal/client/simulate counts the requests.
func TestWritebackInstallsAndRemovesAPackageTree(t *testing.T) { // not in parallel: each process that another test starts would flush the open files
	const packages = 50
	n := startWithAuth(t)
	as := deployBucket(t, n, harness.Tenancy(), "box")
	m, other := mount(t, n, "box", as, "--writeback"), mount(t, n, "box", as)
	install := func(root string) {
		var files []*os.File
		for i := range packages {
			dir := filepath.Join(root, fmt.Sprint("package", i))
			check(t, errors.Join(os.MkdirAll(dir+"/lib", 0o755), os.Symlink("lib/index", dir+"/main")))
			for _, name := range []string{"/README", "/lib/index", "/lib/util"} {
				f, err := os.Create(dir + name)
				check(t, err)
				files = append(files, f)
			}
		}
		for i, f := range files {
			_, err := fmt.Fprintf(f, "%*d", 1+i%10*3000, i)
			check(t, errors.Join(err, f.Close()))
		}
		check(t, syncPath(root))
	}
	want := t.TempDir()
	install(want)
	install(filepath.Join(m.Dir, "read"))
	for _, dir := range []string{m.Dir, other.Dir} {
		sh(t, dir, `diff -r --no-dereference "$1" read`, want)
	}

	install(filepath.Join(m.Dir, "unread"))
	sh(t, m.Dir, `rm -rf read unread; sync .`)
	sh(t, other.Dir, `[ -z "$(ls)" ]`)
	cli(t, n, "cluster", "check")
	check(t, m.Unmount())
}

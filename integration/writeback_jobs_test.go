package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

// Each job runs on a new mount of a user whose bucket has a quota and versions. Its result, as another mount
// sees it, must be that of a local directory.
func TestWritebackJobsCostATenthOfARequestForEachEntry(t *testing.T) {
	need.Long(t)
	t.Parallel()
	need.Command(t, "rsync")
	need.Command(t, "git")
	const (
		entries = 1 + 4 + 4*8*(1+24)
		setup   = `export GIT_CONFIG_GLOBAL=/dev/null; mkdir "$2"; cd "$2"; cp -a "$1/old" tree; `
		show    = `cd "$1"; find . -name .git -prune -o -type f -printf '%p %m %n %s\n' -o -printf '%p %m\n' | sort
			find . -name .git -prune -o -type f -exec cksum {} + | sort; [ ! -d tree/.git ] || git -C tree ls-files --stage`
	)
	n, src, local := startWithAuth(t), need.MemoryDir(t), need.MemoryDir(t)
	as := deployBucket(t, n, harness.Tenancy(), "box")
	sh(t, src, `for d in {a..d}/{1..8}; do mkdir -p old/$d new/$d
		for f in {10..33}; do echo $d $f >old/$d/${d/\//}$f; echo new $d $f >new/$d/${d/\//}$f; done; done`)
	for i, job := range []struct{ prepare, run string }{
		{"", `cp -a "$1/new" new`},
		{"", `rsync -a "$1/new/" tree/`},
		{"", `cp -a "$1/new/." tree`},
		{"", `cp -a tree copy`},
		{"", `find tree -type f -exec sed -i '1i changed' {} +`},
		{`git init -q tree`, `git -C tree add -A`},
		{"", `chmod -R o= tree; chown -R "$(id -u):$(id -g)" tree`},
		{"", `rsync -a --link-dest="$PWD/tree" "$1/old/" backup/`},
		{"", `cp -al tree linked`},
		{`cp -al tree linked`, `rm -rf linked`},
		{`cp -al tree linked; cp -al tree more`, `rm -rf linked more`},
		{`mkdir to`, `find tree -type f -exec mv -t to {} +`},
		{"", fmt.Sprintf(`for i in {1..%d}; do echo "line $i" >>log; done`, entries)},
	} {
		var dir string
		attempts := 0
		// On a slow machine leases lapse.
		check(t, harness.Poll(t.Context(), 2*time.Minute, func() error {
			attempts++
			dir = fmt.Sprint(i, "-", attempts)
			m := mount(t, n, "box", as, "--writeback")
			sh(t, m.Dir, setup+job.prepare, src, dir)
			check(t, m.Unmount())
			m = mount(t, n, "box", as, "--writeback")
			began := time.Now()
			counts, sum := requestsOf(t, n, func() { sh(t, m.Dir, `export GIT_CONFIG_GLOBAL=/dev/null; cd "$2"; `+job.run+`; sync .`, src, dir) }), 0
			// However slow the program is, the log is sent four times a second.
			due := int(4 * time.Since(began).Seconds())
			counts["POST /fs/delegations/log"] = max(0, counts["POST /fs/delegations/log"]-due)
			check(t, m.Unmount())
			for _, count := range counts {
				sum += count
			}
			if t.Logf("%s: %d requests: %v", job.run, sum, counts); sum > entries/10 {
				return fmt.Errorf("%s takes %d requests for %d entries: %v", job.run, sum, entries, counts)
			}
			return nil
		}))
		sh(t, local, setup+strings.TrimPrefix(job.prepare+"; "+job.run, "; "), src, dir)
		other := mount(t, n, "box", as) // one that stayed would make the root a contended directory
		if got, want := sh(t, other.Dir, show, dir), sh(t, local, show, dir); got != want {
			t.Errorf("%s leaves\n%swant\n%s", job.run, got, want)
		}
		check(t, errors.Join(other.Unmount(), os.RemoveAll(filepath.Join(local, dir))))
	}
	cli(t, n, "cluster", "check")
}

package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// Scripts of the jobs; see script for their arguments.
const (
	inJobs   = `export GIT_CONFIG_GLOBAL=/dev/null LC_ALL=C; mkdir -p "$1/jobs"; cd "$1/jobs"; `
	thenSync = `; sync "$1"`
	noJobs   = `rm -rf "$1/jobs"`

	oldTree     = `cp -a "$2" tree`
	changedTree = `[ -e "$2.changed" ] || { cp -a "$2" "$2.changed"; find "$2.changed" -type f -exec sh -c 'for f; do echo changed >>"$f"; done' sh {} +; }; `
	flatTree    = `[ -e "$2.flat" ] || { mkdir "$2.flat"; n=0; find "$2" -type f | while read -r f; do cp "$f" "$2.flat/$((++n))"; done; }; `
	linkByRsync = `rsync -a --link-dest="$PWD/tree" "$2/" backup/`
	linkByCp    = `cp -al tree linked`

	treeEntries = `find "$2" | wc -l`
	treeFiles   = `find "$2" -type f | wc -l`

	// The output of these does not depend on the filesystem.
	showFiles = `find . -mindepth 1 -printf '%p %y %m %U:%G' \( -type f -printf ' %n %s\n' -o -printf '\n' \) | sort; find . -type f -exec cksum {} + | sort`
	showIndex = `cd tree; git fsck --no-progress 2>/dev/null; git ls-files --stage`
)

// job is what people do on a mount after the first copy. Its fields but the name are scripts, which
// run in a directory that is empty before setup.
type job struct {
	name, setup, run string
	entries          string // prints how many entries run works on; treeEntries by default
	show             string // prints the result; showFiles by default
	programs         []string
}

func (b *bench) jobs() []job {
	appends, files := 1000, 100
	if b.short {
		appends, files = 20, 3
	}
	owner := "1:1"
	if os.Geteuid() != 0 { // only root gives files away
		owner = fmt.Sprint(os.Geteuid(), ":", os.Getegid())
	}
	randomFiles := fmt.Sprintf(`[ -e "$2.random" ] || { mkdir "$2.random"; head -c %dM /dev/urandom | split -b 2M - "$2.random/"; }`, 2*files)
	rsync := []string{"rsync"}
	return []job{
		{name: "rsync -a, all changed", setup: changedTree + oldTree, run: `rsync -a "$2.changed/" tree/`, programs: rsync},
		{name: "cp -a over the tree", setup: changedTree + oldTree, run: `cp -a "$2.changed/." tree`},
		{name: "sed -i", setup: oldTree, run: `find tree -type f -exec sed -i '1i changed' {} +`, entries: treeFiles},
		{name: "git add -A", setup: oldTree + `; git init -q tree`, run: `git -C tree add -A`, show: showIndex, programs: []string{"git"}},
		{name: "chown -R", setup: oldTree, run: `chown -R ` + owner + ` tree`},
		{name: "chmod -R", setup: oldTree, run: `chmod -R g+w,o= tree`},
		{name: "rsync --link-dest", setup: oldTree, run: linkByRsync, programs: rsync},
		{name: "cp -al", setup: oldTree, run: linkByCp},
		{name: "rm -rf of links", setup: oldTree + "; " + linkByRsync + "; " + linkByCp, run: `rm -rf backup linked`, entries: `find "$2" "$2" | wc -l`, programs: rsync},
		{name: "mv to another directory", setup: flatTree + `cp -a "$2.flat" from; mkdir to`, run: `find from -type f -exec mv -t to {} +`, entries: treeFiles},
		{name: "echo >>log", setup: `: >log`, run: fmt.Sprintf(`for i in {1..%d}; do echo "line $i" >>log; done`, appends), entries: fmt.Sprint("echo ", appends)},
		{name: "cp of 2 MiB files", setup: randomFiles, run: `cp "$2.random"/* .`, entries: fmt.Sprint("echo ", files)},
		{name: "cp -a within the mount", setup: oldTree, run: `cp -a tree copy`},
	}
}

// jobLines has a line for each job; "-only job" selects them.
func (b *bench) jobLines() (lines []line) {
	for _, j := range b.jobs() {
		lines = append(lines, b.jobLine(j))
	}
	return lines
}

// jobLine times a job with the final sync. The place is mounted anew before the job, so that nothing
// cached or claimed during the setup helps, and after it, so that the stored result is verified.
func (b *bench) jobLine(j job) line {
	var want []byte
	var entries int
	prepare := func(t *target) (err error) {
		if entries == 0 {
			if want, entries, err = b.rehearse(j); err != nil {
				return err
			}
		}
		return steps(b.untimed(noJobs), b.untimed(inJobs+j.setup+thenSync), b.makeFresh)(t)
	}
	l := onMount(true, line{row: row{"mount: job " + j.name, milliseconds}, samples: 1, programs: j.programs, prepare: prepare})[0]
	l.measure = func(t *target) (float64, error) {
		before, err := b.requestsServed(t)
		if err != nil {
			return 0, err
		}
		return b.timeScript(t, inJobs+j.run+thenSync, func(t *target) error {
			after, err := b.requestsServed(t)
			if err != nil {
				return err
			}
			if isBuild(t) {
				t.further = append(t.further, figure{row{l.name, requestsPerEntry}, (after - before) / float64(entries)})
			}
			return b.verifyJob(t, j, want)
		})
	}
	return l
}

// makeFresh mounts the target anew, and leaves its data in the page cache.
func (b *bench) makeFresh(t *target) error {
	t.treeCached = false
	return errors.Join(t.remount(), b.syncDisk())
}

// rehearse runs a job in a plain directory, and returns its result and its number of entries.
func (b *bench) rehearse(j job) (result []byte, entries int, err error) {
	p, err := b.plainDirectory()
	if err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(p.dir)) }()
	result, _, err = b.script(inJobs+j.setup+"; "+j.run+"; "+cmp.Or(j.show, showFiles), p.dir, b.in)
	if err != nil {
		return nil, 0, err
	}
	count, _, err := b.script(cmp.Or(j.entries, treeEntries), p.dir, b.in)
	if err != nil {
		return nil, 0, err
	}
	entries, err = strconv.Atoi(strings.TrimSpace(string(count)))
	return result, entries, err
}

func (b *bench) verifyJob(t *target, j job, want []byte) error {
	if err := t.remount(); err != nil {
		return err
	}
	got, _, err := b.script(inJobs+cmp.Or(j.show, showFiles), t.dir, b.in)
	if err == nil && !bytes.Equal(got, want) {
		err = fmt.Errorf("the result (%d bytes) differs from that in a plain directory (%d bytes)", len(got), len(want))
	}
	return err
}

// requestsServed is the number of requests that the target's nodes have served, except for metrics.
func (b *bench) requestsServed(t *target) (sum float64, err error) {
	if !isBuild(t) {
		return 0, nil
	}
	for _, n := range t.nodes.Nodes {
		served, err := b.requestsOf(n)
		if err != nil {
			return 0, err
		}
		sum += served
	}
	return sum, nil
}

func (b *bench) requestsOf(n *harness.Node) (sum float64, err error) {
	response, err := n.Metrics(b.ctx)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	for line := range strings.Lines(string(text)) {
		if err == nil && strings.HasPrefix(line, "bucketdb_http_requests_total{") && !strings.Contains(line, `/metrics"`) {
			var count float64
			count, err = strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' '):]), 64)
			sum += count
		}
	}
	return sum, err
}

// summarizeJobs notes how many times as long the jobs take as on the loopback, and in the delayed
// rows as without the delay.
func (b *bench) summarizeJobs() {
	var rows []row
	for _, l := range b.jobLines() {
		rows = append(rows, l.row)
	}
	for _, where := range b.table.places {
		base, than := cell{where: where, target: string(loopback)}, "the loopback's time"
		if where == b.delayedPlace() {
			base, than = cell{where: placeOf[clusterNodes], target: string(current)}, "the time without the delay"
		}
		var ratios []float64
		var names []string
		var logs float64
		for _, base.row = range rows {
			ratio := median(b.table.samples[cell{base.row, where, string(current)}]) / median(b.table.samples[base])
			if !math.IsNaN(ratio) {
				ratios, names, logs = append(ratios, ratio), append(names, base.row.name), logs+math.Log(ratio)
			}
		}
		if len(ratios) > 0 {
			worst := slices.Max(ratios)
			b.note("%d jobs, %s, times %s: geometric mean %s, worst %s (%s).", len(ratios), where, than,
				number(math.Exp(logs/float64(len(ratios)))), number(worst), names[slices.Index(ratios, worst)])
		}
	}
}

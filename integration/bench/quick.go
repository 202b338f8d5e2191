package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/integration/internal/released"
)

// sizes determine how long the quick form takes.
type sizes struct {
	subtree      string        // of GOROOT/src
	fileMiB      int           // of the large file
	transactions int           // of SQLite
	objects      int           // the usual number, in the scale lines
	files        int           // the usual number in one directory, in the scale lines
	window       time.Duration // of one sample of a rate
	idle         time.Duration // for which idle nodes are watched
}

func (o options) sizes() sizes {
	switch {
	case o.short:
		return sizes{subtree: "text", fileMiB: 4, transactions: 2, objects: listed, files: 20, window: 20 * time.Millisecond, idle: 200 * time.Millisecond}
	case o.full:
		return sizes{subtree: ".", fileMiB: 1024, transactions: 1000, objects: 10 * listed, files: 50_000, window: 2 * time.Second, idle: 10 * time.Second}
	}
	return sizes{subtree: "net", fileMiB: 64, transactions: 15, objects: listed, files: 2000, window: 300 * time.Millisecond, idle: 2 * time.Second}
}

// line is one workload, and a row of the table.
type line struct {
	row
	samples  int                            // of each target
	optional bool                           // too slow for a default run; -only selects it
	cluster  bool                           // it needs nodes, so only the two builds run it
	prepare  func(*target) error            // runs before each sample; may be nil
	measure  func(*target) (float64, error) // takes one sample
}

// target is a system under test: a deployment of one build, the loopback or a peer.
type target struct {
	role  role
	nodes *deployment // nil unless it is a build
	other *deployment // that of the other build
	*mounted
	apis map[string]*frontend // by name, created on first use
	keys int                  // counts the samples of PUT lines, to give each new keys

	// The scale lines use these.
	scale                 int          // how many times the usual size it is to have
	objects, files, trees int          // stored so far
	requests              atomic.Int64 // sent so far

	measured, stolen time.Duration // length of all samples, and CPU time of other during them
}

// comparison is one run of the quick form.
type comparison struct {
	*bench
	sizes
	table                   table
	in                      *input
	mountLines, objectLines []line
	started, lastPhase      time.Time
	notes                   []string // printed below the table
}

// compareBuilds measures this build beside the latest release. After an error it prints the part
// of the table that it has.
func (b *bench) compareBuilds(started time.Time) (err error) {
	if b.againstRoot && (b.root || b.before != "") {
		return errors.New("-against-root goes with neither -root nor -before")
	}
	if b.repeat < 1 || !slices.Contains([]int{0, 1, clusterNodes}, b.nodes) {
		return errors.New("-repeat must be at least 1, and -nodes 1 or 3")
	}
	only, err := regexp.Compile("(?i)" + b.only)
	if err != nil {
		return fmt.Errorf("-only: %w", err)
	}
	c := &comparison{bench: b, sizes: b.sizes(), table: table{baseline: "before"}, started: started, lastPhase: started}
	c.subtree = cmp.Or(b.tree, c.subtree)
	skip := func(l line) bool { return !only.MatchString(l.name) || l.optional && b.only == "" }
	c.mountLines, c.objectLines = slices.DeleteFunc(c.allMountLines(), skip), slices.DeleteFunc(c.allObjectLines(), skip)
	hasOthers := len(c.mountLines)+len(c.objectLines) > 0
	hasSync, scaled := !skip(line{row: row{name: syncLine}, optional: true}), scaleLines{}
	if strings.Contains(strings.ToLower(b.only), "scale") { // a bare "GET" asks for the builds only
		scaled = scaleLines{slices.DeleteFunc(c.objectScaleLines(), skip), slices.DeleteFunc(c.mountScaleLines(), skip)}
	}
	hasScale := len(scaled.objects)+len(scaled.mount) > 0
	if !hasOthers && !hasSync && !hasScale {
		return fmt.Errorf("-only %q matches no line", b.only)
	}
	if hasSync {
		err = c.measureSync()
	}
	if err != nil || !hasOthers && !hasScale {
		return err
	}
	if c.in, err = b.newInput(c.subtree, c.fileMiB<<20); err != nil {
		return err
	}
	defer c.in.large.Close()
	if hasScale {
		err = c.measureScale(scaled)
	}
	if err != nil || !hasOthers {
		return err
	}
	before, err := c.chooseBaseline()
	if err != nil {
		return err
	}
	c.phase("builds and input")
	for _, nodes := range b.nodeCounts() {
		if err == nil {
			err = c.withPair("nodes", nodes, b.before, before, func(builds []*target) error { return c.measureBuilds(nodes, builds) })
		}
	}
	if err == nil {
		err = c.measurePeers()
	}
	err = errors.Join(err, c.table.print(os.Stdout))
	fmt.Printf("\nA factor above 1 means that this build is better. Tree: GOROOT/src/%s. Large file: %d MiB.\n", c.subtree, c.fileMiB)
	for _, note := range c.notes {
		fmt.Println(note)
	}
	fmt.Printf("Total: %v.\n", time.Since(started).Round(time.Second))
	return err
}

// chooseBaseline sets the build to compare with, and returns its setup.
func (c *comparison) chooseBaseline() (s setup, err error) {
	s = setupOf(c.root || c.againstRoot)
	if c.root {
		c.notes = append(c.notes, "The clients are root, in buckets without settings.")
	} else {
		c.notes = append(c.notes, "The clients are users of only their own buckets, which have a quota and versioning.")
	}
	switch {
	case c.againstRoot:
		c.before, c.table.baseline = c.binary, "as root"
	case c.before == "":
		c.before, err = released.Latest.Binary(c.ctx)
		c.table.baseline = released.Latest.Name()
		if s.mounts.Versioning && released.Latest == released.Second {
			s.mounts.Versioning = false
			c.notes = append(c.notes, c.table.baseline+" mounts a bucket without versioning: with it, such a user could not write.")
		}
	}
	return s, err
}

// phase reports on standard error how long the step that has just ended took.
func (c *comparison) phase(name string) {
	fmt.Fprintf(os.Stderr, "%6.1fs %+6.1fs  %s\n", time.Since(c.started).Seconds(), time.Since(c.lastPhase).Seconds(), name)
	c.lastPhase = time.Now()
}

// nodeCounts returns the sizes of the deployments to measure.
func (o options) nodeCounts() []int {
	if o.nodes != 0 {
		return []int{o.nodes}
	}
	return []int{1, clusterNodes}
}

func columnOf(nodes int) string {
	return map[int]string{1: "one node", clusterNodes: "three nodes"}[nodes]
}

// withPair runs measure on two deployments, indexed by role: one of this build and one of other.
func (c *comparison) withPair(name string, nodes int, other string, otherSetup setup, measure func([]*target) error) (err error) {
	var pair [2]*deployment
	defer func() {
		for _, d := range pair {
			if d != nil {
				err = errors.Join(err, d.Close())
			}
		}
	}()
	var g errgroup.Group
	setups := []setup{current: setupOf(c.root), baseline: otherSetup}
	for who, binary := range []string{current: c.binary, baseline: other} {
		g.Go(func() (err error) {
			pair[who], err = c.deployFor(setups[who], fmt.Sprintf("%s-%d-%d", name, nodes, who), binary, nodes)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return measure([]*target{
		{role: current, nodes: pair[current], other: pair[baseline], apis: map[string]*frontend{}},
		{role: baseline, nodes: pair[baseline], other: pair[current], apis: map[string]*frontend{}},
	})
}

// measureBuilds fills the columns of both builds on this many nodes.
func (c *comparison) measureBuilds(nodes int, builds []*target) error {
	column := columnOf(nodes)
	c.phase(column + ": start and settle")
	idle, err := c.cpuLoad(builds, c.idle)
	if err != nil {
		return err
	}
	if err := c.measureMounts(column, builds, nodes == 1 || c.nodes != 0); err != nil {
		return err
	}
	if nodes > 1 && !c.noDelay {
		if err := c.measureDelayedMounts(builds); err != nil {
			return err
		}
	}
	if err := c.measureLines(column, c.objectLines, builds); err != nil {
		return err
	}
	for i, t := range builds {
		c.table.add(row{"node: idle CPU", percentOfCore}, column, t.role, 100*idle[i]/float64(nodes))
		var peak int64
		for _, n := range t.nodes.Nodes {
			used, err := n.PeakMemory()
			if err != nil {
				return err
			}
			peak = max(peak, used)
		}
		c.table.add(row{"node: peak memory", mebibytes}, column, t.role, float64(peak>>20))
	}
	c.notes = append(c.notes, fmt.Sprintf("With %s, the waiting build used %.0f%% of a core during this build's samples and %.0f%% during the baseline's.",
		column, 100*builds[current].stolen.Seconds()/builds[current].measured.Seconds(), 100*builds[baseline].stolen.Seconds()/builds[baseline].measured.Seconds()))
	return nil
}

// measureLines samples each line on all targets. Their order is reversed after every round
// (A B B A), and each line starts with the other end, so that drift favours neither build.
func (c *comparison) measureLines(column string, lines []line, targets []*target) error {
	for i, l := range lines {
		for round := range l.samples * c.repeat {
			order := slices.Clone(targets)
			if (i+round)%2 == 1 {
				slices.Reverse(order)
			}
			for _, t := range order {
				if l.cluster && t.nodes == nil {
					continue
				}
				value, err := c.sample(l, t, targets)
				if err != nil {
					return fmt.Errorf("%s, %s, %s: %w", l.name, column, c.table.name(t.role), err)
				}
				c.table.add(l.row, column, t.role, value)
			}
		}
		c.phase(column + ": " + l.name)
	}
	return nil
}

// sample measures a line once, and records the CPU time that the other build used meanwhile.
func (c *comparison) sample(l line, t *target, all []*target) (float64, error) {
	if err := c.syncDisk(); err != nil {
		return 0, err
	}
	if l.prepare != nil {
		if err := l.prepare(t); err != nil {
			return 0, err
		}
	}
	if err := c.awaitQuiet(all); err != nil {
		return 0, err
	}
	if t.other == nil {
		return l.measure(t)
	}
	before, err := t.other.cpuTime()
	if err != nil {
		return 0, err
	}
	start := time.Now()
	value, err := l.measure(t)
	after, cpuErr := t.other.cpuTime()
	t.measured, t.stolen = t.measured+time.Since(start), t.stolen+after-before
	return value, errors.Join(err, cpuErr)
}

// awaitQuiet lets background work of earlier samples finish, such as followers applying their
// logs. If that takes too long the run goes on, and the interference shows in the notes.
func (c *comparison) awaitQuiet(targets []*target) error {
	const (
		watch = 40 * time.Millisecond
		limit = time.Second
		busy  = 0.6 // cores; CPU time has a resolution of 10 ms
	)
	for start := time.Now(); time.Since(start) < limit; {
		loads, err := c.cpuLoad(targets, watch)
		if err != nil || slices.Max(loads) < busy {
			return err
		}
	}
	return nil
}

// cpuLoad waits for d and returns the number of cores that each target's nodes used meanwhile.
func (c *comparison) cpuLoad(targets []*target, d time.Duration) ([]float64, error) {
	loads := make([]float64, len(targets))
	add := func(sign float64) error {
		for i, t := range targets {
			if t.nodes != nil {
				used, err := t.nodes.cpuTime()
				if err != nil {
					return err
				}
				loads[i] += sign * used.Seconds() / d.Seconds()
			}
		}
		return nil
	}
	return loads, errors.Join(add(-1), c.sleep(d), add(+1))
}

func (b *bench) sleep(d time.Duration) error {
	select {
	case <-time.After(d):
	case <-b.ctx.Done():
	}
	return b.ctx.Err()
}

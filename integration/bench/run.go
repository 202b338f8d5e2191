package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"
)

// line is one workload.
type line struct {
	row
	samples  int                            // of each target
	optional bool                           // too slow for a default run; -only or -all selects it
	stage    stage                          // which targets run it
	on       func(*target) bool             // narrows those
	programs []string                       // that it runs
	prepare  func(*target) error            // runs before each sample; may be nil
	measure  func(*target) (float64, error) // takes one sample
}

// stage is a part of a run with its own set of targets.
type stage int

const (
	everywhere  stage = iota
	besideFirst       // the first release runs too
	disruptive        // kills or adds nodes, or takes snapshots, so it comes last, and on this build only
	scaled            // on two new deployments of this build
)

// selectLines returns the lines to run, in an order in which each finds most of what it needs.
func (b *bench) selectLines() ([]line, error) {
	only, err := regexp.Compile("(?i)" + b.only)
	if err != nil {
		return nil, fmt.Errorf("-only: %w", err)
	}
	lines := slices.Concat([]line{b.idleLine()}, b.mountLines(), b.jobLines(), b.objectLines(), b.neighborLines(), b.manyMountLines(),
		b.nodeLines(), b.snapshotLines(), b.mirrorLines(), b.failureLines())
	if strings.Contains(strings.ToLower(b.only), "scale") { // a bare "GET" does not ask for these
		lines = slices.Concat(lines, b.objectScaleLines(), b.snapshotScaleLines(), b.mountScaleLines())
	}
	lines = slices.DeleteFunc(lines, func(l line) bool {
		return !only.MatchString(l.name) || l.optional && b.only == "" && !b.all || !b.installed(l.name, l.programs...)
	})
	if len(lines) == 0 {
		return nil, fmt.Errorf("-only %q matches no line whose programs are installed", b.only)
	}
	return lines, nil
}

// installed reports whether the programs that a line needs are there, and notes it if not.
func (b *bench) installed(line string, programs ...string) bool {
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			b.note("%q is left out: install %s.", line, program)
			return false
		}
	}
	return true
}

// phase reports on standard error how long the step that has just ended took.
func (b *bench) phase(name string) {
	fmt.Fprintf(os.Stderr, "%6.1fs %+6.1fs  %s\n", time.Since(b.started).Seconds(), time.Since(b.lastPhase).Seconds(), name)
	b.lastPhase = time.Now()
}

// placeOf names a number of nodes in the table.
var placeOf = map[int]string{1: "one node", clusterNodes: "three nodes"}

// measureNodes runs all stages on this many nodes.
func (b *bench) measureNodes(nodes int, lines []line) error {
	where := placeOf[nodes]
	in := func(s stage) []line {
		return slices.DeleteFunc(slices.Clone(lines), func(l line) bool { return l.stage != s })
	}
	if len(in(scaled)) > 0 {
		b.note("In the scale lines this build has %d times the usual size: %d objects, %d files in a directory, one tree.", scaleFactor, b.objects, b.files)
		err := b.withTargets([]role{current, usualSize}, nodes, func(pair []*target) error {
			pair[0].scale, pair[1].scale = scaleFactor, 1
			return b.measureLines(where, in(scaled), pair)
		})
		if err != nil || len(in(scaled)) == len(lines) {
			return err
		}
	}
	roles, first := []role{current}, []role(nil)
	for _, who := range b.references {
		if who != firstRelease {
			roles = append(roles, who)
		} else if len(in(besideFirst)) > 0 {
			first = []role{who}
		}
	}
	return b.withTargets(roles, nodes, func(targets []*target) error {
		b.phase(where + ": start and settle")
		err := b.measureLines(where, in(everywhere), targets)
		if err == nil {
			err = b.withTargets(first, nodes, func(more []*target) error {
				return b.measureLines(where, in(besideFirst), slices.Concat(targets, more))
			})
		}
		if err == nil && nodes > 1 && !b.noDelay {
			err = b.measureDelayedMounts(in(everywhere), targets)
		}
		if err == nil {
			err = b.measureLines(where, in(disruptive), targets[:1])
		}
		if t := targets[0]; t.stolen > 0 {
			b.note("With %s, waiting builds used %.0f%% of a core during this build's samples.", where, 100*t.stolen.Seconds()/t.measured.Seconds())
		}
		return err
	})
}

// measureLines samples each line on its targets. Their order is reversed after every round
// (A B B A), and each line starts with the other end, so that drift favours none.
func (b *bench) measureLines(where string, lines []line, targets []*target) error {
	for i, l := range lines {
		for round := range l.samples * b.repeat {
			order := slices.DeleteFunc(slices.Clone(targets), func(t *target) bool { return !l.on(t) })
			if (i+round)%2 == 1 {
				slices.Reverse(order)
			}
			for _, t := range order {
				value, err := b.sample(l, t, targets)
				if err != nil {
					return fmt.Errorf("%s, %s, %s: %w", l.name, where, t.name, err)
				}
				b.table.add(l.row, where, t.name, value)
				for _, f := range t.further {
					b.table.add(f.row, where, t.name, f.value)
				}
				t.further = nil
			}
		}
		b.phase(where + ": " + l.name)
	}
	return nil
}

// sample measures a line once, and records the CPU time that other builds used meanwhile.
func (b *bench) sample(l line, t *target, all []*target) (float64, error) {
	if err := b.syncDisk(); err != nil {
		return 0, err
	}
	if l.prepare != nil {
		if err := l.prepare(t); err != nil {
			return 0, err
		}
	}
	if err := b.awaitQuiet(all); err != nil {
		return 0, err
	}
	others := slices.DeleteFunc(slices.Clone(all), func(o *target) bool { return o == t })
	before, err := cpuTime(others...)
	if err != nil {
		return 0, err
	}
	start := time.Now()
	value, err := l.measure(t)
	after, cpuErr := cpuTime(others...)
	t.measured, t.stolen = t.measured+time.Since(start), t.stolen+after-before
	return value, errors.Join(err, cpuErr)
}

// awaitQuiet lets background work of earlier samples finish, such as followers applying their
// logs. If that takes too long the run goes on, and the interference shows in the notes.
func (b *bench) awaitQuiet(targets []*target) error {
	const (
		watch = 40 * time.Millisecond
		limit = time.Second
		busy  = 0.6 // cores; CPU time has a resolution of 10 ms
	)
	for start := time.Now(); time.Since(start) < limit; {
		load, err := b.cpuLoad(watch, targets...)
		if err != nil || load < busy {
			return err
		}
	}
	return nil
}

// cpuLoad waits for d and returns the number of cores that the targets' nodes used meanwhile.
func (b *bench) cpuLoad(d time.Duration, targets ...*target) (float64, error) {
	before, err := cpuTime(targets...)
	if err = errors.Join(err, b.sleep(d)); err != nil {
		return 0, err
	}
	after, err := cpuTime(targets...)
	return (after - before).Seconds() / d.Seconds(), err
}

func (b *bench) sleep(d time.Duration) error {
	select {
	case <-time.After(d):
	case <-b.ctx.Done():
	}
	return b.ctx.Err()
}

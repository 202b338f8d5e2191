package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"text/tabwriter"
)

// unit is what a line's samples count.
type unit struct {
	name string
	cost bool // less is better
}

var (
	milliseconds  = unit{"ms", true}
	percentOfCore = unit{"% of a core", true}
	mebibytes     = unit{"MiB", true}
	perSecond     = unit{"/s", false}
	keysPerSecond = unit{"keys/s", false}
	mibPerSecond  = unit{"MiB/s", false}
)

// factor is above 1 when current is better than baseline, and NaN when either is missing or zero.
func (u unit) factor(current, baseline float64) float64 {
	switch {
	case !(current > 0 && baseline > 0):
		return math.NaN()
	case u.cost:
		return baseline / current
	}
	return current / baseline
}

// role tells the systems under test apart.
type role int

const (
	current       role = iota // the working tree's build
	baseline                  // the build it is compared with
	loopback                  // go-fuse's loopback
	peerSeaweedFS             // its mount or its S3 API
	peerMinIO
)

// table collects samples, and prints their medians with rows and columns in order of appearance.
type table struct {
	baseline string // the name of that build
	peers    []role // those that have samples, and so a column
	columns  []string
	rows     []row
	samples  map[cell][]float64
}

type row struct {
	name string
	unit unit
}

type cell struct {
	row    row
	column string // "" for the loopback and for the peers
	role   role
}

func (t *table) name(who role) string {
	return []string{"this build", t.baseline, "loopback", seaweedFS.name, minIO.name}[who]
}

func (t *table) add(r row, column string, who role, sample float64) {
	if who >= loopback {
		column = ""
	} else if !slices.Contains(t.columns, column) {
		t.columns = append(t.columns, column)
	}
	if !slices.Contains(t.rows, r) {
		t.rows = append(t.rows, r)
	}
	if t.samples == nil {
		t.samples = map[cell][]float64{}
	}
	if who > loopback && !slices.Contains(t.peers, who) {
		t.peers = append(t.peers, who)
	}
	c := cell{r, column, who}
	t.samples[c] = append(t.samples[c], sample)
}

func (t *table) print(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	titles, heads := "\t\t", "\t\tloopback"
	for _, who := range t.peers {
		titles, heads = titles+"\t", heads+"\t"+t.name(who)
	}
	for _, column := range t.columns {
		titles += "\t| " + column + "\t\t"
		heads += "\t| this build\t" + t.baseline + "\tfactor"
	}
	fmt.Fprintf(w, "%s\n%s\n", titles, heads)
	for _, r := range t.rows {
		cells := []string{r.name, r.unit.name, number(median(t.samples[cell{r, "", loopback}]))}
		for _, who := range t.peers {
			cells = append(cells, number(median(t.samples[cell{r, "", who}])))
		}
		for _, column := range t.columns {
			ours, theirs := median(t.samples[cell{r, column, current}]), median(t.samples[cell{r, column, baseline}])
			cells = append(cells, "| "+number(ours), number(theirs), number(r.unit.factor(ours, theirs)))
		}
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	return w.Flush()
}

// median is NaN without samples.
func median(samples []float64) float64 {
	if len(samples) == 0 {
		return math.NaN()
	}
	s := slices.Sorted(slices.Values(samples))
	return (s[(len(s)-1)/2] + s[len(s)/2]) / 2
}

func number(v float64) string {
	switch {
	case math.IsNaN(v):
		return "-"
	case v < 10:
		return fmt.Sprintf("%.2f", v)
	case v < 100:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.0f", v)
}

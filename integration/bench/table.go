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
	kibibytes     = unit{"KiB", true}
	intervals     = unit{"intervals", true}
	mebibytes     = unit{"MiB", true}
	bytesPerByte  = unit{"B/B", true}
	perSecond     = unit{"/s", false}
	keysPerSecond = unit{"keys/s", false}
	mibPerSecond  = unit{"MiB/s", false}

	requestsPerEntry = unit{"requests/entry", true}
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

// table collects samples, and prints their medians. Each line has a row for each place where it ran,
// and each target a column. Those of the references include this build's factor.
type table struct {
	rows            []row // like the next two, in order of appearance
	places, targets []string
	samples         map[cell][]float64
}

type row struct {
	name string
	unit unit
}

// figure is one sample of a row.
type figure struct {
	row   row
	value float64
}

type cell struct {
	row           row
	where, target string
}

func appendNew[T comparable](list []T, v T) []T {
	if slices.Contains(list, v) {
		return list
	}
	return append(list, v)
}

func (t *table) add(r row, where, target string, sample float64) {
	if t.samples == nil {
		t.samples = map[cell][]float64{}
	}
	if t.rows, t.places = appendNew(t.rows, r), appendNew(t.places, where); target != string(current) {
		t.targets = appendNew(t.targets, target)
	}
	c := cell{r, where, target}
	t.samples[c] = append(t.samples[c], sample)
}

func (t *table) print(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, strings.Join(append([]string{"", "", "", string(current)}, t.targets...), "\t"))
	for _, r := range t.rows {
		for _, where := range t.places {
			ours := median(t.samples[cell{r, where, string(current)}])
			if math.IsNaN(ours) {
				continue
			}
			cells := []string{r.name, where, r.unit.name, withSpread(t.samples[cell{r, where, string(current)}])}
			for _, target := range t.targets {
				theirs := median(t.samples[cell{r, where, target}])
				text := withSpread(t.samples[cell{r, where, target}])
				if factor := r.unit.factor(ours, theirs); !math.IsNaN(factor) {
					text += " (" + number(factor) + ")"
				}
				cells = append(cells, text)
			}
			fmt.Fprintln(w, strings.Join(cells, "\t"))
		}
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

// withSpread returns the median, and how far from it half of the samples lie at most.
func withSpread(samples []float64) string {
	middle := median(samples)
	if len(samples) < 2 || middle == 0 {
		return number(middle)
	}
	var distances []float64
	for _, s := range samples {
		distances = append(distances, math.Abs(s-middle))
	}
	return fmt.Sprintf("%s ±%.0f%%", number(middle), 100*median(distances)/middle)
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

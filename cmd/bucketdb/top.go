package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/mattn/go-isatty"
	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/internal/wait"
)

const (
	leastTopInterval = 10 * time.Millisecond
	topOperations    = 10 // rows in the table; --json has all
	clearScreen      = "\x1b[H\x1b[2J"
)

func (a *app) topCommand() *cobra.Command {
	var interval time.Duration
	var count int
	var asJSON bool
	c := &cobra.Command{
		Use:   "top [MOUNTPOINT]",
		Short: "Show live rates and latencies of the cluster or a mount",
		Long: `Show rates and latencies over each interval: of every node and of the busiest operations, or of the
mount on MOUNTPOINT. A terminal is redrawn; any other output gets one report after another.

Nodes that --endpoint does not name are reached at the addresses that they advertise. Requests that
wait for events or locks count only as ACTIVE. ERRORS are responses with status 5xx, or a mount's
operations that timed out. P50 and P99 are estimates from histograms whose buckets grow by a factor
of 4; MEAN is exact. A mount does not see what the kernel serves from its caches.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if interval < leastTopInterval {
				return usagef(c.CommandPath(), "--interval is %v; it must be at least %v", interval, leastTopInterval)
			}
			if count < 0 {
				return usagef(c.CommandPath(), "--count is %d; it must not be negative", count)
			}
			show := a.printTop
			if asJSON {
				show = func(r topReport) error { return a.printJSON(r) }
			}
			err := a.top(c.Context(), args, interval, count, show)
			if c.Context().Err() != nil {
				return nil // Ctrl-C is the usual way to end
			}
			return err
		},
	}
	a.endpointFlag(c)
	f := c.Flags()
	f.DurationVar(&interval, "interval", 2*time.Second, "`TIME` between reports")
	f.IntVarP(&count, "count", "n", 0, "exit after this many reports; 0 runs until Ctrl-C")
	f.BoolVar(&asJSON, "json", false, "print one line of JSON for each report")
	return c
}

// topReport covers one interval. It has either Mount or the other fields.
type topReport struct {
	Time       time.Time      `json:"time"`
	Mount      *topMount      `json:"mount,omitempty"`
	Nodes      []topNode      `json:"nodes,omitempty"`
	Total      *topNode       `json:"total,omitempty"`      // of the nodes that responded
	Operations []topOperation `json:"operations,omitempty"` // the busiest first
}

func (a *app) top(ctx context.Context, args []string, interval time.Duration, count int, show func(topReport) error) error {
	var sources []*topSource
	report := clusterReport
	if len(args) == 1 {
		sources, report = []*topSource{mountSource(args[0])}, mountReport
	} else {
		nodes, closeAll, err := a.nodeSources(ctx)
		if err != nil {
			return err
		}
		defer closeAll()
		sources = nodes
	}
	var missed error // of the first report for which no node responded
	for round := 0; ; round++ {
		start := time.Now()
		var all sync.WaitGroup
		for _, s := range sources {
			all.Go(func() { s.update(ctx) })
		}
		all.Wait()
		err := ctx.Err()
		responded := slices.ContainsFunc(sources, func(s *topSource) bool { return s.last != nil })
		switch {
		case err != nil:
		case !responded && (round == 0 || len(args) == 1):
			err = sources[0].err
		case round > 0:
			if !responded && missed == nil {
				missed = fmt.Errorf("no node responded for report %d: %w", round, sources[0].err)
			}
			err = show(report(sources))
		}
		if err != nil || round == count && count > 0 {
			return cmp.Or(err, missed)
		}
		if err := wait.Sleep(ctx, interval-time.Since(start)); err != nil {
			return err
		}
	}
}

// printTop writes a report as tables.
func (a *app) printTop(r topReport) error {
	var page bytes.Buffer
	w := tabwriter.NewWriter(&page, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, r.Time.Format(time.DateTime))
	if m := r.Mount; m != nil {
		fmt.Fprintf(w, "%s\tREAD/S\tWRITTEN/S\tUNFLUSHED\tOPEN\tCACHE HITS\tCPU\tMEMORY\n", requestsHeader)
		hits := "-"
		if reads := m.CacheHits + m.CacheMisses; reads > 0 {
			hits = fmt.Sprintf("%.0f%%", 100*m.CacheHits/reads)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%.0f\t%s\t%s\n", m.cells(), sizeCell(m.Read), sizeCell(m.Written), sizeCell(m.Unflushed), m.OpenFiles, hits, m.usageCells())
	} else {
		printCluster(w, r)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	if f, ok := unescaped(a.io.out).(*os.File); ok && isatty.IsTerminal(f.Fd()) {
		_, err := io.WriteString(f, clearScreen+escapeControls(page.String(), "\n"))
		return err
	}
	_, err := fmt.Fprintln(a.io.out, page.String())
	return err
}

func printCluster(w io.Writer, r topReport) {
	fmt.Fprintf(w, "NODE\t%s\tIN/S\tOUT/S\tACTIVE\tCPU\tMEMORY\n", requestsHeader)
	rows := r.Nodes
	if len(rows) > 1 {
		rows = append(slices.Clone(rows), *r.Total)
	}
	for _, n := range rows {
		if n.Error == "" {
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%.0f\t%s\n", quoteName(cmp.Or(n.Node, "total")), n.cells(), sizeCell(n.Received), sizeCell(n.Sent), n.Active, n.usageCells())
		}
	}
	for _, n := range r.Nodes {
		if n.Error != "" {
			fmt.Fprintf(w, "%s: %s\n", quoteName(n.Node), oneLine(n.Error))
		}
	}
	if len(r.Operations) > 0 {
		fmt.Fprintf(w, "\nOPERATION\t%s\n", requestsHeader)
	}
	for _, op := range r.Operations[:min(len(r.Operations), topOperations)] {
		fmt.Fprintf(w, "%s\t%s\n", oneLine(op.Operation), op.cells())
	}
}

const requestsHeader = "OPS/S\tERRORS/S\tMEAN\tP50\tP99"

func (r topRequests) cells() string {
	return fmt.Sprintf("%.1f\t%.1f\t%s\t%s\t%s", r.Rate, r.Errors, latencyCell(r.Mean), latencyCell(r.P50), latencyCell(r.P99))
}

func (p topProcess) usageCells() string {
	return fmt.Sprintf("%.0f%%\t%s", 100*p.CPU, sizeCell(p.Memory))
}

func sizeCell(bytes float64) string { return bytesText(uint64(bytes)) }

func latencyCell(seconds float64) string {
	switch {
	case seconds == 0:
		return "-"
	case seconds < 1:
		return fmt.Sprintf("%.2f ms", 1000*seconds)
	}
	return fmt.Sprintf("%.2f s", seconds)
}

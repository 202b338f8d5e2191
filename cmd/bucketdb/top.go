package main

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/top"
)

const (
	leastTopInterval = 10 * time.Millisecond
	topOperations    = 10 // rows in the table; --json has all
	topTenants       = 5  // likewise
	clearScreen      = "\x1b[H\x1b[2J"
)

func (a *app) topCommand() *cobra.Command {
	var o top.Options
	c := &cobra.Command{
		Use:   "top [MOUNTPOINT]",
		Short: "Show live rates and latencies of the cluster or a mount",
		Long: `Show rates and latencies over each interval: of every node and of the busiest operations, users and
buckets, or of the mount on MOUNTPOINT. A terminal is redrawn; any other output gets one report after
another.

Nodes that --endpoint does not name are reached at the addresses that they advertise. Requests that
wait for events or locks count only as ACTIVE. ERRORS are responses with status 5xx, or a mount's
operations that timed out. P50 and P99 are estimates from histograms whose buckets grow by a factor
of 4; MEAN is exact. A mount does not see what the kernel serves from its caches. REFUSED are
responses with status 4xx.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if o.Interval < leastTopInterval {
				return cli.Usagef("--interval is %v; it must be at least %v", o.Interval, leastTopInterval)
			}
			if o.Count < 0 {
				return cli.Usagef("--count is %d; it must not be negative", o.Count)
			}
			var err error
			if len(args) == 1 {
				err = top.SampleMount(c.Context(), args[0], o, a.printTop)
			} else {
				err = top.SampleCluster(c.Context(), a.endpoints, a.clientAt, o, a.printTop)
			}
			if c.Context().Err() != nil {
				return nil // Ctrl-C is the usual way to end
			}
			return err
		},
	}
	a.endpointFlag(c)
	f := c.Flags()
	f.DurationVar(&o.Interval, "interval", 2*time.Second, "`TIME` between reports")
	f.IntVarP(&o.Count, "count", "n", 0, "exit after this many reports; 0 runs until Ctrl-C")
	f.BoolVar(&a.asJSON, "json", false, "print one line of JSON for each report")
	return c
}

// printTop writes a report as tables.
func (a *app) printTop(r top.Report) error {
	if a.asJSON {
		return a.printJSON(r)
	}
	var page bytes.Buffer
	w := columns(&page)
	fmt.Fprintln(w, r.Time.Format(time.DateTime))
	if m := r.Mount; m != nil {
		fmt.Fprintf(w, "%s\tREAD/S\tWRITTEN/S\tUNFLUSHED\tOPEN\tCACHE HITS\tCPU\tMEMORY\n", requestsHeader)
		hits := "-"
		if reads := m.CacheHits + m.CacheMisses; reads > 0 {
			hits = fmt.Sprintf("%.0f%%", 100*m.CacheHits/reads)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%.0f\t%s\t%s\n", requestCells(m.Requests), sizeCell(m.Read), sizeCell(m.Written), sizeCell(m.Unflushed), m.OpenFiles, hits, usageCells(m.Process))
	} else {
		printCluster(w, r)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	if f := cli.Terminal(a.io.out); f != nil {
		_, err := io.WriteString(f, clearScreen+cli.EscapeControls(page.String(), "\n"))
		return err
	}
	_, err := fmt.Fprintln(a.io.out, page.String())
	return err
}

func printCluster(w io.Writer, r top.Report) {
	fmt.Fprintf(w, "NODE\t%s\tIN/S\tOUT/S\tACTIVE\tCPU\tMEMORY\n", requestsHeader)
	rows := r.Nodes
	if len(rows) > 1 {
		rows = append(slices.Clone(rows), *r.Total)
	}
	for _, n := range rows {
		if n.Error == "" {
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%.0f\t%s\n", cli.Quote(cmp.Or(n.Node, "total")), requestCells(n.Requests), sizeCell(n.Received), sizeCell(n.Sent), n.Active, usageCells(n.Process))
		}
	}
	for _, n := range r.Nodes {
		if n.Error != "" {
			fmt.Fprintf(w, "%s: %s\n", cli.Quote(n.Node), cli.OneLine(n.Error))
		}
	}
	if len(r.Operations) > 0 {
		fmt.Fprintf(w, "\nOPERATION\t%s\n", requestsHeader)
	}
	for _, op := range r.Operations[:min(len(r.Operations), topOperations)] {
		fmt.Fprintf(w, "%s\t%s\n", cli.OneLine(op.Operation), requestCells(op.Requests))
	}
	printTenants(w, "USER", r.Users)
	printTenants(w, "BUCKET", r.Buckets)
}

func printTenants(w io.Writer, kind string, list []top.Tenant) {
	if len(list) > 0 {
		fmt.Fprintf(w, "\n%s\tOPS/S\tERRORS/S\tREFUSED/S\tIN/S\tOUT/S\n", kind)
	}
	for _, t := range list[:min(len(list), topTenants)] {
		fmt.Fprintf(w, "%s\t%.1f\t%.1f\t%.1f\t%s\t%s\n", cli.Quote(t.Name), t.Rate, t.Errors, t.Refused, sizeCell(t.Received), sizeCell(t.Sent))
	}
}

const requestsHeader = "OPS/S\tERRORS/S\tMEAN\tP50\tP99"

func requestCells(r top.Requests) string {
	return fmt.Sprintf("%.1f\t%.1f\t%s\t%s\t%s", r.Rate, r.Errors, latencyCell(r.Mean), latencyCell(r.P50), latencyCell(r.P99))
}

func usageCells(p top.Process) string {
	return fmt.Sprintf("%.0f%%\t%s", 100*p.CPU, sizeCell(p.Memory))
}

func sizeCell(bytes float64) string { return cli.Bytes(uint64(bytes)) }

func latencyCell(seconds float64) string {
	switch {
	case seconds == 0:
		return "-"
	case seconds < 1:
		return fmt.Sprintf("%.2f ms", 1000*seconds)
	}
	return fmt.Sprintf("%.2f s", seconds)
}

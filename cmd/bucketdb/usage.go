package main

import (
	"cmp"
	"context"
	"encoding/csv"
	"fmt"
	"io"
	"regexp"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func (a *app) usageCommand() *cobra.Command {
	var by string
	var asCSV bool
	c := a.clientCommand(&cobra.Command{
		Use:   "usage",
		Short: "Report what is stored, by bucket and by owner",
		Long: `Report what the buckets that you may read store, and the sums for each owner. SIZE and FILES are what
a quota counts, and include directories and noncurrent versions. SNAPSHOTS is what only snapshots
retain, and UNFINISHED is multipart uploads and removed files that are still open. An owner has a
QUOTA only if each bucket has one.

CSV has exact numbers in one table, by bucket unless --by says otherwise. A name that a spreadsheet
could take for a formula, a number or a date begins with an apostrophe there.`,
	}, 0, func(ctx context.Context, client *api.Client, _ []string) error {
		switch {
		case by != "" && by != "bucket" && by != "owner":
			return cli.Usagef("--by is %q: give bucket or owner", by)
		case asCSV && a.asJSON:
			return cli.Usagef("give either --csv or --json")
		}
		r, err := client.UsageReport(ctx)
		if by == "owner" {
			r.Buckets = nil
		} else if by == "bucket" || asCSV {
			r.Owners = nil
		}
		switch {
		case err != nil:
			return err
		case a.asJSON:
			return a.printJSON(r)
		case asCSV:
			return writeUsageCSV(a.io.out, r)
		}
		return writeUsage(a.io.out, r)
	})
	c.Flags().StringVar(&by, "by", "", "report only by this `KIND`: bucket or owner")
	c.Flags().BoolVar(&asCSV, "csv", false, "print CSV")
	c.Flags().BoolVar(&a.asJSON, "json", false, "print JSON")
	return c
}

func writeUsage(out io.Writer, r api.UsageReport) error {
	const heads = "SIZE\tFILES\tVERSIONS\tSNAPSHOTS\tUNFINISHED\tQUOTA\tUSED"
	w := columns(out)
	if r.Buckets != nil {
		fmt.Fprintln(w, "BUCKET\tOWNER\t"+heads)
	}
	for _, b := range r.Buckets {
		fmt.Fprintf(w, "%s\t%s\t%s\n", cli.Quote(b.Bucket), ownerCell(b.Owner), figureCells(b.UsageFigures))
	}
	if r.Buckets != nil && r.Owners != nil {
		fmt.Fprintln(w)
	}
	if r.Owners != nil {
		fmt.Fprintln(w, "OWNER\tBUCKETS\t"+heads)
	}
	for _, o := range r.Owners {
		fmt.Fprintf(w, "%s\t%d\t%s\n", ownerCell(o.Owner), o.Buckets, figureCells(o.UsageFigures))
	}
	return w.Flush()
}

func ownerCell(owner string) string { return cli.Quote(orDash(owner)) }

func figureCells(f api.UsageFigures) string {
	quota, used := "-", "-"
	if f.Quota.Bytes > 0 {
		quota = cli.Bytes(uint64(f.Quota.Bytes))
	}
	if f.Quota != (api.Quota{}) {
		used = fmt.Sprintf("%.0f%%", 100*f.Fullness())
	}
	return fmt.Sprintf("%s\t%d\t%s\t%s\t%s\t%s\t%s", cli.Bytes(uint64(f.Bytes)), f.Files, cmp.Or(versionsCell(f), "?"),
		cli.Bytes(uint64(f.SnapshotBytes)), cli.Bytes(uint64(f.UploadBytes+f.NamelessBytes)), quota, used)
}

func versionsCell(f api.UsageFigures) string {
	if f.Versions == nil {
		return ""
	}
	return strconv.FormatInt(*f.Versions, 10)
}

// writeUsageCSV writes a report that has either buckets or owners.
func writeUsageCSV(out io.Writer, r api.UsageReport) error {
	rows := [][]string{{"bucket", "owner", "bytes", "files", "versions", "snapshot_bytes", "upload_bytes", "nameless_bytes",
		"quota_bytes", "quota_files", "quota_snapshot_bytes"}}
	if r.Owners != nil {
		rows[0][0], rows[0][1] = "owner", "buckets"
	}
	n := func(v int64) string { return strconv.FormatInt(v, 10) }
	add := func(first, second string, f api.UsageFigures) {
		rows = append(rows, []string{first, second, n(f.Bytes), n(f.Files), versionsCell(f), n(f.SnapshotBytes), n(f.UploadBytes),
			n(f.NamelessBytes), n(f.Quota.Bytes), n(f.Quota.Files), n(f.Quota.SnapshotBytes)})
	}
	for _, b := range r.Buckets {
		add(spreadsheetText(string(b.Bucket)), spreadsheetText(b.Owner), b.UsageFigures)
	}
	for _, o := range r.Owners {
		add(spreadsheetText(o.Owner), strconv.Itoa(o.Buckets), o.UsageFigures)
	}
	return csv.NewWriter(out).WriteAll(rows)
}

var (
	// notText matches what a spreadsheet may evaluate: all that begins with no letter, truth values
	// and dates such as mar-2024.
	notText = regexp.MustCompile(`(?i)^(\PL|(true|false)$|(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*[-./ ]*\d[-./, \d]*$)`)
	// innerFormula matches one that begins a cell for a spreadsheet that splits at semicolons.
	innerFormula = regexp.MustCompile(`;([\s"]*[-+=@])`)
)

// spreadsheetText returns a name in a form that a spreadsheet keeps as text.
func spreadsheetText(name string) string {
	name = innerFormula.ReplaceAllString(cli.EscapeControls(name, ""), ";'$1")
	if notText.MatchString(name) {
		return "'" + name
	}
	return name
}

package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
)

// printJSON writes one value as one line.
func (a *app) printJSON(v any) error { return json.NewEncoder(a.io.out).Encode(v) }

// describe prints a value as JSON or its rows as a table, unless getting the value failed with err.
func (a *app) describe(err error, v any, rows [][2]string) error {
	switch {
	case err != nil:
		return err
	case a.asJSON:
		return a.printJSON(v)
	}
	return a.table(rows)
}

// printLine prints a value as JSON, or else the formatted line.
func (a *app) printLine(v any, format string, args ...any) error {
	if a.asJSON {
		return a.printJSON(v)
	}
	_, err := fmt.Fprintf(a.io.out, format+"\n", args...)
	return err
}

// columns aligns tab-separated text on w when it is flushed.
func columns(w io.Writer) *tabwriter.Writer { return tabwriter.NewWriter(w, 0, 8, 2, ' ', 0) }

// table prints names and values; empty values are left out.
func (a *app) table(rows [][2]string) error {
	w := columns(a.io.out)
	for _, r := range rows {
		if r[1] != "" {
			fmt.Fprintf(w, "%s\t%s\n", cli.Quote(r[0]), cli.Quote(r[1]))
		}
	}
	return w.Flush()
}

// humanFlag adds -h as in ls and du, which leaves the command only --help for its help.
func humanFlag(c *cobra.Command, human *bool) {
	c.Flags().BoolVarP(human, "human-readable", "h", false, "print sizes like 1.5 GiB")
	c.Flags().Bool("help", false, "help for "+c.Name())
}

func sizeText(bytes int64, human bool) string {
	if human {
		return cli.Bytes(uint64(bytes))
	}
	return fmt.Sprint(bytes)
}

// plural is a count with its noun, whose plural ends in s.
func plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func orDash(s string) string { return cmp.Or(s, "-") }

package main

import (
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"
)

// manCommand writes the manual from the definitions of the commands, which are all there is to keep true.
func manCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "man DIR",
		Short: "Write the manual pages into a directory",
		Long: `Write the manual pages, one for each command, into a directory, which is created if needed.
To install them where man(1) finds them:

  bucketdb man ~/.local/share/man/man1 && man bucketdb-cp`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return err
			}
			root := c.Root()
			root.DisableAutoGenTag = true
			asMarkdown(root, map[*pflag.Flag]bool{})
			header := &doc.GenManHeader{Source: "BucketDB", Manual: "BucketDB"}
			if built, err := time.Parse(time.RFC3339, stamped("vcs.time")); err == nil {
				header.Date = &built // the same commit, the same page
			}
			return doc.GenManTree(root, header, args[0])
		},
	}
}

// markup escapes the characters that Markdown would interpret, and so drop from a page.
var markup = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `_`, `\_`, `<`, `\<`, `[`, `\[`, `~`, `\~`, `&`, `\&`)

// asMarkdown converts the plain texts of c and its subcommands, because cobra reads them as Markdown.
// Commands share flags, so converted records those that are done.
func asMarkdown(c *cobra.Command, converted map[*pflag.Flag]bool) {
	var long strings.Builder
	for line := range strings.Lines(c.Long) {
		if strings.HasPrefix(line, "  ") { // an example, which becomes a block of code
			long.WriteString("    " + line)
		} else {
			long.WriteString(markup.Replace(line))
		}
	}
	c.Short, c.Long = markup.Replace(c.Short), long.String()
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if !converted[f] {
			_, usage := pflag.UnquoteUsage(f)
			f.Usage, converted[f] = markup.Replace(usage), true
		}
	})
	for _, sub := range c.Commands() {
		asMarkdown(sub, converted)
	}
}

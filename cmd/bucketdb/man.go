package main

import (
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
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
			asMarkdown(root)
			header := &doc.GenManHeader{Source: "BucketDB", Manual: "BucketDB"}
			if built, err := time.Parse(time.RFC3339, stamped("vcs.time")); err == nil {
				header.Date = &built // the same commit, the same page
			}
			return doc.GenManTree(root, header, args[0])
		},
	}
}

// asMarkdown indents the examples in the texts of c, and of what is below it, as far as Markdown wants it.
func asMarkdown(c *cobra.Command) {
	c.Long = strings.ReplaceAll("\n"+c.Long, "\n  ", "\n      ")[1:]
	for _, sub := range c.Commands() {
		asMarkdown(sub)
	}
}

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func TestManualPagesHaveEveryWordOfTheHelp(t *testing.T) {
	dir := t.TempDir()
	generator := newRoot(streams{}, noEnv)
	generator.SetArgs([]string{"man", dir})
	if err := generator.ExecuteContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	roff := regexp.MustCompile(`\\f[BIPR]|\\&`)
	var compare func(c *cobra.Command)
	compare = func(c *cobra.Command) {
		raw, err := os.ReadFile(filepath.Join(dir, strings.ReplaceAll(c.CommandPath(), " ", "-")+".1"))
		if err != nil {
			t.Fatal(err)
		}
		page := strings.ReplaceAll(roff.ReplaceAllString(string(raw), ""), `\\`, `\`)
		help := c.Short + " " + c.Long
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden && f.Deprecated == "" {
				help += " " + strings.ReplaceAll(f.Usage, "`", "")
			}
		})
		for word := range strings.FieldsSeq(help) {
			if word != "-" && !strings.Contains(page, word) { // a hyphen may be a list's bullet
				t.Errorf("the page of %q lacks %q", c.CommandPath(), word)
			}
		}
		for _, sub := range c.Commands() {
			if sub.IsAvailableCommand() {
				compare(sub)
			}
		}
	}
	compare(newRoot(streams{}, noEnv))
}

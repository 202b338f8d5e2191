package main

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// These tests generate pages of the manual. Only Linux has all the commands.

func TestReferenceOfCommands(t *testing.T) {
	checkPage(t, "reference/commands.md", commandReference(newRoot(streams{}, noEnv)))
}

func TestReferenceOfSettings(t *testing.T) {
	root := newRoot(streams{}, noEnv)
	checkPage(t, "reference/settings.md", "# Configuration reference\n\n"+
		"Generated from the program's flags and defaults.\n[Configuration](../operate/configuration.md) is the guide.\n\n"+
		"## A node's file\n\n"+
		"This file has every setting of a node, at its default. A setting without one is commented out.\n\n"+
		"```yaml generated\n"+sampleConfig(root)+"```\n\n"+
		"## Cluster settings\n\n"+
		"`bucketdb cluster settings NAME=VALUE` changes these for all nodes, without a restart.\n\n"+
		settingsTable(t, root))
}

func TestReferenceConfigIsAccepted(t *testing.T) {
	root := newRoot(streams{}, noEnv)
	path := filepath.Join(t.TempDir(), "server.yaml")
	if err := os.WriteFile(path, []byte(sampleConfig(root)), 0o600); err != nil {
		t.Fatal(err)
	}
	server := child(root, "server")
	if err := server.ParseFlags([]string{"--config", path}); err != nil {
		t.Fatal(err)
	}
	if err := settle(server, noEnv); err != nil {
		t.Fatal(err)
	}
	server.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Name != "config" && f.Value.String() != f.DefValue {
			t.Errorf("the sample sets %s to %s, but the default is %s", f.Name, f.Value, f.DefValue)
		}
	})
}

// checkPage compares a page of docs with its generated text. BUCKETDB_WRITE_DOCS=1 writes it first.
func checkPage(t *testing.T, name, want string) {
	t.Helper()
	path := filepath.Join("..", "..", "docs", name)
	if os.Getenv("BUCKETDB_WRITE_DOCS") == "1" {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("docs/%s does not match the code (%v). Regenerate it: "+
			"BUCKETDB_WRITE_DOCS=1 go test -run TestReference ./cmd/bucketdb", name, err)
	}
}

func commandReference(root *cobra.Command) string {
	var b strings.Builder
	b.WriteString("# Command reference\n\n" +
		"Generated from the program's help. [Command line](../use/cli.md) is the guide.\n\n" +
		"| command | purpose |\n| --- | --- |\n")
	for _, c := range root.Commands() {
		fmt.Fprintf(&b, "| [`%s`](#bucketdb-%[1]s) | %s |\n", c.Name(), c.Short)
	}
	b.WriteString("\n## Common flags\n\nEvery command takes these:\n\n" + flagTable(flagsOf(root.PersistentFlags())))
	client := clientFlags()
	b.WriteString("\nCommands that contact a cluster also take the *client flags*:\n\n" + flagTable(client))
	for _, c := range root.Commands() {
		describeCommand(&b, c, client)
	}
	return b.String()
}

func clientFlags() []*pflag.Flag {
	var c cobra.Command
	new(app).endpointFlag(&c)
	return flagsOf(c.Flags())
}

// describeCommand writes the sections of c and its subcommands. It abbreviates the client flags.
func describeCommand(b *strings.Builder, c *cobra.Command, client []*pflag.Flag) {
	level := min(strings.Count(c.CommandPath(), " ")+1, 3)
	fmt.Fprintf(b, "\n%s %s\n\n", strings.Repeat("#", level), c.CommandPath())
	usage := c.CommandPath() + " COMMAND"
	if c.Use != c.Name() || !c.HasSubCommands() {
		usage = c.Parent().CommandPath() + " " + c.Use
	}
	fmt.Fprintf(b, "```text\n%s\n\n%s\n```\n", usage, cmp.Or(c.Long, c.Short+"."))

	all := flagsOf(c.LocalFlags())
	own := slices.DeleteFunc(slices.Clone(all), func(f *pflag.Flag) bool {
		return slices.ContainsFunc(client, func(g *pflag.Flag) bool { return f.Name == g.Name && f.Usage == g.Usage })
	})
	if len(all)-len(own) == len(client) {
		b.WriteString("\nIt takes the [client flags](#common-flags).\n")
	} else {
		own = all
	}
	if len(own) > 0 {
		b.WriteString("\n" + flagTable(own))
	}
	for _, sub := range c.Commands() {
		describeCommand(b, sub, client)
	}
}

func flagsOf(set *pflag.FlagSet) (flags []*pflag.Flag) {
	set.VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && f.Name != "help" {
			flags = append(flags, f)
		}
	})
	return flags
}

func flagTable(flags []*pflag.Flag) string {
	var b strings.Builder
	b.WriteString("| flag | default | meaning |\n| --- | --- | --- |\n")
	escape := strings.NewReplacer("|", `\|`, "*", `\*`, "<", `\<`)
	for _, f := range flags {
		placeholder, usage := pflag.UnquoteUsage(f)
		name := "`" + strings.TrimSpace("--"+f.Name+" "+strings.ToUpper(placeholder)) + "`"
		if f.Shorthand != "" {
			name = "`-" + f.Shorthand + "`, " + name
		}
		value := defaultOf(f)
		if value != "" {
			value = "`" + value + "`"
		}
		fmt.Fprintf(&b, "| %s | %s | %s |\n", name, value, escape.Replace(usage))
	}
	return b.String()
}

// defaultOf returns a flag's default as a user would type it, or "" for a zero value.
func defaultOf(f *pflag.Flag) string {
	if slices.Contains([]string{"false", "0", "0s"}, f.DefValue) {
		return ""
	}
	return strings.Trim(f.DefValue, "[]")
}

// sampleConfig returns a YAML file with every setting of a node.
func sampleConfig(root *cobra.Command) string {
	var entries []string
	for _, f := range slices.Concat(flagsOf(child(root, "server").LocalFlags()), flagsOf(root.PersistentFlags())) {
		placeholder, usage := pflag.UnquoteUsage(f)
		line := f.Name + ": " + f.DefValue
		switch {
		case f.Name == "config":
			continue
		case f.Name == "http": // setting it opens the port, even to its default
			line = "#" + line
		case f.DefValue == "":
			line = "#" + f.Name + ": " + placeholder
		case f.DefValue == "[]":
			line = "#" + f.Name + ": [" + placeholder + "]"
		}
		entries = append(entries, yamlComment(usage)+line+"\n")
	}
	return strings.Join(entries, "\n")
}

func yamlComment(text string) string {
	const columns = 100
	comment, line := "", "#"
	for word := range strings.FieldsSeq(text) {
		if len(line)+1+len(word) > columns {
			comment, line = comment+line+"\n", "#"
		}
		line += " " + word
	}
	return comment + line + "\n"
}

// settingsTable joins the help of 'cluster settings' with what it prints for a new cluster.
func settingsTable(t *testing.T, root *cobra.Command) string {
	t.Helper()
	var printed bytes.Buffer
	s := control.DefaultSettings()
	if err := (&app{io: streams{out: &printed}}).printSettings(api.Settings{
		RF: s.RF, Voters: s.Voters, GoneAfter: s.GoneAfter.String(), Moves: s.Moves, MovesPerNode: s.MovesPerNode,
		GroupMoves: s.GroupMoves, GroupsPerNode: s.GroupsPerNode, Hold: s.Hold, RepairRate: s.RepairRate, RewriteRate: s.RewriteRate,
	}); err != nil {
		t.Fatal(err)
	}
	help := child(child(root, "cluster"), "settings").Long
	table := "| setting | default | meaning |\n| --- | --- | --- |\n"
	for line := range strings.Lines(printed.String()) {
		name, value, _ := strings.Cut(line, " ")
		meaning := regexp.MustCompile(`(?m)^  ` + name + ` +(.*(?:\n   +.*)*)`).FindStringSubmatch(help)
		if meaning == nil {
			t.Fatalf("the help of 'cluster settings' does not describe %s", name)
		}
		table += fmt.Sprintf("| `%s` | `%s` | %s |\n", name, strings.TrimSpace(value), strings.Join(strings.Fields(meaning[1]), " "))
	}
	return table
}

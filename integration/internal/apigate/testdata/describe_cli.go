// This file is overlaid on the release's cmd/bucketdb, where it prints the command line as JSON in
// place of running it. It can use unexported names because the release never changes.
package main

import (
	"encoding/json"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func init() {
	root := newRoot(streams{}, os.LookupEnv)
	keys := flagNames(root)
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	root.InitDefaultVersionFlag()
	err := json.NewEncoder(os.Stdout).Encode(map[string]any{
		"Commands":     describeCommands(root),
		"ConfigKeys":   keys,
		"MountOptions": slices.Concat(others, slices.Sorted(maps.Keys(fstabNames))),
	})
	if err != nil {
		panic(err)
	}
	os.Exit(0)
}

func describeCommands(c *cobra.Command) []any {
	var flags []any
	add := func(f *pflag.Flag) {
		flags = append(flags, map[string]string{"Name": f.Name, "Shorthand": f.Shorthand, "Type": f.Value.Type()})
	}
	c.LocalFlags().VisitAll(add)
	c.InheritedFlags().VisitAll(add)
	all := []any{map[string]any{"Path": strings.Fields(c.CommandPath())[1:], "Aliases": c.Aliases, "Flags": flags}}
	for _, sub := range c.Commands() {
		all = append(all, describeCommands(sub)...)
	}
	return all
}

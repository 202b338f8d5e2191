package main

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// eachCommand visits c and the commands below it.
func eachCommand(c *cobra.Command, visit func(*cobra.Command)) {
	visit(c)
	for _, sub := range c.Commands() {
		eachCommand(sub, visit)
	}
}

// A new flag with the name of an open one is open too, so this test makes that a decision. It must
// not change what its command does. Only Linux has all the commands.
func TestOnlyListedFlagsAreOpenToTheEnvironment(t *testing.T) {
	t.Parallel()
	everywhere := []string{"config", "log-level", "log-format", "endpoint", "ca-file", "credentials-file", "token-file", "no-leader-hints", "json"}
	want := map[string]string{
		"backup check":          "backup-key jobs quiet",
		"backup create":         "backup-key jobs quiet",
		"backup files":          "backup-key",
		"backup forget":         "backup-key",
		"backup list":           "backup-key",
		"backup restore":        "backup-key jobs key-file quiet",
		"cluster apply":         "key-file",
		"cluster export":        "key-file",
		"cluster recover":       "metadata",
		"cluster rejoin":        "join metadata storage",
		"cluster salvage":       "metadata",
		"cp":                    "jobs quiet verbose",
		"disk add":              "metadata",
		"disk drain":            "metadata",
		"disk list":             "metadata",
		"disk remove":           "metadata",
		"disk replace":          "http id join metadata storage",
		"du":                    "human-readable",
		"find":                  "print0",
		"health":                "api",
		"import":                "from-s3 jobs no-sign-request profile quiet region",
		"ls":                    "human-readable",
		"mirror add":            "key-file",
		"mirror configurations": "key-file",
		"mirror promote":        "key-file",
		"setup":                 "address api-port disk id metadata partitions peer-port s3-port tls-name zone",
		"sync":                  "jobs quiet verbose",
		"top":                   "interval",
		"usage":                 "csv",
		"warmup":                "jobs quiet",
	}
	got := map[string]string{}
	eachCommand(newRoot(streams{}, noEnv), func(c *cobra.Command) {
		name := commandName(c)
		if err := c.ParseFlags(nil); err != nil { // this adds the inherited flags
			t.Fatal(err)
		}
		var open, closed []string
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if f.Name == "help" || slices.Contains(everywhere, f.Name) {
				return
			}
			err := settle(c, envOf(map[string]string{envName(f.Name): "1"}))
			if err != nil && strings.Contains(err.Error(), "only from the command line") && !f.Changed {
				closed = append(closed, f.Name)
			} else {
				open = append(open, f.Name)
			}
		})
		switch {
		case slices.Contains([]string{"server", "mount", "csi", "csi mounter"}, name):
			if len(closed) > 0 {
				t.Errorf("%s does not take the settings %q from the environment", name, closed)
			}
		case len(open) > 0:
			got[name] = strings.Join(open, " ")
		}
	})
	names := maps.Clone(want)
	maps.Copy(names, got)
	for name := range names {
		if got[name] != want[name] {
			t.Errorf("%s takes %q from the environment; want %q", name, got[name], want[name])
		}
	}
}

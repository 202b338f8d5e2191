package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestHelpListsSwitchesWithoutValues(t *testing.T) {
	valued := regexp.MustCompile(`\[=true|--[a-z-]+ bool\b`)
	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		args := append(strings.Fields(c.CommandPath())[1:], "--help")
		if code, out, _ := try(t, noEnv, args...); code != 0 || !strings.Contains(out, "--help") || valued.MatchString(out) {
			t.Errorf("%v: exit code %d:\n%s", args, code, out)
		}
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	visit(newRoot(streams{}, noEnv))
}

func TestSwitchAcceptsExplicitValue(t *testing.T) {
	for arg, want := range map[string]bool{"--bootstrap": true, "--bootstrap=true": true, "--bootstrap=false": false} {
		c := child(newRoot(streams{}, noEnv), "server")
		if err := c.ParseFlags([]string{arg}); err != nil {
			t.Fatal(err)
		}
		if got, err := c.Flags().GetBool("bootstrap"); err != nil || got != want {
			t.Errorf("%s: %v, %v", arg, got, err)
		}
	}
}

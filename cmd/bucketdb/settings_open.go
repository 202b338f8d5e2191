package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// The environment and a config file outlive the command that they were written for, and many
// commands have a flag of the same name: "force: true" for a mount would make 'rb' delete every
// object. So only the command line says what to do, and a flag is closed to those sources unless
// this file opens it.

// serviceCommands run for long, and all their flags are settings.
var serviceCommands = []string{"server", "mount", "csi", "csi mounter"}

// openFlags are open in every command that has them. None changes what a command does.
var openFlags = []string{
	"endpoint", "ca-file", "from-s3", "region", // where to connect
	"credentials-file", "token-file", "profile", "no-sign-request", // as whom
	"backup-key", "key-file", // key files
	"jobs", "no-leader-hints", // speed
	"json", "csv", "print0", "human-readable", "quiet", "verbose", "interval", "log-level", "log-format", // the form of the output
}

// localNodeFlags are the settings of 'server' that a command for the local node shares with it, so
// that the node's own file or environment serves both.
var localNodeFlags = map[string][]string{
	"health":          {"api"},
	"disk list":       {"metadata"},
	"disk add":        {"metadata"},
	"disk drain":      {"metadata"},
	"disk remove":     {"metadata"},
	"disk replace":    {"id", "http", "join", "metadata", "storage"},
	"cluster rejoin":  {"join", "metadata", "storage"},
	"cluster recover": {"metadata"},
	"cluster salvage": {"metadata"},
	"setup":           {"id", "zone", "address", "api-port", "s3-port", "peer-port", "tls-name", "metadata", "disk", "partitions"},
}

// commandName is a command's path without the program, such as "disk replace".
func commandName(c *cobra.Command) string {
	_, name, _ := strings.Cut(c.CommandPath(), " ")
	return name
}

// isOpen reports whether the environment and a config file may set a flag of a command.
func isOpen(c *cobra.Command, flag string) bool {
	name := commandName(c)
	return slices.Contains(serviceCommands, name) || slices.Contains(openFlags, flag) || slices.Contains(localNodeFlags[name], flag)
}

package main

import (
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/formats"
)

// app is what all commands share.
type app struct {
	io        streams
	env       lookupEnv
	endpoints []string
	// credentialsFile is that of --credentials-file.
	credentialsFile string
	keyFile         *credentialsFile // what the last client follows, or nil
	tokenFile       string
	renewal         *renewal
	caFile          string
	noLeaderHints   bool
	loadBalancer    bool
	asJSON          bool // --json
	logLevel        string
	logFormat       string
	flags           *pflag.FlagSet // of all commands
}

// newRoot is the whole command line.
func newRoot(io streams, env lookupEnv) *cobra.Command {
	a := &app{io: streams{in: io.in, out: cli.Escaping(io.out), err: cli.Escaping(io.err)}, env: env, renewal: &renewal{}}
	root := &cobra.Command{
		Use:   "bucketdb",
		Short: "An object store that is also a filesystem",
		Long: `BucketDB stores buckets of objects and serves them through REST, S3 and a mounted
filesystem. Without a command it starts a node: "bucketdb" is "bucketdb server".

Every long flag can also be given with one dash. A setting can also be an environment
variable (--log-level is BUCKETDB_LOG_LEVEL), or a key in a file named by --config
(YAML, TOML or JSON). The command line overrides the environment, the environment
overrides the file, and the file overrides the BUCKETDB_DEFAULT_* variables (such as
BUCKETDB_DEFAULT_LOG_LEVEL) that service units and images set. Without --config, clients
read ~/.config/bucketdb/config.yaml, which 'bucketdb connect' writes.

All flags of server, mount and csi are settings. For other commands, the settings are
where to connect, as whom, key files, speed, the form of the output, and the local
node's identity, addresses and directories. Only the command line says what to do: a
command stops if it finds another of its flags, such as --force, in those places.`,
		SilenceErrors: true,
		SilenceUsage:  true,
		Version:       formats.Release,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			hint := ""
			for edits := 1; edits <= 2 && hint == ""; edits++ { // only the closest
				c.SuggestionsMinimumDistance = edits
				if near := c.SuggestionsFor(args[0]); len(near) > 0 {
					hint = "; did you mean " + strings.Join(near, " or ") + "?"
				}
			}
			return cli.Usagef("unknown command %q%s", args[0], hint)
		},
		RunE:              func(c *cobra.Command, _ []string) error { return c.Help() },
		PersistentPreRunE: func(c *cobra.Command, _ []string) error { return cli.Usage(settle(c, env)) },
	}
	root.SetIn(io.in)
	root.SetOut(io.out)
	root.SetErr(io.err)
	root.SetVersionTemplate("bucketdb {{.Version}}\n")
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return cli.Usage(err) })
	f := root.PersistentFlags()
	a.flags = f
	f.String("config", "", "read settings from this `FILE` (.yaml, .toml, .json)")
	f.StringVar(&a.logLevel, "log-level", "info", "minimum log `LEVEL`: debug, info, warn or error")
	f.StringVar(&a.logFormat, "log-format", "text", "log format: text or json")
	root.AddCommand(a.serverCommand(), a.mountCommand(), a.umountCommand(), a.csiCommand(), a.healthCommand(), a.clusterCommand(), a.diskCommand(), a.versionCommand(), a.certCommand(), a.encryptionKeyCommand(), a.diagnoseCommand(), manCommand())
	root.AddCommand(a.setupCommand(), a.connectCommand(), a.inviteCommand())
	root.AddCommand(a.objectCommands()...)
	root.AddCommand(a.userCommands()...)
	a.completeArguments(root)
	a.finishRenewals(root)
	useDecimal(root)
	hideSwitchValues(root)
	for _, c := range root.Commands() {
		if c.Args != nil {
			c.Args = asUsage(c.Args)
		}
	}
	return root
}

// asUsage makes the errors of an argument check usage errors.
func asUsage(check cobra.PositionalArgs) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error { return cli.Usage(check(c, args)) }
}

// logger writes to stderr as the flags say.
func (a *app) logger(w io.Writer) (*slog.Logger, error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(a.logLevel)); err != nil {
		return nil, a.badValue("log-level", "debug, info, warn or error")
	}
	o := &slog.HandlerOptions{Level: level}
	switch a.logFormat {
	case "text":
		return slog.New(slog.NewTextHandler(w, o)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(w, o)), nil
	}
	return nil, a.badValue("log-format", "text or json")
}

func (a *app) badValue(flag, allowed string) error {
	f := a.flags.Lookup(flag)
	return &cli.UsageError{Command: "bucketdb", Err: fmt.Errorf("%s is %q; it must be %s", originOf(f), f.Value, allowed)}
}

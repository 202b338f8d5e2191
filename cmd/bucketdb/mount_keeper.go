//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/internal/keeper"
)

// This file has the commands around a mount's keeper. A worker gets the values of its flags from the
// keeper, so that a restart depends on neither a config file nor the working directory.

const defaultMaxRestarts = 10

var (
	// commandFlags say how the command runs, and are no settings of a worker.
	commandFlags = []string{"config", "options", "background", "log-file", "remount", "upgrade", "no-keeper", "keeper-dir", "take-over", keeper.WorkerFlag}
	// remountFlags are those that a remount gives to the kernel, or that mount(8) copies from there.
	remountFlags = []string{"read-only", "sync", "no-exec", "no-symfollow", "allow-suid", "allow-dev", "no-suid", "no-dev", "allow-other"}
	// displacedFlags has, for a flag of an upgrade, the running mount's flag that it excludes.
	displacedFlags = map[string]string{"hard": "op-timeout", "op-timeout": "hard", "credentials-file": "token-file", "token-file": "credentials-file"}
)

// settingsOf returns the flags that were given in any way, with absolute paths.
func settingsOf(flags *pflag.FlagSet) (settings map[string][]string, err error) {
	settings = map[string][]string{}
	flags.VisitAll(func(f *pflag.Flag) {
		if err != nil || !f.Changed || slices.Contains(commandFlags, f.Name) {
			return
		}
		values := valuesOf(f)
		if settings[f.Name] = values; isPath(f) && values[0] != "" {
			values[0], err = filepath.Abs(values[0])
		}
	})
	return settings, err
}

// applySettings is the inverse of settingsOf.
func applySettings(flags *pflag.FlagSet, settings map[string][]string) (err error) {
	for name, values := range settings {
		f := flags.Lookup(name)
		if f == nil {
			return fmt.Errorf("the mount has the option %s, which this program lacks", name)
		}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			f.Changed, err = true, list.Replace(values)
		} else {
			err = flags.Set(name, strings.Join(values, ""))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// settleMount is settle, but the environment sets no flag of a mount that is running already. An
// operator's own endpoint or credentials would otherwise replace the mount's.
func (a *app) settleMount(c *cobra.Command, m *mountFlags) error {
	return cli.Usage(settle(c, func(name string) (string, bool) {
		if (m.upgrade || m.remount || m.worker != 0) && strings.HasPrefix(name, envPrefix) && name != envName("keeper-dir") &&
			!(m.remount && slices.ContainsFunc(remountFlags, func(flag string) bool { return envName(flag) == name })) {
			return "", true // an empty BUCKETDB_CONFIG also turns the default file off
		}
		return a.env(name)
	}))
}

// keep runs a mount's keeper, and calls mounted once programs can use the mount.
func (a *app) keep(c *cobra.Command, m *mountFlags, args []string, dir string, mounted func() bool) (err error) {
	ctx, stop := context.WithCancel(c.Context())
	defer stop()
	k := keeper.Keeper{Command: keeper.Command{Args: append(args[:len(args)-1], dir)}, SocketDir: m.keeperDir, MaxRestarts: m.maxRestarts}
	if k.Command.Settings, err = settingsOf(c.Flags()); err != nil {
		return err
	}
	if err := retainStreams(ctx, k.Command.Settings); err != nil {
		return err
	}
	if k.Log, err = a.logger(a.io.err); err != nil {
		return err
	}
	if sockets, _ := filepath.Abs(m.keeperDir); m.keeperDir != "" && strings.HasPrefix(sockets+"/", dir+"/") {
		return cli.Usagef("--keeper-dir lies in the mount itself; use a local disk")
	}
	if m.takeOver {
		if k.Predecessor, err = keeper.Dial(ctx, m.keeperDir, dir); err != nil {
			return err
		}
	}
	target, withdraw := dir, func() {}
	if !m.guarded && !m.takeOver {
		target, _ = filepath.EvalSymlinks(dir) // now, because this process must not enter its mount
	}
	defer func() { withdraw() }()
	k.Mounted = func() {
		delete(k.Command.Settings, "force") // only the first worker needs it
		withdraw = announceHelper(cmp.Or(target, dir), k.Log)
	}
	var detaching error
	k.Serving = func() {
		if mounted(); isBackground(a.env) {
			if detaching = a.detach(dir); detaching != nil {
				stop()
			}
		}
	}
	a.hideReadyPipe()
	if err = k.Run(ctx); err != nil {
		_ = fs.AbortWedged(cmp.Or(target, dir)) // programs would hang behind a worker that cannot exit
	}
	return cmp.Or(detaching, err)
}

// work runs a mount's worker.
func (a *app) work(c *cobra.Command, m *mountFlags, args []string) error {
	signals := divertSignals(syscall.SIGINT, syscall.SIGTERM)
	w, ctx, err := keeper.Join(context.WithoutCancel(c.Context()), m.worker)
	if err != nil {
		return err
	}
	a.renewal.resumed = w.IsSuccessor() && !w.Candidate
	var o fs.Options
	if err = applySettings(c.Flags(), w.Settings); err == nil {
		o, err = m.validOptions(c.Flags(), args)
	}
	serving := false
	if o.Keeper = w; err == nil {
		err = a.mount(ctx, o, m.metrics, func(log *slog.Logger) error {
			if isBackground(a.env) && (!w.IsSuccessor() || !a.hasRedirected()) {
				if err := a.redirect(o.Dir); err != nil && !w.IsSuccessor() {
					return err
				} else if err != nil {
					log.Warn("the mount goes on without its log file", "error", err)
				}
			}
			w.Serving()
			serving = true
			go w.ReplaceOn(ctx, signals, log)
			return nil
		})
	}
	if err != nil && w.IsSuccessor() && !serving {
		w.Fail(err)
		return keeper.ExitError(exitFailure) // the keeper reports it
	}
	return err
}

// upgradeMount hands the mount on a directory to this program, with the flags that were given.
func (a *app) upgradeMount(c *cobra.Command, m *mountFlags, args []string) error {
	dir := args[len(args)-1]
	if top, err := fs.MountedAt(dir); err != nil || top != "fuse."+mountPrefix {
		return cli.Advise(errors.Join(fmt.Errorf("no BucketDB filesystem is mounted on %s", dir), err), "'findmnt -t fuse.bucketdb' lists the mounts of this machine.")
	}
	changes, err := settingsOf(c.Flags())
	if err != nil {
		return err
	}
	delete(changes, "force")
	client, err := keeper.Dial(c.Context(), m.keeperDir, dir)
	switch {
	case errors.Is(err, keeper.ErrNoKeeper) && m.remount:
		return nil
	case errors.Is(err, keeper.ErrNoKeeper):
		return cli.Advise(fmt.Errorf("upgrade %s: %w", dir, err),
			"If it has a --keeper-dir, give that too. If it has died, has --no-keeper or is older than 0.5.0, mount it again.")
	case err != nil:
		return fmt.Errorf("upgrade %s: %w", dir, err)
	}
	defer client.Close()
	command := client.Command
	if m.remount {
		maps.DeleteFunc(changes, func(name string, values []string) bool {
			running, given := command.Settings[name]
			return slices.Contains(remountFlags, name) || slices.Equal(values, running) || !given && slices.Equal(values, []string{c.Flag(name).DefValue})
		})
		if len(changes) == 0 && client.RunsThisProgram() && !keeper.HasFailed(dir) {
			return nil
		}
	} else if len(args) == 2 { // the worker refuses another bucket
		command.Args = []string{args[0], command.Args[len(command.Args)-1]}
	}
	for name, values := range changes {
		if isPath(c.Flag(name)) && name != "cache-dir" && values[0] != "" && client.Contains(values[0]) {
			return cli.Usagef("--%s lies in the mount itself; use a local disk", name)
		}
		if slices.Contains(workerFiles, name) && isStream(values[0]) {
			return cli.Usagef("--%s is a pipe, which a running mount cannot read; use a file", name)
		}
	}
	command.Settings = withChanges(command.Settings, changes)
	restarts := defaultMaxRestarts
	if given := command.Settings["max-restarts"]; len(given) == 1 {
		restarts, _ = strconv.Atoi(given[0]) // it is a flag's value
	}
	switch err := client.Upgrade(c.Context(), command, restarts); {
	case err == nil:
		return nil
	case c.Context().Err() != nil:
		return err
	case strings.Contains(err.Error(), keeper.ErrMountFailed.Error()): // the keeper passes only text on
		return cli.Advise(fmt.Errorf("upgrade %s: %w", dir, err), "Stop the programs that use it, and mount it again.")
	case m.remount:
		return cli.Advise(fmt.Errorf("upgrade %s: %w", dir, err), "The kernel has taken its options, such as ro. The mount keeps its program and its other options.")
	default:
		return cli.Advise(fmt.Errorf("upgrade %s: %w", dir, err), "The mount goes on with its earlier program and options.")
	}
}

// withChanges returns a running mount's settings with those of an upgrade.
func withChanges(running, changes map[string][]string) map[string][]string {
	settings := map[string][]string{}
	maps.Copy(settings, running)
	for name, values := range changes {
		if off := slices.Equal(values, []string{""}) || slices.Equal(values, []string{"false"}); !off {
			delete(settings, displacedFlags[name])
		} else if name == "cache-dir" {
			delete(settings, "cache-size")
		}
	}
	maps.Copy(settings, changes)
	return settings
}

// hasRedirected reports whether the log of a background mount no longer goes to the command that has
// started it.
func (a *app) hasRedirected() bool {
	info, err := os.Stderr.Stat()
	return err == nil && info.Mode().Type() != os.ModeNamedPipe
}

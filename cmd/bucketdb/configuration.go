package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// keyFile is the flag that names a configuration key.
type keyFile string

func (k *keyFile) flag(c *cobra.Command, purpose string) {
	c.Flags().StringVar((*string)(k), "key-file", "", "`FILE` with the configuration key, "+purpose)
}

// read returns nil if no file was named.
func (k keyFile) read() (*clusterconfig.Key, error) {
	if k == "" {
		return nil, nil
	}
	raw, err := os.ReadFile(string(k))
	if err != nil {
		return nil, err
	}
	key, err := clusterconfig.ParseKey(raw)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", k, err)
	}
	return key, nil
}

// create writes a new key, durably.
func (k keyFile) create() (*clusterconfig.Key, error) {
	key, text, err := clusterconfig.NewKey()
	if err != nil {
		return nil, err
	}
	return key, createSecretFile(string(k), text)
}

// createSecretFile durably writes a new file that only its owner can read.
func createSecretFile(path string, text []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	if dir, err := os.Open(filepath.Dir(path)); err == nil {
		_ = errors.Join(dir.Sync(), dir.Close()) // Windows cannot sync a directory
	}
	return nil
}

// useKey makes a file's key the cluster's, and creates the file if there is none.
func (a *app) useKey(ctx context.Context, client *api.Client, file keyFile, replace bool) error {
	site, err := client.Site(ctx)
	if err != nil {
		return err
	}
	key, err := file.read()
	if errors.Is(err, fs.ErrNotExist) && (site.Key == "" || replace) {
		if key, err = file.create(); err == nil {
			fmt.Fprintf(a.io.out, "Wrote a new configuration key to %s. Keep a copy away from this site: nothing else opens what the cluster seals.\n", cli.Quote(file))
		}
	}
	switch {
	case errors.Is(err, fs.ErrNotExist) && site.Key != "" && !replace, err == nil && site.Key != "" && site.Key != key.Public && !replace:
		return cli.Advise(fmt.Errorf("the cluster has a configuration key, and it is not in %s", file), "'bucketdb cluster key FILE --replace' replaces it.")
	case err != nil || site.Key == key.Public:
		return err
	}
	return client.ChangeSite(ctx, api.SiteChange{Key: key.Public})
}

func (a *app) configurationKeyCommand() *cobra.Command {
	var replace bool
	c := a.adminCommand(&cobra.Command{
		Use:   "key FILE",
		Short: "Set the key with which mirrors and backups seal the configuration",
		Long: `Make the key in FILE the cluster's configuration key. If FILE does not exist, the command writes a
new key to it. The cluster gets only the public half, so it cannot open what it has sealed.

If the cluster has that key already, nothing changes, so the command also verifies a copy.`,
	}, 1, func(ctx context.Context, client *api.Client, args []string) (string, error) {
		return fmt.Sprintf("The cluster seals its configuration with the key in %s.", cli.Quote(args[0])), a.useKey(ctx, client, keyFile(args[0]), replace)
	})
	c.Args = asUsage(cobra.MatchAll(cobra.ExactArgs(1), noEmptyArgs))
	c.Flags().BoolVar(&replace, "replace", false, "replace another key, which earlier configurations still need")
	return c
}

func (a *app) exportCommand() *cobra.Command {
	var file keyFile
	c := a.clientCommand(&cobra.Command{
		Use:   "export",
		Short: "Print the cluster's configuration as YAML",
		Long: `Print the users, keys, roles, limits, identity providers, cluster settings and every bucket's
settings, as YAML for 'bucketdb cluster apply'. Secrets are left out, or with --key-file sealed.
Root's credentials, the nodes, remotes and mirrors are not part of it.`,
	}, 0, func(ctx context.Context, client *api.Client, _ []string) error {
		key, err := file.read()
		if err != nil {
			return err
		}
		d, err := clusterconfig.Read(ctx, client, key != nil)
		if err != nil {
			return err
		}
		return a.printConfiguration(d, key)
	})
	file.flag(c, "to seal the secrets with")
	return c
}

// printConfiguration prints a document, with its secrets sealed if there is a key.
func (a *app) printConfiguration(d *clusterconfig.Document, key *clusterconfig.Key) error {
	if key != nil {
		if err := d.SealSecrets(key.Public); err != nil {
			return err
		}
	}
	text, err := d.YAML()
	if err == nil {
		_, err = a.io.out.Write(text)
	}
	return err
}

func (a *app) applyCommand() *cobra.Command {
	var file keyFile
	var dryRun, yes bool
	var o clusterconfig.Options
	c := a.adminCommand(&cobra.Command{
		Use:   "apply FILE",
		Short: "Make the cluster's configuration match a file",
		Long: `Make the cluster match a file that 'bucketdb cluster export' has printed, or - for standard input.
The command shows the differences first, and asks on a terminal. It never deletes a bucket, and
locks out neither root nor the user who runs it. It validates the whole file first, takes access
away before it gives any, and gives none after a change has failed. A user or key that was removed
returns only with --revive. Run it again to resume it.

Unless you pass --prune, whatever the file omits stays, even one limit of a quota, and false or 0
counts as omitted. If a list in the file, such as the lifecycle rules or a policy's statements,
lacks something that the cluster has, the command names that and changes nothing.

The exit code is 1 if a change has failed or cannot be made, and 0 otherwise.`,
	}, 1, func(ctx context.Context, client *api.Client, args []string) (string, error) {
		want, err := a.readConfiguration(args[0], file)
		if err != nil {
			return "", err
		}
		cluster, err := clusterconfig.Inspect(ctx, client)
		if err != nil {
			return "", err
		}
		plan, err := cluster.Compare(want, o)
		if errors.Is(err, clusterconfig.ErrWouldRemove) {
			return "", cli.Advise(err, "Add it to the file. To remove it, edit the output of 'bucketdb cluster export', and apply that with --prune.")
		}
		if err == nil {
			err = plan.Check(ctx, client)
		}
		if err == nil {
			err = a.printPlan(plan)
		}
		switch {
		case err != nil:
			return "", err
		case len(plan.Changes) == 0 && len(plan.Withheld) > 0:
			return "Nothing changes without --prune.", plan.Incomplete()
		case len(plan.Changes) == 0:
			return "There is nothing to change.", plan.Incomplete()
		case dryRun:
			return "Would make " + plural(len(plan.Changes), "change") + ".", plan.Incomplete()
		case !yes:
			if err := a.confirm(ctx, "Apply this?"); err != nil {
				return "", err
			}
		}
		return "Made " + plural(len(plan.Changes), "change") + ".", applyPlan(ctx, client, plan)
	})
	file.flag(c, "if the file has sealed secrets")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only show the differences")
	c.Flags().BoolVar(&o.Prune, "prune", false, "remove the users, keys, roles, providers and settings that the file lacks")
	reviveFlag(c, (*[]string)(&o.Revive), "bring back the removed or disabled user, or the removed access key")
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation on a terminal")
	return c
}

func reviveFlag(c *cobra.Command, names *[]string, usage string) {
	c.Flags().StringSliceVar(names, "revive", nil, usage+" with this `NAME`, or with '*' all")
}

func applyPlan(ctx context.Context, client *api.Client, plan *clusterconfig.Plan) error {
	if err := plan.Apply(ctx, client); err != nil {
		return cli.AdviseResume(err)
	}
	if err := plan.Incomplete(); err != nil {
		return cli.Advise(err, "All other changes were made.")
	}
	return nil
}

func (a *app) readConfiguration(path string, file keyFile) (*clusterconfig.Document, error) {
	key, err := file.read()
	var raw []byte
	if err == nil && path == "-" {
		raw, err = io.ReadAll(a.io.in)
	} else if err == nil {
		raw, err = os.ReadFile(path)
	}
	if err != nil {
		return nil, err
	}
	d, err := clusterconfig.Parse(raw, key)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return d, nil
}

// printPlan shows the differences. Their texts may be those of an intruder at another site.
func (a *app) printPlan(p *clusterconfig.Plan) (err error) {
	line := func(prefix, text string) {
		if err == nil {
			_, err = fmt.Fprintln(a.io.out, prefix+cli.OneLine(text))
		}
	}
	for _, text := range clusterconfig.Lines(p.Changes) {
		line("", text)
	}
	for _, text := range clusterconfig.Lines(p.Withheld) {
		line("only with --prune: ", text)
	}
	for _, text := range p.Notes {
		line("note: ", text)
	}
	for _, o := range p.Obstacles {
		line("cannot: ", o.String())
	}
	return err
}

// errNeedsYes ends a command that has shown what it would do.
func errNeedsYes(flags string) error {
	return cli.Advise(errors.New("nothing was changed"), "Read the lines above, and then run the command again with %s.", flags)
}

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/backup"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// saveConfiguration adds the sealed configuration to a backup, and returns a line about it. A cluster
// without a key has none to give.
func saveConfiguration(ctx context.Context, client *api.Client, dir *backup.Dir) (string, error) {
	sealed, err := client.SealedConfiguration(ctx, "")
	var name string
	switch {
	case object.IsKind(err, object.KindNotFound):
		return "users and their keys are not saved until 'bucketdb cluster key FILE' sets a key to seal them with", nil
	case err == nil:
		var cluster api.Cluster
		if cluster, err = client.Cluster(ctx); err == nil {
			name, err = dir.SaveConfigurationOf(cluster, sealed)
		}
	}
	if err != nil {
		return "", fmt.Errorf("the configuration is not in the backup: %w", err)
	}
	return "sealed the configuration as " + name, nil
}

// restoreFlags are those with which a restore also applies the configuration.
type restoreFlags struct {
	key       keyFile
	with, yes bool
	name      string
	revive    []string
}

func (f *restoreFlags) add(c *cobra.Command) {
	c.Flags().BoolVar(&f.with, "with-configuration", false, "also restore the users, keys, roles, limits, providers and bucket settings")
	c.Flags().StringVar(&f.name, "configuration-at", "", "apply the configuration with this `NAME` (default: that of the newest restored snapshot)")
	f.key.flag(c, "for --with-configuration")
	reviveFlag(c, &f.revive, "with --with-configuration, bring back the removed user or access key")
	c.Flags().BoolVar(&f.yes, "yes", false, "with --with-configuration, restore, and do not only show what would change")
}

// configurationOf opens the configuration that was saved before the newest of some snapshots.
func (f *restoreFlags) configurationOf(dir *backup.Dir, chosen []backup.Snapshot, key *clusterconfig.Key) (*clusterconfig.Document, error) {
	names, err := dir.Configurations()
	own := map[string]bool{} // a snapshot's is the last one by date, since one clock has dated both
	for _, s := range chosen {
		latest := ""
		for _, name := range names {
			if name <= s.Name {
				latest = max(latest, name)
			}
		}
		own[latest] = true
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !own[name] })
	switch {
	case err != nil:
		return nil, err
	case f.name == "" && len(names) == 0:
		return nil, cli.Advise(errors.New("the backup has no configuration from the time of these snapshots"), "'bucketdb backup list DIR --configurations' lists those that it has.")
	case f.name == "":
		f.name = names[len(names)-1]
	}
	sealed, err := dir.Configuration(f.name)
	if err != nil {
		return nil, err
	}
	return clusterconfig.Open(sealed, key)
}

// deletedNote is about a bucket that a restore keeps from being public.
const deletedNote = "note: bucket %s was deleted before the last backup, so it is not public again\n"

// laterConfigurations opens those of the same cluster that were saved after the chosen one, oldest first.
// It names and counts those that it cannot open.
func (a *app) laterConfigurations(dir *backup.Dir, chosen string, from *clusterconfig.Document, key *clusterconfig.Key) (later []*clusterconfig.Document, unread int, _ error) {
	names, err := dir.Configurations()
	for _, name := range names[slices.Index(names, chosen)+1:] {
		var d *clusterconfig.Document
		sealed, err := dir.Configuration(name)
		if err == nil {
			d, err = clusterconfig.Open(sealed, key)
		}
		if err != nil {
			fmt.Fprintf(a.io.err, "missing: the removals in the configuration of %s: %s\n", cli.Quote(name), cli.OneLine(err.Error()))
			unread++
		} else if d.Origin.Cluster == from.Origin.Cluster {
			later = append(later, d)
		}
	}
	return later, unread, err
}

// configurationRestore applies a backup's configuration to the buckets that a restore has filled.
type configurationRestore struct {
	client *api.Client
	key    *clusterconfig.Key
	clusterconfig.Takeover
	// described has the snapshots whose buckets the configuration describes, and not others of the same name.
	described map[backup.Snapshot]bool
	unread    int // later configurations, whose removals are unknown
}

// previewConfiguration shows what the configuration will change, before any bucket is restored. It returns
// nil if none is to be applied.
func (a *app) previewConfiguration(ctx context.Context, client *api.Client, dir *backup.Dir, chosen []backup.Snapshot, as string, f restoreFlags, public bool) (*configurationRestore, error) {
	if !f.with && f.name == "" {
		if len(f.revive) > 0 {
			return nil, cli.Usagef("--revive needs --with-configuration")
		} else if f.key != "" {
			fmt.Fprintln(a.io.err, "warning: users and their keys are restored only with --with-configuration")
		}
		return nil, nil
	}
	key, err := f.key.read()
	if err != nil {
		return nil, err
	}
	from, err := f.configurationOf(dir, chosen, key)
	if err != nil {
		return nil, err
	}
	later, unread, err := a.laterConfigurations(dir, f.name, from, key)
	if err = cmp.Or(err, clusterconfig.Revival(f.revive).Check(from, false)); err != nil {
		return nil, err
	}
	cluster, err := clusterconfig.Inspect(ctx, client)
	if err != nil {
		return nil, err
	}
	r := &configurationRestore{client: client, key: key, unread: unread, described: map[backup.Snapshot]bool{}, Takeover: clusterconfig.Takeover{From: from,
		Arrived: map[string]string{}, Foreign: map[string]bool{}, Deleted: map[string]bool{}, Options: clusterconfig.Options{Revive: f.revive}}}
	newest := from
	for _, newest = range later {
		r.Removed = append(r.Removed, newest.Origin.Removed...)
	}
	fmt.Fprintf(a.io.out, "Comparing with the configuration of %s. Removals since the last backup are known only to its cluster.\n", cli.Quote(f.name))
	for _, s := range chosen {
		head, err := dir.Header(s) // the restore reports a damaged one
		if r.described[s] = err == nil && head.Cluster == from.Origin.Cluster && head.Bucket.Root == from.Origin.Roots[s.Bucket]; !r.described[s] {
			fmt.Fprintf(a.io.out, "note: bucket %s is not in this configuration, so nobody gets a role in it, and it is not public\n", cli.Quote(s.Bucket))
		} else if deleted, _ := dir.WasDeleted(s); deleted || newest.Origin.Roots[s.Bucket] != head.Bucket.Root {
			r.Deleted[cmp.Or(as, s.Bucket)] = true
			fmt.Fprintf(a.io.out, deletedNote, cli.Quote(s.Bucket))
		}
		if b, described := from.Buckets[s.Bucket]; described && !public {
			bucketsettings.DropPublicGrants(&b)
			from.Buckets[s.Bucket] = b
		}
		r.add(s, cmp.Or(as, s.Bucket), nil)
	}
	if len(r.Arrived) == 0 {
		return nil, errors.New("the configuration has none of these buckets, so it is another cluster's: choose one with --configuration-at")
	}
	if err = a.printPlan(cluster.Restore(r.Takeover)); err == nil && !f.yes {
		err = errNeedsYes("--yes")
	}
	clear(r.Arrived)
	return r, err
}

// add notes the outcome of restoring a snapshot under a name. r may be nil, as in apply.
func (r *configurationRestore) add(s backup.Snapshot, name string, failed error) {
	if r == nil {
		return
	}
	if r.Foreign[name] = !object.IsKind(failed, object.KindBucketExists); r.described[s] && failed == nil {
		r.Arrived[s.Bucket] = name
	}
}

// keepKey has a new cluster seal its configuration as the old one did, so that its backups have it too.
func (r *configurationRestore) keepKey(ctx context.Context) error {
	site, err := r.client.Site(ctx)
	if err != nil || site.Key != "" {
		return err
	}
	return r.client.ChangeSite(ctx, api.SiteChange{Key: r.key.Public})
}

func (r *configurationRestore) apply(ctx context.Context, a *app) error {
	if r == nil {
		return nil
	}
	cluster, err := clusterconfig.Inspect(ctx, r.client)
	if err != nil {
		return err
	}
	plan := cluster.Restore(r.Takeover)
	if err = errors.Join(a.printPlan(&clusterconfig.Plan{Obstacles: plan.Obstacles}), applyPlan(ctx, r.client, plan), r.keepKey(ctx)); err == nil {
		_, err = fmt.Fprintln(a.io.out, "The configuration is applied.")
	}
	if r.unread > 0 {
		err = errors.Join(err, errors.New("users or keys that were removed later may be back, because a later configuration is unreadable: check 'bucketdb user list'"))
	}
	return err
}

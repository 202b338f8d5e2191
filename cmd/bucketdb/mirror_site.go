package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/sites"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file sets the mirror of all buckets up, and describes it.

// siteFlags are those that mirror add takes for all buckets.
type siteFlags struct {
	key              keyFile
	exclude, include []string
}

func (f *siteFlags) add(c *cobra.Command) {
	f.key.flag(c, "for '*'; it is created if the cluster has none")
	c.Flags().StringSliceVar(&f.exclude, "exclude", nil, "with '*', also leave out the buckets that match this `PATTERN`")
	c.Flags().StringSliceVar(&f.include, "include", nil, "with '*', take back an excluded `PATTERN`")
}

func (a *app) mirrorAll(ctx context.Context, client *api.Client, s api.MirrorSettings, f siteFlags, given func(flag string) bool) (string, error) {
	site, err := client.Site(ctx)
	if err != nil {
		return "", err
	}
	if out := site.Outbound; out != nil {
		keepSettings(&s, settingsOfSite(out.Settings), given)
		f.exclude = append(f.exclude, out.Settings.Exclude...)
	}
	slices.Sort(f.exclude)
	f.exclude = slices.Compact(f.exclude)
	f.exclude = slices.DeleteFunc(f.exclude, func(pattern string) bool { return slices.Contains(f.include, pattern) })
	settings := api.SiteMirror{Remote: s.Remote, EverySeconds: s.EverySeconds, Rate: s.Rate, AllowUnencrypted: s.AllowUnencrypted, Exclude: f.exclude,
		History: s.History, NoHistory: s.NoHistory}
	if i := slices.IndexFunc(f.include, settings.Excludes); i >= 0 {
		return "", cli.Usagef("%q would stay excluded: --include takes back one of %q", f.include[i], f.exclude)
	}
	if f.key != "" {
		if settings.Key, err = a.keyOfMirror(ctx, client, site, f.key); err != nil {
			return "", err
		}
	}
	out, err := sites.Operator{Client: client}.Send(ctx, settings)
	if err == nil && out.Error != "" {
		err = cli.Advise(errors.New(out.Error), "The mirror is recorded, and the cluster keeps trying. 'bucketdb cluster status' lists the buckets that have none.")
	}
	return "The configuration and " + outboundText(out) + "; 'bucketdb mirror status' shows the progress.", err
}

// keyOfMirror returns api.SiteMirror.Key. The key that opens the other site's configuration also seals the
// way back, and the cluster keeps its own for its backups. Any other key must be the cluster's.
func (a *app) keyOfMirror(ctx context.Context, client *api.Client, site api.Site, file keyFile) (string, error) {
	key, err := file.read()
	switch {
	case err != nil || site.Key == "":
		return "", a.useKey(ctx, client, file, false)
	case site.Outbound != nil && site.Outbound.Settings.Key != "" && (key.Public == site.Outbound.Settings.Key || key.Public == site.Key):
		return key.Public, nil
	case key.Public != site.Key && len(site.Configurations) > 0:
		if _, err := (sites.Operator{Client: client}).OpenConfiguration(ctx, site.Configurations[len(site.Configurations)-1].ID, key); err == nil {
			return key.Public, nil
		}
	}
	return "", a.useKey(ctx, client, file, false)
}

func settingsOfSite(s api.SiteMirror) api.MirrorSettings {
	return api.MirrorSettings{EverySeconds: s.EverySeconds, Rate: s.Rate, AllowUnencrypted: s.AllowUnencrypted, History: s.History}
}

func outboundText(out api.SiteOutbound) string {
	text, s := "all buckets", out.Settings
	if out.Demoted {
		return "this site is demoted, and sends nothing to " + cli.Quote(s.Remote)
	} else if len(s.Exclude) > 0 {
		text += " but " + strings.Join(s.Exclude, ", ")
	}
	if text += " are mirrored to " + cli.Quote(s.Remote) + " " + mirrorSettingsText(settingsOfSite(s)); len(out.Own) > 0 {
		text += "; this site's own users and providers stay here: " + strings.Join(out.Own, ", ")
	}
	if out.Error != "" {
		text += "; FAILING: " + out.Error
	}
	return cli.OneLine(text)
}

func termsText(t api.SiteTerms) string {
	return fmt.Sprintf("user %s may mirror %s into this cluster, each with up to %s and %d files, and with %d hourly, %d daily and %d weekly snapshots",
		cli.Quote(t.User), plural(int(t.Buckets), "bucket"), cli.Bytes(uint64(t.Quota.Bytes)), t.Quota.Files, t.Schedule.Hourly, t.Schedule.Daily, t.Schedule.Weekly)
}

// siteLines describes a cluster's part in mirrors of all buckets.
func siteLines(s api.Site) (lines []string) {
	if s.Outbound != nil {
		lines = append(lines, outboundText(*s.Outbound))
	}
	switch in, n := s.Inbound, len(s.Configurations); {
	case in == nil:
	case in.Promoted:
		lines = append(lines, "this site is promoted, and takes nothing from user "+cli.Quote(in.Terms.User))
	case n > 0:
		lines = append(lines, termsText(in.Terms), "it has sent "+configurationText(s.Configurations[n-1]))
	default:
		lines = append(lines, termsText(in.Terms))
	}
	return lines
}

// bothServeText is "" unless the other site still sends to one that has been promoted.
func bothServeText(mirrors []api.Mirror) string {
	if !slices.ContainsFunc(mirrors, func(m api.Mirror) bool { return m.OfSite && m.State == api.MirrorPromoted && m.Failing }) {
		return ""
	}
	return "BOTH SITES ARE WRITABLE: run \"bucketdb mirror demote '*'\" at the one that is no longer to serve"
}

func configurationText(c api.SiteConfiguration) string {
	return fmt.Sprintf("configuration %d, which arrived at %s", c.ID, c.Received.Local().Format(time.DateTime))
}

// coverageRows returns the rows of cluster status about mirrors. The buckets of a site that are well share one.
func coverageRows(s api.Cluster) (rows [][2]string) {
	if s.Outbound != nil {
		rows = append(rows, [2]string{"mirror", outboundText(*s.Outbound)})
	}
	if text := bothServeText(s.Mirrors); text != "" {
		rows = append(rows, [2]string{"mirror", text})
	}
	if b := s.Budget; b != nil && b.Deleted > 0 {
		text := fmt.Sprintf("%s of the budget of %s is used, %s of it by deleted buckets, which 'bucketdb mirror status' lists", cli.Bytes(uint64(b.Used)), cli.Bytes(uint64(b.Bytes)), cli.Bytes(uint64(b.Deleted)))
		if b.Used >= b.Bytes-b.Bytes/10 {
			text += "; NEARLY FULL: delete some with 'bucketdb rb --force'"
		}
		rows = append(rows, [2]string{"standby", text})
	}
	well, lags := map[string]int{}, map[string]float64{}
	for _, m := range s.Mirrors {
		if m.Deleted {
			continue
		}
		if m.OfSite && !m.Failing && !m.Behind && !m.SourceGone && (m.Remote == "" || m.RemoteBucket == m.Bucket) {
			state := mirrorStateText(api.Mirror{State: m.State, Snapshot: m.Snapshot, SourceDemoted: m.SourceDemoted})
			well[state], lags[state] = well[state]+1, max(lags[state], m.LagSeconds)
		} else {
			rows = append(rows, [2]string{"mirror", mirrorText(m)})
		}
	}
	for _, state := range slices.Sorted(maps.Keys(well)) {
		text := plural(well[state], "bucket") + ": " + state
		if lags[state] > 0 {
			text += "; lag up to " + seconds(lags[state]).Round(time.Second).String()
		}
		rows = append(rows, [2]string{"mirror", text})
	}
	names := map[string][]string{} // by reason
	for _, b := range s.Unmirrored {
		if b.Excluded {
			b.Refusal = "excluded"
		}
		names[b.Refusal] = append(names[b.Refusal], b.Name)
	}
	for _, reason := range slices.Sorted(maps.Keys(names)) {
		rows = append(rows, [2]string{"no mirror", cli.OneLine(strings.TrimSuffix(strings.Join(names[reason], ", ")+": "+reason, ": "))})
	}
	return rows
}

func (a *app) mirrorAcceptCommand() *cobra.Command {
	t := api.SiteTerms{}
	var scheme string
	c := &cobra.Command{
		Use:   "accept USER",
		Short: "Let another site mirror all its buckets into this cluster",
		Long: `Let the site that has USER's key create buckets here, and mirror into those. It can neither delete
them nor reach any other bucket. USER must have no roles, and may then create no
bucket in any other way. A cluster accepts one site.

The first run needs --buckets and --quota. A later one changes the terms that it names. The
buckets that have arrived follow, unless you have given them a quota or a schedule of their own.
Buckets that the site has deleted stay here, and share --buckets times --quota with the live ones.`,
	}
	a.adminCommand(c, 1, func(ctx context.Context, client *api.Client, args []string) (string, error) {
		site, err := client.Site(ctx)
		if err != nil {
			return "", err
		}
		if t.User = args[0]; site.Inbound != nil {
			keepTerms(&t, site.Inbound.Terms, c.Flags().Changed)
		}
		if min(t.Buckets, t.Quota.Bytes, t.Quota.Files) <= 0 {
			return "", cli.Usagef("bound what the other site may store: --buckets, --quota and --quota-files must be above 0")
		}
		if scheme != "" {
			parsed, err := object.ParseScheme(scheme)
			if t.Storage = new(api.StorageOf(parsed)); err != nil {
				return "", cli.Usage(err)
			}
		}
		return "From now on, " + termsText(t) + ".", sites.Operator{Client: client}.Accept(ctx, t)
	})
	f := c.Flags()
	f.Int64Var(&t.Buckets, "buckets", 0, "how many live buckets it may have")
	f.Var((*size)(&t.Quota.Bytes), "quota", "the most bytes in each")
	f.Int64Var(&t.Quota.Files, "quota-files", 10_000_000, "the most files and directories in each")
	f.Var((*size)(&t.Quota.SnapshotBytes), "quota-snapshots", "the most bytes that the snapshots of each retain; 0 is unlimited")
	f.IntVar(&t.Schedule.Hourly, "hourly", 24, "how many hourly snapshots each keeps")
	f.IntVar(&t.Schedule.Daily, "daily", 7, "how many daily snapshots each keeps")
	f.IntVar(&t.Schedule.Weekly, "weekly", 0, "how many weekly snapshots each keeps")
	f.Var((*retentionDays)(&t.MaxRetentionDays), "max-retention", "the longest retention that it may impose, such as 90d or 30y (default 10y)")
	f.StringVar(&scheme, "scheme", "", "storage `SCHEME` of the new buckets, such as rs:4+2 (default: the cluster setting scheme)")
	return c
}

// keepTerms gives t the old values of the flags that were not given.
func keepTerms(t *api.SiteTerms, old api.SiteTerms, given func(flag string) bool) {
	t.Storage = old.Storage
	for flag, keep := range map[string]func(){
		"buckets":         func() { t.Buckets = old.Buckets },
		"quota":           func() { t.Quota.Bytes = old.Quota.Bytes },
		"quota-files":     func() { t.Quota.Files = old.Quota.Files },
		"quota-snapshots": func() { t.Quota.SnapshotBytes = old.Quota.SnapshotBytes },
		"hourly":          func() { t.Schedule.Hourly = old.Schedule.Hourly },
		"daily":           func() { t.Schedule.Daily = old.Schedule.Daily },
		"max-retention":   func() { t.MaxRetentionDays = old.MaxRetentionDays },
		"weekly":          func() { t.Schedule.Weekly = old.Schedule.Weekly },
	} {
		if !given(flag) {
			keep()
		}
	}
}

func (a *app) mirrorConfigurationsCommand() *cobra.Command {
	var file keyFile
	c := a.clientCommand(&cobra.Command{
		Use:   "configurations [ID]",
		Short: "List the configurations that the other site has sent, or print one",
		Long: `List the configurations that this cluster keeps of the site that it accepts. With an ID and
--key-file, print one as 'bucketdb cluster export' does, with the buckets that have arrived, under
the names that they have here.`,
	}, 0, func(ctx context.Context, client *api.Client, args []string) error {
		if len(args) == 0 {
			return a.listConfigurations(ctx, client)
		}
		id, err := strconv.ParseUint(args[0], 10, 64)
		if err != nil {
			return cli.Usagef("the ID is %q; it must be a number that 'bucketdb mirror configurations' lists", args[0])
		}
		key, err := file.read()
		if err != nil {
			return err
		}
		d, err := sites.Operator{Client: client}.OpenConfiguration(ctx, id, key)
		if err != nil {
			return err
		}
		switch arrived, err := (sites.Operator{Client: client}).ArrivedBuckets(ctx, d); {
		case err != nil:
			return err
		case len(arrived) > 0:
			d.Localize(arrived)
		default:
			fmt.Fprintln(a.io.err, "warning: no bucket here follows one of this configuration, so the names are the other site's, and may stand for other buckets here")
		}
		return a.printConfiguration(d, key)
	})
	c.Args = asUsage(cobra.MaximumNArgs(1))
	file.flag(c, "of the other site")
	return c
}

func (a *app) listConfigurations(ctx context.Context, client *api.Client) error {
	site, err := client.Site(ctx)
	if err != nil {
		return err
	}
	w := columns(a.io.out)
	fmt.Fprintln(w, "ID\tARRIVED\tSIZE")
	for _, c := range site.Configurations {
		fmt.Fprintf(w, "%d\t%s\t%s\n", c.ID, c.Received.Local().Format(time.DateTime), cli.Bytes(uint64(c.Size)))
	}
	return w.Flush()
}

func (a *app) mirrorDrillCommand() *cobra.Command {
	var as string
	c := a.clientCommand(&cobra.Command{
		Use:   "drill BUCKET|'*'",
		Short: "Clone a target's last point into a writable bucket, to test with",
		Long: `Clone the last complete point of a target, or of all targets, into a bucket named drill-BUCKET.
Run it at the target's site. No data is copied, and the mirror continues. Delete the clone when
the drill is over. Run the command again to resume it.`,
	}, 1, func(ctx context.Context, client *api.Client, args []string) error {
		if args[0] != api.AllBuckets {
			m, err := client.Mirror(ctx, remote.BucketName(args[0]))
			if err != nil {
				return err
			}
			return a.drill(ctx, client, m, remote.BucketName(as))
		} else if as != "" {
			return cli.Usagef("--as needs a single bucket")
		}
		list, err := client.Mirrors(ctx)
		if list = slices.DeleteFunc(list, func(m api.Mirror) bool { return m.Remote != "" || m.State == api.MirrorPromoted || m.Deleted }); len(list) == 0 {
			return cmp.Or(err, errors.New("no bucket here is the target of a mirror"))
		}
		all := cli.NewProgress(a.io.err, "", true)
		for _, m := range list {
			if err := a.drill(ctx, client, m, ""); err != nil && endsBuckets(ctx, err) {
				return err
			} else if err != nil {
				all.Skip(m.Bucket, err)
			}
		}
		return all.SkipError("the other buckets were cloned")
	})
	c.Flags().StringVar(&as, "as", "", "give the clone this `NAME`")
	return c
}

func (a *app) drill(ctx context.Context, client *api.Client, m api.Mirror, clone string) error {
	clone = cmp.Or(clone, sites.DrillName(m.Bucket))
	err := sites.Operator{Client: client}.Drill(ctx, m, clone)
	if err == nil {
		_, err = fmt.Fprintf(a.io.out, "%s is a writable clone of %s.\n", cli.Quote(clone), cli.Quote(m.Bucket))
	}
	return err
}

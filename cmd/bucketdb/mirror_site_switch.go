package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/sites"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// This file has what mirror promote, demote and rm do for '*'.

// switchAll runs such a command.
func (a *app) switchAll(ctx context.Context, client *api.Client, wait waitFlags, do func(context.Context, sites.Operator) (string, error)) (string, error) {
	if wait.noWait {
		return "", cli.Usagef("--no-wait needs a single bucket, because this command takes the buckets in turn")
	}
	if wait.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, wait.timeout)
		defer cancel()
	}
	return do(ctx, sites.Operator{Client: client})
}

// runSwitch runs the steps of a switch with a progress bar.
func (a *app) runSwitch(ctx context.Context, name string, run func(context.Context, func(left int)) error) error {
	bar := cli.NewSteps(a.io.err, name)
	err := run(ctx, func(left int) { bar.SetRemaining(int64(left)) })
	if bar.Done(err != nil); errors.As(err, new(sites.PartialError)) {
		return cli.Advise(err, "Everything else was done.")
	} else if err != nil {
		return cli.AdviseResume(err)
	}
	return nil
}

// promoteFlags are those that mirror promote takes for all buckets.
type promoteFlags struct {
	sites.PromoteOptions
	key keyFile
	id  int64
	yes bool
}

func (f *promoteFlags) add(c *cobra.Command) {
	f.key.flag(c, "of the other site, for '*'")
	c.Flags().Int64Var(&f.id, "configuration", 0, "with '*', apply the configuration with this `ID` (default: the latest)")
	c.Flags().BoolVar(&f.NoConfiguration, "no-configuration", false, "with '*', promote only the buckets")
	c.Flags().BoolVar(&f.Prune, "prune", false, "with '*', remove the users and providers that the other site no longer has, and do not only disable them")
	reviveFlag(c, (*[]string)(&f.Revive), "with '*', bring back the removed user, access key, or after 'bucket:' the deleted bucket,")
	c.Flags().BoolVar(&f.yes, "yes", false, "with '*', promote, and do not only show what would change")
}

func (a *app) promoteAll(ctx context.Context, o sites.Operator, f promoteFlags) (_ string, err error) {
	if f.Configuration = uint64(f.id); f.id < 0 || f.id > 0 && f.NoConfiguration {
		return "", cli.Usagef("give either --no-configuration, or --configuration with an ID that 'bucketdb mirror configurations' lists")
	}
	if f.NoConfiguration && len(f.Revive) > 0 {
		return "", cli.Usagef("--revive needs a configuration")
	}
	if !f.NoConfiguration {
		if f.Key, err = f.key.read(); err != nil {
			return "", err
		}
	}
	p, err := o.PlanPromotion(ctx, f.PromoteOptions)
	if err == nil {
		err = a.printPromotion(p)
	}
	switch {
	case err != nil:
		return "", err
	case !f.yes && p.Configuration.ID != 0 && !p.Resumed: // the other site may send another meanwhile
		return "", errNeedsYes(fmt.Sprintf("--configuration %d --yes", p.Configuration.ID))
	case !f.yes:
		return "", errNeedsYes("--yes")
	}
	err = a.runSwitch(ctx, "promote", p.Run)
	for _, m := range p.Buckets {
		if m.CustomerKeySnapshot != "" {
			fmt.Fprintf(a.io.out, "%s: the snapshot %s has SSE-C objects that changes from the other site have displaced.\n", cli.Quote(m.Bucket), cli.Quote(m.CustomerKeySnapshot))
		}
	}
	if err != nil && !errors.As(err, new(sites.PartialError)) {
		return "", err
	}
	text := "This site is writable. Its changes go to no other site until you run \"bucketdb mirror add '*'\" here."
	site, unknown := o.Site(ctx)
	if out := site.Outbound; out != nil && !out.Demoted && p.OtherServes != "" {
		text = "This site is writable. Its mirror to " + cli.Quote(out.Settings.Remote) + " fails until one of the sites is demoted."
	} else if out != nil && !out.Demoted {
		text = "This site is writable, and " + outboundText(*out) + "."
	}
	if err != nil && unknown == nil {
		fmt.Fprintln(a.io.out, text)
	}
	return text, cmp.Or(err, unknown)
}

func (a *app) printPromotion(p *sites.Promotion) error {
	if p.Configuration.ID != 0 {
		text := fmt.Sprintf("Comparing with %s, %v ago.", configurationText(p.Configuration), max(0, time.Since(p.Configuration.Received)).Round(time.Second))
		if p.LastSeen >= 0 {
			text += fmt.Sprintf(" The other site was last seen %v ago.", p.LastSeen.Round(time.Second))
		}
		fmt.Fprintln(a.io.out, text, "What it has removed since its last configuration is unknown here.")
	}
	if p.OtherServes != "" {
		fmt.Fprintf(a.io.err, "warning: unless the other site is lost, both sites are writable after this: %s. \"bucketdb mirror demote '*'\" at one of them ends that.\n", p.OtherServes)
	}
	if err := a.printPlan(p.Plan); err != nil {
		return err
	}
	for _, bucket := range p.Unfinished {
		fmt.Fprintf(a.io.out, "cannot: bucket %s has no complete point\n", cli.Quote(bucket))
	}
	if len(p.Deleted) > 0 {
		fmt.Fprintf(a.io.out, "note: %s that the other site has deleted, such as %s, will stay private and read-only\n", plural(len(p.Deleted), "bucket"), cli.Quote(p.Deleted[0].Bucket))
	}
	for _, m := range p.Buckets {
		if m.SourceGone {
			fmt.Fprintf(a.io.out, "note: the other site has deleted or excluded bucket %s, whose point is from %s ago\n", cli.Quote(m.Bucket), seconds(m.LagSeconds).Round(time.Second))
		}
	}
	text := "Promotes " + plural(len(p.Buckets), "bucket") + "."
	if behind := slices.DeleteFunc(slices.Clone(p.Buckets), func(m api.Mirror) bool { return m.SourceDemoted || m.SourceGone || m.Origin == "" }); len(behind) > 0 {
		oldest := slices.MaxFunc(behind, func(a, b api.Mirror) int { return cmp.Compare(a.LagSeconds, b.LagSeconds) })
		text += fmt.Sprintf(" The oldest point is that of %s, from %s ago; later changes are not here.", cli.Quote(oldest.Bucket), seconds(oldest.LagSeconds).Round(time.Second))
	}
	if slices.ContainsFunc(p.Buckets, func(m api.Mirror) bool { return !m.HasHistory }) {
		text += fmt.Sprintf("\nOnly the other site has %s, and the retention of %s.", leftOutText(p.AtSource.MirrorLeftOut), plural(int(p.AtSource.RetainedObjects), "object"))
	}
	if p.Resumes != nil {
		text += "\nThe mirror to " + cli.Quote(p.Resumes.Remote) + " resumes once all of this is done."
	}
	_, err := fmt.Fprintln(a.io.out, text)
	return err
}

func (a *app) demoteAll(ctx context.Context, o sites.Operator, yes bool) (string, error) {
	d, err := o.PlanDemotion(ctx)
	if err != nil {
		return "", err
	}
	if len(d.Unsent) > 0 {
		cause := "the other site has been promoted, or cannot be asked"
		if !d.Sends() {
			cause = "this site has sent nothing since it was promoted, which \"bucketdb mirror add '*'\" here would do"
		}
		fmt.Fprintf(a.io.err, "warning: %s. So demoting moves all changes since the last point into snapshots, out of: %s\n", cause, strings.Join(d.Unsent, ", "))
		if !yes {
			return "", errNeedsYes("--yes")
		}
	}
	err = a.runSwitch(ctx, "demote", d.Run)
	var left api.MirrorLeftOut
	for _, m := range d.Buckets {
		left.NoncurrentVersions += m.LeftOut.NoncurrentVersions
		if left.CustomerKeyObjects += m.LeftOut.CustomerKeyObjects; m.Saved != "" {
			fmt.Fprintf(a.io.out, "%s: the snapshot %s has its unsent changes.\n", cli.Quote(m.Bucket), cli.Quote(m.Saved))
		}
	}
	text := "Demoted " + plural(len(d.Buckets), "bucket")
	if left != (api.MirrorLeftOut{}) {
		text += ", whose " + leftOutText(left) + " stay here"
	}
	text += fmt.Sprintf(".\nWhile this site stands by, only these can administer and promote it: %s.", strings.Join(d.Promoters, ", "))
	if !d.Sends() {
		text += "\nAny user or key that was removed here since the promotion stays out of the next one, unless that has --revive."
	}
	if errors.As(err, new(sites.PartialError)) {
		fmt.Fprintln(a.io.out, text)
	}
	return text, err
}

func removeAll(ctx context.Context, o sites.Operator) (string, error) {
	count, err := o.Remove(ctx)
	return fmt.Sprintf("Ended the mirrors of %s, which are writable.", plural(count, "bucket")), err
}

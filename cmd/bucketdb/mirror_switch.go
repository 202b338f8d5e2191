package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/sites"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// mirrorSwitch is a command that changes a bucket's part in a mirror, and waits for the cluster to finish that.
type mirrorSwitch struct {
	begin   func(*api.Client, context.Context, string) (api.Mirror, error)
	through []api.MirrorState // the states on the way
	ends    []api.MirrorState // "" stands for no mirror
	message func(bucket string, m api.Mirror) string
	all     func(context.Context, sites.Operator) (string, error) // the command for '*'
}

func (a *app) awaitedCommand(c *cobra.Command, s mirrorSwitch) *cobra.Command {
	var wait waitFlags
	a.adminCommand(c, 1, func(ctx context.Context, client *api.Client, args []string) (string, error) {
		if args[0] == api.AllBuckets {
			return a.switchAll(ctx, client, wait, s.all)
		}
		bucket := remote.BucketName(args[0])
		m, err := s.begin(client, ctx, bucket)
		if err != nil || wait.noWait {
			return "The change is recorded; 'bucketdb mirror status' shows the progress.", err
		}
		err = a.pollProgress(ctx, wait, c.Name(), func(ctx context.Context) (progress, error) {
			if m, err = client.Mirror(ctx, bucket); object.IsKind(err, object.KindNotFound) {
				m, err = api.Mirror{}, nil
			}
			switch {
			case err != nil || slices.Contains(s.ends, m.State):
				return progress{done: true}, err
			case !slices.Contains(s.through, m.State):
				return progress{}, object.Errorf(object.KindConflict, "another command has changed the mirror of bucket %s meanwhile", bucket)
			case m.Failing:
				return progress{}, cli.Advise(fmt.Errorf("bucket %s is still %s: %s", bucket, m.State, m.LastError),
					"The cluster keeps trying, and the bucket stays read-only meanwhile. 'bucketdb mirror promote' cancels a demotion.")
			}
			return progress{left: 1, remark: string(m.State)}, nil
		})
		return s.message(cli.Quote(bucket), m), err
	})
	wait.flags(c)
	return c
}

func (a *app) mirrorPromoteCommand() *cobra.Command {
	var all promoteFlags
	c := a.awaitedCommand(&cobra.Command{
		Use:   "promote BUCKET|'*'",
		Short: "Make a target writable, at its last complete point",
		Long: `Make a mirror's target writable. Run it at the target's site; the source need not be reachable.
From then on the source can no longer write here. An incomplete transfer is rolled back first.

At a source that is being demoted or was demoted, the command calls the switch off, and the mirror
continues. That holds until the other site has reversed the mirror.

With '*', the command promotes all buckets of the other site, and applies its configuration, so that
applications connect with the keys that they have. It only shows the differences until you pass
--yes. The other site's users get exactly the access that its configuration gave, except what was
removed at either site, and those that it lacks are disabled. This site's own users keep theirs.
The command turns on no lifecycle rule that this site did not have, and no snapshot schedule or
webhook. Object lock arrives only with the history of a bucket. Run it again to resume it.

The exit code is 0 when the bucket is writable (with --no-wait: when the change is recorded).`,
	}, mirrorSwitch{
		all:     func(ctx context.Context, o sites.Operator) (string, error) { return a.promoteAll(ctx, o, all) },
		begin:   (*api.Client).PromoteMirror,
		through: []api.MirrorState{api.MirrorPromoting},
		ends:    []api.MirrorState{api.MirrorPromoted, api.MirrorSending, ""},
		message: func(bucket string, m api.Mirror) string {
			text := bucket + " is writable."
			switch m.State {
			case api.MirrorSending:
				text = fmt.Sprintf("%s is writable, and is mirrored to %s again.", bucket, cli.Quote(targetOf(m)))
			case api.MirrorPromoted:
				text += fmt.Sprintf(" The snapshot %s has the point that it started from. Its changes go to no other site until you run 'bucketdb mirror add' here.",
					cli.Quote(m.Snapshot))
			}
			if m.CustomerKeySnapshot != "" {
				text += fmt.Sprintf("\nThe snapshot %s has SSE-C objects that changes from the other site have displaced.", cli.Quote(m.CustomerKeySnapshot))
			}
			return text
		},
	})
	all.add(c)
	return c
}

func (a *app) mirrorDemoteCommand() *cobra.Command {
	var yes, expected, wasTarget, wasPromoted bool
	c := a.awaitedCommand(&cobra.Command{
		Use:   "demote BUCKET|'*'",
		Short: "Make a source read-only, and send the rest",
		Long: `Turn a mirror's source into a target. The mounts commit what they have queued, the bucket becomes
read-only, and its target gets the rest. Then promote the target, at its site.

If the target was promoted already, this bucket returns to the last point that both have. Its later
changes leave the bucket, and a snapshot keeps them. Before that, the command asks on a terminal,
and warns otherwise. In both cases 'bucketdb mirror add' at the other site then reverses the mirror.

To end a drill, run the command at the promoted target, not at the source.

With '*', the command sends the configuration, waits for all first copies, and demotes all buckets.
It needs --yes if changes would leave a bucket. Run it again to resume it.

The exit code is 0 when that is done (with --no-wait: when the change is recorded).`,
	}, mirrorSwitch{
		all: func(ctx context.Context, o sites.Operator) (string, error) { return a.demoteAll(ctx, o, yes) },
		begin: func(client *api.Client, ctx context.Context, bucket string) (_ api.Mirror, err error) {
			if expected, err = a.confirmDemotion(ctx, client, bucket, yes); err != nil {
				return api.Mirror{}, err
			}
			before, err := client.Mirror(ctx, bucket)
			if err != nil {
				return api.Mirror{}, err
			}
			m, err := client.DemoteMirror(ctx, bucket)
			wasTarget, wasPromoted = m.State != api.MirrorDemoting, before.State == api.MirrorPromoted
			return m, err
		},
		through: []api.MirrorState{api.MirrorDemoting, api.MirrorReverting, api.MirrorAttaching},
		ends:    []api.MirrorState{api.MirrorReceiving},
		message: func(bucket string, m api.Mirror) string {
			if m.Saved != "" {
				if !expected {
					fmt.Fprintf(a.io.err, "warning: changes that were not sent have left %s, and are in a snapshot\n", bucket)
				}
				return fmt.Sprintf("%s is read-only, and back at the last point that both sites have. The snapshot %s has its unsent changes.",
					bucket, cli.Quote(m.Saved))
			}
			if wasPromoted { // it has not asked the other site, which may have lost that point
				return bucket + " is read-only again, and has not changed since its promotion."
			}
			if wasTarget {
				return bucket + " is a mirror's target already, and so is read-only. 'bucketdb mirror status' shows what it has."
			}
			if m.LeftOut != (api.MirrorLeftOut{}) {
				return bucket + " is read-only, and the other site has all of it but " + leftOutText(m.LeftOut) + "."
			}
			return bucket + " is read-only, and the other site has all of it."
		},
	})
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation on a terminal")
	return c
}

// confirmDemotion asks or warns if a demotion may move changes out of a bucket, and reports whether that is
// to be expected.
func (a *app) confirmDemotion(ctx context.Context, client *api.Client, bucket string, yes bool) (bool, error) {
	d, err := client.PreviewMirrorDemotion(ctx, bucket)
	if err != nil {
		return false, err
	}
	m, err := client.Mirror(ctx, bucket)
	if err != nil || !d.Unsent {
		return m.State == api.MirrorReceiving, err // an earlier demotion has done what this one reports
	}
	effect := fmt.Sprintf("moves all changes since the last point out of bucket %s, into a snapshot", cli.Quote(bucket))
	var text string
	switch {
	case m.State == api.MirrorPromoted:
		text = fmt.Sprintf("this bucket was promoted and has sent nothing since, so demoting it %s. That ends a drill; "+
			"to bring the changes to the other site instead, run 'bucketdb mirror add' here first.", effect)
	case d.RollsBack:
		text = fmt.Sprintf("the target has been promoted, so demoting %s. To end a drill, demote the target instead, at its site.", effect)
	default:
		text = fmt.Sprintf("the target's state is unknown (%s). If it has been promoted, demoting %s.", cli.OneLine(d.TargetError), effect)
	}
	fmt.Fprintln(a.io.err, "warning:", text)
	if yes {
		return true, nil
	}
	return true, a.confirm(ctx, "Demote it?")
}

func (a *app) mirrorRmCommand() *cobra.Command {
	return a.awaitedCommand(&cobra.Command{
		Use:   "rm BUCKET|'*'",
		Short: "End a bucket's part in a mirror, and keep its files",
		Long: `End a bucket's part in a mirror, and delete the snapshots that the mirror took here. A target is
promoted first. The other side stays as it is. Without those snapshots, a new mirror has to copy
everything again, into an empty bucket.

With '*', the command ends the mirror of all buckets, both from and to this cluster. If the site
stands by and has followed the other, that disables all users but its own, and makes the targets
private.`,
	}, mirrorSwitch{
		all: removeAll,
		begin: func(client *api.Client, ctx context.Context, bucket string) (api.Mirror, error) {
			return api.Mirror{}, client.RemoveMirror(ctx, bucket)
		},
		through: []api.MirrorState{api.MirrorPromoting},
		ends:    []api.MirrorState{""},
		message: func(bucket string, _ api.Mirror) string { return bucket + " has no mirror, and is writable." },
	})
}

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
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (a *app) mirrorCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "mirror",
		Short: "Keep a consistent copy of a bucket, or of all, in another cluster",
		Long: `A mirror sends snapshots of a bucket, its source, to a bucket of another cluster, its target. The
target is read-only, and always shows the source as it was at one instant.

With '*' in place of a bucket, these commands act on all buckets and on the configuration.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(a.mirrorAddCommand(), a.mirrorStatusCommand(), a.mirrorPromoteCommand(), a.mirrorDemoteCommand(),
		a.mirrorAcceptCommand(), a.mirrorLimitCommand(), a.mirrorConfigurationsCommand(), a.mirrorDrillCommand(), a.mirrorVerifyCommand(), a.mirrorRmCommand())
	return c
}

func (a *app) mirrorAddCommand() *cobra.Command {
	var s api.MirrorSettings
	var all siteFlags
	every, history := age(time.Minute), true
	c := &cobra.Command{
		Use:   "add BUCKET REMOTE/BUCKET | '*' REMOTE",
		Short: "Mirror a bucket to a remote, or change its mirror's settings",
		Long: `Mirror a bucket to a bucket of a remote. That bucket must exist, and be empty or a demoted source
of this one. The cluster sends in the background. For a bucket that has this mirror already, the
command changes the settings that it names, and keeps the others. Only an administrator may run it.

A new mirror carries history: noncurrent versions, delete markers, locks and SSE-C objects. One that
lacks it gets it with --history, and keeps it from then on.

With '*', the cluster mirrors all buckets, present and future, and its sealed configuration. The
remote creates the targets, after 'bucketdb mirror accept' there. The command waits until each
bucket has one.`,
	}
	a.adminCommand(c, 2, func(ctx context.Context, client *api.Client, args []string) (string, error) {
		s.Remote, s.RemoteBucket, _ = strings.Cut(strings.TrimSuffix(args[1], "/"), "/")
		if c.Flags().Changed("history") {
			s.History, s.NoHistory = history, !history
		}
		if s.EverySeconds = time.Duration(every).Seconds(); args[0] == api.AllBuckets {
			if s.Remote == "" || s.RemoteBucket != "" {
				return "", cli.Usagef("the target is %q; for all buckets, give only the remote's name", args[1])
			}
			return a.mirrorAll(ctx, client, s, all, c.Flags().Changed)
		} else if s.Remote == "" || s.RemoteBucket == "" {
			return "", cli.Usagef("the target is %q; write it as REMOTE/BUCKET", args[1])
		}
		bucket := remote.BucketName(args[0])
		m, err := client.Mirror(ctx, bucket)
		if err != nil && !object.IsKind(err, object.KindNotFound) && !object.IsKind(err, object.KindBucketNotFound) {
			return "", err
		}
		if m.Remote != "" {
			keepSettings(&s, m.MirrorSettings, c.Flags().Changed)
		}
		m, err = client.SetMirror(ctx, bucket, s)
		return fmt.Sprintf("%s is mirrored to %s %s; 'bucketdb mirror status' shows the progress.",
			cli.Quote(m.Bucket), cli.Quote(targetOf(m)), mirrorSettingsText(m.MirrorSettings)), err
	})
	all.add(c)
	c.Flags().Var(&every, "every", "send the changes at this interval")
	c.Flags().Var((*size)(&s.Rate), "rate", "send at most this many bytes per second, after compression; 0 is unlimited")
	c.Flags().BoolVar(&history, "history", true, "carry versions, delete markers, locks and SSE-C objects; an existing mirror stays as it is without this flag")
	c.Flags().BoolVar(&s.AllowUnencrypted, "allow-unencrypted", false, "send encrypted data without TLS, and into a bucket that does not encrypt")
	return c
}

// keepSettings gives s the old values of the flags that were not given.
func keepSettings(s *api.MirrorSettings, old api.MirrorSettings, given func(flag string) bool) {
	if !given("every") {
		s.EverySeconds = old.EverySeconds
	}
	if !given("rate") {
		s.Rate = old.Rate
	}
	if !given("allow-unencrypted") {
		s.AllowUnencrypted = old.AllowUnencrypted
	}
}

func mirrorSettingsText(s api.MirrorSettings) string {
	text := "every " + new(age(seconds(s.EverySeconds))).String()
	if s.Rate > 0 {
		text += ", at up to " + cli.Bytes(uint64(s.Rate)) + "/s"
	}
	if s.AllowUnencrypted {
		text += ", with --allow-unencrypted"
	}
	if !s.History {
		text += ", without versions and locks"
	}
	return text
}

func targetOf(m api.Mirror) string { return m.Remote + "/" + m.RemoteBucket }

func (a *app) mirrorStatusCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "status [BUCKET]",
		Short: "Show the lag, last success and last error of mirrors",
		Long: `Show the mirrors from and to this cluster, or that of one bucket. The lag is the time since the
source was as the target shows it.`,
		Args: asUsage(cobra.MatchAll(cobra.MaximumNArgs(1), noEmptyArgs)),
	}
	return shown(a, c, func(client *api.Client, ctx context.Context) (mirrorStatus, error) {
		if c.Flags().NArg() == 0 || c.Flags().Arg(0) == api.AllBuckets {
			site, err := client.Site(ctx)
			if err != nil {
				return mirrorStatus{}, err
			}
			list, err := client.Mirrors(ctx)
			return mirrorStatus{append([]api.Mirror{}, list...), site}, err
		}
		m, err := client.Mirror(ctx, remote.BucketName(c.Flags().Arg(0)))
		return mirrorStatus{Mirrors: []api.Mirror{m}}, err
	}, a.printMirrors)
}

// mirrorStatus is api.MirrorList with the site.
type mirrorStatus struct {
	Mirrors []api.Mirror `json:"mirrors"`
	Site    api.Site     `json:"site,omitzero"`
}

func (a *app) printMirrors(list mirrorStatus) error {
	site := siteLines(list.Site)
	if text := bothServeText(list.Mirrors); text != "" {
		site = append([]string{text}, site...)
	}
	if len(list.Mirrors)+len(site) == 0 {
		return a.printLine(list, "No bucket has a mirror.")
	}
	w := columns(a.io.out)
	for _, line := range site {
		fmt.Fprintf(w, "site\t%s\n", line)
	}
	for i, m := range list.Mirrors {
		if i+len(site) > 0 {
			fmt.Fprintln(w)
		}
		for _, row := range describeMirror(m) {
			if row[1] != "" {
				fmt.Fprintf(w, "%s\t%s\n", row[0], cli.OneLine(row[1]))
			}
		}
	}
	return w.Flush()
}

func describeMirror(m api.Mirror) [][2]string {
	rows := [][2]string{{"bucket", cli.Quote(m.Bucket)}, {"state", mirrorStateText(m)}, {"lag", lagText(m)},
		{"last success", lastSuccessText(m)}, {"last error", lastErrorText(m)}, {"snapshot", m.Snapshot}, {"unsent changes", m.Saved},
		{"displaced SSE-C objects", m.CustomerKeySnapshot}, {"history", historyText(m)}}
	switch hasMore := m.LeftOut != (api.MirrorLeftOut{}); {
	case hasMore && m.HasHistory:
		rows = append(rows, [2]string{"only here", leftOutText(m.LeftOut)})
	case hasMore || m.Remote != "" && !m.HasHistory:
		rows = append(rows, [2]string{"left out", leftOutText(m.LeftOut)})
	}
	if m.Remote == "" {
		return rows
	}
	rate := ""
	if m.Rate > 0 {
		rate = cli.Bytes(uint64(m.Rate)) + "/s"
	}
	return append(rows, [][2]string{{"every", seconds(m.EverySeconds).String()}, {"rate limit", rate},
		{"sent", cli.Bytes(uint64(m.SentBytes)) + " in the latest round"}}...)
}

func leftOutText(l api.MirrorLeftOut) string {
	return plural(int(l.NoncurrentVersions), "noncurrent version") + " and " + plural(int(l.CustomerKeyObjects), "SSE-C object")
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

func mirrorStateText(m api.Mirror) string {
	text := string(m.State)
	if m.Remote != "" {
		text += ", target " + cli.Quote(targetOf(m))
	}
	switch {
	case m.Deleted:
		return "DELETED at the other site, where it was " + cli.Quote(m.SourceBucket) + "; 'bucketdb rb --force' here deletes it"
	case m.SourceGone:
		return text + ", STOPPED: its source was deleted or excluded; 'bucketdb mirror rm' here ends the mirror, and keeps the bucket"
	case m.SourceDemoted && m.Behind:
		return text + ", STOPPED: its source was demoted, and the switch is unfinished; promote this bucket, or run 'bucketdb mirror add' at the site that is writable"
	case m.SourceDemoted:
		return text + ", complete: its source was demoted"
	case m.Snapshot == "" && m.State != api.MirrorPromoted:
		return text + ", first copy"
	}
	return text
}

// lagText is "" for a bucket that follows nothing.
func lagText(m api.Mirror) string {
	switch lag := seconds(m.LagSeconds).Round(time.Second).String(); {
	case m.State == api.MirrorPromoted || m.Deleted || m.SourceDemoted && !m.Behind:
		return ""
	case m.Behind:
		return lag + ", BEHIND"
	default:
		return lag
	}
}

func lastSuccessText(m api.Mirror) string {
	if m.LastSuccess.IsZero() {
		return "never"
	}
	return m.LastSuccess.Local().Format(time.DateTime)
}

func lastErrorText(m api.Mirror) string {
	if m.LastError == "" {
		return ""
	}
	text := m.LastErrorAt.Local().Format(time.DateTime) + ": " + m.LastError
	if m.Failing {
		return "FAILING, " + text
	}
	return text
}

// mirrorText describes a mirror in one line.
func mirrorText(m api.Mirror) string {
	text := fmt.Sprintf("%s: %s", cli.Quote(m.Bucket), mirrorStateText(m))
	for _, part := range [][2]string{{"lag", lagText(m)}, {"last success", lastSuccessText(m)}, {"last error", lastErrorText(m)}} {
		if part[1] != "" {
			text += "; " + part[0] + " " + part[1]
		}
	}
	return cli.OneLine(text)
}

// mirrorHealthText returns what follows a cluster's health if any of its mirrors is not well.
func mirrorHealthText(s api.Cluster) string {
	failing, behind := 0, 0
	for _, m := range s.Mirrors {
		if m.Failing {
			failing++
		} else if m.Behind {
			behind++
		}
	}
	text := ""
	if failing > 0 {
		text += "; " + plural(failing, "mirror") + " FAILING"
	} else if s.Outbound != nil && s.Outbound.Error != "" {
		text += "; the mirror of all buckets is FAILING"
	}
	if behind > 0 {
		text += "; " + plural(behind, "mirror") + " BEHIND"
	}
	return text
}

// checkCurrent fails if the target lacks recent changes because the mirror does not advance. Its last
// point may then be equal on both sides, however old it is.
func (a *app) checkCurrent(ctx context.Context, client *api.Client, bucket string) error {
	m, err := client.Mirror(ctx, bucket)
	if err != nil {
		return err
	}
	lacksHistory := !m.HasHistory && m.LeftOut != (api.MirrorLeftOut{})
	if lacksHistory && !m.History { // its settings leave that out
		fmt.Fprintf(a.io.err, "warning: the mirror carries no history, so the target lacks %s\n", leftOutText(m.LeftOut))
	}
	switch lag := seconds(m.LagSeconds).Round(time.Second); {
	case m.Failing:
		err = fmt.Errorf("the mirror is failing, so the target lacks the changes of the last %s: %s", lag, m.LastError)
	case m.Behind:
		err = fmt.Errorf("the mirror is behind, so the target lacks the changes of the last %s", lag)
	case lacksHistory && m.History:
		err = fmt.Errorf("the mirror has not carried its history yet, so the target lacks %s", leftOutText(m.LeftOut))
	}
	return cli.Advise(err, "'bucketdb mirror status' and 'bucketdb cluster jobs' show what holds it up.")
}

func (a *app) mirrorVerifyCommand() *cobra.Command {
	var from string
	c := a.clientCommand(&cobra.Command{
		Use:   "verify BUCKET|'*'",
		Short: "Compare a source with its target by checksum",
		Long: `Read the last complete point on both sides, and compare names, attributes, links and the SHA-256
of all content, and with history also versions, their IDs and their locks. Run it at the source.
Only checksums travel, and the mirror continues meanwhile.
With '*', it compares every bucket that this cluster sends. If it is interrupted, it prints the key
from which --from continues.

The exit code is 0 if both sides are equal and the mirror is neither failing nor behind, and 1
otherwise. With --from it covers only the keys from there on, and it is 1 if there are none.`,
	}, 1, func(ctx context.Context, client *api.Client, args []string) error {
		switch {
		case args[0] != api.AllBuckets:
			return a.verifyMirror(ctx, client, remote.BucketName(args[0]), from, "")
		case from != "":
			return object.Errorf(object.KindInvalid, "--from needs the name of one bucket")
		}
		return a.verifyAll(ctx, client)
	})
	c.Flags().StringVar(&from, "from", "", "compare only this `KEY` and those after it")
	c.Flags().BoolVar(&a.asJSON, "json", false, "print one line of JSON for each difference, and one at the end")
	return c
}

// verifyAll also fails if a bucket should have a mirror, and has none to compare with.
func (a *app) verifyAll(ctx context.Context, client *api.Client) error {
	status, err := client.Cluster(ctx)
	if err != nil {
		return err
	}
	sources, err := client.Mirrors(ctx)
	sources = slices.DeleteFunc(sources, func(m api.Mirror) bool { return m.State != api.MirrorSending })
	if err != nil || len(sources) == 0 {
		return cmp.Or(err, errors.New("no bucket here is the source of a mirror: run the command at the site that serves"))
	}
	all := cli.NewProgress(a.io.err, "", true)
	for _, m := range sources {
		if err := a.verifyMirror(ctx, client, m.Bucket, "", m.Bucket); ctx.Err() != nil {
			return ctx.Err()
		} else if err != nil {
			all.Skip(m.Bucket, err)
		}
	}
	for _, b := range status.Unmirrored {
		if status.Outbound != nil && !b.Excluded {
			all.Skip(b.Name, errors.New("it has no mirror"))
		}
	}
	return all.SkipError("the other buckets are equal to their targets")
}

// verifyMirror begins each line with label, unless that is "".
func (a *app) verifyMirror(ctx context.Context, client *api.Client, bucket, from, label string) error {
	report := func(line api.MirrorCheck, format string, args ...any) error {
		if label == "" {
			return a.printLine(line, format, args...)
		}
		return a.printLine(struct {
			Bucket string `json:"bucket"`
			api.MirrorCheck
		}{label, line}, "%s: %s", cli.Quote(label), fmt.Sprintf(format, args...))
	}
	last, err := client.VerifyMirrorFrom(ctx, bucket, from, func(line api.MirrorCheck) error {
		if d := line.Difference; d != nil {
			return report(line, "%s: %s", cli.Quote(cmp.Or(d.Key, "/")), cli.OneLine(d.Problem))
		}
		return nil
	})
	if err == nil && from != "" && last.Files == 0 && last.Differences == 0 {
		return object.Errorf(object.KindNotFound, "nothing was compared: the bucket has no key from %s on", cli.Quote(from))
	}
	if err == nil {
		part := cli.Quote(last.Snapshot)
		if from != "" {
			part += ", from " + cli.Quote(from) + " on"
		}
		err = report(last, "Compared %d files and directories (%s) of snapshot %s: %s.", last.Files, cli.Bytes(uint64(last.Bytes)),
			part, plural(int(last.Differences), "difference"))
	} else if last.Next != "" { // not as advice, which an interruption lacks
		fmt.Fprintf(a.io.err, "The verification of %s has stopped, with %s so far. To continue it, pass this key to --from: %s\n",
			cli.Quote(bucket), plural(int(last.Differences), "difference"), cli.Quote(last.Next))
	}
	if err != nil {
		return err
	}
	stopped := a.checkCurrent(ctx, client, bucket)
	if last.Differences > 0 {
		return cli.Advise(errors.Join(object.Errorf(object.KindCorrupt, "the target differs from the source"), stopped),
			"Run 'bucketdb cluster check' at both sites, and save what only the target has. To copy everything again, remove the mirror and add one to an empty bucket.")
	}
	return stopped
}

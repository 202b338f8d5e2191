package main

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// This file bounds and describes the history that a mirror carries.

// retentionDays is a flag for the longest retention that a target accepts.
type retentionDays int32

// Set implements pflag.Value.
func (d *retentionDays) Set(text string) error {
	count, perUnit := strings.TrimSuffix(text, "d"), 1.0
	if years, ok := strings.CutSuffix(text, "y"); ok {
		count, perUnit = years, 365.25
	}
	n, err := strconv.ParseUint(count, 10, 17)
	if err != nil || n == 0 || count == text {
		return fmt.Errorf("%q is not a number of days or years; write it like 90d or 30y", text)
	}
	*d = retentionDays(math.Ceil(float64(n) * perUnit))
	return nil
}

// Type implements pflag.Value.
func (d *retentionDays) Type() string { return "PERIOD" }

// String implements pflag.Value.
func (d *retentionDays) String() string {
	if *d == 0 {
		return ""
	}
	return fmt.Sprintf("%dd", *d)
}

func (a *app) mirrorLimitCommand() *cobra.Command {
	var l api.MirrorLimits
	c := &cobra.Command{
		Use:   "limit BUCKET",
		Short: "Bound the retention that a source may impose on its target",
		Long: `Set how far ahead a source may lock versions in a bucket of this cluster. Nobody can delete a version
under compliance retention, so this bounds the harm that an intruder at the source can do. A point
with a longer retention does not arrive, and the mirror is failing until you raise the bound. The
default is 10 years, or what 'bucketdb mirror accept' has set. Only an administrator may run it.`,
	}
	a.adminCommand(c, 1, func(ctx context.Context, client *api.Client, args []string) (string, error) {
		if l.MaxRetentionDays == 0 {
			return "", cli.Usagef("give the bound with --max-retention")
		}
		m, err := client.LimitMirror(ctx, remote.BucketName(args[0]), l)
		return fmt.Sprintf("A source may lock the versions of %s for up to %s.", cli.Quote(m.Bucket), plural(int(l.MaxRetentionDays), "day")), err
	})
	c.Flags().Var((*retentionDays)(&l.MaxRetentionDays), "max-retention", "the longest retention to accept, such as 90d or 30y")
	return c
}

// historyText says whether a mirror carries versions, delete markers, locks and SSE-C objects.
func historyText(m api.Mirror) string {
	switch {
	case m.HasHistory && m.MaxRetentionDays > 0:
		return "carried, with retention of up to " + plural(int(m.MaxRetentionDays), "day")
	case m.HasHistory:
		return "carried"
	case m.Snapshot == "":
		return ""
	case m.History:
		return "NOT CARRIED YET: the next point has it"
	case m.Remote == "":
		return "NOT CARRIED: 'bucketdb mirror status' at the source says what that needs"
	}
	return "NOT CARRIED: 'bucketdb mirror add' with --history at the source adds versions and locks"
}

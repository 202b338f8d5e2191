package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
)

const limitsHelp = `Limits that you do not name stay. Each also takes "unlimited", and "inherit", which removes it. A
user's own limit comes first, then the highest that a matching rule sets, then the default.`

func (a *app) userLimitCommand() *cobra.Command {
	var change api.LimitsChange
	c := a.clientCommand(&cobra.Command{
		Use:   "limit USER",
		Short: "Limit a user's buckets and rates, or set the default",
		Long: `Set the limits of a local user or of PROVIDER:SUBJECT, or with '*' the default. Administrators
inherit only --public from the default, and their buckets get no quota.

` + limitsHelp + `

  bucketdb user limit '*' --buckets 0 --quota 100G --public no
  bucketdb user limit ana --buckets 5 --requests 500 --bandwidth 50M --rotate-keys yes`,
	}, 1, func(ctx context.Context, client *api.Client, args []string) error {
		change.User = args[0]
		return setLimits(ctx, client, change)
	})
	addLimitFlags(c.Flags(), &change)
	return c
}

func (a *app) providerLimitCommand() *cobra.Command {
	var change api.LimitsChange
	c := a.clientCommand(&cobra.Command{
		Use:   "limit NAME CLAIM=VALUE...",
		Short: "Limit each identity that matches a rule",
		Long: `Set the limits of each identity that matches a rule. The claims must be exactly those of a rule from
'bucketdb provider grant', and the limits end with the last rule that has them.

` + limitsHelp + `

  bucketdb provider limit corp groups=editors --buckets 3 --quota 20G`,
	}, 0, func(ctx context.Context, client *api.Client, args []string) (err error) {
		change.Provider = args[0]
		if change.Claims, err = parseClaims(args[1:]); err != nil {
			return err
		}
		return setLimits(ctx, client, change)
	})
	c.Args = asUsage(cobra.MinimumNArgs(2))
	addLimitFlags(c.Flags(), &change, control.LimitRotateKeys) // a provider's users have no keys
	return c
}

func setLimits(ctx context.Context, client *api.Client, change api.LimitsChange) error {
	if change.Set == (api.Limits{}) && len(change.Inherit) == 0 {
		return cli.Usagef("name a limit to change, such as --buckets 5; 'bucketdb user limits' shows them")
	}
	return adviseOnProvider(client.SetLimits(ctx, change))
}

func (a *app) userLimitsCommand() *cobra.Command {
	return shown(a, &cobra.Command{Use: "limits", Short: "Show your limits, and to an administrator all that are set"},
		(*api.Client).Limits, func(list api.LimitsList) error {
			w := columns(a.io.out)
			fmt.Fprintf(w, "FOR\tLIMITS\nyou\t%s\n", limitsText(list.Effective))
			for _, s := range list.Stored {
				subject := "user " + cli.Quote(s.User)
				if s.User == api.AllUsers {
					subject = "default"
				} else if s.Provider != "" {
					subject = "rule " + cli.Quote(s.Provider) + " " + claimsText(s.Claims)
				}
				fmt.Fprintf(w, "%s\t%s\n", subject, limitsText(s.Limits))
			}
			return w.Flush()
		})
}

// limitsText shows limits under the names of their flags.
func limitsText(l api.Limits) string {
	var parts []string
	for _, f := range limitFlags(&api.LimitsChange{Set: l}) {
		if value := f.String(); value != "" {
			parts = append(parts, f.flag+"="+value)
		}
	}
	return orDash(strings.Join(parts, " "))
}

// limitFlag is the flag of one limit in a change.
type limitFlag struct {
	change     *api.LimitsChange
	number     **int64 // either this is nil,
	allowed    **bool  // or this
	limit      control.Limit
	flag, help string
}

func limitFlags(c *api.LimitsChange) []*limitFlag {
	return []*limitFlag{
		{c, &c.Set.Buckets, nil, control.LimitBuckets, "buckets", "`NUMBER` of buckets that a user may have; 0 forbids creating any"},
		{c, &c.Set.QuotaBytes, nil, control.LimitQuotaBytes, "quota", "`SIZE` of the quota that each new bucket gets"},
		{c, &c.Set.QuotaFiles, nil, control.LimitQuotaFiles, "quota-files", "`NUMBER` of files and directories in that quota"},
		{c, &c.Set.QuotaSnapshotBytes, nil, control.LimitQuotaSnapshotBytes, "quota-snapshots", "`SIZE` that the snapshots of each new bucket may retain"},
		{c, nil, &c.Set.Public, control.LimitPublic, "public", "whether policies and ACLs may open a user's buckets to everyone: `WORD` is yes or no"},
		{c, &c.Set.RequestsPerSecond, nil, control.LimitRequests, "requests", "`NUMBER` of requests per second on each node"},
		{c, &c.Set.BytesPerSecond, nil, control.LimitBytes, "bandwidth", "`SIZE` transferred per second on each node"},
		{c, nil, &c.Set.RotateKeys, control.LimitRotateKeys, "rotate-keys", "whether a user may rotate its own access keys: `WORD` is yes or no, which holds if nothing sets it"},
	}
}

func addLimitFlags(set *pflag.FlagSet, c *api.LimitsChange, except ...control.Limit) {
	for _, f := range limitFlags(c) {
		if !slices.Contains(except, f.limit) {
			set.Var(f, f.flag, f.help)
		}
	}
}

func (f *limitFlag) isSize() bool { return strings.Contains(f.limit.String(), "bytes") }

// Set implements pflag.Value.
func (f *limitFlag) Set(text string) error {
	switch {
	case text == "inherit":
		f.change.Inherit = append(f.change.Inherit, f.limit.String())
	case f.number == nil:
		yes := slices.Contains([]string{"yes", "true", "unlimited"}, text)
		if !yes && text != "no" && text != "false" {
			return errors.New("give yes, no or inherit")
		}
		*f.allowed = &yes
	case text == "unlimited":
		*f.number = new(api.Unlimited)
	case f.isSize():
		*f.number = new(int64)
		return (*size)(*f.number).Set(text)
	default:
		n, err := strconv.ParseUint(text, 10, 63)
		if err != nil {
			return errors.New("give a whole number, unlimited or inherit")
		}
		*f.number = new(int64(n))
	}
	return nil
}

// String implements pflag.Value. It is empty for a limit that is not set.
func (f *limitFlag) String() string {
	switch {
	case f.number == nil && *f.allowed != nil:
		return map[bool]string{true: "yes", false: "no"}[**f.allowed]
	case f.number == nil || *f.number == nil:
		return ""
	case **f.number == api.Unlimited:
		return "unlimited"
	case f.isSize():
		return (*size)(*f.number).String()
	}
	return strconv.FormatInt(**f.number, 10)
}

// Type implements pflag.Value.
func (f *limitFlag) Type() string { return "LIMIT" }

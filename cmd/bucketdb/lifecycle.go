package main

import (
	"cmp"
	"context"
	"encoding/csv"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/internal/unmarshal"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func (a *app) lifecycleCommand() *cobra.Command {
	var (
		r                  api.LifecycleRule
		file               string
		none, add, replace bool
		on                 string // a list flag would split an ID at its spaces
	)
	c := &cobra.Command{
		Use:   "lifecycle BUCKET [--add | --replace] [--days N] [--version-days N] [--upload-days N] [--prefix PREFIX] | [--file FILE] | [--none] | [--on ID,ID]",
		Short: "Show or set a bucket's lifecycle rules",
		Long: `Show or set a bucket's lifecycle rules. They expire objects some days after their last change,
noncurrent versions some days after they were replaced or deleted, and incomplete multipart
uploads. Changes take effect within a minute.

The flags define one rule. For several, use a file with a JSON list like the one --json prints:

  [{"id": "logs", "prefix": "log/", "days": 30}, {"version_days": 7, "upload_days": 2}]

The file may also be what 'aws s3api get-bucket-lifecycle-configuration' prints. Rules with
transitions are refused.

--add adds them to the bucket's rules, and --replace replaces all of those. With neither, they may
change the numbers of the bucket's rules, but the command fails if a rule or a part of one would go.

--on turns on the rules with those IDs, and leaves the others as they are. After an import, use
the command that it prints, which omits the rules that were disabled at the source.

These are S3 lifecycle rules, so S3 clients see them too.`,
		Args: cobra.ExactArgs(1),
	}
	c.RunE = a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
		for _, option := range []string{"prefix", "file", "days", "version-days", "upload-days"} {
			if f := c.Flags().Lookup(option); f.Changed && f.Value.String() == f.DefValue { // a variable of the shell that is not set, perhaps
				return cli.Usagef("--%s is %q, which has no effect: omit it to match all keys or to never expire", option, f.DefValue)
			}
		}
		ids, err := csv.NewReader(strings.NewReader(on)).Read()
		if c.Flags().Changed("on") && err != nil {
			return cli.Usagef(`--on needs the IDs of the rules to turn on, such as old,tmp or '"a, b",c'`)
		}
		name, ways := remote.BucketName(args[0]), 0
		one := r.Days != 0 || r.VersionDays != 0 || r.UploadDays != 0
		for _, given := range []bool{one, file != "", none, on != ""} {
			if given {
				ways++
			}
		}
		if ways > 1 || r.Prefix != "" && !one {
			return cli.Usagef("give --days, --version-days or --upload-days, optionally with --prefix; or --file, --none or --on alone")
		}
		if add && replace || (add || replace) && !one && file == "" {
			return cli.Usagef("give either --add or --replace, with the flags of a rule or with --file")
		}
		rules, err := []api.LifecycleRule{r}, error(nil)
		if on != "" {
			rules, err = rulesTurnedOn(ctx, client, name, ids)
		} else if !one {
			rules, err = a.rulesIn(file)
		}
		if err == nil && (one || file != "") && !replace {
			rules, err = rulesBesideStored(ctx, client, name, rules, add)
		}
		b := api.Bucket{}
		switch {
		case err != nil:
			return err
		case ways == 1:
			b, err = client.SetLifecycle(ctx, name, rules)
		default:
			b, err = client.Bucket(ctx, name)
		}
		return a.describe(err, b.Lifecycle, describeLifecycle(b.Lifecycle))
	})
	f := c.Flags()
	f.Int32Var(&r.Days, "days", 0, "delete objects `N` days after their last change")
	f.Int32Var(&r.VersionDays, "version-days", 0, "delete noncurrent versions `N` days after they were replaced or deleted")
	f.Int32Var(&r.UploadDays, "upload-days", 0, "abort incomplete multipart uploads after `N` days")
	f.StringVar(&r.Prefix, "prefix", "", "apply only to keys with this prefix")
	f.StringVar(&file, "file", "", "`FILE` with a JSON list of rules, or Amazon's form; - is standard input")
	f.BoolVar(&add, "add", false, "add to the bucket's rules")
	f.BoolVar(&replace, "replace", false, "replace all of the bucket's rules")
	f.BoolVar(&none, "none", false, "remove all rules")
	f.StringVar(&on, "on", "", "turn on the rules with these `IDs`, separated by commas and quoted as in CSV")
	f.BoolVar(&a.asJSON, "json", false, "print the rules as a JSON list")
	return c
}

// rulesBesideStored returns the rules to store so that the bucket loses none of its own.
func rulesBesideStored(ctx context.Context, client *api.Client, bucket string, rules []api.LifecycleRule, add bool) ([]api.LifecycleRule, error) {
	b, err := client.Bucket(ctx, bucket)
	switch {
	case err != nil:
		return nil, err
	case b.Lifecycle == nil:
		return nil, cli.Advise(fmt.Errorf("you cannot see the lifecycle rules of %s, so they cannot be kept", bucket), "Use --replace to replace them all.")
	case add:
		return addRules(b.Lifecycle, rules), nil
	}
	return updateRules(b.Lifecycle, rules)
}

// rulesTurnedOn returns a bucket's rules with some of them on.
func rulesTurnedOn(ctx context.Context, client *api.Client, bucket string, ids []string) ([]api.LifecycleRule, error) {
	b, err := client.Bucket(ctx, bucket)
	if err != nil {
		return nil, err
	}
	for _, id := range ids {
		i := slices.IndexFunc(b.Lifecycle, func(r api.LifecycleRule) bool { return r.ID == id })
		if i < 0 {
			return nil, fmt.Errorf("%s has no lifecycle rule %q that you can see, so none was turned on", bucket, id)
		}
		b.Lifecycle[i].Off = false
	}
	return b.Lifecycle, nil
}

// rulesIn reads a list of rules; none without a file.
func (a *app) rulesIn(file string) (rules api.LifecycleRules, err error) {
	if file == "" {
		return nil, nil
	}
	raw, err := a.readText(file)
	if err != nil {
		return nil, err
	}
	if err := unmarshal.JSON(raw, &rules); err != nil {
		return nil, cli.Usagef(`%s has no valid rules, such as [{"prefix": "log/", "days": 30}] or Amazon's {"Rules": [...]}: %v`, file, err)
	}
	return rules, nil
}

// describeLifecycle is a line for each rule.
func describeLifecycle(rules []api.LifecycleRule) (rows [][2]string) {
	if rules == nil {
		return [][2]string{{"lifecycle", "no rules visible to you"}}
	}
	if len(rules) == 0 {
		return [][2]string{{"lifecycle", "no rules: nothing expires"}}
	}
	for i, r := range rules {
		rows = append(rows, [2]string{cmp.Or(r.ID, fmt.Sprintf("rule %d", i+1)), ruleText(r)})
	}
	return rows
}

func ruleText(r api.LifecycleRule) string {
	var ends, of []string
	add := func(list *[]string, is bool, format string, args ...any) {
		if is {
			*list = append(*list, fmt.Sprintf(format, args...))
		}
	}
	add(&ends, r.Days != 0, "objects after %d days", r.Days)
	add(&ends, !r.Date.IsZero(), "objects on %s", r.Date.Format(time.DateOnly))
	add(&ends, r.VersionDays != 0 && r.KeepVersions == 0, "versions after %d days", r.VersionDays)
	add(&ends, r.VersionDays != 0 && r.KeepVersions != 0, "versions after %d days, except the last %d", r.VersionDays, r.KeepVersions)
	add(&ends, r.Markers != nil && *r.Markers, "delete markers without versions")
	add(&ends, r.UploadDays != 0, "uploads after %d days", r.UploadDays)
	add(&of, r.Prefix != "", "under %s", r.Prefix)
	for _, name := range slices.Sorted(maps.Keys(r.Tags)) {
		add(&of, true, "tagged %s=%s", name, r.Tags[name])
	}
	add(&of, r.Above != nil, "larger than %d bytes", *cmp.Or(r.Above, new(int64)))
	add(&of, r.Below != nil, "smaller than %d bytes", *cmp.Or(r.Below, new(int64)))
	add(&of, r.Off, "(off)")
	return strings.Join(append([]string{strings.Join(ends, ", ")}, of...), " ")
}

package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/bmatcuk/doublestar/v4"
	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/filetree"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// foundEntry is what find and tree print with --json.
type foundEntry struct {
	Bucket   api.Name      `json:"bucket"`
	Key      api.Name      `json:"key"`
	Type     filetree.Kind `json:"type"`
	Size     int64         `json:"size"`
	Modified time.Time     `json:"modified,omitzero"`
	Target   api.Name      `json:"target,omitempty"`
}

func foundAt(at remote.Location, e filetree.Entry) foundEntry {
	return foundEntry{api.Name(at.Bucket), api.Name(at.Key), e.Kind, e.Size, e.Modified, api.Name(e.Target)}
}

// walkArgument visits the directory that an argument names, down to maxDepth if that is not 0.
func walkArgument(ctx context.Context, client *api.Client, arg string, maxDepth int, begin func(remote.Location) error, visit filetree.VisitFunc) error {
	if maxDepth < 0 {
		return cli.Usagef("--max-depth is %d; it must not be negative", maxDepth)
	}
	dir, err := remote.Parse(arg)
	if err == nil {
		dir, err = remote.RequireDirectory(ctx, client, dir)
	}
	if err == nil && begin != nil {
		err = begin(dir)
	}
	if err != nil {
		return err
	}
	return filetree.Walk(ctx, client, dir, maxDepth, visit)
}

// findFilter has the conditions of find. An entry must meet all that are set.
type findFilter struct {
	name, kind      string
	larger, smaller size
	newer, older    age
	given           func(flag string) bool
}

var findKinds = map[string]filetree.Kind{"f": filetree.File, "d": filetree.Directory, "l": filetree.Symlink}

func (f *findFilter) check() error {
	if f.given("type") && findKinds[f.kind] == "" {
		return cli.Usagef("--type is %q; it must be f, d or l", f.kind)
	}
	if f.given("name") && (f.name == "" || strings.Contains(f.name, "/") || !doublestar.ValidatePattern(f.name)) {
		return cli.Usagef("--name is %q; it must be a pattern for one name, such as '*.jpg'", f.name)
	}
	return nil
}

func (f *findFilter) matches(e filetree.Entry, now time.Time) bool {
	file, elapsed := e.Kind != filetree.Directory, age(now.Sub(e.Modified))
	return (!f.given("name") || doublestar.MatchUnvalidated(f.name, strings.TrimSuffix(e.Name, "/"))) &&
		(!f.given("type") || e.Kind == findKinds[f.kind]) &&
		(!f.given("larger") || file && size(e.Size) > f.larger) &&
		(!f.given("smaller") || file && size(e.Size) < f.smaller) &&
		(!f.given("newer-than") || file && elapsed < f.newer) &&
		(!f.given("older-than") || file && elapsed > f.older)
}

func (a *app) findCommand() *cobra.Command {
	var (
		filter   findFilter
		maxDepth int
		print0   bool
	)
	c := &cobra.Command{
		Use:   "find BUCKET[/DIRECTORY]",
		Short: "Search a directory by name, type, size or age",
		Long: `Print everything below a directory that meets all the conditions. Directories have no size or
age here, so those conditions never match one.

  bucketdb find logs --name '*.gz' --older-than 30d --print0 | xargs -0 bucketdb rm`,
		Args: cobra.ExactArgs(1),
	}
	c.RunE = a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
		filter.given = c.Flags().Changed
		if err := filter.check(); err != nil {
			return err
		}
		if a.asJSON && print0 {
			return cli.Usagef("give --json or --print0, not both")
		}
		now, exact := time.Now(), a.io.out
		if cli.Terminal(exact) == nil {
			exact = cli.Unescaped(exact)
		}
		return walkArgument(ctx, client, args[0], maxDepth, nil, func(at remote.Location, e filetree.Entry, _ []bool) (err error) {
			switch {
			case !filter.matches(e, now):
			case print0:
				_, err = fmt.Fprintf(exact, "%s\x00", at)
			default:
				err = a.printLine(foundAt(at, e), "%s", cli.Quote(at.String()))
			}
			return err
		})
	})
	f := c.Flags()
	f.StringVar(&filter.name, "name", "", "the name matches this `PATTERN`")
	f.StringVar(&filter.kind, "type", "", "the `TYPE` is f (file), d (directory) or l (symlink)")
	f.Var(&filter.larger, "larger", "the size is above this")
	f.Var(&filter.smaller, "smaller", "the size is below this")
	f.Var(&filter.newer, "newer-than", "it was modified less than this long ago, such as 12h or 7d")
	f.Var(&filter.older, "older-than", "it was modified more than this long ago")
	f.IntVar(&maxDepth, "max-depth", 0, "descend at most `N` levels")
	f.BoolVar(&print0, "print0", false, "print names unquoted, each followed by a zero byte")
	f.BoolVar(&a.asJSON, "json", false, "print one line of JSON for each entry")
	return c
}

func (a *app) treeCommand() *cobra.Command {
	var maxDepth int
	c := &cobra.Command{
		Use:   "tree BUCKET[/DIRECTORY]",
		Short: "Draw a directory and everything in it",
		Args:  cobra.ExactArgs(1),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			printRoot := func(dir remote.Location) (err error) {
				if !a.asJSON {
					_, err = fmt.Fprintln(a.io.out, cli.Quote(dir.String()))
				}
				return err
			}
			return walkArgument(ctx, client, args[0], maxDepth, printRoot, func(at remote.Location, e filetree.Entry, last []bool) error {
				line := branches(last) + cli.Quote(e.Name)
				if e.Kind == filetree.Symlink {
					line += " -> " + cli.Quote(e.Target)
				}
				return a.printLine(foundAt(at, e), "%s", line)
			})
		}),
	}
	c.Flags().IntVarP(&maxDepth, "max-depth", "L", 0, "descend at most `N` levels")
	c.Flags().BoolVar(&a.asJSON, "json", false, "print one line of JSON for each entry")
	return c
}

// branches draws the lines to the left of an entry.
func branches(last []bool) string {
	var b strings.Builder
	for level, isLast := range last {
		switch own := level == len(last)-1; {
		case own && isLast:
			b.WriteString("└── ")
		case own:
			b.WriteString("├── ")
		case isLast:
			b.WriteString("    ")
		default:
			b.WriteString("│   ")
		}
	}
	return b.String()
}

// diskUsage is one line of du.
type diskUsage struct {
	Bucket api.Name `json:"bucket"`
	Key    api.Name `json:"key,omitempty"`
	Bytes  int64    `json:"bytes"`
}

func (a *app) duCommand() *cobra.Command {
	var human bool
	c := &cobra.Command{
		Use:   "du [BUCKET[/KEY]...]",
		Short: "Show the size of buckets or directories",
		Long: `Show the size of each argument, or of every bucket. A bucket's size is known at once: it is what
counts towards its quota, including noncurrent versions. A directory's is the sum of the sizes in
its listing. Neither counts replicas, parity or compression.`,
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) (err error) {
			if len(args) == 0 {
				if args, err = buckets(ctx, client, ""); err != nil {
					return err
				}
			}
			for _, arg := range args {
				at, err := remote.Parse(arg)
				if err != nil {
					return err
				}
				bytes, err := remote.Size(ctx, client, at)
				if err == nil {
					err = a.printLine(diskUsage{api.Name(at.Bucket), api.Name(at.Key), bytes}, "%s\t%s", sizeText(bytes, human), cli.Quote(at.String()))
				}
				if err != nil {
					return err
				}
			}
			return nil
		}),
	}
	humanFlag(c, &human)
	c.Flags().BoolVar(&a.asJSON, "json", false, "print one line of JSON for each argument")
	return c
}

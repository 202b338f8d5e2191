package main

import (
	"context"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/bmatcuk/doublestar/v4"
	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// foundEntry is what find and tree print with --json.
type foundEntry struct {
	Bucket   api.Name  `json:"bucket"`
	Key      api.Name  `json:"key"`
	Type     entryKind `json:"type"`
	Size     int64     `json:"size"`
	Modified time.Time `json:"modified,omitzero"`
	Target   api.Name  `json:"target,omitempty"`
}

func foundAt(at location, e treeEntry) foundEntry {
	return foundEntry{api.Name(at.bucket), api.Name(at.key), e.kind, e.size, e.modified, api.Name(e.target)}
}

// walkArgument visits the directory that an argument names, down to maxDepth if that is not 0.
func walkArgument(ctx context.Context, client *api.Client, command, arg string, maxDepth int, begin func(location) error, visit visitFunc) error {
	if maxDepth < 0 {
		return usagef(command, "--max-depth is %d; it must not be negative", maxDepth)
	}
	dir, err := parseRemote(command, arg)
	if err == nil {
		dir, err = requireDirectory(ctx, client, dir)
	}
	if err == nil && begin != nil {
		err = begin(dir)
	}
	if err != nil {
		return err
	}
	return walkBucket(ctx, client, dir, nil, func(at location, e treeEntry, last []bool) error {
		err := visit(at, e, last)
		if err == nil && len(last) == maxDepth {
			return fs.SkipDir
		}
		return err
	})
}

// findFilter has the conditions of find. An entry must meet all that are set.
type findFilter struct {
	name, kind      string
	larger, smaller size
	newer, older    age
	given           func(flag string) bool
}

var findKinds = map[string]entryKind{"f": kindFile, "d": kindDirectory, "l": kindSymlink}

func (f *findFilter) check() error {
	if f.given("type") && findKinds[f.kind] == "" {
		return usagef("bucketdb find", "--type is %q; it must be f, d or l", f.kind)
	}
	if f.given("name") && (f.name == "" || strings.Contains(f.name, "/") || !doublestar.ValidatePattern(f.name)) {
		return usagef("bucketdb find", "--name is %q; it must be a pattern for one name, such as '*.jpg'", f.name)
	}
	return nil
}

func (f *findFilter) matches(e treeEntry, now time.Time) bool {
	file, elapsed := e.kind != kindDirectory, age(now.Sub(e.modified))
	return (!f.given("name") || doublestar.MatchUnvalidated(f.name, strings.TrimSuffix(e.name, "/"))) &&
		(!f.given("type") || e.kind == findKinds[f.kind]) &&
		(!f.given("larger") || file && size(e.size) > f.larger) &&
		(!f.given("smaller") || file && size(e.size) < f.smaller) &&
		(!f.given("newer-than") || file && elapsed < f.newer) &&
		(!f.given("older-than") || file && elapsed > f.older)
}

func (a *app) findCommand() *cobra.Command {
	var (
		filter         findFilter
		maxDepth       int
		asJSON, print0 bool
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
		if asJSON && print0 {
			return usagef("bucketdb find", "give --json or --print0, not both")
		}
		now := time.Now()
		return walkArgument(ctx, client, "bucketdb find", args[0], maxDepth, nil, func(at location, e treeEntry, _ []bool) (err error) {
			switch {
			case !filter.matches(e, now):
			case asJSON:
				err = a.printJSON(foundAt(at, e))
			case print0:
				_, err = fmt.Fprintf(exactUnlessTerminal(a.io.out), "%s\x00", at)
			default:
				_, err = fmt.Fprintln(a.io.out, quoteName(at.String()))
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
	f.BoolVar(&asJSON, "json", false, "print one line of JSON for each entry")
	return c
}

func (a *app) treeCommand() *cobra.Command {
	var (
		maxDepth int
		asJSON   bool
	)
	c := &cobra.Command{
		Use:   "tree BUCKET[/DIRECTORY]",
		Short: "Draw a directory and everything in it",
		Args:  cobra.ExactArgs(1),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
			printRoot := func(dir location) (err error) {
				if !asJSON {
					_, err = fmt.Fprintln(a.io.out, quoteName(dir.String()))
				}
				return err
			}
			return walkArgument(ctx, client, "bucketdb tree", args[0], maxDepth, printRoot, func(at location, e treeEntry, last []bool) error {
				if asJSON {
					return a.printJSON(foundAt(at, e))
				}
				line := branches(last) + quoteName(e.name)
				if e.kind == kindSymlink {
					line += " -> " + quoteName(e.target)
				}
				_, err := fmt.Fprintln(a.io.out, line)
				return err
			})
		}),
	}
	c.Flags().IntVarP(&maxDepth, "max-depth", "L", 0, "descend at most `N` levels")
	c.Flags().BoolVar(&asJSON, "json", false, "print one line of JSON for each entry")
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

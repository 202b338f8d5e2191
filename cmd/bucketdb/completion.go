package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// completeTime is how long a shell waits for a node before it offers nothing.
const completeTime = 2 * time.Second

// completeArguments has shells complete the names that the cluster knows, where commands take them.
func (a *app) completeArguments(root *cobra.Command) {
	for line, names := range map[string]func(context.Context, *api.Client, string) ([]string, error){
		"ls": places, "cat": places, "stat": places, "mv": places, "rm": places, "cp": places,
		"sync": places, "du": places, "find": places, "tree": places, "share": places, "watch": places,
		"versions": places, "restore": places, "rb": buckets, "storage": buckets, "bucket quota": buckets, "bucket versioning": buckets, "bucket encryption": buckets, "bucket webhook": buckets,
		"bucket lifecycle": buckets, "snapshot create": buckets, "snapshot ls": buckets, "snapshot schedule": buckets,
		"snapshot rm": buckets, "snapshot diff": buckets, "snapshot restore": buckets,
		"mirror add": buckets, "mirror status": buckets, "mirror promote": buckets, "mirror demote": buckets, "mirror verify": buckets, "mirror drill": buckets, "mirror rm": buckets,
		"cluster drain": nodeNames, "cluster remove": nodeNames, "cluster weight": nodeNames, "cluster zone": nodeNames,
	} {
		c, _, err := root.Find(strings.Fields(line))
		if err != nil || c == root {
			panic("unknown command " + line) // a mistake in the table above, which every run of the program would meet
		}
		c.ValidArgsFunction = func(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
			if (c.Name() == "cp" || c.Name() == "sync") && !remote.HasScheme(typed) {
				return nil, cobra.ShellCompDirectiveDefault // a file of this machine
			}
			names := names
			if strings.HasPrefix(line, "snapshot ") && len(args) > 0 {
				names = snapshotArguments(c.Name(), args)
			}
			found, err := a.complete(c, names, typed)
			if err != nil {
				cobra.CompDebugln(err.Error(), false)
				return nil, cobra.ShellCompDirectiveError
			}
			found = slices.DeleteFunc(found, func(name string) bool { return cli.OneLine(name) != name }) // the shell would print it raw
			if len(found) == 1 && strings.HasSuffix(found[0], "/") {
				return found, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
			}
			return found, cobra.ShellCompDirectiveNoFileComp
		}
	}
}

// complete asks the nodes that c would ask.
func (a *app) complete(c *cobra.Command, names func(context.Context, *api.Client, string) ([]string, error), typed string) ([]string, error) {
	if err := settle(c, a.env); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(c.Context(), completeTime)
	defer cancel()
	client, err := a.client(api.ClientOptions{})
	if err != nil {
		return nil, err
	}
	defer client.Close()
	return names(ctx, client, typed)
}

func buckets(ctx context.Context, client *api.Client, _ string) (names []string, err error) {
	list, err := client.Buckets(ctx)
	for _, b := range list {
		names = append(names, string(b.Name))
	}
	return names, err
}

// snapshotArguments completes what follows the bucket in a snapshot command.
func snapshotArguments(command string, args []string) func(context.Context, *api.Client, string) ([]string, error) {
	return func(ctx context.Context, client *api.Client, _ string) (names []string, err error) {
		if command != "rm" && len(args) > map[string]int{"diff": 2, "restore": 1}[command] {
			return nil, nil
		}
		bucket, _, _ := strings.Cut(remote.TrimScheme(args[0]), "/")
		list, err := client.Snapshots(ctx, bucket, false)
		for _, s := range list {
			names = append(names, s.Name)
		}
		return names, err
	}
}

func nodeNames(ctx context.Context, client *api.Client, _ string) (names []string, err error) {
	list, err := client.ClusterNodes(ctx)
	for _, n := range list.Nodes {
		names = append(names, n.ID)
	}
	return names, err
}

// places are the buckets, and in a bucket the next components of the keys that begin as typed.
func places(ctx context.Context, client *api.Client, typed string) ([]string, error) {
	bucket, prefix, inside := strings.Cut(remote.TrimScheme(typed), "/")
	if !inside {
		names, err := buckets(ctx, client, "")
		for i := range names {
			names[i] = strings.TrimSuffix(typed, bucket) + names[i] + "/"
		}
		return names, err
	}
	const enough = 1000
	var names []string
	for options := (api.ListOptions{Prefix: prefix, Delimiter: "/"}); ; {
		page, err := client.List(ctx, bucket, options)
		for _, o := range remote.Merge(page) {
			names = append(names, strings.TrimSuffix(typed, prefix)+string(o.Key))
		}
		if options.Cursor = page.Cursor; err != nil || page.Cursor == "" || len(names) >= enough {
			return names, err
		}
	}
}

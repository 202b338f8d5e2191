package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/textfile"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func (a *app) remoteCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "remote",
		Short: "Add, list and remove the clusters that buckets are mirrored to",
		Args:  cobra.NoArgs,
		RunE:  func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	list := shown(a, &cobra.Command{Use: "ls", Short: "List the remotes, without their credentials"},
		func(client *api.Client, ctx context.Context) (api.RemoteList, error) {
			remotes, err := client.Remotes(ctx)
			return api.RemoteList{Remotes: append([]api.Remote{}, remotes...)}, err
		}, a.printRemotes)
	remove := a.clientCommand(&cobra.Command{Use: "rm NAME", Short: "Remove a remote that no mirror uses"}, 1,
		func(ctx context.Context, client *api.Client, args []string) error {
			return client.RemoveRemote(ctx, args[0])
		})
	c.AddCommand(a.remoteAddCommand(), list, remove)
	return c
}

func (a *app) printRemotes(list api.RemoteList) error {
	w := columns(a.io.out)
	fmt.Fprintln(w, "NAME\tENDPOINTS")
	for _, r := range list.Remotes {
		fmt.Fprintf(w, "%s\t%s\n", cli.Quote(r.Name), cli.Quote(strings.Join(r.Endpoints, ",")))
	}
	return w.Flush()
}

func (a *app) remoteAddCommand() *cobra.Command {
	var r api.NewRemote
	var credentialsFile, caFile string
	var replace bool
	c := &cobra.Command{
		Use:   "add NAME --endpoint URL [--credentials-file FILE] [--ca-file FILE]",
		Short: "Add another cluster, or replace its endpoints and credentials",
		Long: `Add another cluster that buckets can be mirrored to, or replace the remote with that name. This
cluster first checks that the other answers and accepts the credentials. It stores them, and never
shows them again. The command fails if you omit the credentials or the CA that the remote has, unless
--replace removes them. Only an administrator may add a remote.

The flags of this command describe the OTHER cluster. The one that gets the remote is found as if
no flag were given: by BUCKETDB_ENDPOINT, BUCKETDB_CREDENTIALS_FILE and so on, or by --config.`,
		Args: asUsage(cobra.ExactArgs(1)),
	}
	c.PersistentPreRunE = func(c *cobra.Command, _ []string) error {
		here := &cobra.Command{}
		a.endpointFlag(here)
		here.Flags().AddFlagSet(c.InheritedFlags())
		here.Flags().AddFlag(c.Flags().Lookup("replace"))
		err := settleFlags(c, here.Flags(), a.env)
		for _, name := range []string{"endpoint", "credentials-file", "ca-file"} {
			err = cmp.Or(err, normaliseValue(c.Flags().Lookup(name), a.env))
		}
		return cli.Usage(err)
	}
	c.RunE = a.withClient(func(ctx context.Context, client *api.Client, args []string) error {
		if len(r.Endpoints) == 0 {
			return cli.Usagef("name the other cluster with --endpoint")
		}
		if c.Flags().Changed("credentials-file") {
			key, err := readCredentials(credentialsFile)
			if err != nil {
				return err
			}
			r.AccessKey, r.SecretKey = key.AccessKey, key.SecretKey
		}
		if c.Flags().Changed("ca-file") {
			text, err := textfile.Read(caFile)
			if r.CA = string(text); err != nil {
				return err
			}
		}
		if !replace {
			if err := checkRemoteKept(ctx, c, client, args[0]); err != nil {
				return err
			}
		}
		return client.SetRemote(ctx, args[0], r)
	})
	c.Flags().StringSliceVar(&r.Endpoints, "endpoint", nil, "`URL` of a node of the other cluster, or a comma-separated list for failover")
	c.Flags().StringVar(&credentialsFile, "credentials-file", "", "`FILE` with the access key of a user there who has the mirror role")
	c.Flags().StringVar(&caFile, "ca-file", "", "`FILE` with the CA certificates of the other cluster, instead of the system's")
	c.Flags().BoolVar(&replace, "replace", false, "remove the credentials and the CA if they are not given")
	return c
}

// checkRemoteKept fails if the command line omits the credentials or the CA that the remote has.
func checkRemoteKept(ctx context.Context, c *cobra.Command, client *api.Client, name string) error {
	list, err := client.Remotes(ctx)
	i := slices.IndexFunc(list, func(r api.Remote) bool { return r.Name == name })
	if err != nil || i < 0 {
		return err
	}
	return refuseOmitted(c, "remote "+name, storedPart{"credentials-file", list[i].HasCredentials}, storedPart{"ca-file", list[i].HasCA})
}

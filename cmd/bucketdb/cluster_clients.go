package main

import (
	"context"
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (a *app) clientsCommand() *cobra.Command {
	c := shown(a, &cobra.Command{
		Use:   "clients",
		Short: "List the mounts that hold delegations or file locks",
		Long: `List the mounts that hold delegations or a client lease, which file locks need. An idle mount
keeps its delegated directories but delays no writer. The user and address are known only for
mounts that have asked for delegations. Nodes and partitions that did not respond are listed
below the table. The command needs the owner role.`,
	}, func(ctx context.Context, c *api.Client) (api.ClusterClients, error) { return c.ClusterClients(ctx) }, a.printClients)
	c.AddCommand(a.evictCommand())
	return c
}

func (a *app) printClients(list api.ClusterClients) error {
	w := tabwriter.NewWriter(a.io.out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "ID\tUSER\tADDRESS\tDELEGATIONS\tCLIENT LEASE\tLOCKED FILES")
	for _, c := range list.Clients {
		delegations := fmt.Sprint(c.Directories)
		if c.Directories > 0 && !c.Active {
			delegations += " (idle)"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%d\n", quoteName(c.ID), orDash(quoteName(c.User)), orDash(quoteName(c.Address)),
			delegations, quoteName(c.Lease), c.LockedFiles)
	}
	if len(list.Problems) > 0 {
		fmt.Fprintln(w, "\nThe list is incomplete:")
	}
	for _, problem := range list.Problems {
		fmt.Fprintln(w, " ", oneLine(problem))
	}
	return w.Flush()
}

func (a *app) evictCommand() *cobra.Command {
	return a.adminCommand(&cobra.Command{
		Use:   "evict ID",
		Short: "End a mount's delegations and file locks",
		Long: `End the delegations and the client lease of a mount that 'bucketdb cluster clients' lists. Its
locks pass to their waiters, and a mount that loses locks discards the changes that it has not
sent. A mount that is alive keeps working, and may get new delegations and locks; to shut it
out, remove its access key.

The exit code is 1 if there is no such client, or if a node did not respond.`,
	}, 1, func(ctx context.Context, client *api.Client, args []string) (string, error) {
		id, err := object.ParseClientID(args[0])
		if err != nil {
			return "", usagef("bucketdb cluster clients evict", "%v", err)
		}
		e, err := client.EvictClient(ctx, id)
		if err != nil {
			return "", err
		}
		return evictionText(id, e)
	})
}

func evictionText(id object.ClientID, e api.Eviction) (string, error) {
	var ended []string
	if e.Delegations {
		ended = append(ended, "delegations")
	}
	if e.Lease {
		ended = append(ended, "client lease")
	}
	what := strings.Join(ended, " and ")
	switch problems := strings.Join(e.Problems, "; "); {
	case problems == "":
		return fmt.Sprintf("Ended the %s of client %s.", what, id), nil
	case what == "":
		return "", fmt.Errorf("client %s was not found, but some nodes did not respond: %s", id, problems)
	default:
		return "", fmt.Errorf("ended the %s of client %s, but some nodes did not respond: %s", what, id, problems)
	}
}

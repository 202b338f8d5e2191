package main

import (
	"cmp"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/setup"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/token"
	"github.com/skshohagmiah/bucketdb/internal/certs"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// clientTokenLife is the default validity of a client's token.
const clientTokenLife = 24 * time.Hour

func (a *app) inviteCommand() *cobra.Command {
	c := &cobra.Command{Use: "invite", Short: "Create, list and revoke the tokens for 'setup --join' and 'connect'"}
	c.AddCommand(
		a.newInvitationCommand(&cobra.Command{
			Use:   "node",
			Short: "Print the command with which one more machine joins the cluster",
			Long: `Print the command with which one more machine joins the cluster. Only root's permanent key can
create its token. The first machine that uses the token gets all of the cluster's secrets, so send
it as you would a password.`,
		}, 0, setup.JoinTokenLife),
		a.newInvitationCommand(&cobra.Command{
			Use:   "client USER",
			Short: "Print the command that connects one client as a user",
			Long: `Print the command that connects one client as a user. The token works once, and gives the user a
new access key, which only that client knows. It needs an administrator's permanent key.

  bucketdb user add ana --no-key
  bucketdb grant ana photos write
  bucketdb invite client ana`,
		}, 1, clientTokenLife),
		shown(a, &cobra.Command{Use: "list", Aliases: []string{"ls"}, Short: "List the invitations that have not expired"},
			(*api.Client).Invitations, a.printInvitations),
		a.clientCommand(&cobra.Command{Use: "rm ID", Short: "Revoke an invitation; a key or a node that it has added stays"}, 1,
			func(ctx context.Context, client *api.Client, args []string) error {
				return client.RevokeInvitation(ctx, args[0])
			}))
	return c
}

// newInvitationCommand completes a command whose argument, if it takes one, is the invited user.
func (a *app) newInvitationCommand(c *cobra.Command, args int, defaultLife time.Duration) *cobra.Command {
	life := age(defaultLife)
	c.Flags().Var(&life, "expires", "`TIME` until the token expires, up to 30d")
	return a.clientCommand(c, args, func(ctx context.Context, client *api.Client, args []string) error {
		user := strings.Join(args, "")
		if len(args) > 0 && user == "" {
			return cli.Usagef("the user's name is empty")
		}
		authorities, err := a.authorities()
		if err != nil {
			return err
		}
		key, err := a.credentialsInUse()
		if err != nil {
			return err
		}
		if key == nil {
			return cli.Advise(errors.New("a token needs a permanent access key"), "Name a file with --credentials-file.")
		}
		issuer := token.Issuer{Client: client, Key: *key, Endpoints: a.endpoints, Authorities: authorities}
		t, err := issuer.Invite(ctx, user, time.Duration(life))
		if err != nil {
			return err
		}
		if strings.HasPrefix(t.Endpoints[0], "http://") {
			fmt.Fprintln(a.io.err, "warning: the cluster has no TLS, so anyone on the network path can read the token and the key")
		}
		if t.IsLocal() {
			fmt.Fprintln(a.io.err, "warning: the token names no address that another machine can reach; give one with --endpoint")
		}
		fmt.Fprintf(a.io.err, "Run this on the other machine before %s. It is secret, and works for one machine.\n",
			time.Now().Add(time.Duration(life)).Format("2006-01-02 15:04 MST"))
		_, err = fmt.Fprintln(a.io.out, t.Command())
		return err
	})
}

// authorities returns the certificates of --ca-file, without anything else that the file has, such as a key.
func (a *app) authorities() (string, error) {
	var text strings.Builder
	for _, c := range certs.InFile(a.caFile) {
		text.Write(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw}))
	}
	if a.caFile != "" && text.Len() == 0 {
		return "", cli.Usagef("--ca-file must be a regular file, so that the token can name its certificates")
	}
	return text.String(), nil
}

func (a *app) printInvitations(list api.Invitations) error {
	w := columns(a.io.out)
	fmt.Fprintln(w, "ID\tINVITES\tSTATE\tEXPIRES\tCREATED WITH")
	for _, inv := range list.Invitations {
		state := "unused"
		if inv.Used {
			state = "used"
		}
		if inv.Refused {
			state += ", and ended with its key"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", cli.Quote(inv.ID), cli.OneLine(cmp.Or(inv.User, "(a node)")), state,
			inv.Expires.Local().Format(time.DateTime), cli.Quote(inv.IssuerKey))
	}
	return w.Flush()
}

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/renew"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (a *app) loginCommand() *cobra.Command {
	var online bool
	c := &cobra.Command{
		Use:   "login [PROVIDER]",
		Short: "Sign in through an identity provider",
		Long: `Sign in through one of the cluster's identity providers. The command prints an address and a code,
to be entered in a browser on any machine. It then stores temporary credentials in a file that only
you can read. Other commands and mounts use that file, and renew the credentials by themselves.

  bucketdb login --endpoint https://store.example:9080`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return a.login(c.Context(), strings.Join(args, ""), online)
		},
	}
	c.Flags().BoolVar(&online, "no-offline-access", false, "do not ask the provider for the scope offline_access")
	a.clusterFlags(c)
	a.loginFileFlag(c)
	return c
}

func (a *app) loginFileFlag(c *cobra.Command) {
	c.Flags().StringVar(&a.credentialsFile, "credentials-file", "", "`FILE` of the login (default: bucketdb/login in the user's configuration directory)")
}

func (a *app) login(ctx context.Context, provider string, online bool) (err error) {
	path, stored := a.loginPath(), renew.Login{Endpoints: a.endpoints}
	if path == "" {
		return cli.Usagef("there is no home directory for the login: name a file with --credentials-file")
	}
	if stored.CAFile, err = absolute(a.caFile); err != nil {
		return err
	}
	if err := renew.CheckReplaceable(path); err != nil {
		return cli.Advise(err, "Name another file with --credentials-file.")
	}
	client, err := a.clientAs(nil, api.ClientOptions{Retries: cmp.Or(len(a.endpoints)-1, -1)}) // the provider sets the pace
	if err != nil {
		return err
	}
	defer client.Close()
	if provider == "" {
		if provider, err = soleProvider(ctx, client); err != nil {
			return err
		}
	}
	if stored.Term, err = a.deviceFlow(ctx, client, provider, online); err != nil {
		return err
	}
	if err := renew.Store(ctx, path, stored); err != nil {
		return err
	}
	s := stored.Term.Session
	if s.Renewal == "" {
		fmt.Fprintf(a.io.err, "bucketdb: the provider gave no refresh token, so this login ends at %s\n", stored.Term.Expires.Format(time.DateTime))
	}
	if a.credentialsFile == "" && a.hasKeyInEnvironment() {
		fmt.Fprintln(a.io.err, "bucketdb: commands use BUCKETDB_ACCESS_KEY instead of this login while that is set")
	}
	_, err = fmt.Fprintf(a.io.out, "Signed in as %s\n", userText(s.User, s.Person))
	return err
}

// deviceFlow has the user sign in, and once more without offline access if the provider refuses that.
func (a *app) deviceFlow(ctx context.Context, client *api.Client, provider string, online bool) (renew.Term, error) {
	begin := client.BeginDeviceLogin
	if online {
		begin = client.BeginOnlineDeviceLogin
	}
	device, err := begin(ctx, provider)
	if err != nil {
		return renew.Term{}, cli.Advise(err, "An administrator sees the providers with 'bucketdb provider list'.")
	}
	fmt.Fprintf(a.io.err, "To sign in, open %s\nand confirm or enter the code %s\n", cli.Quote(cmp.Or(device.CompleteURL, device.URL)), cli.Quote(device.UserCode))
	term, err := awaitDevice(ctx, client, device)
	if !online && object.IsKind(err, object.KindNotSupported) {
		fmt.Fprintln(a.io.err, "The provider refuses you offline access, so sign in once more without it. --no-offline-access skips the first attempt.")
		return a.deviceFlow(ctx, client, provider, true)
	}
	return term, cli.Advise(err, "Nothing was stored. Try again, or ask an administrator for access.")
}

func userText(user, person string) string {
	if person == "" {
		return cli.Quote(user)
	}
	return cli.Quote(user) + " (" + cli.Quote(person) + ")"
}

func soleProvider(ctx context.Context, client *api.Client) (string, error) {
	list, err := client.LoginProviders(ctx)
	var names []string
	for _, p := range list.Providers {
		names = append(names, p.Name)
	}
	switch {
	case err != nil:
		return "", err
	case len(names) == 0:
		return "", cli.Advise(errors.New("the cluster has no identity provider for people"), "An administrator adds one with 'bucketdb provider set'.")
	case len(names) > 1:
		return "", cli.Usagef("name one of the providers: %s", strings.Join(names, ", "))
	}
	return names[0], nil
}

// awaitDevice polls until the user has signed in, at the pace of RFC 8628, section 3.5.
func awaitDevice(ctx context.Context, client *api.Client, device api.DeviceLogin) (renew.Term, error) {
	interval, expired := time.Duration(max(device.Interval, 1))*time.Second, time.After(time.Duration(device.ExpiresIn)*time.Second)
	for {
		select {
		case <-ctx.Done():
			return renew.Term{}, ctx.Err()
		case <-expired:
			return renew.Term{}, errors.New("the code has expired")
		case <-time.After(interval):
		}
		requested := time.Now()
		s, err := client.SignIn(ctx, api.NewSession{Device: device.Device})
		switch {
		case object.IsKind(err, object.KindUnavailable), object.IsKind(err, object.KindOverload), object.IsKind(err, object.KindTimeout):
			interval *= 2
		case err != nil:
			return renew.Term{}, err
		case s.SlowDown:
			interval += 5 * time.Second
		case !s.Pending:
			return renew.TermOf(s, requested), nil
		}
	}
}

func (a *app) logoutCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "logout",
		Short: "Delete the stored login",
		Long: `Delete the stored login. Mounts that use it go on until their credentials expire. If the file may
have been copied, have an administrator run 'bucketdb user revoke'.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			err := renew.Remove(c.Context(), a.loginPath())
			if errors.Is(err, fs.ErrNotExist) {
				return errors.New("there is no stored login")
			}
			return err
		},
	}
	a.loginFileFlag(c)
	return c
}

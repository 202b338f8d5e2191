package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (a *app) keyListCommand() *cobra.Command {
	return shown(a, &cobra.Command{Use: "list", Aliases: []string{"ls"}, Short: "List your own access keys"},
		(*api.Client).OwnKeys, func(own api.OwnKeys) error {
			w := columns(a.io.out)
			fmt.Fprintln(w, "ACCESS KEY\tCREATED\tIN USE")
			for _, k := range own.Keys {
				inUse := "-"
				if k.ID == own.Current {
					inUse = "by this command"
				}
				fmt.Fprintf(w, "%s\t%s\t%s\n", cli.Quote(k.ID), k.Created.Format(time.RFC3339), inUse)
			}
			return w.Flush()
		})
}

func (a *app) keyRotateCommand() *cobra.Command {
	c := a.clientCommand(&cobra.Command{
		Use:   "rotate [ACCESS-KEY]",
		Short: "Replace an access key with a new one, and print it",
		Long: `Replace an access key with a new one, and print it. The default is the key that this command uses.
An administrator can rotate any user's keys. Other users can rotate their own if
'bucketdb user limit --rotate-keys yes' allows it. Temporary credentials can rotate none.

Your own new key is printed before the old one is revoked, so a full disk cannot lock you out. Do
not redirect it into the credentials file that is in use, which the shell would empty first.
Here FILE is that file: ~/.config/bucketdb/client.credentials after 'bucketdb connect'.

  (umask 077; bucketdb key rotate >new.credentials) && mv new.credentials FILE`,
	}, 0, func(ctx context.Context, client *api.Client, args []string) error {
		own, err := client.OwnKeys(ctx)
		switch {
		case err != nil:
			return err
		case len(args) == 0:
			return a.rotateOwnKey(ctx, client, own, own.Current)
		case slices.ContainsFunc(own.Keys, func(k api.AccessKey) bool { return k.ID == args[0] }):
			return a.rotateOwnKey(ctx, client, own, args[0])
		}
		return a.rotateAsAdministrator(ctx, client, args[0])
	})
	c.Args = asUsage(cobra.MaximumNArgs(1))
	return c
}

// rotateOwnKey prints the new key first: nobody else could give it to a user who has lost the old one.
func (a *app) rotateOwnKey(ctx context.Context, client *api.Client, own api.OwnKeys, id string) error {
	if !own.MayRotate {
		return errors.New(own.Refusal)
	}
	current, err := a.credentialsInUse()
	if err != nil {
		return err
	}
	if current == nil {
		return cli.Advise(errors.New("a rotation needs the secret of your access key"), "Name a file with --credentials-file.")
	}
	made := api.NewCredentials()
	if err := a.printCredentials(made); err != nil {
		return fmt.Errorf("the key was not rotated, because the new one cannot be printed: %w", err)
	}
	err = client.RotateOwnKey(ctx, id, api.KeyRotation{AccessKey: made.AccessKey, SecretKey: made.SecretKey, CurrentSecret: current.SecretKey})
	if err != nil { // the response may be lost, and the old key gone: even a refusal may be that of a second attempt
		return cli.Advise(err, "Keep the key that was printed. If %s no longer works, it was replaced by that one despite the error.", id)
	}
	fmt.Fprintf(a.io.err, "bucketdb: the access key %s is revoked: put the new one wherever it was in use\n", id)
	return nil
}

// credentialsInUse returns those of the command's client. It does not read their file again, which may be a pipe.
func (a *app) credentialsInUse() (*api.Credentials, error) {
	if a.keyFile == nil {
		return a.currentCredentials()
	}
	a.keyFile.mu.Lock()
	defer a.keyFile.mu.Unlock()
	return new(a.keyFile.current), nil
}

func (a *app) rotateAsAdministrator(ctx context.Context, client *api.Client, id string) error {
	user, err := userOfKey(ctx, client, id)
	if object.IsKind(err, object.KindPermission) {
		return cli.Advise(err, "You can rotate only the keys that 'bucketdb key list' shows, and none with temporary credentials.")
	}
	if err != nil {
		return err
	}
	made, err := client.AddKey(ctx, user, id)
	if object.IsKind(err, object.KindPermission) { // unlike a revoked key, that cannot result from a first attempt
		return err
	}
	if err != nil { // as in rotateOwnKey
		return cli.Advise(err, "If %s no longer works, it was replaced despite the error, by access key %s with secret key %s", id, made.AccessKey, made.SecretKey)
	}
	return a.printCredentials(made)
}

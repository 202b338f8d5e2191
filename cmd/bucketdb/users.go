package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/localfs"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// userCommands are the verbs on users, their keys and what they may do.
func (a *app) userCommands() []*cobra.Command {
	users := &cobra.Command{Use: "user", Short: "Add, remove, list and limit users"}
	users.AddCommand(a.userAddCommand(), a.userRmCommand(), a.userEnableCommand(), a.userListCommand(), a.userRevokeCommand(), a.userLimitCommand(), a.userLimitsCommand())
	keys := &cobra.Command{Use: "key", Short: "List, add, remove and rotate access keys"}
	keys.AddCommand(a.keyListCommand(), a.keyAddCommand(), a.keyRmCommand(), a.keyRotateCommand())
	return []*cobra.Command{users, keys, a.grantCommand(), a.tokenCommand(), a.providerCommand(), a.loginCommand(), a.logoutCommand()}
}

func (a *app) userAddCommand() *cobra.Command {
	var noKey bool
	c := a.clientCommand(&cobra.Command{
		Use:   "add NAME",
		Short: "Create a user with an access key",
		Long: `Create a user with an access key, and print the key as a credentials file. The secret is shown
only once. The user can create buckets within its limits, and use other buckets as granted:

  bucketdb user add ana > ana.credentials
  bucketdb grant ana photos read`,
	}, 1, func(ctx context.Context, client *api.Client, args []string) error {
		name := args[0]
		if err := client.AddUser(ctx, name); err != nil {
			return err
		}
		if !noKey {
			if err := a.addKey(ctx, client, name); err != nil {
				return undoUserAdd(ctx, client, name, err)
			}
		}
		a.warnOfOwnedBuckets(ctx, client, name)
		return nil
	})
	c.Flags().BoolVar(&noKey, "no-key", false, "create no access key, as for a user whom 'bucketdb invite client' connects")
	return c
}

// addKey gives a user a new access key, and prints it.
func (a *app) addKey(ctx context.Context, client *api.Client, user string) error {
	made, err := client.AddKey(ctx, user, "")
	if err != nil {
		return err
	}
	return a.printCredentials(made)
}

// undoTimeout bounds the removal of a user whose creation has failed or was interrupted.
const undoTimeout = 10 * time.Second

// undoUserAdd removes a new user whose key nobody has got, so that the command can be repeated.
func undoUserAdd(ctx context.Context, client *api.Client, name string, cause error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	if err := client.RemoveUser(ctx, name); err != nil {
		return cli.Advise(cause, "The user was created and could not be removed again (%v); run 'bucketdb user rm %s' before you retry", err, name)
	}
	return cause
}

// warnOfOwnedBuckets names the buckets that a new user gets, because a bucket records its owner by name.
func (a *app) warnOfOwnedBuckets(ctx context.Context, client *api.Client, name string) {
	buckets, err := client.Buckets(ctx)
	if err != nil {
		fmt.Fprintf(a.io.err, "warning: cannot check whether the name %s already owns buckets: %v\n", cli.Quote(name), err)
	}
	var owned []string
	for _, b := range buckets {
		if b.Owner == name {
			owned = append(owned, cli.Quote(string(b.Name)))
		}
	}
	if len(owned) > 0 {
		fmt.Fprintf(a.io.err, "warning: the name %s already owns %s, to which the new user has full access: %s\n",
			cli.Quote(name), plural(len(owned), "bucket"), strings.Join(owned, ", "))
	}
}

func (a *app) printCredentials(c api.Credentials) error {
	_, err := fmt.Fprint(a.io.out, c.Text())
	return err
}

func (a *app) userRmCommand() *cobra.Command {
	return a.clientCommand(&cobra.Command{Use: "rm NAME", Short: "Remove a user with its keys and grants; its buckets are kept"}, 1,
		func(ctx context.Context, client *api.Client, args []string) error {
			return client.RemoveUser(ctx, args[0])
		})
}

func (a *app) userEnableCommand() *cobra.Command {
	return a.clientCommand(&cobra.Command{
		Use:   "enable NAME",
		Short: "Accept the keys of a user whom a promotion has disabled",
		Long: `A promotion disables the users that the other site's configuration lacks. This command gives
one its access back, with the keys and roles that 'bucketdb user list' shows.`,
	}, 1, func(ctx context.Context, client *api.Client, args []string) error {
		return client.ChangeUser(ctx, args[0], api.UserChange{Disabled: new(false)})
	})
}

func (a *app) userListCommand() *cobra.Command {
	return shown(a, &cobra.Command{Use: "list", Aliases: []string{"ls"}, Short: "List users, their access keys, grants and limits"},
		(*api.Client).Users, func(list api.Users) error {
			w := columns(a.io.out)
			limited := slices.ContainsFunc(list.Users, func(u api.User) bool { return u.Limits != api.Limits{} })
			row := func(user, keys, grants, limits string) {
				if limited {
					grants += "\t" + limits
				}
				fmt.Fprintf(w, "%s\t%s\t%s\n", user, keys, grants)
			}
			row("USER", "ACCESS KEYS", "GRANTS", "LIMITS")
			for _, u := range list.Users {
				var keys, grants []string
				for _, k := range u.Keys {
					keys = append(keys, cli.Quote(k.ID))
				}
				for _, g := range u.Grants {
					grants = append(grants, cli.Quote(g.Bucket)+":"+g.Role)
				}
				name := cli.Quote(u.Name)
				if u.Disabled {
					name += " (disabled)"
				}
				row(name, orDash(strings.Join(keys, " ")), orDash(strings.Join(grants, " ")), limitsText(u.Limits))
			}
			return w.Flush()
		})
}

func (a *app) keyAddCommand() *cobra.Command {
	return a.clientCommand(&cobra.Command{Use: "add USER", Short: "Give a user another access key, and print it"}, 1,
		func(ctx context.Context, client *api.Client, args []string) error {
			return a.addKey(ctx, client, args[0])
		})
}

func (a *app) keyRmCommand() *cobra.Command {
	return a.clientCommand(&cobra.Command{Use: "rm ACCESS-KEY", Short: "Revoke an access key and its tokens; all nodes refuse them within seconds"}, 1,
		func(ctx context.Context, client *api.Client, args []string) error {
			user, err := userOfKey(ctx, client, args[0])
			if err != nil {
				return err
			}
			return client.RemoveKey(ctx, user, args[0])
		})
}

func userOfKey(ctx context.Context, client *api.Client, id string) (string, error) {
	list, err := client.Users(ctx)
	if err != nil {
		return "", err
	}
	for _, u := range list.Users {
		for _, k := range u.Keys {
			if k.ID == id {
				return u.Name, nil
			}
		}
	}
	return "", cli.Advise(object.Errorf(object.KindNotFound, "there is no access key %q", id), "'bucketdb user list' lists the access keys.")
}

func (a *app) grantCommand() *cobra.Command {
	return a.clientCommand(&cobra.Command{
		Use:   "grant USER BUCKET read|write|owner|mirror|none",
		Short: "Set a user's role on a bucket",
		Long: `Set a user's role on a bucket: read, write (includes read), owner (can also change the bucket's
settings and delete it), or none to revoke access. '*' means all buckets; an owner of '*' is an
administrator, who manages the cluster and its users. The mirror role reads, and lets another
cluster mirror into the bucket.`,
	}, 3, func(ctx context.Context, client *api.Client, args []string) error {
		return client.Grant(ctx, args[0], api.Grant{Bucket: api.Name(args[1]), Role: args[2]})
	})
}

func (a *app) tokenCommand() *cobra.Command {
	var life time.Duration
	c := &cobra.Command{
		Use:   "token",
		Short: "Create a bearer token from your credentials",
		Long: `Create a bearer token from your credentials. It has the same rights until it expires, or until
they are revoked or expire. A node is contacted only to get or renew temporary credentials.

  curl -H "Authorization: Bearer $(bucketdb token)" http://127.0.0.1:9080/buckets`,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			c, err := a.currentCredentials()
			switch {
			case err != nil:
				return err
			case c == nil:
				return cli.Advise(errors.New("there are no credentials to create a token from"), "Name a file with --credentials-file.")
			case life <= 0 || life > api.MaxTokenLife:
				return cli.Usagef("--expires is %v: give a duration of up to %v", life, api.MaxTokenLife)
			}
			until := time.Now().Add(life)
			if k := a.renewal.keeper; k != nil && k.Session().Expires.Before(until) {
				a.warnShortened("token", k.Session().Expires)
			} else if k == nil && api.IsSessionToken(c.AccessKey) { // only the cluster knows when they end
				fmt.Fprintln(a.io.err, "bucketdb: the token ends with your temporary credentials, which may be earlier than asked")
			}
			_, err = fmt.Fprintln(a.io.out, c.Token(until))
			return err
		},
	}
	a.clusterFlags(c)
	a.credentialsFlag(c)
	c.Flags().DurationVar(&life, "expires", time.Hour, "`TIME` until it expires")
	return c
}

func (a *app) credentialsFlag(c *cobra.Command) {
	c.Flags().StringVar(&a.credentialsFile, "credentials-file", "", "`FILE` with your access key and secret, or your login (default: BUCKETDB_ACCESS_KEY and BUCKETDB_SECRET_KEY, or bucketdb/login or bucketdb/credentials in the user's configuration directory)")
	c.Flags().StringVar(&a.tokenFile, "token-file", "", "`FILE` with an identity provider's ID token, which is exchanged for temporary credentials and read again for each renewal")
}

// currentCredentials are the temporary credentials, if any apply, or else the permanent ones.
func (a *app) currentCredentials() (*api.Credentials, error) {
	keeper, err := a.keeper()
	if err != nil {
		return nil, err
	}
	if keeper != nil {
		return new(keeper.Session().Credentials()), nil
	}
	c, _, err := a.credentials()
	return c, err
}

// credentials are those that requests are sent with: of the file that is named, else of the environment, else
// of the user's configuration; nil: there are none. path is the file that they came from, if any.
func (a *app) credentials() (_ *api.Credentials, path string, _ error) {
	path = a.credentialsFile
	if path == "" {
		access, _ := a.env(envPrefix + "ACCESS_KEY")
		secret, _ := a.env(envPrefix + "SECRET_KEY")
		if access != "" && secret != "" {
			return &api.Credentials{AccessKey: access, SecretKey: secret}, "", nil
		}
		if access != "" || secret != "" {
			return nil, "", errors.New("only one of BUCKETDB_ACCESS_KEY and BUCKETDB_SECRET_KEY is set: set both or neither")
		}
		if path = userFile(a.env, "config", "credentials"); path == "" {
			return nil, "", nil
		}
	}
	c, err := readCredentials(path)
	if a.credentialsFile == "" && errors.Is(err, fs.ErrNotExist) {
		return nil, "", nil
	}
	return c, path, err
}

// userFile returns the path of a name in the user's XDG directory of a kind, which is "config" or
// "cache". It returns "" for a user without a home directory.
func userFile(env lookupEnv, kind, name string) string {
	if dir, _ := env(map[string]string{"config": "XDG_CONFIG_HOME", "cache": "XDG_CACHE_HOME"}[kind]); filepath.IsAbs(dir) {
		return filepath.Join(dir, "bucketdb", name)
	}
	if home, _ := env(localfs.HomeVariable); home != "" {
		return filepath.Join(home, "."+kind, "bucketdb", name)
	}
	return ""
}

func readCredentials(path string) (*api.Credentials, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	c, err := api.ParseCredentials(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return &c, nil
}

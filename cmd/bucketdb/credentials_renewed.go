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
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/renew"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// renewal is the keeper that all clients of one command share.
type renewal struct {
	patient, resumed bool // see renew.Options

	once   sync.Once
	keeper *renew.Keeper // nil: the credentials are not renewed
	err    error
}

// finishRenewals makes each command wait for a renewal that is under way when it ends.
func (a *app) finishRenewals(c *cobra.Command) {
	if run := c.RunE; run != nil {
		c.RunE = func(c *cobra.Command, args []string) error {
			err := run(c, args)
			if k := a.renewal.keeper; k != nil {
				k.Close()
			}
			return err
		}
	}
	for _, sub := range c.Commands() {
		a.finishRenewals(sub)
	}
}

// keeper returns what renews the credentials of --token-file or of a login, or nil if neither applies.
func (a *app) keeper() (*renew.Keeper, error) {
	r := a.renewal
	r.once.Do(func() { r.keeper, r.err = a.startKeeper() })
	return r.keeper, r.err
}

func (a *app) startKeeper() (*renew.Keeper, error) {
	logger, err := a.logger(a.io.err)
	if err != nil {
		return nil, err
	}
	o := renew.Options{Log: logger, Patient: a.renewal.patient}
	if a.tokenFile != "" {
		if o.Source, err = a.tokenSource(); err != nil {
			return nil, err
		}
		o.Resumed = a.renewal.resumed
		return renew.Start(o)
	}
	source, meant, err := a.loginSource()
	if o.Source = source; source == nil {
		return nil, err
	}
	o.Resumed = a.renewal.resumed && meant
	k, err := renew.Start(o)
	if err != nil && !meant { // this cluster may need no credentials
		logger.Warn("not using the stored login, which was made at other endpoints and cannot be renewed", "error", err)
		return nil, nil
	}
	return k, cli.Advise(err, "Check that the cluster and its provider are running, or sign in again with 'bucketdb login'.")
}

func (a *app) tokenSource() (renew.Source, error) {
	if a.credentialsFile != "" {
		return nil, cli.Usagef("--token-file and --credentials-file cannot be used together")
	}
	path, err := filepath.Abs(a.tokenFile) // a mount in the background leaves its directory
	if err != nil {
		return nil, err
	}
	signIn, err := a.signInAt(a.endpoints, a.caFile)
	return renew.TokenFile{File: path, SignIn: signIn}, err
}

// loginSource returns the login that applies, or nil. It is meant for this cluster if it was named,
// or made at one of these endpoints. Otherwise it yields to the default credentials file.
func (a *app) loginSource() (_ renew.Source, meant bool, _ error) {
	path := a.loginPath()
	if path == "" || a.credentialsFile == "" && a.hasKeyInEnvironment() {
		return nil, false, nil
	}
	stored, err := renew.ReadLogin(path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, renew.ErrNoLogin) && a.credentialsFile != "" {
		return nil, false, nil
	}
	if err == nil {
		path, err = filepath.Abs(path)
	}
	if err != nil {
		return nil, false, cli.Advise(err, "The login is in %s.", path)
	}
	meant = a.credentialsFile != "" || sharesEndpoint(a.endpoints, stored.Endpoints)
	if _, err := os.Stat(userFile(a.env, "config", "credentials")); !meant && err == nil {
		return nil, false, nil
	}
	here := *a
	if here.caFile, err = absolute(a.caFile); err != nil {
		return nil, false, err
	}
	accept := func(l renew.Login) bool {
		return sharesEndpoint(l.Endpoints, slices.Concat(stored.Endpoints, a.endpoints))
	}
	return renew.LoginFile{File: path, Accept: accept, Connect: func(l renew.Login) (renew.SignIn, error) {
		if sharesEndpoint(here.endpoints, l.Endpoints) {
			return here.signInAt(here.endpoints, here.caFile)
		}
		return here.signInAt(l.Endpoints, l.CAFile)
	}}, meant, nil
}

// loginPath is the file of a login, or "" for a user without a home directory.
func (a *app) loginPath() string {
	if a.credentialsFile != "" {
		return a.credentialsFile
	}
	return userFile(a.env, "config", "login")
}

func (a *app) hasKeyInEnvironment() bool {
	access, _ := a.env(envPrefix + "ACCESS_KEY")
	secret, _ := a.env(envPrefix + "SECRET_KEY")
	return access+secret != ""
}

func sharesEndpoint(a, b []string) bool {
	plain := func(endpoint string) string { return strings.TrimRight(strings.TrimPrefix(endpoint, "http://"), "/") }
	return slices.ContainsFunc(a, func(x string) bool {
		return slices.ContainsFunc(b, func(y string) bool { return plain(x) == plain(y) })
	})
}

// absolute is filepath.Abs for a path that may be "".
func absolute(path string) (string, error) {
	if path == "" {
		return "", nil
	}
	return filepath.Abs(path)
}

// signInAt returns how to sign in at some nodes. It retries once for each, and keeps no connection.
func (a *app) signInAt(endpoints []string, caFile string) (renew.SignIn, error) {
	there := *a
	there.endpoints, there.caFile = endpoints, caFile
	client, err := there.clientAs(nil, api.ClientOptions{Retries: len(endpoints)})
	return func(ctx context.Context, proof api.NewSession) (api.Session, error) {
		defer client.Close()
		return client.SignIn(ctx, proof)
	}, err
}

// warnShortened says that a link or a token ends with the temporary credentials that made it.
func (a *app) warnShortened(what string, end time.Time) {
	fmt.Fprintf(a.io.err, "bucketdb: the %s ends earlier than asked, at %s, with your temporary credentials; a longer one needs a permanent access key\n",
		what, end.Local().Format(time.DateTime))
}

package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// Where "bucketdb server" listens by default.
const (
	defaultAPI      = "127.0.0.1:9080"
	defaultEndpoint = "http://" + defaultAPI
)

// endpointFlag gives a command the flag that names the nodes.
func (a *app) endpointFlag(c *cobra.Command) {
	a.clusterFlags(c)
	c.Flags().BoolVar(&a.noLeaderHints, "no-leader-hints", false, "send all requests to one endpoint, instead of each to the endpoint that leads its partition")
	a.credentialsFlag(c)
}

// clusterFlags adds the flags that say where the cluster is.
func (a *app) clusterFlags(c *cobra.Command) {
	c.Flags().StringSliceVar(&a.endpoints, "endpoint", []string{defaultEndpoint}, "`URL` of a node, or a comma-separated list for failover")
	c.Flags().StringVar(&a.caFile, "ca-file", "", "`FILE` with the CA certificates to trust for https, instead of the system's")
}

// client speaks to the nodes that --endpoint names.
func (a *app) client(o api.ClientOptions) (*api.Client, error) {
	keeper, err := a.keeper()
	if err != nil {
		return nil, err
	}
	if keeper != nil {
		o.Authorize, o.Reauthorize = keeper.Authorize, keeper.Reauthorize
		return a.clientAs(nil, o)
	}
	given, path, err := a.credentials()
	if err != nil {
		return nil, err
	}
	if path == "" {
		return a.clientAs(given, o)
	}
	logger, err := a.logger(a.io.err)
	if err != nil {
		return nil, err
	}
	file, err := followCredentials(path, *given, logger)
	if err != nil {
		return nil, err
	}
	o.Authorize, o.Reauthorize, a.keyFile = file.authorize, file.reauthorize, file
	return a.clientAs(nil, o)
}

// clientAs is client with other credentials than the user's; nil leaves them to o.
func (a *app) clientAs(given *api.Credentials, o api.ClientOptions) (*api.Client, error) {
	logger, err := a.logger(a.io.err)
	if err != nil {
		return nil, err
	}
	if given != nil {
		o.Authorize = given.Authorize()
	}
	if a.caFile != "" {
		file, err := followAuthorities(a.caFile)
		if err != nil {
			return nil, err
		}
		o.RootCAs, o.CurrentRootCAs = file.current(), file.current
	}
	o.Logger, o.NoLeaderHints = logger, a.noLeaderHints
	o.UserAgent = "bucketdb/" + formats.Release
	return api.NewClient(a.endpoints, o)
}

// clientAt returns a client of one node, which retries once.
func (a *app) clientAt(endpoint string, timeout time.Duration) (*api.Client, error) {
	one := *a
	one.endpoints = []string{endpoint}
	return one.client(api.ClientOptions{Retries: 1, AnswerTimeout: timeout})
}

// withClient runs a command that needs a client.
func (a *app) withClient(run func(ctx context.Context, client *api.Client, args []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		client, err := a.client(api.ClientOptions{})
		if err != nil {
			return err
		}
		defer client.Close()
		return run(c.Context(), client, args)
	}
}

// clientCommand completes a command that takes args arguments and needs a client.
func (a *app) clientCommand(c *cobra.Command, args int, run func(ctx context.Context, client *api.Client, args []string) error) *cobra.Command {
	c.Args = asUsage(cobra.ExactArgs(args))
	c.RunE = a.withClient(run)
	a.endpointFlag(c)
	return c
}

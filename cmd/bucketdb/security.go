package main

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// readRoot reads the operator's root credentials. A file takes precedence over the environment.
func (s *serverFlags) readRoot(env lookupEnv) (err error) {
	if s.rootFile != "" {
		s.root, err = readCredentials(s.rootFile)
		return err
	}
	user, _ := env(envPrefix + "ROOT_USER")
	password, _ := env(envPrefix + "ROOT_PASSWORD")
	switch {
	case user == "" && password == "":
		return nil
	case user == "" || password == "":
		return cli.Usagef("only one of BUCKETDB_ROOT_USER and BUCKETDB_ROOT_PASSWORD is set: set both or neither")
	}
	s.root = &api.Credentials{AccessKey: user, SecretKey: password}
	return nil
}

// audit opens the audit log, if one is configured.
func (s *serverFlags) audit() (h slog.Handler, end func() error, err error) {
	if s.auditFile == "" {
		return nil, func() error { return nil }, nil
	}
	f, err := openAuditFile(s.auditFile)
	if err != nil {
		return nil, nil, fmt.Errorf("the audit log: %w", err)
	}
	return slog.NewJSONHandler(f, nil), f.Close, nil
}

// requiresAuth reports whether the node requires credentials even from its own user. By default it does,
// unless it was given no root credentials and its API listens only on loopback.
func (s *serverFlags) requiresAuth(logger *slog.Logger) (bool, error) {
	local, err := server.OnLoopback(s.api)
	switch {
	case err != nil:
		return false, err
	case s.allowAnonymous && s.requireAuth:
		return false, cli.Usagef("--require-auth and --allow-anonymous contradict each other: give one of them")
	case s.keyRate < 0:
		return false, cli.Usagef("--key-rate is %d: give a positive number, or 0 for no limit", s.keyRate)
	case s.root != nil && !local:
		if err := auth.CheckGuessable(*s.root); err != nil {
			return false, err
		}
	}
	if s.allowAnonymous {
		logger.Warn("anyone who can reach this node can read and change everything: it was started with --allow-anonymous", "api", s.api)
		return false, nil
	}
	return s.requireAuth || s.root != nil || !local, nil
}

// provideRoot gives the cluster root's credentials and stores them in the node's file, if need be in the
// background until end is called. Every node does that, since other users of its machine need a key.
func (s *serverFlags) provideRoot(ctx context.Context, node *replication.Node, logger *slog.Logger) (end func(), err error) {
	ensure := func(ctx context.Context) error { return s.ensureRoot(ctx, node, logger) }
	if s.asks || s.s3 != "" {
		return func() {}, ensure(ctx)
	}
	return ensureEventually(ctx, rootRetry, logger, ensure), nil
}

// rootRetry is how often a node tries to store the root credentials.
const rootRetry = 5 * time.Second

// ensureEventually calls ensure, and repeats that in the background until it succeeds or end is called.
// A node whose owner needs no key must start without one: with a full disk, it is there to delete data.
func ensureEventually(ctx context.Context, interval time.Duration, logger *slog.Logger, ensure func(context.Context) error) (end func()) {
	try := func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, interval)
		defer cancel()
		return ensure(ctx)
	}
	err := try(ctx)
	if err == nil {
		return func() {}
	}
	logger.Warn("the node starts without the root credentials, and keeps trying to store them", "error", err)
	ctx, cancel := context.WithCancel(ctx)
	var retrying sync.WaitGroup
	retrying.Go(func() {
		for wait.Sleep(ctx, interval) == nil && try(ctx) != nil {
		}
	})
	return func() { cancel(); retrying.Wait() }
}

// ensureRoot makes sure that root credentials exist, and announces them if they are new.
func (s *serverFlags) ensureRoot(ctx context.Context, node *replication.Node, logger *slog.Logger) error {
	root, err := auth.EnsureRoot(ctx, node, s.root, s.metadata)
	for isTransient(err) { // the control group has no leader or no majority yet
		logger.Warn("cannot get the root credentials from the control group; retrying", "error", err)
		if wait.Sleep(ctx, time.Second) != nil {
			return err
		}
		root, err = auth.EnsureRoot(ctx, node, s.root, s.metadata)
	}
	if err != nil {
		return fmt.Errorf("the root credentials: %w", err)
	}
	if root.Old {
		logger.Warn("the root credentials that this node was started with have been replaced and are ignored: give it the current ones", "present", root.Path)
	}
	if s.reachable() {
		if err := auth.CheckGuessable(api.Credentials{AccessKey: root.ID, SecretKey: root.Secret}); err != nil {
			return err
		}
	}
	if root.Made {
		s.announceRoot(root)
	} else {
		logger.Info("the root credentials are stored", "root", root.Path)
	}
	return nil
}

// announceRoot says who needs credentials, and where root's new ones are. Only a terminal gets the
// secret: any other output ends up in a log, which more people can read.
func (s *serverFlags) announceRoot(root auth.Root) {
	who := "This node requires credentials, except from its own user and root on Linux."
	switch {
	case s.asks:
		who = "This cluster requires credentials."
	case s.allowAnonymous:
		who = "This node requires credentials only for S3."
	}
	if cli.Terminal(s.out) == nil {
		fmt.Fprintf(s.out, "%s The root credentials are in %s.\n", who, root.Path)
		return
	}
	fmt.Fprintf(s.out, "%s The root credentials are shown only once, and are stored in %s:\naccess key %s\nsecret key %s\n", who, root.Path, root.ID, root.Secret)
}

// announceSecret is announceRoot for the cluster's secret, which is "" unless this start has created it.
func (s *serverFlags) announceSecret(secret string) {
	const subject = "The cluster's secret, which other nodes need to join (--cluster-secret-file),"
	path := cmp.Or(s.secretFile, filepath.Join(s.metadata, "cluster.secret"))
	switch {
	case secret == "":
	case s.secretFile != "" || cli.Terminal(s.out) == nil:
		fmt.Fprintf(s.out, "%s is in %s.\n", subject, path)
	default:
		fmt.Fprintf(s.out, "%s is shown only once and stored in %s:\n%s\n", subject, path, secret)
	}
}

// isTransient reports whether a retry may succeed.
func isTransient(err error) bool {
	return err != nil && (object.IsKind(err, object.KindUnavailable) || object.IsKind(err, object.KindTimeout) || object.IsKind(err, object.KindOverload))
}

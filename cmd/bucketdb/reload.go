package main

import (
	"context"
	"log/slog"
	"os"
	"sync"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
)

// reloadOn reads the node's certificate and root credentials again at each signal, until end is called.
// The node itself follows the files of the cluster secret, the encryption keys and the audit log.
func (s *serverFlags) reloadOn(ctx context.Context, signals <-chan os.Signal, node *replication.Node, logger *slog.Logger) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-signals:
			}
			logger.Info("reloading the certificate and the credentials after SIGHUP; other settings need a restart")
			if s.certificate != nil {
				s.certificate.Reload()
			}
			if err := s.reloadRoot(ctx, node, logger); err != nil {
				logger.Error("cannot reload the root credentials; keeping the previous ones", "error", err)
			}
		}
	})
	return func() { cancel(); running.Wait() }
}

// reloadRoot applies --root-credentials-file as a restart would.
func (s *serverFlags) reloadRoot(ctx context.Context, node *replication.Node, logger *slog.Logger) error {
	if s.rootFile == "" || isStream(s.rootFile) {
		return nil
	}
	given, err := readCredentials(s.rootFile)
	if err == nil && s.reachable() {
		err = auth.CheckGuessable(*given)
	}
	if err != nil {
		return err
	}
	reloaded := *s
	reloaded.root = given
	return reloaded.ensureRoot(ctx, node, logger)
}

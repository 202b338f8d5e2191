package setup

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/authority"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/token"
	"github.com/skshohagmiah/bucketdb/internal/textfile"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/server/api"
)

const (
	// furtherMachines is how many tokens a new cluster of one node gets: three nodes survive a failure.
	furtherMachines = 2
	// stopTimeout is how long a node may take to stop, before it is killed.
	stopTimeout = time.Minute
)

// generateSecrets creates the secrets of a new cluster. Those of an interrupted run stay.
func (m *machine) generateSecrets(context.Context) error {
	root := api.Credentials{AccessKey: "root", SecretKey: rand.Text() + rand.Text()[:14]}
	for path, content := range map[string]string{m.secretFile(): transport.NewSecret().Reveal() + "\n", m.rootFile(): root.Text()} {
		if err := m.ensureConfigFile(path, content); err != nil {
			return err
		}
	}
	if exists(m.caFile()) {
		return nil
	}
	if err := os.Remove(m.caKeyFile()); err != nil && !errors.Is(err, fs.ErrNotExist) { // it never had a certificate
		return err
	}
	files, err := authority.Generate(time.Now())
	if err != nil {
		return err
	}
	return m.createAuthority(files)
}

// createAuthority writes the key, and then the certificate, which is public.
func (m *machine) createAuthority(files authority.Files) error {
	if err := m.makeConfigDir(m.authorityDir()); err != nil {
		return err
	}
	if err := m.createConfigFile(m.caKeyFile(), string(files.Key)); err != nil {
		return err
	}
	return createFile(m.caFile(), files.Certificate, 0o644, nil)
}

// found creates the cluster, and returns the tokens for further machines.
//
// The configuration of every node says to join, so that none ever creates a second cluster. So setup runs
// the nodes itself this once, and overrides that for the first.
func (m *machine) found(ctx context.Context) (tokens []token.Token, err error) {
	m.printf("\nCreating the cluster.\n")
	running, stop := context.WithCancelCause(ctx)
	var processes sync.WaitGroup
	defer processes.Wait()
	defer stop(nil)
	for i, n := range m.state.Nodes {
		args := []string{"server", "--config", m.serverFile(n), "--log-level", "error"}
		if i == 0 {
			args = append(args, "--bootstrap", "--join=")
		}
		processes.Go(func() { stop(m.runNode(running, n, args)) })
	}
	client, err := m.client()
	if err != nil {
		return nil, err
	}
	defer client.Close()
	if err := poll(running, func() error { return m.checkFounded(running, client) }); err != nil {
		return nil, err
	}
	if len(m.state.Nodes) > 1 {
		return nil, nil
	}
	authorities, err := textfile.Read(m.caFile())
	if err != nil {
		return nil, err
	}
	root, err := m.rootKey()
	if err != nil {
		return nil, err
	}
	issuer := token.Issuer{Client: client, Key: root, Endpoints: m.endpoints(), Authorities: string(authorities)}
	for range furtherMachines {
		var t token.Token
		err := poll(running, func() (err error) {
			t, err = issuer.Invite(running, "", JoinTokenLife)
			return err
		})
		if err != nil {
			return nil, err
		}
		tokens = append(tokens, t)
	}
	return tokens, nil
}

// checkFounded returns nil once the cluster is healthy, and has its storage scheme.
func (m *machine) checkFounded(ctx context.Context, client *api.Client) error {
	if err := m.CheckFormed(ctx, client, len(m.state.Nodes)); err != nil || m.state.Scheme == "" {
		return err
	}
	if _, err := client.Configure(ctx, api.SettingsChange{Scheme: &m.state.Scheme}); err != nil {
		return err
	}
	return m.CheckFormed(ctx, client, len(m.state.Nodes))
}

// runNode runs a node until ctx ends. If the node ends first, the error has its output.
func (m *machine) runNode(ctx context.Context, n node, args []string) error {
	var output bytes.Buffer
	cmd := exec.CommandContext(ctx, m.Program, args...)
	cmd.Dir, cmd.Stderr, cmd.WaitDelay = "/", &output, stopTimeout
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	// The service will not have the caller's settings either.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "BUCKETDB_") || strings.HasPrefix(v, "NOTIFY_SOCKET=")
	})
	runAs(cmd, m.owner)
	err := cmd.Run()
	failure := []error{fmt.Errorf("node %s has stopped (%v)", n.ID, err)}
	for line := range strings.Lines(output.String()) {
		failure = append(failure, errors.New(strings.TrimSpace(line)))
	}
	return errors.Join(failure...)
}

func (m *machine) rootKey() (api.Credentials, error) {
	text, err := os.ReadFile(m.rootFile())
	if err != nil {
		return api.Credentials{}, err
	}
	root, err := api.ParseCredentials(string(text))
	if err != nil {
		return root, fmt.Errorf("%s: %w", m.rootFile(), err)
	}
	return root, nil
}

// client returns root's client of the machine's own nodes. It does not retry.
func (m *machine) client() (*api.Client, error) {
	root, err := m.rootKey()
	if err != nil {
		return nil, err
	}
	roots, err := m.authorities()
	if err != nil {
		return nil, err
	}
	return api.NewClient(m.endpoints()[:len(m.state.Nodes)], api.ClientOptions{RootCAs: roots, Authorize: root.Authorize(), Retries: -1})
}

func (m *machine) authorities() (*x509.CertPool, error) {
	text, err := textfile.Read(m.caFile())
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(text) // without a certificate, each connection reports that
	return pool, err
}

package setup

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/service"
	"github.com/skshohagmiah/bucketdb/internal/wait"
)

const (
	// startTimeout bounds each wait for nodes.
	startTimeout = 5 * time.Minute
	pollInterval = 200 * time.Millisecond
)

// poll calls try until it succeeds. It gives up after startTimeout, or with the cause of the end of ctx.
func poll(ctx context.Context, try func() error) error {
	for deadline := time.Now().Add(startTimeout); ; {
		err := try()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the nodes are not ready after %v: %w", startTimeout, err)
		}
		if wait.Sleep(ctx, pollInterval) != nil {
			return context.Cause(ctx)
		}
	}
}

// startServices installs the units that are missing, starts them, and waits until the nodes serve.
func (m *machine) startServices(ctx context.Context) error {
	var units []string
	for _, n := range m.state.Nodes {
		if err := m.installService(n); err != nil {
			return err
		}
		units = append(units, n.service().Unit())
	}
	m.printf("Starting the service.\n")
	if err := service.Start(ctx, units...); err != nil {
		return err
	}
	client, err := m.client()
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	for i, unit := range units {
		err := poll(ctx, func() error {
			_, unready := client.HealthReport(ctx, i)
			if unready == nil {
				return nil
			}
			if failure := service.Failed(ctx, unit); failure != nil {
				fail(failure)
			}
			return unready
		})
		if err != nil && !errors.Is(err, context.Canceled) {
			return cli.Advise(err, "'journalctl -u %s' has the node's log. Check that the other nodes can reach %s. Then repeat this command.", unit, m.state.Nodes[i].Peer)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// installService leaves alone the files that exist, which the operator may have edited.
func (m *machine) installService(n node) error {
	files, err := service.Files(m.Program, n.service())
	if err != nil {
		return err
	}
	for _, f := range files {
		if exists(f.Path) {
			continue
		}
		if err := makeDirs(filepath.Dir(f.Path)); err != nil {
			return err
		}
		if err := createFile(f.Path, f.Content, 0o644, nil); err != nil {
			return err
		}
	}
	return nil
}

// Package setup prepares a machine as a node of a new or an existing cluster, or as a client.
// DESIGN.md has the stages, and what an interruption leaves.
package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/disklayout"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/service"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/token"
	"github.com/skshohagmiah/bucketdb/internal/filelock"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// JoinTokenLife is the default validity of a node's token.
const JoinTokenLife = time.Hour

// Options say how to set up a machine's nodes.
type Options struct {
	Request
	// Token joins a cluster. Without it, the machine founds one.
	Token *token.Token
	// Root is the directory that stands for /. Unless it is empty, no service is installed.
	Root   string
	DryRun bool

	// Program is the path of this program, and Built the date of its source, or zero.
	Program string
	Built   time.Time
	// MetadataReserve is the free space below which a node stores nothing.
	MetadataReserve uint64
	// UserDir is where the caller's command line looks for its configuration, or "".
	UserDir string
	// Choose asks how many nodes to run. It is nil if there is nobody to ask.
	Choose func() (nodes int, err error)
	// CheckFormed returns what keeps a cluster from having so many ready nodes and good health.
	CheckFormed func(ctx context.Context, client *api.Client, nodes int) error

	Out, Err io.Writer
}

// machine is one run of setup.
type machine struct {
	Options
	paths
	// managed means that systemd runs the nodes, as owner.
	managed bool
	owner   *account // nil: the caller
	state   *state
	// costs describes a layout of several nodes that the operator has not seen described.
	costs string
	// joined is the cluster of Token, once it has been found.
	joined *token.Cluster
	// hasJoinedNow means that this run has used the token, so that the peers in state are current.
	hasJoinedNow bool
}

// Run sets a machine up, or continues where an earlier run has stopped.
func Run(ctx context.Context, o Options) (err error) {
	m := &machine{Options: o, managed: o.Root == "" && service.Available()}
	if err := m.resolvePaths(); err != nil {
		return err
	}
	defer func() {
		if m.joined != nil {
			m.joined.Close()
		}
	}()
	if m.state, err = loadState(m.stateFile()); err != nil {
		return err
	}
	isNew := m.state == nil
	if isNew {
		err = m.plan(ctx)
	} else {
		err = m.checkRepeat(ctx)
	}
	if err != nil {
		return err
	}
	m.describePlan(isNew)
	if m.DryRun {
		m.printf("\nThis was a dry run: nothing was changed.\n")
		return nil
	}
	lock, err := m.begin(ctx, isNew)
	if err != nil {
		return err
	}
	defer lock.Close()
	return m.carryOut(ctx)
}

// begin keeps other runs out, and records a new plan.
func (m *machine) begin(ctx context.Context, isNew bool) (io.Closer, error) {
	if m.managed {
		uid, gid, err := service.EnsureUser(ctx)
		if err != nil {
			return nil, err
		}
		m.owner = &account{uid: uid, gid: gid}
	}
	if err := m.makeConfigDir(m.configDir()); err != nil {
		return nil, err
	}
	lock, err := filelock.Take(m.configDir(), os.O_RDONLY)
	if errors.Is(err, filelock.ErrLocked) {
		return nil, errors.New("another 'bucketdb setup' is running on this machine")
	}
	if err != nil {
		return nil, err
	}
	current, err := loadState(m.stateFile())
	switch {
	case err != nil:
	case isNew != (current == nil) || !isNew && current.Stage != m.state.Stage:
		err = errors.New("another 'bucketdb setup' has run on this machine meanwhile: repeat the command")
	case isNew:
		err = m.state.save(m.stateFile())
	}
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return lock, nil
}

// carryOut takes the machine through the stages that remain.
func (m *machine) carryOut(ctx context.Context) error {
	if m.state.Stage == planned {
		if err := m.configure(ctx); err != nil {
			return err
		}
	}
	var tokens []token.Token
	if m.state.Stage == configured {
		var err error
		if tokens, err = m.found(ctx); err != nil {
			return cli.AdviseResume(err)
		}
		if err := m.advance(ready); err != nil {
			return err
		}
	}
	isDefault := m.linkUserConfig()
	if m.managed {
		if err := m.startServices(ctx); err != nil {
			return err
		}
	}
	return m.report(ctx, tokens, isDefault)
}

// configure writes the secrets, the directories and the configuration.
func (m *machine) configure(ctx context.Context) error {
	getSecrets, next := m.generateSecrets, configured
	if !m.state.Founds {
		getSecrets, next = m.fetchSecrets, ready
	}
	if err := getSecrets(ctx); err != nil {
		return err
	}
	for _, n := range m.state.Nodes {
		if err := m.makeNodeDirs(n); err != nil {
			return err
		}
		if err := m.ensureConfigFile(m.serverFile(n), m.serverConfig(n)); err != nil {
			return err
		}
	}
	if err := m.ensureConfigFile(m.clientFile(), clientConfig(m.endpoints(), m.caFile(), m.rootFile())); err != nil {
		return err
	}
	return m.advance(next)
}

func (m *machine) advance(to stage) error {
	m.state.Stage = to
	return m.state.save(m.stateFile())
}

// choose returns the layout that the request names, and asks if it names none.
func (m *machine) choose(choices []disklayout.Layout) (_ disklayout.Layout, err error) {
	nodes := m.Nodes
	if nodes == 0 && len(choices) == 1 {
		return choices[0], nil
	}
	if nodes == 0 {
		m.describeChoices(choices)
		if m.Choose == nil {
			return disklayout.Layout{}, cli.Usagef("choose one of these with --nodes")
		}
		if nodes, err = m.Choose(); err != nil {
			return disklayout.Layout{}, err
		}
	}
	for _, layout := range choices {
		if len(layout.Nodes) == nodes {
			return layout, nil
		}
	}
	return disklayout.Layout{}, cli.Usagef("this machine cannot run %d nodes: it can run 1, with three disks (--disk) also 3, and with six also 6", nodes)
}

func (m *machine) printf(format string, args ...any) { fmt.Fprintf(m.Out, format, args...) }

func (m *machine) warnf(format string, args ...any) {
	fmt.Fprintln(m.Err, "warning:", cli.OneLine(fmt.Sprintf(format, args...)))
}

package setup

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/authority"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/token"
	"github.com/skshohagmiah/bucketdb/internal/certs"
	"github.com/skshohagmiah/bucketdb/server/api"
)

const (
	// maxClockDifference is that up to which the nodes' clocks count as agreeing.
	maxClockDifference = time.Minute
	// warnedClockDifference is that from which the cluster's status warns.
	warnedClockDifference = 5 * time.Second

	dialTimeout = 5 * time.Second
)

// findCluster verifies the token's cluster, and compares the clocks.
func (m *machine) findCluster(ctx context.Context) (err error) {
	if m.joined, err = m.Token.Open(ctx); err != nil {
		return err
	}
	switch difference := m.joined.ClockAhead.Abs(); {
	case difference > maxClockDifference:
		return cli.Advise(errors.New(describeClock(m.joined.ClockAhead)), clockAdvice)
	case difference > warnedClockDifference:
		m.warnf("%s", describeClock(m.joined.ClockAhead))
	}
	return nil
}

func describeClock(ahead time.Duration) string {
	direction := "ahead of"
	if ahead < 0 {
		direction = "behind"
	}
	return fmt.Sprintf("this machine's clock is %v %s the cluster's", ahead.Abs().Round(time.Second), direction)
}

// sharesAuthority reports whether the token's cluster has an authority that this machine has.
func (m *machine) sharesAuthority() bool {
	own := certs.InFile(m.caFile())
	for _, theirs := range certs.InText([]byte(m.joined.Authorities)) {
		if slices.ContainsFunc(own, theirs.Equal) {
			return true
		}
	}
	return false
}

func (m *machine) acceptance() api.Acceptance {
	return api.Acceptance{Machine: m.state.Machine, Node: m.state.Nodes[0].ID, Peer: m.state.Nodes[0].Peer}
}

// accept sends an acceptance, and records the addresses of the other nodes.
func (m *machine) accept(ctx context.Context, in api.Acceptance) (api.Admission, error) {
	admission, endpoints, err := m.joined.Accept(ctx, in)
	if err != nil {
		return admission, err
	}
	own := m.state.Nodes[0]
	m.state.Peers = slices.DeleteFunc(slices.Clone(admission.Peers), func(peer string) bool { return peer == own.Peer })
	m.state.Endpoints = slices.DeleteFunc(endpoints, func(endpoint string) bool { return endpoint == own.endpoint() })
	return admission, nil
}

// checkJoin asks whether the cluster would admit this node, without using the token up.
func (m *machine) checkJoin(ctx context.Context) error {
	m.state.Machine = token.NewMachine()
	trial := m.acceptance()
	trial.DryRun = true
	admission, err := m.accept(ctx, trial)
	if err != nil {
		return err
	}
	var failures []error
	for _, peer := range admission.Peers {
		if err := checkReachable(ctx, peer); err != nil {
			failures = append(failures, err)
		}
	}
	if len(failures) == len(admission.Peers) {
		return cli.Advise(errors.Join(errors.New("this machine reaches no node at its port for other nodes"), errors.Join(failures...)),
			"Open %s to this machine in the firewall, and %s to the other nodes.", strings.Join(admission.Peers, ", "), m.state.Nodes[0].Peer)
	}
	for _, failure := range failures {
		m.warnf("a node is down, or a firewall is in the way: %v", failure)
	}
	return nil
}

func checkReachable(ctx context.Context, address string) error {
	conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	return conn.Close()
}

// fetchSecrets binds the token to this machine, and stores the cluster's secrets.
func (m *machine) fetchSecrets(ctx context.Context) error {
	admission, err := m.accept(ctx, m.acceptance())
	if token.IsRefusal(err) && !exists(m.secretFile()) { // the machine is as it was, so the next run may choose again
		return errors.Join(err, os.Remove(m.stateFile()))
	}
	if err != nil {
		return cli.AdviseResume(err)
	}
	m.state.Invitation, m.hasJoinedNow = m.Token.ID(), true
	secrets := admission.Secrets
	for _, file := range [][2]string{{m.secretFile(), secrets.Cluster}, {m.rootFile(), secrets.Root}, {m.keysFile(), secrets.EncryptionKeys}} {
		if file[1] == "" {
			continue
		}
		if err := m.createConfigFile(file[0], file[1]); err != nil {
			return err
		}
	}
	return m.createAuthority(authority.Files{Certificate: []byte(secrets.Authorities), Key: []byte(secrets.AuthorityKey)})
}

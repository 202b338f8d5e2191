package setup

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/authority"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/disklayout"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/token"
	"github.com/skshohagmiah/bucketdb/internal/escape"
)

// lineWidth is that of the paragraphs that setup prints.
const lineWidth = 96

// say prints a paragraph, and under it some lines to copy. Only those lines are indented.
func say(w io.Writer, paragraph string, lines ...string) {
	text, column := "\n", 0
	for word := range strings.FieldsSeq(cli.OneLine(paragraph)) {
		switch {
		case column == 0:
		case column+1+len(word) > lineWidth:
			text, column = text+"\n", 0
		default:
			text, column = text+" ", column+1
		}
		text, column = text+word, column+len(word)
	}
	text += "\n"
	if len(lines) > 0 {
		text += "\n  " + strings.Join(lines, "\n  ") + "\n"
	}
	fmt.Fprint(w, text)
}

func (m *machine) describeChoices(choices []disklayout.Layout) {
	m.printf("This machine can run its %d disks in these ways.\n", len(m.Disks))
	for _, layout := range choices {
		text := fmt.Sprintf("--nodes %d: %s", len(layout.Nodes), layout.Describe())
		if len(layout.Nodes) == 1 {
			text += " Choose this only if other machines will join, since they then have further copies."
		}
		say(m.Out, text)
	}
	m.printf("\n")
}

// describePlan prints the nodes.
func (m *machine) describePlan(isNew bool) {
	switch {
	case !isNew:
		m.printf("Setup has run here before, and continues without changing what exists.\n")
	case m.state.Founds:
		m.printf("The checks have passed. This machine creates a cluster.\n")
	default:
		m.printf("The checks have passed. This machine joins the cluster at %s.\n", cli.OneLine(strings.Join(m.state.Peers, ", ")))
	}
	for _, n := range m.state.Nodes {
		m.printf("\nnode           %s\nconfiguration  %s\n", n.ID, cli.Quote(m.serverFile(n)))
		m.printf("addresses      %s (REST, mounts, dashboard), %s (S3), %s (other nodes)\n", n.API, n.S3, n.Peer)
		m.printf("metadata       %s\n", cli.Quote(n.Metadata))
		for _, dir := range n.Storage {
			m.printf("storage        %s\n", cli.Quote(dir))
		}
		if m.managed {
			m.printf("service        %s\n", n.service().Unit())
		}
	}
	if m.costs != "" {
		say(m.Out, m.costs)
	}
}

// report says what remains to do. isDefault means that the command line finds this cluster by itself.
func (m *machine) report(ctx context.Context, tokens []token.Token, isDefault bool) error {
	var commands []string
	for _, n := range m.state.Nodes {
		if !m.managed && checkReachable(ctx, n.API) != nil {
			commands = append(commands, fmt.Sprintf("%s server --config %s &", m.programName(), escape.Shell(m.serverFile(n))))
		}
	}
	switch {
	case m.managed:
		m.printf("This machine is ready, and starts its nodes at boot.\n")
	case len(commands) == 0:
		say(m.Out, "This machine's nodes are running. Setup has installed no service that starts them at boot.")
	default:
		say(m.Out, "Setup has installed no service. Run this now, and have it run at boot:", commands...)
	}
	if !isDefault {
		say(m.Out, "To administer the cluster from this machine:", "export BUCKETDB_CONFIG="+escape.Shell(m.clientFile()))
	}
	nodes := len(m.state.Nodes) + len(m.state.Peers) + len(tokens)
	m.reportNodes(tokens, nodes)
	if m.state.Founds {
		say(m.Out, "Then, on this machine, wait for good health, and create a bucket and its user. The last command prints one for the user's machine:",
			fmt.Sprintf("bucketdb health --nodes %d --wait 5m", nodes), "bucketdb mb files", "bucketdb user add app --no-key",
			"bucketdb grant app files write", "bucketdb invite client app")
	}
	say(m.Out, fmt.Sprintf("The dashboard is at %s, and root's key is in %s. A browser will warn of the certificate: accept it for this one site, "+
		"if its SHA-256 fingerprint is %s", m.state.Nodes[0].endpoint(), m.rootFile(), m.fingerprint(ctx)))
	return nil
}

// reportNodes says how to add machines, and what the cluster survives until then.
func (m *machine) reportNodes(tokens []token.Token, nodes int) {
	switch {
	case len(tokens) > 0:
		var commands []string
		for _, t := range tokens {
			commands = append(commands, t.Command())
		}
		say(m.Out, "One node does not survive the loss of a disk, but three survive that of a machine. Within an hour, run one of these "+
			"secret commands as root on each of two more machines, with --disk for their data disks. 'bucketdb invite node' prints another.", commands...)
	case m.hasJoinedNow && nodes == 2:
		say(m.Out, "A cluster of two nodes stops while either is down, so add a third. 'bucketdb invite node' prints its command.")
	default:
		say(m.Out, "To add a machine, 'bucketdb invite node' prints its command. 'bucketdb cluster status' shows what the cluster survives.")
	}
}

// programName returns how a shell finds this program.
func (m *machine) programName() string {
	found, _ := exec.LookPath("bucketdb") // it is "" then
	if resolved, err := filepath.EvalSymlinks(found); err == nil && resolved == m.Program {
		return "bucketdb"
	}
	return escape.Shell(m.Program)
}

// fingerprint returns that of the first node's certificate, or where to find it if the node is not running.
func (m *machine) fingerprint(ctx context.Context) string {
	const inLog = "the one that the node logs at its start."
	roots, err := m.authorities()
	if err != nil {
		return inLog
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := (&tls.Dialer{Config: &tls.Config{RootCAs: roots}}).DialContext(ctx, "tcp", m.state.Nodes[0].API)
	if err != nil {
		return inLog
	}
	defer conn.Close()
	return authority.Fingerprint(conn.(*tls.Conn).ConnectionState().PeerCertificates[0])
}

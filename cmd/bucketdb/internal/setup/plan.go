package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/disklayout"
)

// The ports of a machine's first node. Each further node takes the next ones.
const (
	DefaultAPIPort  = 9080
	DefaultS3Port   = 9000
	DefaultPeerPort = 8080
)

// dirOnDisk is the directory in which a node keeps everything on a disk.
const dirOnDisk = "bucketdb"

// Request is what the operator has chosen. A zero field takes its default.
type Request struct {
	ID         string   `json:"id"`
	Zone       string   `json:"zone,omitempty"`
	Address    string   `json:"address"`
	TLSNames   []string `json:"tls_names,omitempty"`
	APIPort    int      `json:"api_port"`
	S3Port     int      `json:"s3_port"`
	PeerPort   int      `json:"peer_port"`
	Disks      []string `json:"disks,omitempty"`
	Metadata   string   `json:"metadata,omitempty"`
	Nodes      int      `json:"nodes"`
	Partitions int      `json:"partitions,omitempty"`
}

// byFlag returns the fields as text, by the names of their flags. Those that are zero are "".
func (r Request) byFlag() map[string]string {
	number := func(n int) string { return strings.TrimPrefix(strconv.Itoa(n), "0") }
	return map[string]string{"id": r.ID, "zone": r.Zone, "address": r.Address, "tls-name": strings.Join(r.TLSNames, ","),
		"api-port": number(r.APIPort), "s3-port": number(r.S3Port), "peer-port": number(r.PeerPort), "disk": strings.Join(r.Disks, ","),
		"metadata": r.Metadata, "nodes": number(r.Nodes), "partitions": number(r.Partitions)}
}

// resolvePaths makes the paths absolute, since the nodes run in another directory.
func (m *machine) resolvePaths() (err error) {
	if m.root, err = filepath.Abs(cmp.Or(m.Root, "/")); err != nil {
		return err
	}
	m.Disks = slices.Clone(m.Disks)
	for i, disk := range m.Disks {
		if disk == "" {
			return cli.Usagef("--disk has an empty path")
		}
		if m.Disks[i], err = filepath.Abs(disk); err != nil {
			return err
		}
	}
	if m.Metadata != "" {
		m.Metadata, err = filepath.Abs(m.Metadata)
	}
	return err
}

// plan decides on the nodes, and checks that they can run. It changes nothing.
func (m *machine) plan(ctx context.Context) error {
	m.state = &state{Stage: planned, Founds: m.Token == nil}
	if err := cmp.Or(m.checkCaller(), m.checkUnconfigured(), m.checkClock()); err != nil {
		return err
	}
	if !m.state.Founds {
		if m.Nodes > 1 {
			return cli.Usagef("--nodes is for a new cluster: a machine that joins runs one node, with all of its disks")
		}
		m.Nodes = 1
		if err := m.findCluster(ctx); err != nil {
			return err
		}
	}
	if err := m.completeRequest(); err != nil {
		return err
	}
	if err := m.planNodes(); err != nil {
		return err
	}
	m.state.Request = m.Request
	if err := cmp.Or(m.checkDirs(), m.checkPorts(ctx), m.checkService()); err != nil || m.state.Founds {
		return err
	}
	return m.checkJoin(ctx)
}

var (
	// nodeName leaves room for the suffix of one of several nodes.
	nodeName = regexp.MustCompile(`^[A-Za-z0-9._-]{1,62}$`)
	hostName = regexp.MustCompile(`^(\*\.)?[A-Za-z0-9_]([A-Za-z0-9_.-]*[A-Za-z0-9])?$`)
)

// completeRequest fills in the machine's name, its address and the ports.
func (m *machine) completeRequest() (err error) {
	if m.ID == "" {
		host, err := os.Hostname()
		if err != nil {
			return cli.Advise(err, "Name the node with --id.")
		}
		m.ID, _, _ = strings.Cut(host, ".")
	}
	if !nodeName.MatchString(m.ID) {
		return cli.Usagef("%q cannot be the name of a node: give --id with up to 62 of A-Z a-z 0-9 . _ -", m.ID)
	}
	for _, name := range m.TLSNames {
		if !hostName.MatchString(name) && net.ParseIP(name) == nil {
			return cli.Usagef("--tls-name has %q, which is neither a host name nor an IP address", name)
		}
	}
	m.APIPort, m.S3Port, m.PeerPort = cmp.Or(m.APIPort, DefaultAPIPort), cmp.Or(m.S3Port, DefaultS3Port), cmp.Or(m.PeerPort, DefaultPeerPort)
	if m.Address == "" {
		m.Address, err = m.ownAddress()
	} else if ip := net.ParseIP(m.Address); ip == nil || ip.IsUnspecified() {
		err = cli.Usagef("--address is %q: give the IP address at which other machines reach this one, and any host names with --tls-name", m.Address)
	}
	return err
}

// ownAddress returns the address from which this machine reaches the cluster that it joins, or else its
// only one. It does not guess among several, since one of them may face the internet.
func (m *machine) ownAddress() (string, error) {
	if !m.state.Founds {
		for _, endpoint := range m.Token.Endpoints {
			_, hostAndPort, _ := strings.Cut(endpoint, "://")
			if route, err := net.Dial("udp", hostAndPort); err == nil { // this sends nothing
				defer route.Close()
				return route.LocalAddr().(*net.UDPAddr).IP.String(), nil
			}
		}
	}
	addresses, err := ownAddresses()
	if err == nil && len(addresses) != 1 {
		err = cli.Usagef("this machine has %d addresses (%s): give --address with the one at which other machines are to reach it, "+
			"or 127.0.0.1 if none is to", len(addresses), cmp.Or(strings.Join(addresses, ", "), "beside loopback"))
	}
	if err != nil {
		return "", err
	}
	return addresses[0], nil
}

// ownAddresses returns the IPv4 addresses of the interfaces that are connected, or without any those of IPv6.
func ownAddresses() ([]string, error) {
	interfaces, err := net.Interfaces()
	var v4, v6 []string
	for _, i := range interfaces {
		addresses, failure := i.Addrs()
		err = errors.Join(err, failure)
		for _, a := range addresses {
			network, ok := a.(*net.IPNet)
			switch {
			case !ok || !network.IP.IsGlobalUnicast() || i.Flags&net.FlagRunning == 0:
			case network.IP.To4() != nil:
				v4 = append(v4, network.IP.String())
			default:
				v6 = append(v6, network.IP.String())
			}
		}
	}
	if len(v4) == 0 {
		return v6, err
	}
	return v4, err
}

// planNodes deals the disks and the ports to the nodes.
func (m *machine) planNodes() error {
	disks, err := m.inspectDisks()
	if err != nil {
		return err
	}
	wasChosen := m.Nodes != 0 // otherwise choose describes the layouts
	layout := disklayout.Layout{Nodes: make([]disklayout.Node, 1)}
	if len(disks) > 0 || m.Nodes > 1 || m.Nodes < 0 {
		if layout, err = m.choose(disklayout.Choices(disks)); err != nil {
			return err
		}
	}
	m.Nodes = len(layout.Nodes)
	if m.Nodes > 1 && wasChosen {
		m.costs = layout.Describe()
	}
	if m.Nodes > 1 && m.Metadata != "" {
		return cli.Usagef("--metadata is for a single node: several nodes keep theirs on different disks, so that one failure takes only one")
	}
	for i, dealt := range layout.Nodes {
		n := node{ID: m.ID, API: address(m.Address, m.APIPort+i), S3: address(m.Address, m.S3Port+i), Peer: address(m.Address, m.PeerPort+i),
			Metadata: cmp.Or(m.Metadata, filepath.Join(m.dataDir(), "metadata"))}
		for _, disk := range dealt.Disks {
			n.Storage = append(n.Storage, filepath.Join(disk, dirOnDisk, "chunks"))
		}
		if len(n.Storage) == 0 {
			n.Storage = []string{filepath.Join(m.dataDir(), "chunks")}
		}
		if m.Nodes > 1 {
			n.Instance, n.ID = strconv.Itoa(i+1), fmt.Sprintf("%s-%d", m.ID, i+1)
			n.Metadata, n.Weight = filepath.Join(dealt.Metadata, dirOnDisk, "metadata"), dealt.Weight
		}
		m.state.Nodes = append(m.state.Nodes, n)
	}
	m.Zone = cmp.Or(m.Zone, m.ID) // placement takes all nodes without a zone for one
	if m.Nodes > 1 {
		m.state.Scheme, m.state.RF = layout.Scheme, layout.RF
	}
	return nil
}

// endpoints returns the URLs of all nodes that the machine knows, its own first.
func (m *machine) endpoints() (urls []string) {
	for _, n := range m.state.Nodes {
		urls = append(urls, n.endpoint())
	}
	return append(urls, m.state.Endpoints...)
}

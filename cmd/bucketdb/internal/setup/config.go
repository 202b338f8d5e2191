package setup

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// recommendedLimits are the default limits of users in a new cluster. docs/start/production.md explains them.
const recommendedLimits = "buckets=0,quota=100G,quota-files=1000000,quota-snapshots=100G,public=no,requests=5000,bandwidth=500M"

// recommendedStreams is enough for thousands of mounts.
const recommendedStreams = 4096

// yamlFile collects the lines of a configuration file.
type yamlFile struct{ strings.Builder }

func (f *yamlFile) comment(text string) { fmt.Fprintf(f, "\n# %s\n", text) }

// set adds a setting, unless its value is empty.
func (f *yamlFile) set(name, value string) {
	if value != "" {
		fmt.Fprintf(f, "%s: %s\n", name, scalar(value))
	}
}

func (f *yamlFile) setNumber(name string, value int) {
	if value != 0 {
		fmt.Fprintf(f, "%s: %d\n", name, value)
	}
}

func (f *yamlFile) setList(name string, values []string) {
	if len(values) > 0 {
		fmt.Fprintf(f, "%s:\n", name)
	}
	for _, value := range values {
		fmt.Fprintf(f, "  - %s\n", scalar(value))
	}
}

var plainScalar = regexp.MustCompile(`^[A-Za-z0-9/]([A-Za-z0-9/._:=,-]*[A-Za-z0-9/._-])?$`)

// scalar quotes a text unless YAML reads it as it is. Go's escapes are valid in YAML.
func scalar(text string) string {
	if plainScalar.MatchString(text) && !strings.EqualFold(text, "null") {
		return text
	}
	return strconv.Quote(text)
}

// serverConfig returns a node's configuration file.
func (m *machine) serverConfig(n node) string {
	var f yamlFile
	f.WriteString("# A BucketDB node. The keys are the flags of 'bucketdb server'. Restart the node after a change.\n")
	f.set("id", n.ID)
	f.set("zone", m.Zone)
	f.setNumber("weight", n.Weight)
	f.comment("api is for REST, mounts and the dashboard. Only other nodes need to reach http.")
	f.set("api", n.API)
	f.set("s3", n.S3)
	f.set("http", n.Peer)
	f.comment("Keep join, or a node that has lost its disks would create a second cluster.")
	peers := slices.Clone(m.state.Peers)
	for _, sibling := range m.state.Nodes {
		peers = append(peers, sibling.Peer)
	}
	f.setList("join", peers)
	f.comment("The secrets are the same on all nodes.")
	f.set("cluster-secret-file", m.secretFile())
	f.set("root-credentials-file", m.rootFile())
	f.set("tls-authority", m.authorityDir())
	if exists(m.keysFile()) {
		f.set("encryption-key-file", m.keysFile())
	}
	f.setList("tls-name", m.TLSNames)
	f.comment("storage has one directory for each data disk.")
	f.set("metadata", n.Metadata)
	f.setList("storage", n.Storage)
	f.comment("This leaves room for thousands of mounts.")
	f.setNumber("max-streams", recommendedStreams)
	if m.state.Founds && n.ID == m.state.Nodes[0].ID {
		f.comment("These are for a new cluster. The limits apply at each start at which users have no default limits.")
		f.setNumber("rf", m.state.RF)
		f.setNumber("partitions", m.Partitions)
		f.set("initial-limits", recommendedLimits)
	}
	return f.String()
}

// clientConfig returns the configuration file of a command line. caFile may be "".
func clientConfig(endpoints []string, caFile, credentialsFile string) string {
	var f yamlFile
	f.WriteString("# The cluster of the command 'bucketdb'. List every node, for failover.\n")
	f.setList("endpoint", endpoints)
	f.set("ca-file", caFile)
	f.set("credentials-file", credentialsFile)
	return f.String()
}

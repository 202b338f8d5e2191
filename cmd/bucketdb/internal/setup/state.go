package setup

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/authority"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/service"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// stage is how far a machine's setup has come.
type stage string

const (
	planned    stage = "planned"    // the files may be incomplete, and no node has run
	configured stage = "configured" // the files are complete, and a new cluster may be partly founded
	ready      stage = "ready"      // only the start of the service remains
)

const opState = vfs.Op("setup.state")

// state is the file setup.json, by which a later run continues. The nodes do not read it.
type state struct {
	Stage   stage   `json:"stage"`
	Request Request `json:"request"` // with its defaults filled in
	Nodes   []node  `json:"nodes"`

	Founds bool   `json:"founds"` // the machine creates the cluster
	Scheme string `json:"scheme,omitempty"`
	RF     int    `json:"rf,omitempty"`

	// These are for a machine that joins. Machine is the secret to which its token is bound.
	Machine    string   `json:"machine,omitempty"`
	Invitation string   `json:"invitation,omitempty"`
	Peers      []string `json:"peers,omitempty"`
	Endpoints  []string `json:"endpoints,omitempty"`
}

// node is one node of the machine.
type node struct {
	Instance string   `json:"instance,omitempty"` // as in service.Node
	ID       string   `json:"id"`
	API      string   `json:"api"`
	S3       string   `json:"s3"`
	Peer     string   `json:"peer"`
	Metadata string   `json:"metadata"`
	Storage  []string `json:"storage"`
	Weight   int      `json:"weight,omitempty"`
}

func (n node) service() service.Node {
	return service.Node{Instance: n.Instance, Metadata: n.Metadata, Storage: n.Storage}
}

func (n node) dirs() []string { return append([]string{n.Metadata}, n.Storage...) }

func (n node) endpoint() string { return "https://" + n.API }

func address(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// loadState returns nil if setup has not begun.
func loadState(path string) (*state, error) {
	text, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case errors.Is(err, fs.ErrPermission):
		return nil, cli.Advise(err, "Run setup as root.")
	case err != nil:
		return nil, err
	}
	s := &state{}
	if err := json.Unmarshal(text, s); err != nil || len(s.Nodes) == 0 || s.Stage != planned && s.Stage != configured && s.Stage != ready {
		return nil, cli.Advise(fmt.Errorf("%s is damaged, or is from a later release", path),
			"Only setup reads this file. Nodes that are configured run without it.")
	}
	return s, nil
}

func (s *state) save(path string) error {
	text, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	return vfs.WriteBytes(vfs.OS(), opState, path, 0o600, append(text, '\n'))
}

// paths are where setup puts its files.
type paths struct{ root string }

func (p paths) configDir() string    { return filepath.Join(p.root, "etc", "bucketdb") }
func (p paths) dataDir() string      { return filepath.Join(p.root, "var", "lib", "bucketdb") }
func (p paths) stateFile() string    { return filepath.Join(p.configDir(), "setup.json") }
func (p paths) clientFile() string   { return filepath.Join(p.configDir(), "client.yaml") }
func (p paths) secretFile() string   { return filepath.Join(p.configDir(), "cluster.secret") }
func (p paths) rootFile() string     { return filepath.Join(p.configDir(), "root.credentials") }
func (p paths) keysFile() string     { return filepath.Join(p.configDir(), "encryption.keys") }
func (p paths) authorityDir() string { return filepath.Join(p.configDir(), "authority") }
func (p paths) caFile() string       { return filepath.Join(p.authorityDir(), authority.CertificateFile) }
func (p paths) caKeyFile() string    { return filepath.Join(p.authorityDir(), authority.KeyFile) }

func (p paths) serverFile(n node) string {
	if n.Instance == "" {
		return filepath.Join(p.configDir(), "server.yaml")
	}
	return filepath.Join(p.configDir(), "server-"+n.Instance+".yaml")
}

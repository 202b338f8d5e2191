package service

import (
	"bytes"
	"embed"
	"fmt"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/coreos/go-systemd/v22/unit"
)

//go:embed units/*.service units/*.target
var units embed.FS

const (
	// localUnits is the operator's directory of units, which overrides those of packages.
	localUnits = "/etc/systemd/system"
	// releasedProgram is the program that the embedded units run.
	releasedProgram = "/usr/local/bin/bucketdb"
	// stateDir is the StateDirectory of bucketdb.service. An instance appends "-N".
	stateDir = "/var/lib/bucketdb"
	// target is the unit that follows all nodes of the machine.
	target = "bucketdb.target"
	// maxUnitName is the longest name that systemd accepts for a unit.
	maxUnitName = 255
)

// MountOption is an option for a mount's line in /etc/fstab. With it, systemd mounts after the nodes
// of the same machine are ready, and unmounts before it stops them. It does nothing on other machines.
const MountOption = "x-systemd.after=" + target

// Node is a node on this machine. Its directories are absolute paths.
type Node struct {
	// Instance N is bucketdb@N.service, which reads /etc/bucketdb/server-N.yaml. The empty one is
	// bucketdb.service, which reads /etc/bucketdb/server.yaml.
	Instance string
	Metadata string
	Storage  []string
}

// Unit returns the name of the node's unit.
func (n Node) Unit() string {
	if n.Instance == "" {
		return "bucketdb.service"
	}
	return "bucketdb@" + n.Instance + ".service"
}

// unitFile returns the name of the file that defines the node's unit.
func (n Node) unitFile() string {
	if n.Instance == "" {
		return "bucketdb.service"
	}
	return "bucketdb@.service"
}

// inStateDir reports whether dir lies in the directory that systemd prepares for the node.
func (n Node) inStateDir(dir string) bool {
	return within(dir, strings.TrimSuffix(stateDir+"-"+n.Instance, "-"))
}

// File is a file to write, with mode 0644. Its directory may be missing.
type File struct {
	Path    string
	Content []byte
}

// Files returns what must be written for systemd to run n: the unit, which runs program, and
// bucketdb.target, unless a package or the operator has installed them; and a drop-in for the node's
// user and directories. All instances share one unit. It fails if the service could not run program
// or reach a directory.
//
// The caller creates the node's directories for the user of [EnsureUser]. The unit does not start
// without the metadata directory.
func Files(program string, n Node) ([]File, error) {
	return files([]string{localUnits, "/usr/local/lib/systemd/system", "/usr/lib/systemd/system", "/lib/systemd/system"}, program, n)
}

// files is Files on a machine whose units are in searchPath.
func files(searchPath []string, program string, n Node) ([]File, error) {
	if err := n.validate(); err != nil {
		return nil, err
	}
	var missing []File
	for _, name := range []string{n.unitFile(), target} {
		if isInstalled(searchPath, name) {
			continue
		}
		text, err := units.ReadFile("units/" + name)
		if err != nil {
			return nil, err
		}
		if name != target {
			if err := checkProgram(program); err != nil {
				return nil, err
			}
			text = bytes.Replace(text, []byte("ExecStart="+releasedProgram), []byte("ExecStart="+quote(program)), 1)
		}
		missing = append(missing, File{path.Join(localUnits, name), text})
	}
	return append(missing, File{path.Join(localUnits, n.Unit()+".d", "10-setup.conf"), []byte(n.dropIn())}), nil
}

// isInstalled reports whether there is a unit of this name, even a masked one.
func isInstalled(searchPath []string, name string) bool {
	return slices.ContainsFunc(searchPath, func(dir string) bool {
		_, err := os.Lstat(path.Join(dir, name))
		return err == nil
	})
}

var instanceName = regexp.MustCompile(`^([A-Za-z0-9][A-Za-z0-9_.-]{0,62}[A-Za-z0-9]|[A-Za-z0-9]?)$`)

func (n Node) validate() error {
	if !instanceName.MatchString(n.Instance) {
		return fmt.Errorf("%q cannot name an instance of a service: use up to 64 letters and digits", n.Instance)
	}
	for _, dir := range n.dirs() {
		if err := checkPath(dir); err != nil {
			return err
		}
		if n.inStateDir(dir) {
			continue // systemd gives it to the user when the unit starts
		}
		if err := checkParents(dir); err != nil {
			return err
		}
	}
	return nil
}

func (n Node) dirs() []string { return append([]string{n.Metadata}, n.Storage...) }

// checkPath rejects the paths that a unit file cannot express.
func checkPath(name string) error {
	if !path.IsAbs(name) || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
		return fmt.Errorf("a service needs an absolute path of printable characters, not %q", name)
	}
	return nil
}

// dropIn returns the settings that adapt the unit to the node's user and directories.
//
// Data disks are not listed in ReadWritePaths. systemd binds each such path when the unit starts, and
// forgives only one that does not exist, so a disk that returns I/O errors would keep the node from
// starting. The bind would also pin a dead disk's filesystem while the operator replaces it. So a
// node gets ProtectSystem=full, and file permissions confine it to its directories. That includes a node
// without data disks, since 'bucketdb disk add' can give it one while it runs.
func (n Node) dropIn() string {
	metadata := n.located(n.Metadata)
	var disks, writable []string
	for _, dir := range n.Storage {
		if !n.inStateDir(dir) {
			disks = append(disks, n.located(dir))
		}
	}
	writable = append(writable, quote(metadata))
	for _, dir := range disks {
		if within(dir, systemDirs()...) {
			writable = append(writable, quote("-"+dir))
		}
	}

	var b strings.Builder
	b.WriteString("# Written by \"bucketdb setup\". Put your own settings into another file: systemctl edit " + n.Unit() + "\n")
	b.WriteString("[Unit]\n# Without its metadata disk, the node must not start.\n")
	b.WriteString("RequiresMountsFor=" + quote(metadata) + "\n")
	if len(disks) > 0 {
		b.WriteString("# It waits for its data disks, and starts without those that fail to mount.\n")
		b.WriteString("After=" + strings.Join(mountUnits(disks), " ") + "\n")
	}
	b.WriteString("\n[Service]\nDynamicUser=no\nUser=" + userName + "\n")
	b.WriteString("ReadWritePaths=" + strings.Join(writable, " ") + "\n")
	b.WriteString("# The node may write wherever its user may, except in /usr, /boot and /etc. A dead data disk in\n")
	b.WriteString("# ReadWritePaths would keep it from starting.\nProtectSystem=full\n")
	uses := func(parents []string) bool {
		return slices.ContainsFunc(slices.Concat(n.dirs(), disks, []string{metadata}), func(dir string) bool { return within(dir, parents...) })
	}
	if uses(homeDirs()) {
		b.WriteString("ProtectHome=no\n")
	}
	if uses(tempDirs()) {
		b.WriteString("PrivateTmp=no\n")
	}
	return b.String()
}

// located returns where one of the node's directories is once the unit runs. The state directory
// may be a link that DynamicUser has left, which systemd then replaces with the directory itself.
func (n Node) located(dir string) string {
	if n.inStateDir(dir) {
		return path.Clean(dir)
	}
	return resolve(dir)
}

// mountUnits returns the names of all mount units that could hold one of dirs. systemd ignores those
// that do not exist. WantsMountsFor would do the same, but only since systemd 256.
func mountUnits(dirs []string) []string {
	var names []string
	for _, dir := range dirs {
		for ; dir != "/"; dir = path.Dir(dir) {
			name := unit.UnitNamePathEscape(dir) + ".mount"
			if len(name) <= maxUnitName {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// quote makes text one word of a unit file, without specifiers: see systemd.syntax(7).
func quote(text string) string {
	text = strings.ReplaceAll(text, "%", "%%")
	if !strings.ContainsAny(text, ` "'\`) {
		return text
	}
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(text) + `"`
}

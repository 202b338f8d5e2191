package setup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/disklayout"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/localfs"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/service"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

const (
	opUsage = vfs.Op("setup.usage")
	// firstUnprivilegedPort is the lowest port on which the service's user can listen.
	firstUnprivilegedPort = 1024
)

func (m *machine) checkCaller() error {
	if m.Root == "" && !m.DryRun && os.Geteuid() != 0 {
		return cli.Advise(fmt.Errorf("setup writes to %s, which needs root", m.configDir()), "Run it with sudo, or keep everything in one directory with --root DIR.")
	}
	return nil
}

// checkUnconfigured refuses a machine that has a node's configuration or secrets from elsewhere.
func (m *machine) checkUnconfigured() error {
	entries, err := os.ReadDir(m.configDir())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	own := []string{m.clientFile(), m.secretFile(), m.rootFile(), m.keysFile(), m.authorityDir()}
	for _, entry := range entries {
		if path := filepath.Join(m.configDir(), entry.Name()); strings.HasPrefix(entry.Name(), "server") || slices.Contains(own, path) {
			return cli.Advise(fmt.Errorf("%s exists, so this machine has a node that setup did not create; nothing was changed", path),
				"That node works without setup. To replace it, stop it, and move its files and directories away.")
		}
	}
	return nil
}

// checkClock refuses a date that is certainly wrong, because certificates and tokens would carry it.
func (m *machine) checkClock() error {
	if now := time.Now(); now.Before(m.Built.Add(-24 * time.Hour)) {
		return cli.Advise(fmt.Errorf("this machine's clock shows %s, which is before this program was written", now.Format(time.DateOnly)), clockAdvice)
	}
	if isClockUnsynchronized() {
		m.warnf("this machine's clock is not synchronized; turn on NTP, for example with 'timedatectl set-ntp true'")
	}
	return nil
}

const clockAdvice = "Set the clock, for example with 'timedatectl set-ntp true', and repeat the command."

// inspectDisks returns the sizes of the disks, and refuses two that would fail together.
func (m *machine) inspectDisks() (disks []disklayout.Disk, err error) {
	seen := map[string]string{}
	system := deviceOf("/")
	for _, path := range m.Disks {
		info, err := os.Stat(path)
		if err == nil && !info.IsDir() {
			err = fmt.Errorf("%s is not a directory", path)
		}
		if err != nil {
			return nil, cli.Advise(err, "--disk takes the directory at which a filesystem is mounted. Setup neither formats nor mounts a disk.")
		}
		usage, err := vfs.OS().Usage(opUsage, path)
		if err != nil {
			return nil, err
		}
		if resolved, err := filepath.EvalSymlinks(path); err == nil && seen[resolved] != "" {
			return nil, cli.Usagef("--disk names %s twice", resolved)
		} else if err == nil {
			seen[resolved] = path
		}
		device := deviceOf(path)
		switch other := seen[device]; {
		case other != "" && m.Root == "":
			return nil, cli.Advise(fmt.Errorf("%s and %s are on the same device, so they would fail together", other, path),
				"Check with findmnt that each disk is mounted, and name each device once.")
		case other != "":
			m.warnf("%s and %s are on the same device, so they fail together", other, path)
		case device == system:
			m.warnf("%s is on the system's disk; if another disk belongs there, mount it first", path)
		}
		seen[device] = path
		disks = append(disks, disklayout.Disk{Path: path, Size: int64(usage.TotalBytes)})
	}
	return disks, nil
}

// deviceOf identifies what fails together with a directory. The result is never a path.
func deviceOf(dir string) string {
	if drive := driveOf(dir); drive != "" {
		return "drive " + drive
	}
	usage, _ := vfs.OS().Usage(opUsage, dir) // the caller has read it, or it is the root directory
	return fmt.Sprint("filesystem ", usage.Device)
}

// checkDirs refuses directories that are in use, or in which a node could store nothing.
func (m *machine) checkDirs() error {
	for _, disk := range m.Disks { // setup gives this directory to the nodes' user
		if err := checkEmpty(filepath.Join(disk, dirOnDisk), "chunks", "metadata"); err != nil {
			return err
		}
	}
	for _, n := range m.state.Nodes {
		for _, dir := range n.dirs() {
			if err := checkEmpty(dir); err != nil {
				return err
			}
			existing := nearestExisting(dir)
			if err := checkWritable(existing); err != nil && (!m.DryRun || errors.Is(err, syscall.EROFS)) {
				return fmt.Errorf("cannot write to %s: %w", existing, err)
			}
			if isVolatile(existing) {
				m.warnf("%s is in memory, so a reboot loses what is stored there", dir)
			}
		}
		for _, dir := range n.Storage {
			if localfs.IsWithin(n.Metadata, dir) || localfs.IsWithin(dir, n.Metadata) {
				return cli.Usagef("the metadata in %s and the data in %s would overlap: give --metadata a directory of its own", n.Metadata, dir)
			}
		}
		usage, err := vfs.OS().Usage(opUsage, nearestExisting(n.Metadata))
		if err != nil {
			return err
		}
		if usage.FreeBytes <= m.MetadataReserve {
			return cli.Advise(fmt.Errorf("the disk of %s has %s free, and a node stores nothing below %s", n.Metadata,
				cli.Bytes(usage.FreeBytes), cli.Bytes(m.MetadataReserve)), "Free some space, or use a larger disk.")
		}
	}
	return nil
}

// checkEmpty accepts a directory that is missing, or has only what mkfs leaves and some expected names.
func checkEmpty(dir string, expected ...string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" && !slices.Contains(expected, e.Name()) }) {
		return cli.Advise(fmt.Errorf("%s is not empty, and setup overwrites no store; nothing was changed", dir),
			"If it has a node's data, docs/operate/recovery.md says how to bring that node back. Otherwise move it away.")
	}
	return nil
}

// nearestExisting returns a directory, or its nearest parent that exists.
func nearestExisting(dir string) string {
	for !exists(dir) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	return dir
}

// checkPorts listens on all ports at once, which also finds two that are the same.
func (m *machine) checkPorts(ctx context.Context) error {
	for flag, first := range map[string]int{"--api-port": m.APIPort, "--s3-port": m.S3Port, "--peer-port": m.PeerPort} {
		if first < firstUnprivilegedPort || first+m.Nodes-1 > 65535 {
			return cli.Usagef("%s is %d: give a port from %d to %d", flag, first, firstUnprivilegedPort, 65536-m.Nodes)
		}
	}
	for _, n := range m.state.Nodes {
		for _, port := range [][2]string{{"--api-port", n.API}, {"--s3-port", n.S3}, {"--peer-port", n.Peer}} {
			listener, err := new(net.ListenConfig).Listen(ctx, "tcp", port[1])
			if errors.Is(err, syscall.EADDRINUSE) {
				return cli.Advise(fmt.Errorf("%s is in use", port[1]), "Stop the program that listens there, or choose another port with %s.", port[0])
			}
			if err != nil {
				return cli.Advise(err, "--address takes an address of this machine.")
			}
			defer listener.Close()
		}
	}
	return nil
}

// checkService refuses what the nodes would refuse, or what systemd could not run.
func (m *machine) checkService() error {
	if m.Partitions < 0 || m.Partitions > placement.MaxPartitions {
		return cli.Usagef("--partitions is %d: give a number from 1 to %d", m.Partitions, placement.MaxPartitions)
	}
	if len(m.Zone) > control.MaxZone {
		return cli.Usagef("--zone has %d bytes, and the limit is %d", len(m.Zone), control.MaxZone)
	}
	if !m.managed {
		return nil
	}
	for _, n := range m.state.Nodes {
		files, err := service.Files(m.Program, n.service())
		if err != nil {
			return err
		}
		for _, f := range files {
			if present, err := os.ReadFile(f.Path); err == nil && !bytes.Equal(present, f.Content) {
				return cli.Advise(fmt.Errorf("%s is for other directories; nothing was changed", f.Path), "If it is left from an earlier setup, remove it.")
			}
		}
	}
	return nil
}

// checkRepeat refuses a run that asks for something else than the first did. A flag may be left out.
func (m *machine) checkRepeat(ctx context.Context) error {
	if err := m.checkCaller(); err != nil {
		return err
	}
	asked, recorded := m.Request.byFlag(), m.state.Request.byFlag()
	for _, flag := range slices.Sorted(maps.Keys(asked)) {
		if asked[flag] != "" && asked[flag] != recorded[flag] {
			return m.adviseChange(fmt.Errorf("setup has already run here, with --%s %q, and overwrites no configuration", flag, recorded[flag]))
		}
	}
	m.Request = m.state.Request
	if m.state.Stage == planned { // a reboot may have unmounted the disks
		if _, err := m.inspectDisks(); err != nil {
			return err
		}
	}
	switch {
	case m.Token == nil && !m.state.Founds && m.state.Stage == planned:
		return cli.Usagef("this machine has begun to join a cluster: repeat the command with its token, or with a new one")
	case m.Token == nil, m.state.Stage == ready && m.Token.ID() == m.state.Invitation:
		return nil
	case m.state.Founds:
		return m.adviseChange(errors.New("this machine has created a cluster of its own, and cannot join one"))
	}
	if err := m.findCluster(ctx); err != nil {
		return err
	}
	if exists(m.caFile()) && !m.sharesAuthority() {
		return m.adviseChange(errors.New("this machine belongs to another cluster than the token"))
	}
	return nil
}

// adviseChange says how to change a machine that is set up.
func (m *machine) adviseChange(err error) error {
	var dirs, units []string
	for _, n := range m.state.Nodes {
		dirs, units = append(dirs, n.dirs()...), append(units, n.service().Unit())
	}
	stop := "stop the nodes"
	if m.managed {
		stop = "run 'systemctl disable --now " + strings.Join(units, " ") + "'"
	}
	return cli.Advise(err, "To change a node, edit its file in %s. To start over, %s, and move that directory away, and also %s.",
		m.configDir(), stop, strings.Join(dirs, ", "))
}

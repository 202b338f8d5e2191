//go:build linux

package csidriver

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"k8s.io/mount-utils"
)

// targetPath validates a target path, and spells it as the mount table does. It does not touch the
// path itself, where a mount may be dead or hung.
func targetPath(path string) (string, error) {
	if path == "" {
		return "", missing("target path")
	}
	if !filepath.IsAbs(path) {
		return "", invalid("the target path %q is not absolute", path)
	}
	path = filepath.Clean(path)
	if parent, err := filepath.EvalSymlinks(filepath.Dir(path)); err == nil {
		return filepath.Join(parent, filepath.Base(path)), nil
	}
	return path, nil
}

// occupant says what is mounted on a target path.
type occupant int

const (
	nothing occupant = iota
	thisVolume
	somethingElse
)

// unescape decodes a path of the mount table (proc_pid_mounts(5)).
var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace

// occupantOf looks up the topmost mount on a result of targetPath.
func occupantOf(dir, volumeID string) (occupant, error) {
	table, err := mount.ParseMountInfo("/proc/self/mountinfo")
	for _, m := range slices.Backward(table) {
		switch {
		case unescape(m.MountPoint) != dir:
		case m.FsType == fsType && m.Source == "bucketdb:"+volumeID:
			return thisVolume, nil
		default:
			return somethingElse, nil
		}
	}
	return nothing, err
}

// removeDeadMounts unmounts the dead mounts of a volume from the top of dir, its guard among them.
func removeDeadMounts(dir, volumeID string) error {
	for {
		if found, err := occupantOf(dir, volumeID); err != nil || found != thisVolume || !isDead(dir) {
			return err
		}
		if err := unix.Unmount(dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil {
			return &os.PathError{Op: "umount", Path: dir, Err: err}
		}
	}
}

// publication is a valid NodePublishVolumeRequest.
type publication struct {
	volume   volume
	dir      string
	options  string // for "bucketdb mount -o"
	readOnly bool
}

func parsePublication(r *csi.NodePublishVolumeRequest) (publication, error) {
	dir, badPath := targetPath(r.TargetPath)
	options, badCapability := mountOptions(r.VolumeCapability, r.Readonly)
	v, badID := parseVolume(r.VolumeId)
	return publication{v, dir, strings.Join(options, ","), r.Readonly}, cmp.Or(badPath, badCapability, badID)
}

//go:build linux

package csidriver

import (
	"cmp"
	"errors"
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

var escapePath = strings.NewReplacer(" ", `\040`, "\t", `\011`, "\n", `\012`, `\`, `\134`).Replace

// occupantOf looks up the topmost mount on a result of targetPath.
func occupantOf(dir, volumeID string) (occupant, error) {
	table, err := mount.ParseMountInfo("/proc/self/mountinfo")
	dir = escapePath(dir)
	for _, m := range slices.Backward(table) {
		switch {
		case m.MountPoint != dir:
		case m.FsType == fsType && m.Source == "bucketdb:"+volumeID:
			return thisVolume, nil
		default:
			return somethingElse, nil
		}
	}
	return nothing, err
}

// detachDeadSubPaths removes the kubelet's bind mounts of a volume's earlier, dead mount. The kubelet
// fails on those, but binds a missing one again when the container restarts. It publishes on
// POD/volumes/PLUGIN/NAME/mount, and binds under POD/volume-subpaths/NAME.
func detachDeadSubPaths(p publication) error {
	name := filepath.Dir(p.dir)
	binds := filepath.Join(name, "../../../volume-subpaths", filepath.Base(name)) + "/"
	table, err := mount.ParseMountInfo("/proc/self/mountinfo")
	for _, m := range slices.Backward(table) {
		below, ok := strings.CutPrefix(m.MountPoint, escapePath(binds))
		if ok && m.FsType == fsType && m.Source == "bucketdb:"+p.volume.id() && isDead(binds+below) {
			err = errors.Join(err, os.NewSyscallError("umount", unix.Unmount(binds+below, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)))
		}
	}
	return err
}

// publication is a valid NodePublishVolumeRequest.
type publication struct {
	volume  volume
	dir     string
	options string // for "bucketdb mount -o"
}

func parsePublication(r *csi.NodePublishVolumeRequest) (publication, error) {
	dir, badPath := targetPath(r.TargetPath)
	options, badCapability := mountOptions(r.VolumeCapability, r.Readonly)
	v, badID := parseVolume(r.VolumeId)
	return publication{v, dir, strings.Join(options, ",")}, cmp.Or(badPath, badCapability, badID)
}

//go:build linux

package csidriver

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skshohagmiah/bucketdb/server/api"
)

const (
	fsType = "fuse.bucketdb"
	// ownerPrefix begins the owner of a provisioned bucket. No user's name has a colon.
	ownerPrefix = "csi:"
	// cloneOwnerPrefix replaces it in a clone, followed by a hash of the source and a colon.
	cloneOwnerPrefix = "csi-clone:"
	hashedPrefix     = "csi-"
)

var (
	// The prefix excludes the characters that a mount table replaces or escapes.
	volumeID  = regexp.MustCompile(`^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9](/[^\x00-\x20\x7f,\\#]+)?$`)
	plainName = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{1,61}[a-z0-9]$`)
)

// volume is a bucket, or a directory in one.
type volume struct{ bucket, prefix string }

func (v volume) id() string { return path.Join(v.bucket, v.prefix) }

// parseVolume reads a volume ID, BUCKET[/PREFIX]. A malformed one names no volume: NotFound.
func parseVolume(id string) (volume, error) {
	if id == "" {
		return volume{}, missing("volume ID")
	}
	if !volumeID.MatchString(id) || !fs.ValidPath(id) {
		return volume{}, status.Errorf(codes.NotFound,
			`%q is not a volume ID: write BUCKET or BUCKET/DIRECTORY, without spaces, commas, "#", "\" or ".."`, id)
	}
	bucket, prefix, _ := strings.Cut(id, "/")
	return volume{bucket, prefix}, nil
}

// bucketFor names the bucket of a provisioned volume: like the volume, where that is possible.
func bucketFor(name string) string {
	if plainName.MatchString(name) && !strings.HasPrefix(name, hashedPrefix) {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%s%x", hashedPrefix, sum[:20])
}

// isProvisioned reports whether CreateVolume made the bucket, under its present name.
func isProvisioned(b api.Bucket) bool {
	name, ok := strings.CutPrefix(b.Owner, ownerPrefix)
	if rest, isClone := strings.CutPrefix(b.Owner, cloneOwnerPrefix); isClone {
		_, name, ok = strings.Cut(rest, ":")
	}
	return ok && bucketFor(name) == string(b.Name)
}

// The options of "bucketdb mount" that a volume may have. The mount runs as root, so none may name
// a file or an address, or allow setuid programs or devices.
var (
	allowedSwitches = []string{"ro", "rw", "sync", "noexec", "nosuid", "nodev", "nosymfollow",
		"noatime", "nodiratime", "relatime", "strictatime", "read-only", "no-exec", "no-symfollow",
		"no-atime", "no-dir-atime", "strict-atime", "allow-other", "hard", "direct-io", "local-locks",
		"no-delegations", "no-leader-hints", "notify", "sync-create", "versions", "writeback"}
	allowedSettings = []string{"uid", "gid", "uid-map", "gid-map", "cache-ttl", "op-timeout",
		"overwrite-delay", "memory"}
	settingValue = regexp.MustCompile(`^[0-9][0-9A-Za-z.:]*$`)
)

// mountOptions validates a capability, and returns its options for "bucketdb mount -o". Errors omit
// values, which the specification treats as secret.
func mountOptions(c *csi.VolumeCapability, readOnly bool) (options []string, err error) {
	mode := c.GetAccessMode().GetMode()
	switch kind := c.GetMount().GetFsType(); {
	case c == nil:
		return nil, missing("volume capability")
	case c.GetMount() == nil:
		return nil, invalid("a volume is a filesystem, not a block device")
	case kind != "" && kind != fsType:
		return nil, invalid("the filesystem type is %q; omit it, or write %s", kind, fsType)
	case mode == csi.VolumeCapability_AccessMode_UNKNOWN:
		return nil, missing("access mode")
	}
	for option := range strings.SplitSeq(strings.Join(c.GetMount().GetMountFlags(), ","), ",") {
		name, value, valued := strings.Cut(option, "=")
		name = strings.ReplaceAll(name, "_", "-")
		isSetting := slices.Contains(allowedSettings, name)
		switch {
		case option == "":
			continue
		case !isSetting && !slices.Contains(allowedSwitches, name):
			return nil, invalid("the mount option %q is not allowed; these are: %s", name,
				strings.Join(slices.Concat(allowedSwitches, allowedSettings), ", "))
		case isSetting && !settingValue.MatchString(value):
			return nil, invalid("the mount option %q needs a number, a size or a duration", name)
		case !isSetting && valued:
			return nil, invalid("the mount option %q takes no value", name)
		}
		options = append(options, option)
	}
	if readOnly || mode == csi.VolumeCapability_AccessMode_SINGLE_NODE_READER_ONLY ||
		mode == csi.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY {
		options = append(options, "ro") // last, so that it overrides "rw"
	}
	return options, nil
}

// checkCapabilities returns an error unless there are capabilities, and volumes have them all.
func checkCapabilities(list []*csi.VolumeCapability) error {
	if len(list) == 0 {
		return missing("volume capability")
	}
	for _, c := range list {
		if _, err := mountOptions(c, false); err != nil {
			return err
		}
	}
	return nil
}

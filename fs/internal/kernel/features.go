package kernel

import (
	"strings"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// Features is a set of abilities that not every supported kernel has. They are taken from the
// kernel's INIT request, and never from its release, because distributions backport.
type Features uint

// The comments name the release of Linux that introduced each.
const (
	// KillSuid: a request says whether its caller may keep setuid and setgid (5.11).
	KillSuid Features = 1 << iota
	// KillSetgidForACL: so does one that sets an ACL (5.13).
	KillSetgidForACL
	// ZeroRange: FALLOC_FL_ZERO_RANGE reaches the mount (5.14).
	ZeroRange
	// Tmpfile: O_TMPFILE reaches the mount (6.1).
	Tmpfile
	// ExpireNames: a name can be invalidated without detaching the mounts on it (6.5).
	ExpireNames
	// MapDirect: a handle that bypasses the page cache can be mapped (6.6).
	MapDirect
	// IDMap: the mount can be bound with an ID map (6.12).
	IDMap
	// MunmapWaits: munmap and exit wait for the replies to a mapping's last pages (6.16).
	MunmapWaits
	// Prune: the kernel evicts unused inodes when it is asked to (6.18).
	Prune
)

// feature says how INIT shows one of Features, and what happens without it.
type feature struct {
	is   Features
	name string
	// flag is its capability. One that has none came with a minor version of the protocol.
	flag  uint64
	minor uint32
	// loss is what does not hold without it, or "" if that costs only time or memory.
	loss string
}

var features = []feature{
	{is: KillSuid, name: "HANDLE_KILLPRIV_V2", flag: fuse.CAP_HANDLE_KILLPRIV_V2},
	{is: KillSetgidForACL, name: "SETXATTR_EXT", flag: fuse.CAP_SETXATTR_EXT},
	{is: ZeroRange, name: "ZERO_RANGE", minor: 34, loss: "fallocate cannot zero a range"},
	{is: Tmpfile, name: "TMPFILE", minor: 37, loss: "O_TMPFILE fails"},
	{is: ExpireNames, name: "HAS_EXPIRE_ONLY", flag: fuse.CAP_HAS_EXPIRE_ONLY,
		loss: "getcwd may fail in a directory that another client has just created or renamed"},
	{is: MapDirect, name: "DIRECT_IO_ALLOW_MMAP", flag: fuse.CAP_DIRECT_IO_ALLOW_MMAP,
		loss: "an append through O_RDWR may be split, and shared mappings fail with --direct-io"},
	{is: IDMap, name: "ALLOW_IDMAP", flag: fuse.CAP_ALLOW_IDMAP, loss: "ID-mapped binds fail"},
	{is: MunmapWaits, name: "MUNMAP_WAITS", minor: 44, loss: "the mapping of a closed file is durable only after msync or a sync of the mount"},
	{is: Prune, name: "NOTIFY_PRUNE", minor: 45},
}

// Missing returns what a kernel lacks.
func Missing(init *fuse.InitIn) (missing Features) {
	for _, f := range features {
		if init.Flags64()&f.flag != f.flag || !init.SupportsVersion(7, f.minor) {
			missing |= f.is
		}
	}
	return missing
}

// Flags returns the capabilities of INIT that belong to a set.
func (s Features) Flags() (flags uint64) {
	for _, f := range features {
		if s&f.is != 0 {
			flags |= f.flag
		}
	}
	return flags
}

// Lacks reports whether the mount must do without a feature.
func (k *Kernel) Lacks(f Features) bool { return k.missing&f != 0 }

// LogMissing logs one line if the kernel lacks anything. It is a warning if calls fail because of
// that, or keep a weaker promise.
func (k *Kernel) LogMissing() {
	var names, losses []string
	for _, f := range features {
		if !k.Lacks(f.is) {
			continue
		}
		if names = append(names, f.name); f.loss != "" {
			losses = append(losses, f.loss)
		}
	}
	const message = "the kernel lacks FUSE features; see Kernels in docs/use/mount.md"
	switch lacks := strings.Join(names, ","); {
	case len(losses) > 0:
		k.Log.Warn(message, "lacks", lacks, "effects", strings.Join(losses, "; "))
	case len(names) > 0:
		k.Log.Info(message, "lacks", lacks)
	}
}

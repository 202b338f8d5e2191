package namespace

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Clients keep file attributes and checksums in user metadata. Entries are applied by these rules,
// so they change only with the protocol.

// dropContentMetadata removes the user metadata that describes one particular content.
func dropContentMetadata(meta map[string]string) {
	for name := range meta {
		switch name {
		case "mtime", "ctime", "md5chksum", // rclone and s3fs-fuse
			"s3cmd-attrs", "mc-attrs", "file-mtime", "goog-reserved-file-mtime", "s3b-last-modified", "s3b-sha256",
			"src_last_modified_millis", "large_file_sha1",
			"checksum", "content-md5", "crc32", "crc32c", "md5", "md5sum", "sha1", "sha1sum", "sha256", "sha256sum", "sha512":
			delete(meta, name)
		}
	}
}

// POSIXMetadata is the file attributes that user metadata states; nil is not stated.
type POSIXMetadata struct {
	Mode     *uint32 // without setuid and setgid
	UID, GID *uint32
	Mtime    *int64
}

// ParsePOSIXMetadata reads the metadata of rclone and s3fs-fuse. A value in another format is
// ordinary metadata that happens to have the same name.
func ParsePOSIXMetadata(meta map[string]string, isDir bool) (p POSIXMetadata) {
	if len(meta) == 0 {
		return p
	}
	if mode, _, ok := parseMode(meta["mode"], isDir); ok {
		p.Mode = new(mode & 0o1777)
	}
	p.UID, p.GID, p.Mtime = parseID(meta["uid"]), parseID(meta["gid"]), parseTime(meta["mtime"])
	return p
}

// parseMode reads st_mode, which rclone writes in octal and s3fs-fuse in decimal. The type bits tell
// the two apart.
func parseMode(s string, isDir bool) (mode uint32, base int, ok bool) {
	fileType := uint64(0o100000)
	if isDir {
		fileType = 0o040000
	}
	for _, base := range []int{8, 10} {
		if v, err := strconv.ParseUint(s, base, 16); err == nil && (v&^0o7777 == fileType || v <= 0o7777) {
			return uint32(v), base, true
		}
	}
	return 0, 0, false
}

func parseID(s string) *uint32 {
	if v, err := strconv.ParseUint(s, 10, 32); err == nil && v != math.MaxUint32 { // to chown, that means unchanged
		return new(uint32(v))
	}
	return nil
}

// parseTime reads seconds since 1970 with an optional fraction, and returns nanoseconds.
func parseTime(s string) *int64 {
	if strings.Trim(s, "-.0123456789") != "" {
		return nil
	}
	whole, fraction, _ := strings.Cut(s, ".")
	if whole == "" || whole == "-" {
		return nil
	}
	ns, err := strconv.ParseInt(whole+(fraction + "000000000")[:9], 10, 64)
	if err != nil {
		return nil
	}
	return &ns
}

func formatTime(ns int64) string {
	sign, abs := "", uint64(ns)
	if ns < 0 {
		sign, abs = "-", -abs
	}
	const second = uint64(time.Second)
	fraction := strconv.FormatUint(second+abs%second, 10)[1:]
	return sign + strconv.FormatUint(abs/second, 10) + strings.TrimRight("."+fraction, ".0")
}

// renewPOSIXMetadata updates the metadata that agreed with an attribute which has changed since was.
func renewPOSIXMetadata(i, was *object.Inode) {
	p := ParsePOSIXMetadata(i.Meta, i.IsDir())
	if p.Mode != nil && *p.Mode == was.Mode&0o1777 && i.Mode != was.Mode {
		mode, base, _ := parseMode(i.Meta["mode"], i.IsDir())
		if mode <= 0o7777 {
			base = 8 // without type bits, a decimal number could be read as octal
		}
		i.Meta["mode"] = strconv.FormatUint(uint64(mode&^0o7777|i.Mode), base)
	}
	if p.UID != nil && *p.UID == was.UID && i.UID != was.UID {
		i.Meta["uid"] = strconv.FormatUint(uint64(i.UID), 10)
	}
	if p.GID != nil && *p.GID == was.GID && i.GID != was.GID {
		i.Meta["gid"] = strconv.FormatUint(uint64(i.GID), 10)
	}
	if p.Mtime != nil && *p.Mtime == was.Mtime && i.Mtime != was.Mtime {
		i.Meta["mtime"] = formatTime(i.Mtime)
	}
}

package versions

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// NullVersion is the id of what was made while its bucket kept no versions.
const NullVersion = "null"

// The kinds of names under versionsDir: KEY, NUL, 16 hexadecimal digits that fall with the time, and one of these.
const (
	KindNumbered   = 'v'
	kindNull       = 'n'
	kindMarker     = 'd' // a delete marker: an empty file
	kindNullMarker = 'e'
)

// FormatName is the end of the name of a version that was made at a time, ns since 1970. Later ones sort first.
func FormatName(born int64, kind byte) string { return fmt.Sprintf("%016x%c", ^uint64(born), kind) }

// ParseName reads what versionName wrote.
func ParseName(name string) (born int64, kind byte, ok bool) {
	if len(name) != 17 || !strings.ContainsRune("vnde", rune(name[16])) {
		return 0, 0, false
	}
	at, err := strconv.ParseUint(name[:16], 16, 64)
	return int64(^at), name[16], err == nil
}

// ID is the id that clients know a version by.
func ID(name string) string {
	if _, kind, _ := ParseName(name); kind == kindNull || kind == kindNullMarker {
		return NullVersion
	}
	return name
}

// VersionTime is when a version was made, which its id tells; zero for that of NullVersion.
func VersionTime(id string) time.Time {
	if born, _, ok := ParseName(id); ok {
		return time.Unix(0, born)
	}
	return time.Time{}
}

// isNull reports whether an object has no version of its own.
func isNull(v *control.Versioning, i *object.Inode) bool { return i.Null || i.Btime < v.Since }

// NameOf is the name that an object has, or would get, among the versions.
func NameOf(v *control.Versioning, i *object.Inode) string {
	if isNull(v, i) {
		return FormatName(i.Btime, kindNull)
	}
	return FormatName(i.Btime, KindNumbered)
}

// VersionID is the id of the version that an object's record is of; "" in a bucket that never kept versions.
func (kp *Keeper) VersionID(root object.InodeID, i *object.Inode) string {
	v := kp.Cluster.Versioning(root)
	switch {
	case v == nil:
		return ""
	case i.IsDir():
		return NullVersion
	}
	return ID(NameOf(v, i))
}

// VersionOf is VersionID in a bucket that is known by its name.
func (kp *Keeper) VersionOf(ctx context.Context, bucket string, i *object.Inode) string {
	if s := kp.Cluster.State(); s == nil || len(s.Versioned) == 0 {
		return ""
	}
	_, root, err := kp.Paths.Root(ctx, bucket)
	if err != nil {
		return ""
	}
	return kp.VersionID(root, i)
}

// LatestMarker is the id of the delete marker because of which a key leads to nothing, or "".
func (kp *Keeper) LatestMarker(ctx context.Context, bucket, key string) string {
	if s := kp.Cluster.State(); s == nil || len(s.Versioned) == 0 {
		return ""
	}
	_, root, err := kp.Paths.Root(ctx, bucket)
	if err != nil || kp.Cluster.Versioning(root) == nil {
		return ""
	}
	list, err := kp.List(ctx, root, key, 1)
	switch {
	case err != nil || len(list) == 0:
		return ""
	case list[0].IsMarker():
		return ID(list[0].Name)
	}
	return ImpliedMarker(&list[0])
}

package versions

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// NullVersion is the ID of a version that was created while versioning was not enabled.
const NullVersion = "null"

// A name under paths.VersionsDir is the key, NUL, the inverted birth time as 16 hexadecimal digits,
// and one of these kinds.
const (
	KindNumbered   = namespace.NumberedVersion
	kindNull       = 'n'
	KindMarker     = 'd' // a delete marker: an empty file
	KindNullMarker = 'e'
)

// FormatName returns the name suffix of a version born at a Unix time in ns. Newer ones sort first.
func FormatName(born int64, kind byte) string { return namespace.VersionSuffix(born, kind) }

// ParseName is the inverse of FormatName.
func ParseName(name string) (born int64, kind byte, ok bool) {
	if len(name) != 17 || !strings.ContainsRune("vnde", rune(name[16])) {
		return 0, 0, false
	}
	at, err := strconv.ParseUint(name[:16], 16, 64)
	return int64(^at), name[16], err == nil
}

// ID returns the version ID that clients see for a name suffix.
func ID(name string) string {
	if _, kind, _ := ParseName(name); kind == kindNull || kind == KindNullMarker {
		return NullVersion
	}
	return name
}

// These kinds occur only in IDs. They stand for KindNumbered and kindNull.
const (
	kindAlias     = 'w'
	kindNullAlias = 'o'
)

// Alias returns another ID of the version with a name suffix. It is listed under that while the
// current file has its ID.
func Alias(name string) string {
	born, kind, _ := ParseName(name)
	if kind == kindNull {
		return FormatName(born, kindNullAlias)
	}
	return FormatName(born, kindAlias)
}

// Unalias is the inverse of Alias. It returns any other ID as it is.
func Unalias(id string) string {
	switch {
	case len(id) != 17:
		return id
	case id[16] == kindAlias:
		return id[:16] + string(KindNumbered)
	case id[16] == kindNullAlias:
		return id[:16] + string(kindNull)
	}
	return id
}

// SuffixOf is the inverse of ID, for a version or a marker of another bucket. "" is the null version too,
// which was born at the given time.
func SuffixOf(id string, born int64, marker bool) (string, error) {
	switch isNull := id == "" || id == NullVersion; {
	case isNull && (born <= 0 || born > maxBorn):
		return "", object.Errorf(object.KindInvalid, "the birth time of a version must be between the years 1970 and 2200")
	case isNull && marker:
		return FormatName(born, KindNullMarker), nil
	case isNull:
		return FormatName(born, kindNull), nil
	}
	suffix := Unalias(id)
	born, kind, ok := ParseName(suffix)
	if !ok || born <= 0 || born > maxBorn || suffix != FormatName(born, kind) || marker != (kind == KindMarker) || ID(id) == NullVersion {
		return "", object.Errorf(object.KindInvalid, "%q is not an ID that BucketDB gives to such a version: derive one from the version's time", id)
	}
	return suffix, nil
}

// maxBorn leaves room for the later versions of a key, in the year 2200.
const maxBorn = 7_258_118_400 * int64(time.Second)

// VersionTime returns the birth time in a version ID, or the zero time for NullVersion.
func VersionTime(id string) time.Time {
	if born, _, ok := ParseName(Unalias(id)); ok {
		return time.Unix(0, born)
	}
	return time.Time{}
}

// NameOf returns the name suffix that an object has, or would have, as a noncurrent version.
func NameOf(v *control.Versioning, i *object.Inode) string {
	if member.IsNullVersion(v, i) {
		return FormatName(i.Btime, kindNull)
	}
	return FormatName(i.Btime, KindNumbered)
}

// VersionID returns an object's version ID, or "" if its bucket was never versioned.
func (vs *Store) VersionID(root object.InodeID, i *object.Inode) string {
	v := vs.Cluster.Versioning(root)
	switch {
	case v == nil:
		return ""
	case i.IsDir():
		return NullVersion
	}
	return ID(NameOf(v, i))
}

// VersionOf is VersionID with the bucket given by name.
func (vs *Store) VersionOf(ctx context.Context, bucket string, i *object.Inode) string {
	if s := vs.Cluster.State(); s == nil || len(s.Versioned) == 0 {
		return ""
	}
	_, root, err := vs.Paths.Root(ctx, bucket)
	if err != nil {
		return ""
	}
	return vs.VersionID(root, i)
}

// LatestMarker returns the ID of the delete marker that hides a missing key, or "".
func (vs *Store) LatestMarker(ctx context.Context, bucket, key string) string {
	if s := vs.Cluster.State(); s == nil || len(s.Versioned) == 0 {
		return ""
	}
	_, root, err := vs.Paths.Root(ctx, bucket)
	if err != nil || vs.Cluster.Versioning(root) == nil {
		return ""
	}
	list, err := vs.List(ctx, root, key, 1)
	if err != nil || len(list) == 0 {
		return ""
	}
	return MarkerAbove(&list[0])
}

// MarkerAbove returns the ID of the delete marker of a missing key, or "" if its newest version is nil.
func MarkerAbove(newest *Noncurrent) string {
	switch {
	case newest == nil:
		return ""
	case newest.IsMarker():
		return ID(newest.Name)
	}
	return ImpliedMarker(newest)
}

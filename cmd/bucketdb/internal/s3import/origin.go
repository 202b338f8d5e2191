package s3import

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// An import changes and deletes only what an import from the same source has stored, and what nobody has changed since.
// It keeps no state of its own for that: each copy says where it came from, so a killed run leaves nothing half known.

// origin is the value of object.XattrOrigin.
type origin struct {
	// Seal is a digest of the source, the key, the content and its Last-Modified. A write, a rename or a copy keeps the
	// attribute, but changes one of those.
	Seal string `json:"seal"`
	// Version is the ID at the source. It is "" after an import without history.
	Version string `json:"version,omitempty"`
	// Modified is the Last-Modified of a directory at the source, in milliseconds. A file keeps that as its own.
	Modified int64 `json:"modified,omitempty"`
	// Tags is a digest of those that it has got from the source. If it has others, they were changed here.
	Tags string `json:"tags,omitempty"`
	// Attributes is the attributeDigest that it came with. Without one, its user metadata says what that was.
	Attributes string `json:"attributes,omitempty"`
	// Encrypted means that it was so at the source.
	Encrypted bool `json:"encrypted,omitempty"`
	// Partial means that it lacks something which only its headers at the source show.
	Partial bool `json:"partial,omitempty"`
}

func digest(parts ...any) []byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "%#v", parts))
	return sum[:12]
}

// textDigest is "" for no text.
func textDigest(text string) string {
	if text == "" {
		return ""
	}
	return fmt.Sprintf("%x", digest(text))
}

// originOf returns the zero origin for a file without one.
func originOf(n *object.Inode) (o origin) {
	if json.Unmarshal(n.Xattrs[object.XattrOrigin], &o) != nil {
		return origin{}
	}
	return o
}

func (o origin) String() string {
	raw, _ := json.Marshal(o) // all its types can be encoded
	return string(raw)
}

func (s *Source) seal(v version) string {
	if v.isDir() { // the times of a directory change with its names
		v = version{key: v.key, modified: time.Unix(0, 0)}
	}
	return fmt.Sprintf("%x", digest(s.host, s.bucket, v.key, v.plainETag(), v.size, v.modified.UnixNano()))
}

// gave reports whether a file or directory is a copy from this source, with the content that it came with.
func (s *Source) gave(key string, n *object.Inode) bool {
	return originOf(n).Seal == s.seal(version{key: key, etag: n.ETag(), size: n.Size, modified: time.Unix(0, n.LastModified())})
}

// tagsOf returns the tags of a file, spelled as those of a description.
func tagsOf(n *object.Inode) string {
	tags, _ := url.ParseQuery(string(n.Xattrs[object.XattrTags]))
	return tags.Encode()
}

// ownXattrs returns the extended attributes of a file that neither an import nor S3's tags and headers account for.
func ownXattrs(n *object.Inode) map[string][]byte {
	own := map[string][]byte{}
	for name, value := range n.Xattrs {
		if name == policy.ListAttribute || name != attrIncomplete && !strings.HasPrefix(name, "trusted.bucketdb.") {
			own[name] = append([]byte{}, value...) // an empty value may come as nil
		}
	}
	return own
}

// attributeDigest covers what can be set on a file without changing its content or its Last-Modified, besides tags.
func attributeDigest(n *object.Inode) string {
	return fmt.Sprintf("%x", digest(n.Mode, n.UID, n.GID, ownXattrs(n)))
}

// statedAttributes returns the mode and owner that a copy with some user metadata gets.
func statedAttributes(meta map[string]string, isDir bool) *object.Inode {
	stated, mode := namespace.ParsePOSIXMetadata(meta, isDir), uint32(0o644)
	if isDir {
		mode = 0o755
	}
	return &object.Inode{Mode: *cmp.Or(stated.Mode, &mode), UID: aws.ToUint32(stated.UID), GID: aws.ToUint32(stated.GID)}
}

// statesAttributes reports whether user metadata has a mode or an owner.
func statesAttributes(meta map[string]string, isDir bool) bool {
	stated := namespace.ParsePOSIXMetadata(meta, isDir)
	return stated.Mode != nil || stated.UID != nil || stated.GID != nil
}

// attributesToNote returns origin.Attributes for a new file. Metadata that states a mode or an owner cannot serve in its
// place, because a chmod or chown rewrites that.
func attributesToNote(meta map[string]string) string {
	if !statesAttributes(meta, false) {
		return ""
	}
	return attributeDigest(statedAttributes(meta, false))
}

// hasOwnAttributes reports whether the mode, owner or extended attributes of a copy were changed here.
func hasOwnAttributes(n *object.Inode) bool {
	return attributeDigest(n) != cmp.Or(originOf(n).Attributes, attributeDigest(statedAttributes(n.Meta, n.IsDir())))
}

// tagChange says what to do about the tags of a copy.
type tagChange int

const (
	tagsStay tagChange = iota
	tagsFollow
	tagsConflict
)

const tagsConflictReason = "its tags were changed both here and at the source, so those here stay"

// compareTags decides by which side has changed the tags that a copy came with. theirs is nil if they are unknown.
func compareTags(n *object.Inode, theirs *string) tagChange {
	switch came, ours := originOf(n).Tags, tagsOf(n); {
	case theirs == nil || *theirs == ours || textDigest(*theirs) == came:
		return tagsStay
	case textDigest(ours) == came:
		return tagsFollow
	}
	return tagsConflict
}

// markerTime returns the time that the copy of a delete marker gets. A marker has no attributes, so its seal is in the
// nanoseconds below the millisecond, which S3 does not show. One in a million markers of other origins has the same,
// and none from a clock that counts microseconds.
func (s *Source) markerTime(key string, modified time.Time) int64 {
	milliseconds := modified.UnixMilli()
	seal := int64(binary.BigEndian.Uint32(digest(s.host, s.bucket, key, milliseconds)) % uint32(time.Millisecond))
	if seal%int64(time.Microsecond) == 0 {
		seal++
	}
	return milliseconds*int64(time.Millisecond) + seal
}

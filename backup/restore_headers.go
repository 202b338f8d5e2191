package backup

import (
	"encoding/json"
	"maps"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// attrS3 is the record in which the S3 gateway keeps an object's headers.
const attrS3 = "trusted.bucketdb.s3"

// withRecordFor returns the attributes for a restored file that has the given ETag; "" is none that is
// stored. The gateway drops Content-Encoding from a record that names another ETag, so where the ETag
// is not kept, the record is reduced to its headers and the new ETag.
func withRecordFor(n *object.Inode, etag string) *object.Inode {
	var record struct {
		Headers map[string]string `json:"headers"`
		ETag    string            `json:"etag,omitempty"`
	}
	if json.Unmarshal(n.Xattrs[attrS3], &record) != nil || record.Headers["Content-Encoding"] == "" || record.ETag == "" {
		return n
	}
	if n.ETagValue != "" && (n.ETagValue == etag || n.ETagValue != record.ETag) { // kept, or outdated before the backup
		return n
	}
	record.ETag = etag
	raw, err := json.Marshal(record)
	if err != nil {
		return n
	}
	out := *n
	out.Xattrs = maps.Clone(n.Xattrs)
	out.Xattrs[attrS3] = raw
	return &out
}

// needsNewETag reports whether a file's record has to name an ETag that the server has yet to choose.
func needsNewETag(n *object.Inode) bool { return n.ETagValue == "" && withRecordFor(n, "") != n }

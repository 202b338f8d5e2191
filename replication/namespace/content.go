package namespace

import (
	"crypto/md5"
	"encoding/hex"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// emptyETag is the MD5 of nothing.
const emptyETag = "d41d8cd98f00b204e9800998ecf8427e"

func md5ETag(content []byte) string {
	sum := md5.Sum(content)
	return hex.EncodeToString(sum[:])
}

func isMD5(etag string) bool { return len(etag) == len(emptyETag) }

// opaqueETag has the shape of a multipart ETag, which S3 clients do not take for an MD5.
func opaqueETag(i *object.Inode) string {
	return i.ID.String() + object.InodeID(i.Version).String() + "-1"
}

// describeNew gives a new inode the Last-Modified and the ETag that its proposer left open.
func (s *state) describeNew(i *object.Inode) {
	if !s.unified {
		return
	}
	if i.Modified == 0 {
		i.Modified = s.now
	}
	switch {
	case i.ETagValue != "":
	case i.Type == object.TypeSymlink:
		i.ETagValue = md5ETag([]byte(i.Target))
	case i.Size == 0:
		i.ETagValue = emptyETag
	default:
		i.ETagValue = opaqueETag(i)
	}
}

// describeWritten renews what described a file's content before this entry changed it.
func (s *state) describeWritten(i *object.Inode) {
	if i.Modified != 0 { // also for a proposer that has yet to learn of the floor
		i.Modified = s.now
	}
	if s.unified {
		i.Modified, i.ETagValue = s.now, ""
		s.describeNew(i)
		dropContentMetadata(i.Meta)
	}
}

// renamed records that the content is new under the inode's key.
func (s *state) renamed(i *object.Inode) {
	if s.unified {
		i.Modified = s.now
	}
}

// describeAttr keeps what describes an inode right across a SetAttr. was is the inode before it.
func (s *state) describeAttr(i, was *object.Inode, c *SetAttr) {
	if !s.unified {
		return
	}
	if c.Mtime != nil && i.Modified == 0 {
		i.Modified = was.Mtime
	}
	if c.Explicit {
		i.Modified, i.ETagValue = s.now, emptyETag
	}
	if c.Renamed {
		s.renamed(i)
	}
	if !c.SetMeta {
		renewPOSIXMetadata(i, was)
	}
}

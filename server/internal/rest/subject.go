package rest

import (
	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// subjectKey is the key in gin's context of what a request is about: a *string or an *object.Inode.
const subjectKey = "bucketdb.subject"

// NoteBucket counts a request whose route names no bucket for one.
func NoteBucket(c *gin.Context, name *string) { c.Set(subjectKey, name) }

// NoteInode counts a request for the bucket of the first inode that it reads or changes.
func NoteInode(c *gin.Context, n *object.Inode) {
	if _, noted := c.Get(subjectKey); !noted && n != nil {
		c.Set(subjectKey, n)
	}
}

// Subject returns what a request was about: a bucket, which may not exist, or else the inode in its
// path and the one of NoteInode. Each may be zero.
func Subject(c *gin.Context) (bucket string, ino object.InodeID, found *object.Inode) {
	if c.Param("bucket") != "" {
		bucket, _ = Bucket(c) // an invalid name is no bucket's
		return bucket, 0, nil
	}
	noted, _ := c.Get(subjectKey)
	if name, ok := noted.(*string); ok {
		return *name, 0, nil
	}
	if c.Param("inode") != "" {
		ino, _ = Inode(c) // likewise
	}
	found, _ = noted.(*object.Inode)
	return "", ino, found
}

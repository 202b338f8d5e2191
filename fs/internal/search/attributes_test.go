package search

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"

	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A restore, a clone and a mirror must carry every attribute. A comparison notices the loss of one only
// where it differs from the default, so this file makes them all vary.

// attributesOf returns model.File.Attributes.
func attributesOf(n *object.Inode) string {
	all := fmt.Sprintf("the owner %d:%d, the type %q, the metadata %q and the extended attributes %s", n.UID, n.GID, n.ContentType, n.Meta, xattrsOf(n, false))
	if n.Type == object.TypeRegular {
		all += fmt.Sprintf(", with the ETag %s and the digest %x", n.ETag(), n.SHA256)
	}
	return all
}

func ownerOf(uid, gid uint32) string { return fmt.Sprint(uid, ":", gid) }

// anyAttributes returns an owner, an mtime or both, which seldom repeat.
func anyAttributes(rng *rand.Rand) (a api.SetAttr) {
	kind := rng.IntN(3)
	if kind != 0 {
		a.UID, a.GID = new(rng.Uint32N(1000)), new(rng.Uint32N(1000))
	}
	if kind != 1 {
		a.Mtime = new(1 + rng.Int64N(1e18))
	}
	return a
}

// setting returns a call that also sets the owner and the mtime of a.
func setting(c *model.Call, a api.SetAttr) *model.Call {
	if a.UID != nil {
		c.Owner = ownerOf(*a.UID, *a.GID)
	}
	if a.Mtime != nil {
		c.Mtime = *a.Mtime
	}
	return c
}

// xattrsOf describes either the extended attributes that S3 keeps, or the others.
func xattrsOf(n *object.Inode, ofS3 bool) string {
	some := maps.Clone(n.Xattrs)
	maps.DeleteFunc(some, func(name string, _ []byte) bool { return strings.HasPrefix(name, "trusted.bucketdb.") != ofS3 })
	return fmt.Sprintf("%q", some)
}

// anyDirectory returns a directory whose permissions and owner seldom repeat.
func anyDirectory(rng *rand.Rand) api.NewNode {
	return api.NewNode{Type: api.Type(object.TypeDirectory), Mode: 0o700 | rng.Uint32N(0o100), UID: rng.Uint32N(1000), GID: rng.Uint32N(1000)}
}

// changeAttributes gives a third of the arena's files and directories other attributes of every kind.
func (j *job) changeAttributes() bool {
	for _, key := range j.before.Paths() {
		f := j.before.Files[key]
		if model.IsSecret(key) || strings.Contains(key, model.Implicit) || !oneIn(j.rng, 3) {
			continue
		}
		ino, like, text := object.InodeID(f.Number), anyDirectory(j.rng), j.unique("value")
		change := api.SetAttr{UID: &like.UID, GID: &like.GID, Mtime: new(1 + j.rng.Int64N(1e18))}
		if f.Type != model.Symlink {
			change.Mode, change.ContentType, change.Meta = &like.Mode, new("text/"+text), map[string]string{pick(j.rng, "one", "two"): text}
		}
		_, err := j.admin.SetAttr(j.ctx, ino, change)
		if err == nil && f.Type != model.Symlink {
			err = j.admin.SetXattr(j.ctx, ino, pick(j.rng, "user.one", "user.two"), []byte(text), false, false)
		}
		if !j.request("changing the attributes of "+key, err) {
			break
		}
	}
	return true
}

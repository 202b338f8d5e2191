package guard

import (
	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/snapview"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// PermitHistory returns, for each entry, why the caller may not read all of it, or nil. snapshot is the
// name of the one that has them, or "".
//
// A reader of all buckets gets the attributes of each file whose content it can read by another route.
// No policy keeps it from the live bucket's current files, which it can open by inode, or from the tags
// in an inode that it may read.
func (g *Guard) PermitHistory(c *gin.Context, bucket, snapshot string, entries []replication.HistoryEntry) ([]error, error) {
	refused := make([]error, len(entries))
	if !g.Required(c) {
		return refused, nil
	}
	all, err := g.Everywhere(c, auth.Read)
	if err != nil {
		return nil, err
	}
	type read struct {
		entry  int
		suffix string // of the action
	}
	var reads []read
	for i, e := range entries {
		if e.Inode == nil || e.Marker || e.Key == "" { // a listing shows all of these
			continue
		}
		if all && snapshot == "" && !e.Noncurrent {
			continue
		}
		if reads = append(reads, read{i, ""}); !all && e.Inode.Xattrs[object.XattrTags] != nil {
			reads = append(reads, read{i, "Tagging"})
		}
	}
	get := policy.Request{Bucket: bucket, HTTP: c.Request, REST: true, DenyOnly: true}
	denied, err := g.Authority.PermitAll(c.Request.Context(), rest.Caller(c), auth.Read, get, len(reads), func(i int, r *policy.Request) {
		e := &entries[reads[i].entry]
		if r.Action, r.Key = "s3:GetObject"+reads[i].suffix, e.Key; e.Noncurrent {
			r.Action, r.Version = "s3:GetObjectVersion"+reads[i].suffix, e.ID
		}
		if snapshot != "" {
			r.Alias = snapview.Key(snapshot, e.Key)
		}
		r.Tags = func() ([]byte, error) { return TagsOf(e.Inode, nil) }
	})
	for i, why := range denied {
		if why != nil {
			refused[reads[i].entry] = why
		}
	}
	return refused, err
}

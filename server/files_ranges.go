package server

import (
	"net/http"
	"strconv"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// changeRanges is PATCH /fs/inodes/:inode/content?ranges=[&holes].
func (s fileAPI) changeRanges(c *gin.Context) error {
	ino, err := inodeParam(c)
	if err != nil {
		return err
	}
	q, err := query(c)
	if err != nil {
		return err
	}
	parsed, err := api.ParseRanges(q.Get("ranges"))
	if err != nil {
		return err
	}
	ranges, size := make([]replication.Range, len(parsed)), int64(0)
	for i, r := range parsed {
		ranges[i], size = replication.Range(r), min(size+r.Length, object.MaxFileSize)
	}
	ctx, body, o, err := s.content(c)
	if err != nil {
		return err
	}
	var out api.Written
	var n *object.Inode
	switch holes := q.Has("holes"); {
	case !httpx.IsUnconditional(o.Cond):
		return object.Errorf(object.KindNotSupported, "this operation does not support conditional headers; omit them")
	case holes && (o.Size != 0 || c.GetHeader(api.HeaderAttr) != ""):
		return object.Errorf(object.KindInvalid, "holes take neither a body nor %s", api.HeaderAttr)
	case holes:
		n, out.Previous, err = s.fileStore.PunchRanges(ctx, ino, ranges)
	case size > api.MaxRangeBytes:
		return tooLarge(api.MaxRangeBytes)
	case o.Size >= 0 && o.Size != size:
		return object.Errorf(object.KindInvalid, "the ranges have %d bytes, but the body has %d", size, o.Size)
	default:
		out.Length = size
		n, out.Previous, err = s.fileStore.WriteRanges(ctx, ino, ranges, body, o.Attr)
	}
	if err != nil {
		return object.WithOp(err, "change ranges", "", "")
	}
	s.metrics.received.Add(float64(out.Length))
	out.Inode, out.Offset = s.withRoom(c, n), ranges[0].Offset
	return s.writeJSON(c, http.StatusOK, out)
}

// maxSteps bounds the versions in api.HeaderSteps, since proxies limit the size of headers.
const maxSteps = 64

// setSteps reports the intermediate versions of a publication.
func setSteps(c *gin.Context, versions []uint64) {
	if len(versions) == 0 || len(versions) > maxSteps {
		return
	}
	texts := make([]string, len(versions))
	for i, v := range versions {
		texts[i] = strconv.FormatUint(v, 10)
	}
	c.Header(api.HeaderSteps, strings.Join(texts, ","))
}

package files

import (
	"net/http"
	"strconv"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/records"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/scope"
	"github.com/skshohagmiah/bucketdb/server/internal/wire"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// writeContent is PUT /fs/inodes/:inode/content?offset=N|append[&truncate].
func (s *Service) writeContent(c *gin.Context, ino object.InodeID) error {
	q := rest.Query(c)
	if q.Has("append") == q.Has("offset") {
		return object.Errorf(object.KindInvalid, "a write needs either offset=N or append")
	}
	offset, err := httpx.IntParam(q, "offset", 0, 0, object.MaxFileSize)
	if err != nil {
		return err
	}
	ctx, r, o, err := wire.OpenContent(c, s.IO)
	if err != nil {
		return err
	}
	o.Append, o.Truncate = q.Has("append"), q.Has("truncate")
	n, at, err := s.Node.Write(ctx, ino, offset, r, o)
	if err != nil {
		return object.WithOp(err, "write", "", "")
	}
	s.IO.CountReceived(max(o.Size, 0))
	return s.IO.WriteRecords(c, http.StatusOK, records.Written{Attr: s.Records.WithSpace(c, n).Record(), Offset: at})
}

// punch is DELETE /fs/inodes/:inode/content?offset=&length=[&grow].
func (s *Service) punch(c *gin.Context, ino object.InodeID) error {
	q := rest.Query(c)
	if !q.Has("offset") || !q.Has("length") {
		return object.Errorf(object.KindInvalid, "a hole needs offset=N and length=N")
	}
	offset, err := httpx.IntParam(q, "offset", 0, 0, object.MaxFileSize)
	if err != nil {
		return err
	}
	least := int64(1)
	if q.Has("grow") {
		least = 0
	}
	length, err := httpx.IntParam(q, "length", 0, least, object.MaxFileSize)
	if err != nil {
		return err
	}
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	n, err := s.Node.Punch(ctx, ino, offset, length, q.Has("grow"))
	return s.Records.Write(c, n, err, "punch", "")
}

// copyRange is POST /fs/inodes/:inode/copy.
func (s *Service) copyRange(c *gin.Context, ino object.InodeID) error {
	ctx, in, err := rest.JSONMutation[api.CopyRange](c, s.IO)
	if err != nil {
		return err
	}
	if in.Source == 0 || in.SourceOffset < 0 || in.Offset < 0 || in.Length < 0 ||
		in.Offset > object.MaxFileSize-in.Length || in.SourceOffset > object.MaxFileSize-in.Length {
		return object.Errorf(object.KindInvalid, "a copy needs a source, and offsets and a length between 0 and the maximum file size")
	}
	if err := s.Scope.Authorize(c, object.InodeID(in.Source), auth.Read); err != nil {
		return err
	}
	n, copied, err := s.Node.CopyRange(ctx, object.InodeID(in.Source), in.SourceOffset, ino, in.Offset, in.Length)
	if err != nil {
		return object.WithOp(err, "copy range", "", "")
	}
	return s.IO.WriteJSON(c, http.StatusOK, api.Written{Inode: s.Records.Of(c, n), Offset: in.Offset, Length: copied})
}

// draft is POST /fs/inodes/:inode/draft.
func (s *Service) draft(c *gin.Context, ino object.InodeID) error {
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	n, err := s.Node.Draft(ctx, ino)
	if err != nil {
		return object.WithOp(err, "draft", "", "")
	}
	if n != nil && n.DraftOf == ino { // a reused token can replay any result
		scope.MarkFound(c, n)
	}
	return s.IO.WriteJSON(c, http.StatusCreated, s.Records.Of(c, n))
}

// publish is POST /fs/inodes/:inode/publish.
func (s *Service) publish(c *gin.Context, ino object.InodeID) error {
	ctx, in, err := rest.JSONMutation[api.Publish](c, s.IO)
	if err != nil {
		return err
	}
	a, err := wire.SetAttr(in.Attr)
	if err != nil {
		return err
	}
	var n *object.Inode
	if in.Discard {
		n, err = s.Node.Discard(ctx, ino, object.InodeID(in.Draft))
	} else {
		var steps []uint64
		n, steps, err = s.Node.PublishSteps(ctx, ino, object.InodeID(in.Draft), in.MinSize, a)
		setSteps(c, steps)
	}
	if err != nil {
		return object.WithOp(err, "publish", "", "")
	}
	return s.IO.WriteJSON(c, http.StatusOK, s.Records.WithSpace(c, n))
}

// changeRanges is PATCH /fs/inodes/:inode/content?ranges=[&holes].
func (s *Service) changeRanges(c *gin.Context, ino object.InodeID) error {
	q := rest.Query(c)
	parsed, err := api.ParseRanges(q.Get("ranges"))
	if err != nil {
		return err
	}
	ranges, size := make([]replication.Range, len(parsed)), int64(0)
	for i, r := range parsed {
		ranges[i], size = replication.Range(r), min(size+r.Length, object.MaxFileSize)
	}
	ctx, body, o, err := wire.OpenContent(c, s.IO)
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
		n, out.Previous, err = s.Node.PunchRanges(ctx, ino, ranges)
	case size > api.MaxRangeBytes:
		return rest.TooLarge(api.MaxRangeBytes)
	case o.Size >= 0 && o.Size != size:
		return object.Errorf(object.KindInvalid, "the ranges have %d bytes, but the body has %d", size, o.Size)
	default:
		out.Length = size
		n, out.Previous, err = s.Node.WriteRanges(ctx, ino, ranges, body, o.Attr)
	}
	if err != nil {
		return object.WithOp(err, "change ranges", "", "")
	}
	s.IO.CountReceived(out.Length)
	out.Inode, out.Offset = s.Records.WithSpace(c, n), ranges[0].Offset
	return s.IO.WriteJSON(c, http.StatusOK, out)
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

// reserve is POST /fs/dirs/:inode/room.
func (s *Service) reserve(c *gin.Context, dir object.InodeID) error {
	ctx, in, err := rest.JSONMutation[api.ReserveRequest](c, s.IO)
	if err != nil {
		return err
	}
	o := replication.ReserveOptions{Least: in.Least, Most: in.Most, LeastFiles: in.LeastFiles, MostFiles: in.MostFiles,
		Accepted: c.GetHeader(api.HeaderAccepted) == "true"}
	if scope.IsRestricted(c) { // as in usage
		dir, o.Tenant = scope.BucketOf(c, dir), rest.Caller(c).User
	}
	r, err := s.Node.Reserve(ctx, dir, o)
	if err != nil {
		return object.WithOp(err, "reserve", "", "")
	}
	return s.IO.WriteJSON(c, http.StatusOK, api.Reservation(r))
}

// usage is GET /fs/usage[?inode=].
func (s *Service) usage(c *gin.Context) error {
	q := rest.Query(c)
	var ino object.InodeID
	var err error
	if q.Has("inode") {
		if ino, err = object.ParseInodeID(q.Get("inode")); err != nil {
			return err
		}
	}
	if scope.ReadsSome(c) && ino != 0 && ino != object.RootInode {
		if err := s.Scope.Authorize(c, ino, auth.Read); err != nil {
			return err
		}
		ino = scope.BucketOf(c, ino) // the file may count in a bucket that the caller cannot read
	}
	var u replication.Usage
	if scope.ReadsSome(c) {
		u, err = s.Node.TenantUsageAt(c.Request.Context(), ino)
	} else {
		u, err = s.Node.UsageAt(c.Request.Context(), ino)
	}
	if err != nil {
		return object.WithOp(err, "statfs", "", "")
	}
	return s.IO.WriteJSON(c, http.StatusOK, wire.Usage(u))
}

package history

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/admit"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/wire"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// put is POST /buckets/:bucket/history. Its body is a line of JSON, and then the content of a regular file.
func (s *Service) put(c *gin.Context, bucket string) error {
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	raw, err := s.openBody(c)
	if err != nil {
		return err
	}
	body := bufio.NewReader(raw)
	line, err := admit.Of(ctx).ReadDocument(&lineReader{r: body, left: api.MaxVersionHeader}, api.MaxVersionHeader)
	var in api.NewVersion
	if err == nil {
		err = rest.DecodeJSON("first line of the body", line, &in)
	}
	if err != nil {
		return err
	}
	v, err := newVersion(&in)
	if err == nil {
		err = s.permitPut(c, bucket, &v)
	}
	var content io.Reader
	if err == nil {
		content, err = contentOf(&in, body)
	}
	if err != nil {
		return object.WithOp(err, "put version", bucket, v.Key)
	}
	stored, err := s.Node.PutVersion(ctx, bucket, v, content)
	if object.IsKind(err, object.KindConflict) { // nothing was changed, so the client should retry
		err = object.Errorf(object.KindUnavailable, "%w", err)
	}
	if err != nil {
		return err
	}
	s.IO.CountReceived(in.ContentBytes())
	return s.IO.WriteJSON(c, http.StatusCreated, entryOf(stored))
}

// openBody returns a body that fails unless it has the digests that its headers declare.
func (s *Service) openBody(c *gin.Context) (io.Reader, error) {
	digests, err := httpx.DeclaredDigests(c.Request.Header)
	if err != nil {
		return nil, err
	}
	raw, err := s.IO.OpenFile(c)
	if err != nil {
		return nil, err
	}
	return httpx.Verify(raw, c.Request.ContentLength, digests)
}

// lineReader ends after the first line, and fails if that has more than left bytes.
type lineReader struct {
	r     *bufio.Reader
	left  int
	ended bool
}

func (l *lineReader) Read(p []byte) (n int, err error) {
	for ; n < len(p) && !l.ended; n++ {
		if l.left--; l.left < 0 {
			return n, object.Errorf(object.KindTooLarge, "the first line of the body is longer than %d bytes", api.MaxVersionHeader)
		}
		if p[n], err = l.r.ReadByte(); err != nil {
			return n, err
		}
		l.ended = p[n] == '\n'
	}
	if n == 0 && l.ended {
		return 0, io.EOF
	}
	return n, nil
}

// contentOf returns the rest of a body, which fails unless it has the declared SHA-256.
func contentOf(in *api.NewVersion, rest io.Reader) (io.Reader, error) {
	size, n := in.ContentBytes(), in.Entry.Node.Inode
	if size == 0 { // the end of the body completes its authentication
		if extra, err := io.CopyN(io.Discard, rest, 1); extra > 0 {
			return nil, object.Errorf(object.KindInvalid, "the version has no content, but bytes follow its line")
		} else if !errors.Is(err, io.EOF) {
			return nil, err
		}
	}
	if n == nil || in.Entry.Marker || in.Sparse || n.Type != object.TypeRegular || len(n.SHA256) == 0 {
		return httpx.VerifyWhole(rest, size, nil)
	}
	return httpx.VerifyWhole(rest, size, []httpx.Digest{httpx.SHA256("the version", n.SHA256)})
}

// newVersion validates and converts a request.
func newVersion(in *api.NewVersion) (v replication.NewVersion, err error) {
	e := &in.Entry
	v = replication.NewVersion{Sparse: in.Sparse, Replaces: in.Replaces, Precedes: in.Precedes,
		HistoryEntry: replication.HistoryEntry{Key: string(e.Key), ID: e.ID, Noncurrent: e.Noncurrent, Marker: e.Marker, Inode: e.Node.Inode}}
	for _, r := range in.Data {
		v.Data = append(v.Data, replication.Range(r))
	}
	switch {
	case e.Gone || e.Unreadable != "" || e.CustomerKey:
		return v, object.Errorf(object.KindInvalid, "an entry that is gone, unreadable or encrypted with a customer's key cannot be stored")
	case e.Marker && (e.Retention != nil || e.LegalHold):
		return v, object.Errorf(object.KindInvalid, "a delete marker cannot be locked")
	case len(in.Data) > 0 && !in.Sparse:
		return v, object.Errorf(object.KindInvalid, "ranges of data need \"sparse\": true")
	case e.Marker || v.Inode == nil:
		return v, nil
	}
	if e.Encrypted {
		v.Inode.SSE = &object.SSE{}
	}
	if e.Retention != nil || e.LegalHold {
		if v.Inode.Retain, err = retentionOf(cmp.Or(e.Retention, &api.Retention{})); err != nil {
			return v, err
		}
		v.Inode.Retain.Hold = e.LegalHold
	}
	return v, checkInode(v.Inode)
}

func retentionOf(r *api.Retention) (*object.Retention, error) {
	mode := slices.Index(modeNames(), strings.ToLower(r.Mode))
	switch {
	case mode < 0:
		return nil, object.Errorf(object.KindInvalid, "%q is not a mode of retention: give governance or compliance", r.Mode)
	case r.Until.IsZero() != (r.Mode == ""):
		return nil, object.Errorf(object.KindInvalid, "a retention needs both its mode and its end")
	case r.Mode == "":
		return &object.Retention{}, nil
	case r.Until.After(time.Unix(0, math.MaxInt64)) || r.Until.Before(time.Unix(0, 0)):
		return nil, object.Errorf(object.KindInvalid, "a retention must end between the years 1970 and 2262, not in %d", r.Until.Year())
	}
	return &object.Retention{Mode: object.RetentionMode(mode), Until: r.Until.UnixNano()}, nil
}

// maxContentType bounds a content type, which other routes take from a header.
const maxContentType = 32 << 10

// checkInode refuses attributes that no other route would have stored, and lowers the names of the metadata.
func checkInode(n *object.Inode) (err error) {
	node := api.NewNode{Type: api.Type(n.Type), Mode: n.Mode, Target: api.Name(n.Target), ETag: n.ETagValue}
	for name, value := range n.Xattrs {
		switch name {
		case object.XattrACL:
			if _, bad := object.ParseACL(value); bad != nil || len(value) > object.MaxACL || n.Type == object.TypeSymlink {
				return object.Errorf(object.KindInvalid, "%s is not an access control list for this file", name)
			}
			continue // the mode that comes with it has been derived from it
		case object.XattrTags:
			if err := object.CheckTags(value); err != nil {
				return err
			}
		}
		node.Xattrs = append(node.Xattrs, api.Xattr{Name: api.Name(name), Value: value})
	}
	if n.Type == object.TypeDirectory {
		return nil // the node refuses it
	}
	if _, err := wire.NewNode(node); err != nil {
		return err
	}
	if n.Meta, err = wire.CheckMeta(n.Meta); err != nil {
		return err
	}
	if n.Type != object.TypeRegular {
		n.Size = int64(len(n.Target))
	}
	switch {
	case (n.Type == object.TypeSymlink) != (n.Target != "") || strings.Contains(n.Target, "\x00"):
		return object.Errorf(object.KindInvalid, "a symbolic link, and nothing else, needs a target without NUL")
	case n.Size < 0 || n.Size > object.MaxFileSize:
		return object.Errorf(object.KindInvalid, "a file can have from 0 to %d bytes, not %d", int64(object.MaxFileSize), n.Size)
	case len(n.SHA256) != 0 && len(n.SHA256) != sha256.Size:
		return object.Errorf(object.KindInvalid, "a SHA-256 has %d bytes, not %d", sha256.Size, len(n.SHA256))
	case !utf8.ValidString(n.ContentType) || strings.ContainsAny(n.ContentType, "\r\n\x00") || len(n.ContentType) > maxContentType:
		return object.Errorf(object.KindInvalid, "the content type must be one line of UTF-8, of up to %d bytes", maxContentType)
	case object.AttributeBytes(n.Xattrs, n.Meta) > object.MaxXattrTotal:
		return object.Errorf(object.KindTooLarge, "the extended attributes and the metadata exceed %d bytes in total", object.MaxXattrTotal)
	}
	return nil
}

// permitPut refuses a version if the policy denies one of the S3 actions that would have made it.
func (s *Service) permitPut(c *gin.Context, bucket string, v *replication.NewVersion) error {
	if err := s.Keys.CheckWritable(c, bucket, v.Key); err != nil {
		return err
	}
	n := v.Inode
	if v.Marker || n == nil {
		return s.permit(c, bucket, v.Key, "", "s3:DeleteObject")
	}
	for name := range n.Xattrs {
		if isACL(name) { // as when the attribute is set alone
			if err := s.Guard.Allow(c, auth.Own, auth.Everything); err != nil {
				return object.Errorf(object.KindOf(err), "only an administrator can store a version with its S3 ACL (%s): %w", name, err)
			}
		}
	}
	actions := []string{"s3:PutObject"}
	if n.Xattrs[object.XattrTags] != nil {
		actions = append(actions, "s3:PutObjectTagging")
	}
	if n.Retain != nil && n.Retain.Mode != object.NoRetention {
		actions = append(actions, "s3:PutObjectRetention")
	}
	if n.Retain != nil && n.Retain.Hold {
		actions = append(actions, "s3:PutObjectLegalHold")
	}
	return s.permit(c, bucket, v.Key, "", actions...)
}

func (s *Service) permit(c *gin.Context, bucket, key, id string, actions ...string) error {
	for _, action := range actions {
		if err := s.Guard.Permit(c, auth.Own, policy.Request{Action: action, Bucket: bucket, Key: key, Version: id}); err != nil {
			return err
		}
	}
	return nil
}

// change is PATCH /buckets/:bucket/history. It changes nothing unless all of it is valid and allowed, and
// the lock, which can be refused, before the tags.
func (s *Service) change(c *gin.Context, bucket string) error {
	ctx, in, err := rest.JSONMutation[api.VersionChange](c, s.IO)
	if err != nil {
		return err
	}
	key := string(in.Key)
	retain, err := s.checkChange(c, bucket, &in)
	if err == nil && (retain != nil || in.LegalHold != nil) {
		err = s.relock(ctx, bucket, key, in.ID, retain, in.LegalHold)
	}
	if err == nil && in.Tags != nil {
		var tags []byte
		if *in.Tags != "" {
			tags = []byte(*in.Tags)
		}
		err = s.Node.SetVersionXattr(ctx, bucket, key, in.ID, object.XattrTags, tags)
	}
	if err == nil && in.Origin != nil {
		err = s.Node.SetVersionXattr(ctx, bucket, key, in.ID, object.XattrOrigin, []byte(*in.Origin))
	}
	return s.IO.NoContent(c, object.WithOp(err, "change version", bucket, key))
}

// relock changes a version's lock. Going from governance to compliance weakens nothing, but counts as a bypass, which
// would also let the period shrink. So the new end is first set in governance mode, where an earlier one is refused.
func (s *Service) relock(ctx context.Context, bucket, key, id string, retain *object.Retention, hold *bool) error {
	err := s.Node.RelockVersion(ctx, bucket, key, id, retain, hold)
	if !object.IsKind(err, object.KindPermission) || retain == nil || retain.Mode != object.Compliance {
		return err
	}
	if err := s.Node.RelockVersion(ctx, bucket, key, id, &object.Retention{Mode: object.Governance, Until: retain.Until}, nil); err != nil {
		return err
	}
	return s.Node.RelockVersion(replication.WithBypass(ctx), bucket, key, id, retain, hold)
}

// checkChange validates and authorizes a change, and returns its retention, if it has one.
func (s *Service) checkChange(c *gin.Context, bucket string, in *api.VersionChange) (retain *object.Retention, err error) {
	key := string(in.Key)
	if err := cmp.Or(httpx.CheckKey(key), s.Keys.CheckWritable(c, bucket, key)); err != nil {
		return nil, err
	}
	var actions []string
	if in.Tags != nil {
		if actions = []string{"s3:PutObjectTagging"}; in.ID != "" {
			actions = []string{"s3:PutObjectVersionTagging"}
		}
		if err := object.CheckTags([]byte(*in.Tags)); err != nil {
			return nil, err
		}
	}
	if in.Retention != nil {
		actions = append(actions, "s3:PutObjectRetention")
		if retain, err = retentionOf(in.Retention); err != nil {
			return nil, err
		}
	}
	if in.LegalHold != nil {
		actions = append(actions, "s3:PutObjectLegalHold")
	}
	if in.Origin != nil && (*in.Origin == "" || len(*in.Origin) > object.MaxXattrValue) {
		return nil, object.Errorf(object.KindInvalid, "an origin has from 1 to %d bytes", object.MaxXattrValue)
	}
	if len(actions) == 0 && in.Origin == nil {
		return nil, object.Errorf(object.KindInvalid, "the body changes nothing: give tags, retention, legal_hold or origin")
	}
	if err := s.permit(c, bucket, key, in.ID, actions...); err != nil || retain == nil && in.LegalHold == nil {
		return nil, err
	}
	b, err := s.Node.Bucket(c.Request.Context(), bucket)
	if err != nil {
		return nil, err
	}
	if locks, _ := s.Node.LocksOf(b.Root); !locks || strings.HasSuffix(key, "/") {
		return nil, object.Errorf(object.KindInvalid, "only files in a bucket with object lock can be locked")
	}
	return retain, nil
}

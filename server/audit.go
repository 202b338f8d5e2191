package server

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxAudited bounds each text of a stranger's choice in a line of the audit log.
const maxAudited = 4 << 10

func audited(name, text string) slog.Attr {
	return slog.String(name, text[:min(len(text), maxAudited)])
}

// Where gin's context has a request's details for the audit log, and a refusal that was answered as no error.
const (
	detailsKey = "bucketdb.audit"
	refusedKey = "bucketdb.refused"
)

// maxFields bounds the parameters, and the fields of a body, that a line tells.
const maxFields = 16

// auditDetail adds to the request's line what its path does not tell.
func (s *Server) auditDetail(c *gin.Context, name, value string) {
	if s.opts.Audit == nil {
		return
	}
	details := c.GetStringMapStringSlice(detailsKey)
	if details == nil {
		details = map[string][]string{}
		c.Set(detailsKey, details)
	}
	details[name] = append(details[name], value[:min(len(value), maxAudited)])
}

// auditNamed tells parameters or fields: the values of those that say what is changed, of others the name alone, for they may hold a
// signature or a secret.
func auditNamed[V any](s *Server, c *gin.Context, all map[string]V, text func(V) string) {
	others := 0
	for _, name := range slices.Sorted(maps.Keys(all)) {
		switch name {
		case "name", "new_name", "new_dir", "inode", "bucket", "key", "role", "owner", "access_key", "xattr", "version", "versionId", "versioning", "encryption",
			"path", "as", "keep_new", "schedule":
			s.auditDetail(c, name, text(all[name]))
		default:
			if others++; others <= maxFields {
				s.auditDetail(c, "also", name[:min(len(name), 64)])
			}
		}
	}
}

// auditFields tells of a JSON body, as it was understood: its text may say a thing twice.
func (s *Server) auditFields(c *gin.Context, decoded any) {
	if s.opts.Audit == nil {
		return
	}
	var fields map[string]json.RawMessage
	if raw, err := json.Marshal(decoded); err != nil || json.Unmarshal(raw, &fields) != nil {
		return
	}
	auditNamed(s, c, fields, func(v json.RawMessage) string { return strings.Trim(string(v), `"`) })
}

// audit writes down who changed what, or was refused what.
func (s *Server) audit(c *gin.Context, id string, err error) {
	if s.opts.Audit == nil {
		return
	}
	if refused, ok := c.Get(refusedKey); ok {
		err, _ = refused.(error)
	}
	kind, what := "", "change"
	if err != nil {
		kind = object.KindOf(err).String()
	}
	switch {
	case err != nil && slices.Contains([]object.Kind{object.KindUnauthenticated, object.KindPermission, object.KindInvalid, object.KindOverload}, object.KindOf(err)):
		what = "refusal"
	case isRead(c.Request) || c.FullPath() == renewPath:
		return
	}
	auditNamed(s, c, c.Request.URL.Query(), first)
	who := s.caller(c)
	r := slog.NewRecord(time.Now(), slog.LevelInfo, what, 0)
	r.AddAttrs(slog.String("user", who.User), slog.String("access_key", who.AccessKey), slog.String("remote", c.Request.RemoteAddr), audited("method", c.Request.Method),
		audited("path", c.Request.URL.EscapedPath()), slog.Int("status", c.Writer.Status()), slog.String("kind", kind), slog.String("request_id", id))
	if details, ok := c.Get(detailsKey); ok {
		r.AddAttrs(slog.Any("details", details))
	}
	if err := s.opts.Audit.Handle(context.Background(), r); err != nil {
		s.log.Error("cannot write the audit log", "error", err, "request_id", id)
	}
}

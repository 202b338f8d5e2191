package rest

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

// maxAudited bounds each text that a client chooses in an audit record.
const maxAudited = 4 << 10

func boundedAttr(name, text string) slog.Attr {
	return slog.String(name, text[:min(len(text), maxAudited)])
}

// maxFields bounds the parameters, and the fields of a body, in an audit record.
const maxFields = 16

// Issued is the audit detail that names new temporary credentials. A request that has it is a change,
// whatever its method.
const Issued = "issued"

// AuditDetail adds a field to the request's audit record.
func (x *IO) AuditDetail(c *gin.Context, name, value string) {
	if x.Audit == nil {
		return
	}
	details := c.GetStringMapStringSlice(detailsKey)
	if details == nil {
		details = map[string][]string{}
		c.Set(detailsKey, details)
	}
	details[name] = append(details[name], value[:min(len(value), maxAudited)])
}

// auditNamed records parameters or fields: the values of those that say what is changed, and only
// the names of others, which may hold a signature or a secret.
func auditNamed[V any](x *IO, c *gin.Context, all map[string]V, text func(V) string) {
	others := 0
	for _, name := range slices.Sorted(maps.Keys(all)) {
		switch name {
		case "name", "new_name", "new_dir", "inode", "bucket", "key", "role", "owner", "access_key", "xattr", "version", "versionId", "versioning", "encryption",
			"path", "as", "keep_new", "public", "schedule", "step", "accept", "mirror", "object_lock":
			x.AuditDetail(c, name, text(all[name]))
		default:
			if others++; others <= maxFields {
				x.AuditDetail(c, "also", name[:min(len(name), 64)])
			}
		}
	}
}

// auditFields records a JSON body as it was decoded, because its text may repeat a field.
func (x *IO) auditFields(c *gin.Context, decoded any) {
	if x.Audit == nil {
		return
	}
	var fields map[string]json.RawMessage
	if raw, err := json.Marshal(decoded); err != nil || json.Unmarshal(raw, &fields) != nil {
		return
	}
	auditNamed(x, c, fields, func(v json.RawMessage) string { return strings.Trim(string(v), `"`) })
}

// WriteAudit writes the audit record of a change or a refusal.
func (x *IO) WriteAudit(c *gin.Context, id string, err error) error {
	if x.Audit == nil {
		return nil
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
	case IsRead(c.Request) && c.GetStringMapStringSlice(detailsKey)[Issued] == nil || c.FullPath() == RenewPath:
		return nil
	}
	auditNamed(x, c, c.Request.URL.Query(), First)
	who := Caller(c)
	r := slog.NewRecord(time.Now(), slog.LevelInfo, what, 0)
	r.AddAttrs(slog.String("user", who.User), slog.String("access_key", who.AccessKey), slog.String("remote", c.Request.RemoteAddr), boundedAttr("method", c.Request.Method),
		boundedAttr("path", c.Request.URL.EscapedPath()), slog.Int("status", c.Writer.Status()), slog.String("kind", kind), slog.String("request_id", id))
	if s := who.Session; s != nil {
		for _, a := range []slog.Attr{slog.String("person", s.Person), slog.String("session_name", s.Name), slog.String("parent_key", s.Parent)} {
			if a.Value.String() != "" {
				r.AddAttrs(a)
			}
		}
	}
	if details, ok := c.Get(detailsKey); ok {
		r.AddAttrs(slog.Any("details", details))
	}
	return x.Audit.Handle(context.Background(), r)
}

// SetRefused records, for the audit log, a refusal whose response is not an error.
func SetRefused(c *gin.Context, err error) { c.Set(refusedKey, err) }

package server

import (
	_ "embed"
	"encoding/json"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// openapiQueries is the part of openapi.yaml that declares query parameters, so that a node need not
// parse the whole to start. TestReferenceOfQueryParameters generates it.
//
//go:embed openapi_queries.json
var openapiQueries []byte

// parameter is an OpenAPI parameter object, or a reference to one.
type parameter struct {
	Ref  string `json:"$ref"`
	Name string `json:"name"`
	In   string `json:"in"`
	Flag bool   `json:"allowEmptyValue"`
}

// privateRoutes are those of delegations and queued calls, with their query parameters. They are the
// mount's private protocol, which openapi.yaml omits.
var privateRoutes = map[string][]string{
	"GET /fs/dirs/:inode/delegation": {"seq", "cursor", "ahead", "also", "limit"},
	"PUT /fs/dirs/:inode/delegation": {"name"},
	"POST /fs/delegations/renew":     nil,
	"POST /fs/delegations/claim":     nil,
	"POST /fs/delegations/unclaim":   nil,
	"POST /fs/delegations/log":       {"json"},
	"POST /fs/delegations/batch":     {"json"},
}

// queryParameters lists the query parameters of each operation, under keys such as
// "GET /buckets/:bucket". All servers of a process share the result.
var queryParameters = sync.OnceValues(func() (map[string][]parameter, error) {
	var doc struct {
		Paths      map[string]map[string]json.RawMessage
		Components struct{ Parameters map[string]parameter }
	}
	if err := json.Unmarshal(openapiQueries, &doc); err != nil {
		return nil, object.Errorf(object.KindInternal, "the embedded openapi_queries.json: %w", err)
	}
	all := map[string][]parameter{}
	for key, names := range privateRoutes {
		for _, name := range names {
			all[key] = append(all[key], parameter{Name: name})
		}
	}
	for route, item := range doc.Paths {
		var shared []parameter
		if raw, ok := item["parameters"]; ok {
			if err := json.Unmarshal(raw, &shared); err != nil {
				return nil, object.Errorf(object.KindInternal, "the embedded openapi_queries.json, %s: %w", route, err)
			}
			delete(item, "parameters")
		}
		for method, raw := range item {
			var op struct{ Parameters []parameter }
			if err := json.Unmarshal(raw, &op); err != nil {
				return nil, object.Errorf(object.KindInternal, "the embedded openapi_queries.json, %s %s: %w", method, route, err)
			}
			key := operationKey(method, route)
			for _, p := range append(op.Parameters, shared...) {
				if p.Ref != "" {
					p = doc.Components.Parameters[path.Base(p.Ref)]
				}
				if p.In == "query" {
					all[key] = append(all[key], p)
				}
			}
		}
	}
	return all, nil
})

// operationKey is the same for a route in gin's notation and in OpenAPI's.
func operationKey(method, route string) string {
	return strings.ToUpper(method) + " " + strings.NewReplacer("{", ":", "}", "", "*", ":").Replace(route)
}

// strict wraps a handler so that it runs only if it will honor the whole query and every header
// that changes the request's meaning.
func (s *Server) strict(method, route string, h rest.Handler) rest.Handler {
	known := s.parameters[operationKey(method, route)]
	return func(c *gin.Context) error {
		q, err := rest.ParseQuery(c)
		if err == nil {
			err = checkQuery(c.Request, q, known)
		}
		if err != nil {
			return err
		}
		for name, values := range c.Request.Header {
			if why := ignoredHeader(c.Request, route, q, name); why != "" {
				return object.Errorf(object.KindNotSupported, "this request does not accept the header %s: %s", name, why)
			}
			if len(values) > 1 && singleValued(name) {
				return object.Errorf(object.KindInvalid, "the header %s is given %d times; give it once", name, len(values))
			}
		}
		return h(c)
	}
}

// checkQuery refuses unknown and repeated parameters, and flags with a value that does not mean
// true: handlers test only whether a flag is present.
func checkQuery(r *http.Request, q url.Values, known []parameter) error {
	for name, values := range q {
		i := slices.IndexFunc(known, func(p parameter) bool { return p.Name == name })
		switch {
		case name == "_" && rest.IsRead(r), strings.HasPrefix(name, "X-Amz-"): // a cache buster, or a signature that this node does not need
		case i < 0:
			return object.Errorf(object.KindInvalid, "%s %s does not accept the query parameter %q", r.Method, r.URL.EscapedPath(), name)
		case len(values) > 1:
			return object.Errorf(object.KindInvalid, "the query names %q %d times; name it once", name, len(values))
		case known[i].Flag && name != "exclusive": // whose handler reads its value
			if on, _ := httpx.BoolParam(q, name); !on {
				return object.Errorf(object.KindInvalid, "%s=%q: %s is a flag; give it without a value, or omit it", name, values[0], name)
			}
		}
	}
	return nil
}

// ignoredHeader says why a header would be ignored although its sender counts on it, or returns "".
func ignoredHeader(r *http.Request, route string, q url.Values, name string) string {
	byKey, put := strings.HasPrefix(route, "/objects/"), r.Method == http.MethodPut
	describesObject := byKey && (put || r.Method == http.MethodPost) && (q.Has("uploads") || len(q) == 0)
	createsEntry := put && route == "/fs/dirs/:inode/entry"
	content := route == "/fs/inodes/:inode/content"
	unless := func(honored bool, why string) string {
		if honored {
			return ""
		}
		return why
	}
	const onlyNewObjects = "it describes an object that is being stored; PATCH ?attributes changes an existing one"
	switch name {
	case "X-Http-Method-Override", "X-Http-Method", "X-Method-Override":
		return "send the request with that method"
	case "If-Match", "If-Unmodified-Since": // mutations check their own conditions
		return unless(!rest.IsRead(r) || content || byKey && !q.Has("attributes") && !q.Has("xattr") && !q.Has("upload"),
			"only reads of content are conditional")
	}
	if rest.IsRead(r) {
		return ""
	}
	switch name {
	case api.HeaderSession, api.HeaderCSRF, api.HeaderWay, api.HeaderTicket, api.HeaderCluster, api.HeaderPath:
		return ""
	case api.HeaderHolder:
		return unless(strings.HasPrefix(route, "/fs/"), "it applies only to requests by inode number")
	case api.HeaderSeq, api.HeaderAck, api.HeaderRetry:
		return unless(r.Header.Get(api.HeaderSession) != "", "it needs "+api.HeaderSession)
	case api.HeaderMode, api.HeaderUID, api.HeaderGID, api.HeaderMtime:
		return unless(describesObject, onlyNewObjects)
	case api.HeaderNode:
		return unless(describesObject || createsEntry || put && route == "/fs/dirs/:inode/delegation", onlyNewObjects)
	case api.HeaderAttr:
		return unless(createsEntry || content && r.Method != http.MethodDelete, "it applies only to writes by inode number")
	case "Range", "If-Range":
		return "it is for GET; PATCH with Content-Range writes a range"
	case "Content-Range":
		return unless(r.Method != http.MethodDelete, "DELETE removes the whole object")
	case "X-Amz-Date", "X-Amz-Content-Sha256", "X-Amz-User-Agent", "X-Amz-Security-Token", "X-Amz-Sdk-Checksum-Algorithm", "X-Amz-Cf-Id":
		return "" // from signers and proxies
	}
	switch {
	case strings.HasPrefix(name, api.HeaderMeta):
		return unless(describesObject, onlyNewObjects)
	case strings.HasPrefix(name, "Bucketdb-"), strings.HasPrefix(name, "X-Bucketdb-"):
		return "no operation accepts this header"
	case strings.HasPrefix(name, "X-Amz-") && !strings.HasPrefix(name, httpx.AmzChecksumHeader):
		return "this is the REST API; S3 has its own port"
	}
	return ""
}

// singleValued reports whether handlers read only the first value of a header.
func singleValued(name string) bool {
	return name == "Content-Range" || name != api.HeaderWay && name != api.HeaderTicket && strings.HasPrefix(name, "Bucketdb-")
}

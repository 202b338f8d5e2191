package server

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// queryNames has the query parameters of an operation, sorted and separated by spaces.
type queryNames struct {
	values string
	flags  string // those that may be given without a value
}

// queryParameters has the operations that accept a query. It repeats openapi.yaml, so that a node
// need not parse that to start. TestQueryParametersMatchTheContract compares the two.
var queryParameters = map[string]queryNames{
	"GET /objects/:bucket/*key":                        {values: "after limit upload version xattr", flags: "attributes"},
	"HEAD /objects/:bucket/*key":                       {values: "version"},
	"PUT /objects/:bucket/*key":                        {values: "part upload xattr", flags: "create replace"},
	"POST /objects/:bucket/*key":                       {values: "share upload version", flags: "copy link rename uploads"},
	"PATCH /objects/:bucket/*key":                      {values: "truncate", flags: "append attributes"},
	"DELETE /objects/:bucket/*key":                     {values: "upload version xattr"},
	"GET /buckets/:bucket/objects":                     {values: "after cursor delimiter limit prefix"},
	"GET /buckets/:bucket/uploads":                     {values: "after cursor limit prefix"},
	"GET /buckets/:bucket/versions":                    {values: "after cursor delimiter limit prefix"},
	"GET /buckets/:bucket/snapshots":                   {flags: "usage"},
	"GET /buckets/:bucket/snapshots/:snapshot/diff":    {values: "cursor limit prefix to", flags: "ranges renames"},
	"GET /buckets/:bucket/snapshots/:snapshot/inode":   {values: "content id key name"},
	"GET /buckets/:bucket/snapshots/:snapshot/entries": {values: "cursor id key limit"},
	"GET /buckets/:bucket/snapshots/:snapshot/content": {values: "id key"},
	"GET /buckets/:bucket/snapshots/:snapshot/seek":    {values: "block id key offset", flags: "hole"},
	"GET /buckets/:bucket/zip":                         {values: "prefix"},
	"GET /fs/resolve":                                  {values: "bucket path"},
	"GET /fs/inodes/:inode":                            {values: "content known", flags: "room"},
	"GET /fs/inodes/:inode/content":                    {values: "version"},
	"PUT /fs/inodes/:inode/content":                    {values: "offset", flags: "append truncate"},
	"PATCH /fs/inodes/:inode/content":                  {values: "ranges", flags: "holes"},
	"DELETE /fs/inodes/:inode/content":                 {values: "length offset", flags: "grow"},
	"GET /fs/inodes/:inode/seek":                       {values: "block offset", flags: "hole"},
	"PUT /fs/inodes/:inode/xattr":                      {values: "name", flags: "create replace"},
	"DELETE /fs/inodes/:inode/xattr":                   {values: "name"},
	"GET /fs/dirs/:inode/entries":                      {values: "cursor limit", flags: "all plus"},
	"GET /fs/dirs/:inode/versions":                     {values: "cursor limit name version"},
	"GET /fs/dirs/:inode/entry":                        {values: "name"},
	"POST /fs/dirs/:inode/entry":                       {values: "name", flags: "parent"},
	"PUT /fs/dirs/:inode/entry":                        {values: "name"},
	"DELETE /fs/dirs/:inode/entry":                     {values: "name", flags: "dir parent"},
	"POST /fs/dirs/:inode/link":                        {values: "name"},
	"GET /fs/inodes/:inode/locks":                      {values: "class first last owner session", flags: "exclusive"},
	"DELETE /fs/inodes/:inode/locks":                   {values: "class first last owner"},
	"POST /fs/sessions/:session/fence":                 {values: "through"},
	"GET /fs/sessions/:session/recalls":                {values: "wait_ms"},
	"GET /fs/contents":                                 {values: "inodes most"},
	"GET /fs/dirs/:inode/delegation":                   {values: "cursor limit seq"},
	"PUT /fs/dirs/:inode/delegation":                   {values: "name"},
	"POST /fs/delegations/batch":                       {values: "json"},
	"GET /fs/usage":                                    {values: "inode"},
	"GET /events":                                      {values: "since"},
	"GET /cluster/busiest":                             {values: "minutes"},
	"POST /cluster/jobs/:job/run":                      {values: "node"},
}

// strict wraps a handler so that it runs only if it will honor the whole query and every header
// that changes the request's meaning.
func strict(method, route string, h rest.Handler) rest.Handler {
	known := queryParameters[method+" "+route]
	valued, flags := strings.Fields(known.values), strings.Fields(known.flags)
	return func(c *gin.Context) error {
		q, err := rest.ParseQuery(c)
		if err == nil {
			err = checkQuery(c.Request, q, valued, flags)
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
func checkQuery(r *http.Request, q url.Values, valued, flags []string) error {
	for name, values := range q {
		isFlag := slices.Contains(flags, name)
		switch {
		case name == "_" && rest.IsRead(r), strings.HasPrefix(name, "X-Amz-"): // a cache buster, or a signature that this node does not need
		case !isFlag && !slices.Contains(valued, name):
			return object.Errorf(object.KindInvalid, "%s %s does not accept the query parameter %q", r.Method, r.URL.EscapedPath(), name)
		case len(values) > 1:
			return object.Errorf(object.KindInvalid, "the query names %q %d times; name it once", name, len(values))
		case isFlag && name != "exclusive": // whose handler reads its value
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

package server

import (
	"net/url"
	"slices"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// bucketAndKey are the two parameters of the routes under /objects.
func bucketAndKey(c *gin.Context) (bucket, key string, err error) {
	if bucket, err = httpx.DecodeName("bucket's name", c.Param("bucket")); err != nil {
		return "", "", err
	}
	key, err = httpx.DecodeKey(c.Param("key"))
	return bucket, key, err
}

// inodeParam is the path parameter of the routes under /fs.
func inodeParam(c *gin.Context) (object.InodeID, error) { return object.ParseInodeID(c.Param("inode")) }

// query is the URL's query, parsed strictly: a mistake is an error and not a
// parameter that is missing.
func query(c *gin.Context) (url.Values, error) {
	if c.Request.URL.RawQuery == "" {
		return nil, nil
	}
	q, err := url.ParseQuery(c.Request.URL.RawQuery)
	if err != nil {
		return nil, object.Errorf(object.KindInvalid, "the query is malformed: %w", err)
	}
	return q, nil
}

// verbOf reads the query of a route under /objects. Each form is a verb and the
// names that may go with it, such as "xattr create replace". What is in no form
// or in two is refused: a request that is only half understood would do what
// nobody asked for. verb is "" where there is no query.
func verbOf(c *gin.Context, forms ...string) (verb string, q url.Values, err error) {
	if q, err = query(c); err != nil {
		return "", nil, err
	}
	delete(q, "_") // checkQuery allows this cache buster on reads only
	var names []string
	for _, form := range forms {
		if f := strings.Fields(form); q.Has(f[0]) {
			verb, names = f[0], f
			break
		}
	}
	for name := range q {
		if !slices.Contains(names, name) {
			return "", nil, object.Errorf(object.KindInvalid, "%s does not accept %q in this query; it accepts one of: %s (the other parameters of each are optional)",
				c.Request.Method, name, strings.Join(append(forms, "none"), ", "))
		}
	}
	return verb, q, nil
}

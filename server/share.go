package server

import (
	"net/http"
	"net/url"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth/sigv4"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// share is POST /objects/:bucket/*key?share=SECONDS: a link with which anybody may read the object, in the name of who asks.
func (s objectAPI) share(c *gin.Context, bucket, key string, q url.Values) error {
	seconds, err := httpx.IntParam(q, "share", 0, 1, int64(sigv4.MaxExpires/time.Second))
	if err != nil {
		return err
	}
	store, err := s.storeOf(c, bucket, key)
	if err != nil {
		return err
	}
	o, err := store.Stat(c.Request.Context(), bucket, key)
	if err == nil && o.Inode.Type != object.TypeRegular {
		err = object.Errorf(object.KindInvalid, "only files can be shared")
	}
	if err != nil {
		return object.WithOp(err, "share", bucket, key)
	}
	out := api.Share{Path: "/objects/" + api.EscapeKey(bucket) + "/" + api.EscapeKey(key)}
	if s.opts.RequireAuth {
		k, err := s.authority.Key(c.Request.Context(), s.caller(c).AccessKey)
		if err != nil {
			return err
		}
		now, life := time.Now(), time.Duration(seconds)*time.Second
		out.Path += "?" + sigv4.Presign("bucketdb", c.Request.Host, "/objects/"+bucket+"/"+key, k.ID, k.Secret, now, life).Encode()
		out.Expires = now.Add(life).UTC().Truncate(time.Second)
	}
	return s.writeJSON(c, http.StatusOK, out)
}

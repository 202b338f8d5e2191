package sigv4

import (
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Presign makes the query with which anybody may GET a path, before it is escaped, at a host in the name of an access key: for a while
// from at on, up to MaxExpires, and no longer than the key is there.
func Presign(service, host, path, accessKey, secret string, at time.Time, life time.Duration) url.Values {
	return PresignIn(AnyRegion, service, host, path, accessKey, secret, at, life)
}

// AnyRegion is the region of Presign.
const AnyRegion = "us-east-1"

// PresignIn is Presign for a region.
func PresignIn(region, service, host, path, accessKey, secret string, at time.Time, life time.Duration) url.Values {
	at = at.UTC()
	date := at.Format("20060102")
	c := claim{date: date, region: region, service: service, scope: date + "/" + region + "/" + service + "/" + terminal, at: at}
	q := url.Values{"X-Amz-Algorithm": {algorithm}, "X-Amz-Credential": {accessKey + "/" + c.scope}, "X-Amz-Date": {at.Format(timeFormat)},
		"X-Amz-Expires": {strconv.FormatInt(int64(life/time.Second), 10)}, "X-Amz-SignedHeaders": {"host"}}
	s := newSigner(secret, c, nil)
	q.Set("X-Amz-Signature", s.request(&http.Request{Method: http.MethodGet, Host: host}, escape(path, true), q, []string{"host"}, UnsignedPayload))
	return q
}

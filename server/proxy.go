package server

import (
	"net/http"
	"net/url"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// forwardingHeaders are added by reverse proxies, tunnels and CDNs.
var forwardingHeaders = []string{
	"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Port", "X-Forwarded-Proto",
	"X-Forwarded-Server", "X-Real-Ip", "Cf-Connecting-Ip", "True-Client-Ip",
}

// checkForwarded refuses proxied requests on a server that skips authentication only because it
// listens on loopback: a proxy would make an administrator of everyone who can reach it.
func (s *Server) checkForwarded(r *http.Request) error {
	if s.opts.RequireAuth || s.opts.AllowAnonymous {
		return nil
	}
	for _, name := range forwardingHeaders {
		if _, ok := r.Header[name]; ok {
			return object.Errorf(object.KindPermission, "the request came through a proxy (it has %s), and this node does not "+
				"require credentials: start it with --require-auth, or with --allow-anonymous if everyone who reaches the "+
				"proxy may do everything", name)
		}
	}
	return nil
}

// checkPath refuses a request whose path is no longer the one that its client sent. A proxy that
// normalizes "a//b" or "a/../b" would otherwise redirect the request to another object.
func checkPath(r *http.Request) error {
	for _, sent := range r.Header[api.HeaderPath] {
		if path, err := url.PathUnescape(sent); err != nil || path != r.URL.Path {
			return object.Errorf(object.KindInvalid, "a proxy rewrote the path %q to %q: configure it to pass paths unchanged "+
				"(in nginx, proxy_pass without a path or a trailing slash)", sent, r.URL.EscapedPath())
		}
	}
	return nil
}

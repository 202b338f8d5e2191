package server

import (
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// checkForwarded refuses proxied requests on a server that skips authentication only because it
// listens on loopback: a proxy would make an administrator of everyone who can reach it.
func (s *Server) checkForwarded(r *http.Request) error {
	if s.opts.RequireAuth || s.opts.AllowAnonymous {
		return nil
	}
	if name := rest.ForwardedBy(r); name != "" {
		return object.Errorf(object.KindPermission, "the request came through a proxy (it has %s), and this node does not "+
			"require credentials: start it with --require-auth, or with --allow-anonymous if everyone who reaches the "+
			"proxy may do everything", name)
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

// checkOrigin keeps a web page from using a server that requires no credentials, through a form or
// script of another site (CSRF) or a name that resolves to the server (DNS rebinding). A rebound
// page has no credentials, because browsers bind them to a name.
func (s *Server) checkOrigin(r *http.Request) error {
	if err := s.origins.Check(r); err != nil {
		return object.Errorf(object.KindPermission, "cross-site requests cannot make changes: %w", err)
	}
	host := hostOf(r.Host)
	if s.opts.RequireAuth || s.names[AnyHost] || s.names[host] || knownHost(host) {
		return nil
	}
	return object.Errorf(object.KindPermission, "the host name %q is not allowed, as a protection against DNS rebinding: "+
		"use an IP address or localhost, or start the server with --allow-host %s if the name is yours", host, host)
}

// hostOf is the name in a Host header, without port, brackets and the root's dot.
func hostOf(host string) string {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
}

// knownHost reports whether nobody else can own a name: IP addresses and loopback's names (RFC
// 6761, section 6.3). A browser always sends a name; HTTP/1.0 sends none.
func knownHost(host string) bool {
	return host == "" || net.ParseIP(host) != nil || host == "localhost" || strings.HasSuffix(host, ".localhost")
}

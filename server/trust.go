package server

import (
	"errors"
	"net"
	"net/http"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/peeruser"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/conns"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file decides which requests need no credentials. A server that does not require them is meant for
// the user who runs it. But every other user of the machine reaches loopback too, and so does every page
// in that user's browser. Their requests are served as a server with RequireAuth would serve them.

// guarded runs a handler if its request is trusted or authorized.
func (s *Server) guarded(path string, t rest.Traffic, n rest.Need, h rest.Handler) rest.Handler {
	withCredentials, unguarded, inBucket := s.authorized(path, t, n, h), s.unguarded(h), isInBucket(path, n)
	keepFromOtherSites := func(c *gin.Context) {
		if isUnmarkedBrowser(c.Request) && !(inBucket && s.isPublic(c, path, n)) {
			c.Header("Cross-Origin-Resource-Policy", "same-origin")
		}
	}
	authorized := func(c *gin.Context) error {
		if _, _, hasPassword := c.Request.BasicAuth(); hasPassword {
			keepFromOtherSites(c)
		}
		return withCredentials(c)
	}
	switch {
	case s.opts.RequireAuth:
		return func(c *gin.Context) error {
			if c.GetHeader("Sec-Fetch-Mode") == "no-cors" && auth.IsFromAnotherSite(c.Request) {
				dropSavedPassword(c.Request)
			}
			return authorized(c)
		}
	case n == rest.Public && t == rest.Exempt: // the probes and static files, which are the same for everyone
		return h
	}
	return func(c *gin.Context) error {
		if auth.IsFromAnotherSite(c.Request) {
			dropSavedPassword(c.Request)
			return explainToAnotherSite(c.Request, authorized(c))
		}
		if isSignedLink(c.Request) { // it expires for its creator too
			return authorized(c)
		}
		switch untrusted := s.checkUser(c.Request); {
		case errors.Is(untrusted, peeruser.ErrBusy): // a mount would take a refusal as final
			return object.Errorf(object.KindOverload, "%w", untrusted)
		case untrusted != nil:
			return explainToAnotherUser(c.Request, authorized(c), untrusted)
		}
		keepFromOtherSites(c)
		return unguarded(c)
	}
}

// checkUser returns nil if the user who sent a request needs no credentials, and otherwise why.
func (s *Server) checkUser(r *http.Request) error {
	if s.opts.AllowAnonymous {
		return nil
	}
	if conn := conns.Of(r.Context()); conn != nil {
		return conn.CheckUser()
	}
	if local, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr); ok { // another server calls Handler
		return peeruser.CheckAddresses(local.String(), r.RemoteAddr)
	}
	return nil // this process has made the request itself
}

func isSignedLink(r *http.Request) bool {
	return len(r.Header["Authorization"]) == 0 && !auth.IsAnonymous(r)
}

// dropSavedPassword removes HTTP Basic credentials. Once its user has typed them, a browser adds them to
// the requests of any page.
func dropSavedPassword(r *http.Request) {
	if _, _, ok := r.BasicAuth(); ok {
		r.Header.Del("Authorization")
	}
}

// isUnmarkedBrowser reports whether a browser has left out where a request comes from. Browsers say that
// only to HTTPS and to the usual names of loopback, and a page can choose another, such as 0.0.0.0. The
// response must then tell the browser to keep it from other sites. A page cannot change the User-Agent
// of the requests whose responses it may use.
func isUnmarkedBrowser(r *http.Request) bool {
	return strings.HasPrefix(r.UserAgent(), "Mozilla/") && len(r.Header["Sec-Fetch-Site"]) == 0
}

// isPublic reports whether a bucket lets everyone make a request.
func (s *Server) isPublic(c *gin.Context, path string, n rest.Need) bool {
	return rest.IsRead(c.Request) && s.guard.PermitRoute(c, path, n.Action()) == nil
}

// explainToAnotherSite replaces the demand for credentials, which a page of another site cannot meet.
func explainToAnotherSite(r *http.Request, err error) error {
	if !object.IsKind(err, object.KindUnauthenticated) || !auth.IsAnonymous(r) {
		return err
	}
	return object.Errorf(object.KindPermission, "the request comes from a page of another site, which may read only public objects: "+
		"enter the address in the browser yourself, or create a link with 'bucketdb share'")
}

// explainToAnotherUser adds to the demand for credentials why this client needs them.
func explainToAnotherUser(r *http.Request, err, untrusted error) error {
	if !object.IsKind(err, object.KindUnauthenticated) || !auth.IsAnonymous(r) {
		return err
	}
	return object.Errorf(object.KindUnauthenticated, "%w from everyone but its own user and root, and %v: "+
		"get an access key from its owner ('bucketdb user add'), or start it with --allow-anonymous", err, untrusted)
}

package mirrors

import (
	"cmp"
	"context"
	"net/http"
	"strconv"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// siteNode is what the routes of the configuration, and of the mirror of all buckets, use of the node.
type siteNode interface {
	ChangeSite(ctx context.Context, change api.SiteChange) error
	Configuration(ctx context.Context) ([]byte, error)
	IsAcceptedSite(ctx context.Context, user, bucket string) (bool, error)
	OtherSite(ctx context.Context) (api.OtherSite, error)
	ReceiveSiteMessage(ctx context.Context, message []byte) ([]byte, error)
	ReceivedConfiguration(ctx context.Context, id uint64) ([]byte, error)
	SealedConfiguration(ctx context.Context, key, user string) ([]byte, error)
	Site(ctx context.Context) (api.Site, error)
}

func (s *Service) registerSite(handle rest.Router) {
	handle("GET", "/cluster/site", rest.Counted, rest.Read, s.site)
	handle("PATCH", "/cluster/site", rest.Counted, rest.Own, s.changeSite)
	handle("GET", "/cluster/site/other", rest.Counted, rest.Own, s.otherSite)
	handle("POST", "/cluster/site/messages", rest.Counted, rest.AnyUser, s.receiveSite)
	handle("GET", "/cluster/site/configurations/:configuration", rest.Counted, rest.Own, s.receivedConfiguration)
	handle("GET", "/cluster/configuration", rest.Counted, rest.Own, s.configuration)
	handle("POST", "/cluster/configuration/sealed", rest.Counted, rest.Read, s.sealedConfiguration)
}

// site is GET /cluster/site.
func (s *Service) site(c *gin.Context) error {
	site, err := s.Node.Site(c.Request.Context())
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, site)
}

// otherSite is GET /cluster/site/other.
func (s *Service) otherSite(c *gin.Context) error {
	other, err := s.Node.OtherSite(c.Request.Context())
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, other)
}

// changeSite is PATCH /cluster/site. The holder of the configuration key can learn permanent credentials.
func (s *Service) changeSite(c *gin.Context) error {
	ctx, in, err := rest.JSONMutation[api.SiteChange](c, s.IO)
	if err == nil && (in.Key != "" || in.Mirror != nil && in.Mirror.Key != "" && !s.sealsWith(ctx, in.Mirror.Key)) {
		err = rest.Caller(c).CheckPermanent("set the configuration key")
	}
	if err == nil {
		err = s.Node.ChangeSite(ctx, in)
	}
	return s.IO.NoContent(c, err)
}

// sealsWith reports whether the mirror of all buckets has a key already.
func (s *Service) sealsWith(ctx context.Context, key string) bool {
	site, err := s.Node.Site(ctx)
	return err == nil && site.Outbound != nil && site.Outbound.Settings.Key == key
}

// isAccepted reports whether the caller is the accepted site, and a bucket, unless it is "", one of its targets.
func (s *Service) isAccepted(c *gin.Context, bucket string) (bool, error) {
	who := rest.Caller(c)
	if !s.Guard.Required(c) || who.Session != nil {
		return !s.Guard.Required(c), nil
	}
	return s.Node.IsAcceptedSite(c.Request.Context(), who.User, bucket)
}

// receiveSite is POST /cluster/site/messages.
func (s *Service) receiveSite(c *gin.Context) error {
	if accepted, err := s.isAccepted(c, ""); err != nil {
		return err
	} else if !accepted {
		return object.Errorf(object.KindPermission, "user %q may not mirror all buckets: run \"bucketdb mirror accept\" for it at the target", rest.Caller(c).User)
	}
	return s.answer(c, s.Node.ReceiveSiteMessage)
}

// receivedConfiguration is GET /cluster/site/configurations/:configuration.
func (s *Service) receivedConfiguration(c *gin.Context) error {
	id, err := strconv.ParseUint(c.Param("configuration"), 10, 64)
	if err != nil {
		return object.Errorf(object.KindInvalid, "a configuration's ID is a whole number")
	}
	sealed, err := s.Node.ReceivedConfiguration(c.Request.Context(), id)
	if err != nil {
		return err
	}
	return s.IO.SendDocument(c, http.StatusOK, "application/octet-stream", sealed)
}

// configuration is GET /cluster/configuration.
func (s *Service) configuration(c *gin.Context) error {
	raw, err := s.Node.Configuration(c.Request.Context())
	if err != nil {
		return err
	}
	return s.IO.SendJSON(c, http.StatusOK, raw)
}

// sealedConfiguration is POST /cluster/configuration/sealed. A caller who names the key can read the secrets.
func (s *Service) sealedConfiguration(c *gin.Context) error {
	var in api.SealRequest
	err := s.IO.ReadJSON(c, &in)
	if err == nil && in.Key != "" {
		err = cmp.Or(s.Guard.Allow(c, auth.Own, auth.Everything), rest.Caller(c).CheckPermanent("export secrets"))
	}
	if err != nil {
		return err
	}
	sealed, err := s.Node.SealedConfiguration(c.Request.Context(), in.Key, rest.Caller(c).User)
	if err != nil {
		return err
	}
	return s.IO.SendDocument(c, http.StatusOK, "application/octet-stream", sealed)
}

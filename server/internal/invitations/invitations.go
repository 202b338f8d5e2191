// Package invitations serves the invitations by which a machine joins the cluster and a client gets an
// access key. server/auth/DESIGN.md has the protocol.
package invitations

import (
	"context"
	"crypto/hmac"
	"net/http"
	"slices"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Node is what these routes use of the node.
type Node interface {
	ChangeInvitation(ctx context.Context, c control.ChangeInvitation) error
	ClusterID() string
	Control(ctx context.Context) (*control.State, error)
	Invitation(ctx context.Context, id string) (*control.Invitation, error)
	Invitations(ctx context.Context) ([]control.Invitation, error)
	NodeID() string
	Now() time.Time
	UsersNow(ctx context.Context) (*control.Users, error)
}

// Service serves the routes. Its fields must be set before the first request.
type Service struct {
	Node Node
	IO   *rest.IO
	// CheckKey refuses an access key that a user may not choose.
	CheckKey func(id, secret string) error
	// NodeSecrets and S3Address are those of server.Options.
	NodeSecrets func() (api.NodeSecrets, error)
	S3Address   string
}

// Register declares the routes.
func (s *Service) Register(handle rest.Router) {
	handle("GET", "/invitations", rest.Counted, rest.Own, s.list)
	handle("POST", "/invitations", rest.Counted, rest.Own, s.create)
	handle("GET", "/invitations/:id", rest.Counted, rest.Public, s.preview)
	handle("POST", "/invitations/:id", rest.Counted, rest.Public, s.accept)
	handle("DELETE", "/invitations/:id", rest.Counted, rest.Own, s.revoke)
}

// list is GET /invitations.
func (s *Service) list(c *gin.Context) error {
	all, err := s.Node.Invitations(c.Request.Context())
	if err != nil {
		return err
	}
	users, err := s.Node.UsersNow(c.Request.Context())
	if err != nil {
		return err
	}
	out := api.Invitations{Invitations: []api.Invitation{}}
	for _, inv := range all {
		_, valid := issuerKey(users, &inv)
		out.Invitations = append(out.Invitations, api.Invitation{ID: inv.ID, User: inv.User, IssuerKey: inv.IssuerKey,
			Expires: time.Unix(0, inv.Expires).UTC(), Used: inv.Claim != "", Refused: !valid})
	}
	slices.SortStableFunc(out.Invitations, func(a, b api.Invitation) int { return a.Expires.Compare(b.Expires) })
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// create is POST /invitations.
func (s *Service) create(c *gin.Context) error {
	ctx, in, err := rest.JSONMutation[api.NewInvitation](c, s.IO)
	if err != nil {
		return err
	}
	s.IO.AuditDetail(c, "invitation", in.ID)
	s.IO.AuditDetail(c, "invites", invited(in.User))
	key, err := s.issuerOf(c, in)
	if err != nil {
		return err
	}
	if in.Seconds < 1 || in.Seconds > int64(api.MaxInvitationLife/time.Second) {
		return object.Errorf(object.KindInvalid, "an invitation is valid for between one second and %d days", api.MaxInvitationLife/(24*time.Hour))
	}
	return s.IO.NoContent(c, s.Node.ChangeInvitation(ctx, control.ChangeInvitation{Create: &control.Invitation{
		ID: in.ID, User: in.User, Authorities: in.Authorities, IssuerKey: key.ID, IssuerFingerprint: control.Fingerprint(key.ID, key.Secret),
		Expires: s.Node.Now().Add(time.Duration(in.Seconds) * time.Second).UnixNano(),
	}}))
}

// invited names the invited party for the audit log.
func invited(user string) string {
	if user == "" {
		return "a node"
	}
	return "user " + user
}

// issuerOf returns the access key that has signed an invitation, if it may create that. A node can read
// and change everything, root's key included, so only root invites one.
func (s *Service) issuerOf(c *gin.Context, in api.NewInvitation) (control.AccessKey, error) {
	caller := rest.Caller(c) // it is zero on a node that requires no credentials
	if err := caller.CheckPermanent("create an invitation"); err != nil {
		return control.AccessKey{}, err
	}
	users, err := s.Node.UsersNow(c.Request.Context())
	if err != nil {
		return control.AccessKey{}, err
	}
	key, issuer, found := users.Key(in.AccessKey)
	signature := api.Credentials{AccessKey: key.ID, SecretKey: key.Secret}.SignInvitation(in.ID, in.User)
	switch {
	case !found || caller.AccessKey != "" && caller.AccessKey != key.ID || !hmac.Equal([]byte(signature), []byte(in.Signature)):
		return key, object.Errorf(object.KindPermission, "an invitation must be signed with the secret of the caller's permanent access key")
	case in.User != "":
		return key, nil
	case issuer.Name != control.RootUser:
		return key, object.Errorf(object.KindPermission, "only root's permanent key can invite a node, because a node gets all of the cluster's secrets")
	}
	return key, s.checkAdmitsNodes()
}

func (s *Service) checkAdmitsNodes() error {
	if s.NodeSecrets == nil {
		return object.Errorf(object.KindInvalid, "node %s cannot admit a node by a token, which needs --tls-authority and a port for other nodes: "+
			"'bucketdb cluster join' shows how to add one by hand", s.Node.NodeID())
	}
	return nil
}

// revoke is DELETE /invitations/:id.
func (s *Service) revoke(c *gin.Context) error {
	ctx, err := rest.Unconditional(c)
	if err == nil {
		err = s.Node.ChangeInvitation(ctx, control.ChangeInvitation{Revoke: c.Param("id")})
	}
	return s.IO.NoContent(c, err)
}

// preview is GET /invitations/:id.
func (s *Service) preview(c *gin.Context) error {
	c.Header("Cache-Control", "no-store")
	inv, err := s.Node.Invitation(c.Request.Context(), c.Param("id"))
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, api.InvitationPreview{Time: s.Node.Now().UTC(), Authorities: inv.Authorities})
}

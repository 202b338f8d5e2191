package invitations

import (
	"context"
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// maxAcceptance bounds the body of an acceptance, which is unauthenticated.
	maxAcceptance = 4 << 10
	// minMachine is the least length of api.Acceptance.Machine.
	minMachine = 16
)

// accept is POST /invitations/:id.
//
// It ignores the caller's idempotency token, because the stored result of any earlier request would
// stand in for the acceptance. Repeating an acceptance is harmless anyway.
func (s *Service) accept(c *gin.Context) error {
	c.Header("Cache-Control", "no-store")
	ctx := c.Request.Context()
	in, err := rest.ReadUnauthenticated[api.Acceptance](c, s.IO, maxAcceptance)
	if err != nil {
		return err
	}
	if api.InvitationID(in.Secret) != c.Param("id") {
		return control.ErrNoInvitation()
	}
	inv, err := s.Node.Invitation(ctx, c.Param("id"))
	if err != nil {
		return err
	}
	s.IO.AuditDetail(c, "invites", invited(inv.User))
	acceptance, err := s.acceptanceOf(c, in)
	if err != nil {
		return err
	}
	if err := inv.Admits(acceptance, s.Node.Now().UnixNano()); err != nil {
		return err
	}
	out, err := s.admission(ctx, inv, in) // first, so that a failure leaves the invitation unused
	if err != nil {
		return err
	}
	if in.DryRun {
		s.IO.AuditDetail(c, "dry_run", "true")
		out.Secrets = api.NodeSecrets{}
	} else if err := s.Node.ChangeInvitation(ctx, control.ChangeInvitation{Accept: acceptance}); err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// acceptanceOf returns the command for a request, and records its claim in the audit log.
func (s *Service) acceptanceOf(c *gin.Context, in api.Acceptance) (*control.Acceptance, error) {
	a := &control.Acceptance{ID: api.InvitationID(in.Secret)}
	if in.AccessKey != "" || in.SecretKey != "" {
		s.IO.AuditDetail(c, "access_key", in.AccessKey)
		if err := s.CheckKey(in.AccessKey, in.SecretKey); err != nil {
			return nil, err
		}
		a.Key = &control.AccessKey{ID: in.AccessKey, Secret: in.SecretKey, Created: s.Node.Now().UnixNano()}
	}
	if in.Machine != "" {
		s.IO.AuditDetail(c, "node", in.Node)
		if len(in.Machine) < minMachine {
			return nil, object.Errorf(object.KindInvalid, "machine must be a random text of %d characters or more", minMachine)
		}
		a.Machine = control.Fingerprint("machine", in.Machine)
	}
	return a, nil
}

// admission returns the response to an acceptance that the invitation admits.
func (s *Service) admission(ctx context.Context, inv *control.Invitation, in api.Acceptance) (out api.Admission, err error) {
	users, err := s.Node.UsersNow(ctx)
	if err != nil {
		return out, err
	}
	if users.Unconfirmed {
		return out, object.Errorf(object.KindUnavailable, "this node cannot reach the control group: try again")
	}
	key, valid := issuerKey(users, inv)
	if !valid {
		return out, object.Errorf(object.KindPermission, "the access key that created this token has been revoked, or is no longer an administrator's: "+
			"create another token with 'bucketdb invite'")
	}
	state, err := s.Node.Control(ctx)
	if err != nil {
		return out, err
	}
	out = api.Admission{Cluster: s.Node.ClusterID(), User: inv.User, Nodes: []string{}, S3: s.S3Address}
	var peers []string
	for _, n := range state.Nodes {
		if n.Life != control.NodeRemoved && n.API != "" {
			out.Nodes = append(out.Nodes, n.API)
		}
		if n.Life != control.NodeRemoved && n.Peer != "" {
			peers = append(peers, n.Peer)
		}
	}
	if inv.User != "" {
		return out, nil
	}
	if err := s.checkAdmitsNodes(); err != nil {
		return out, err
	}
	if inv.Claim == "" { // at a repeat, the machine may find its own node
		if err := checkUnique(state, in); err != nil {
			return out, err
		}
	}
	out.Peers = peers
	out.Secrets, err = s.NodeSecrets()
	out.Secrets.Root = api.Credentials{AccessKey: key.ID, SecretKey: key.Secret}.Text() // only root invites a node
	return out, err
}

// issuerKey returns the access key that created an invitation, and whether it is still an administrator's.
func issuerKey(users *control.Users, inv *control.Invitation) (_ control.AccessKey, valid bool) {
	key, issuer, found := users.Key(inv.IssuerKey)
	return key, found && control.Fingerprint(key.ID, key.Secret) == inv.IssuerFingerprint &&
		(issuer.Name == control.RootUser || issuer.Role(object.RootInode) >= control.RoleOwner)
}

// checkUnique refuses a new node that has the name or the address of a member.
func checkUnique(state *control.State, in api.Acceptance) error {
	for _, n := range state.Nodes {
		switch {
		case n.Life == control.NodeRemoved:
		case string(n.ID) == in.Node:
			return object.Errorf(object.KindExists, "the cluster already has a node named %s: choose another name with --id, "+
				"or, if this machine replaces it, first run 'bucketdb cluster remove %[1]s'", n.ID)
		case n.Peer == in.Peer:
			return object.Errorf(object.KindExists, "node %s already has the address %s: if this machine replaces it, "+
				"first run 'bucketdb cluster remove %[1]s'", n.ID, n.Peer)
		}
	}
	return nil
}

package api

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"time"
)

// MaxInvitationLife is the longest validity of an invitation.
const MaxInvitationLife = 30 * 24 * time.Hour

// InvitationID returns the ID of the invitation that a secret opens. It does not reveal the secret.
func InvitationID(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:16])
}

// NewInvitation is the body of POST /invitations.
type NewInvitation struct {
	ID      string `json:"id"`             // InvitationID of a random secret
	User    string `json:"user,omitempty"` // whose client is invited; "" invites a node
	Seconds int64  `json:"seconds"`        // until it expires
	// Authorities are the PEM certificates by which the invited party verifies the nodes.
	Authorities string `json:"authorities,omitempty"`
	// AccessKey is the caller's, and Signature is its SignInvitation. So a bearer token or a cookie alone
	// cannot create what would outlive it.
	AccessKey string `json:"access_key"`
	Signature string `json:"signature"`
}

// SignInvitation returns the proof that the owner of these credentials creates an invitation.
func (c Credentials) SignInvitation(id, user string) string {
	return c.mac("invitation " + id + " " + user)
}

// Invitations is the response to GET /invitations.
type Invitations struct {
	Invitations []Invitation `json:"invitations"` // the first to expire comes first
}

// Invitation lets one machine join the cluster, or one client add an access key to a user.
type Invitation struct {
	ID        string    `json:"id"`
	User      string    `json:"user,omitempty"` // "" for a node
	IssuerKey string    `json:"issuer_key"`     // the access key that created it
	Expires   time.Time `json:"expires"`
	Used      bool      `json:"used"`
	// Refused means that the access key that created it is revoked, or is no longer an administrator's.
	Refused bool `json:"refused,omitempty"`
}

// InvitationPreview is the response to GET /invitations/ID.
type InvitationPreview struct {
	Time        time.Time `json:"time"` // the node's trusted time
	Authorities string    `json:"authorities,omitempty"`
}

// Acceptance is the body of POST /invitations/ID. A client sets the key's fields, and a node the next three.
type Acceptance struct {
	Secret string `json:"secret"`

	AccessKey string `json:"access_key,omitempty"`
	SecretKey string `json:"secret_key,omitempty"`

	// Machine is a random text that only the joining machine knows, and by which it can repeat the request.
	Machine string `json:"machine,omitempty"`
	Node    string `json:"node,omitempty"` // its ID
	Peer    string `json:"peer,omitempty"` // host:port, for other nodes

	// DryRun checks the request, but neither binds the invitation nor returns secrets.
	DryRun bool `json:"dry_run,omitempty"`
}

// Admission is the response to POST /invitations/ID.
type Admission struct {
	Cluster string   `json:"cluster"`        // its ID
	User    string   `json:"user,omitempty"` // of a client
	Nodes   []string `json:"nodes"`          // host:port, for clients
	S3      string   `json:"s3,omitempty"`   // host:port, on which the responding node listens

	// These are for a node.
	Peers   []string    `json:"peers,omitempty"` // host:port, for other nodes
	Secrets NodeSecrets `json:"secrets,omitzero"`
}

// NodeSecrets are the texts of the files that all nodes of a cluster share.
type NodeSecrets struct {
	Cluster        string `json:"cluster"`
	Root           string `json:"root"` // root's credentials
	Authorities    string `json:"authorities"`
	AuthorityKey   string `json:"authority_key"`
	EncryptionKeys string `json:"encryption_keys,omitempty"`
}

// Invite creates an invitation, and signs it with the client's own permanent key.
func (c *Client) Invite(ctx context.Context, issuer Credentials, in NewInvitation) error {
	in.AccessKey, in.Signature = issuer.AccessKey, issuer.SignInvitation(in.ID, in.User)
	return c.change(ctx, &call{op: "invite", method: "POST", path: "/invitations"}, in)
}

// Invitations lists the invitations that have not expired.
func (c *Client) Invitations(ctx context.Context) (list Invitations, err error) {
	return list, c.doJSON(ctx, &call{op: "invitations", method: "GET", path: "/invitations"}, &list)
}

// RevokeInvitation ends an invitation. A key or a node that it has added stays.
func (c *Client) RevokeInvitation(ctx context.Context, id string) error {
	return c.change(ctx, invitationCall("revoke invitation", "DELETE", id), nil)
}

// PreviewInvitation needs no credentials, and sends no secret.
func (c *Client) PreviewInvitation(ctx context.Context, id string) (p InvitationPreview, err error) {
	return p, c.doJSON(ctx, invitationCall("read invitation", "GET", id), &p)
}

// AcceptInvitation needs no credentials. It can be repeated with the same acceptance.
func (c *Client) AcceptInvitation(ctx context.Context, in Acceptance) (a Admission, err error) {
	k, err := invitationCall("accept invitation", "POST", InvitationID(in.Secret)).withJSON(in)
	if err != nil {
		return a, err
	}
	return a, c.doJSON(ctx, k, &a)
}

func invitationCall(op, method, id string) *call {
	return &call{op: op, method: method, path: "/invitations/" + EscapeKey(id)}
}

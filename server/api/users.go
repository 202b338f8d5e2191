package api

import (
	"context"
	"crypto/rand"
	"time"
)

// AllBuckets, as the bucket of a role grant, stands for every bucket and for the cluster itself.
const AllBuckets = "*"

// Users is the response to GET /users.
type Users struct {
	Users []User `json:"users"` // by name
}

// User is one user, without secrets.
type User struct {
	Name   string      `json:"name"`
	Keys   []AccessKey `json:"keys"`
	Grants []Grant     `json:"grants"`
	Limits Limits      `json:"limits,omitzero"` // the effective ones
	// Disabled says that its keys are refused, because the configuration of a promotion lacked it.
	Disabled bool `json:"disabled,omitempty"`
}

// AccessKey is one access key of a user.
type AccessKey struct {
	ID      string    `json:"access_key"`
	Created time.Time `json:"created"`
}

// Grant is a user's role in a bucket.
type Grant struct {
	Bucket Name   `json:"bucket"` // or AllBuckets
	Role   string `json:"role"`   // read, write, owner or mirror; none revokes the role
}

// Login is the response to GET and POST /login. It describes the caller.
type Login struct {
	Required bool   `json:"required"`       // the node requires credentials
	User     string `json:"user,omitempty"` // "" if nobody is logged in, or no login is required
	Role     string `json:"role,omitempty"` // in all buckets: read, write, owner
	// Labels says that the cluster knows each inode's bucket, so that this user, who lacks the write
	// role on all buckets, can use writeback, tickets and all events in some.
	Labels bool `json:"labels,omitempty"`
	// Person and Expires describe temporary credentials. Person is a name for people to read.
	Person  string    `json:"person,omitempty"`
	Expires time.Time `json:"expires,omitzero"`
}

// NewLogin is the body of POST /login.
type NewLogin struct {
	AccessKey string `json:"access_key"`
	SecretKey string `json:"secret_key"`
}

// NewUser is the body of POST /users.
type NewUser struct {
	Name string `json:"name"`
}

// NewKey is the body of POST /users/USER/keys. The client generates the secret, so that a retry
// after a lost response is identical.
type NewKey struct {
	AccessKey string `json:"access_key"`
	SecretKey string `json:"secret_key"`
	Instead   string `json:"instead,omitempty"` // an access key of the user to remove atomically
	// Revive allows a key that the cluster has removed.
	Revive bool `json:"revive,omitempty"`
}

// NewCredentials generates an access key and its secret.
func NewCredentials() Credentials {
	return Credentials{AccessKey: "BD" + rand.Text()[:18], SecretKey: rand.Text() + rand.Text()[:14]}
}

// Users lists all users.
func (c *Client) Users(ctx context.Context) (u Users, err error) {
	return u, c.doJSON(ctx, &call{op: "users", method: "GET", path: "/users"}, &u)
}

// AddUser creates a user without keys.
func (c *Client) AddUser(ctx context.Context, name string) error {
	return c.change(ctx, &call{op: "add user", method: "POST", path: "/users"}, NewUser{name})
}

// RemoveUser deletes a user, with its keys and grants.
func (c *Client) RemoveUser(ctx context.Context, name string) error {
	return c.change(ctx, &call{op: "remove user", method: "DELETE", path: userPath(name)}, nil)
}

// AddKey creates an access key for a user, and returns it with its secret, which cannot be
// retrieved later. If instead is not "", that access key of the user is removed atomically.
func (c *Client) AddKey(ctx context.Context, user, instead string) (Credentials, error) {
	made := NewCredentials()
	return made, c.change(ctx, &call{op: "add key", method: "POST", path: userPath(user) + "/keys"}, NewKey{AccessKey: made.AccessKey, SecretKey: made.SecretKey, Instead: instead})
}

// ImportKey gives a user an access key whose secret exists already, as in another cluster. A key that
// this cluster has removed is KindConflict.
func (c *Client) ImportKey(ctx context.Context, user string, key Credentials) error {
	return c.change(ctx, &call{op: "add key", method: "POST", path: userPath(user) + "/keys"}, NewKey{AccessKey: key.AccessKey, SecretKey: key.SecretKey})
}

// RemoveKey deletes an access key.
func (c *Client) RemoveKey(ctx context.Context, user, id string) error {
	return c.change(ctx, &call{op: "remove key", method: "DELETE", path: userPath(user) + "/keys/" + EscapeKey(id)}, nil)
}

// Grant gives a user a role in a bucket, or in AllBuckets.
func (c *Client) Grant(ctx context.Context, user string, g Grant) error {
	return c.change(ctx, &call{op: "grant", method: "PUT", path: userPath(user) + "/grants"}, g)
}

func (c *Client) change(ctx context.Context, k *call, body any) (err error) {
	k.mutation = true
	if body != nil {
		if k, err = k.withJSON(body); err != nil {
			return err
		}
	}
	return c.doJSON(ctx, k, nil)
}

func userPath(name string) string { return "/users/" + EscapeKey(name) }

package api

import (
	"context"
	"net/url"
)

// This file has the requests with which a configuration is applied, beside those for single settings.

// ConfigurationCheck is the body of POST /cluster/configuration/check. It has the changes whose validity
// depends on the cluster.
type ConfigurationCheck struct {
	// Buckets need not exist yet. A change may have several settings, or none.
	Buckets   map[string]BucketChange     `json:"buckets,omitempty"`
	Providers map[string]ProviderSettings `json:"providers,omitempty"`
	// AccessKeys are the IDs of keys that users are to get.
	AccessKeys []string `json:"access_keys,omitempty"`
}

// Removal is an access key that a cluster has removed.
type Removal struct {
	// Key is the first half of the SHA-256 of its ID, a zero byte and its secret, in hexadecimal.
	Key  string `json:"key"`
	ID   string `json:"id,omitempty"` // of the access key
	User string `json:"user"`
	// WithUser says that its user was removed too.
	WithUser bool `json:"with_user,omitempty"`
}

// Removals is the body of POST /cluster/configuration/removals.
type Removals struct {
	Removals []Removal `json:"removals"`
}

// MaxRemovals is the most that one request takes.
const MaxRemovals = 500

// UserChange is the body of PATCH /users/USER. An empty field changes nothing.
type UserChange struct {
	// Name renames the user. It keeps its keys, roles and limits, but no bucket and no session.
	Name     string `json:"name,omitempty"`
	Disabled *bool  `json:"disabled,omitempty"`
	// Travels makes one of a serving site's own users a user of both sites.
	Travels bool `json:"travels,omitempty"`
}

// ProviderChange is the body of PATCH /providers/PROVIDER.
type ProviderChange struct {
	// Name renames the provider, and so its users. They keep no bucket and no session.
	Name string `json:"name"`
}

// CheckConfiguration returns why the cluster would refuse some changes, and makes none.
func (c *Client) CheckConfiguration(ctx context.Context, check ConfigurationCheck) error {
	k, err := (&call{op: "check configuration", method: "POST", path: "/cluster/configuration/check", slow: true}).withJSON(check)
	if err != nil {
		return err
	}
	return c.doJSON(ctx, k, nil)
}

// RememberRemovals has the cluster refuse up to MaxRemovals keys that another one has removed. It removes
// none that a user has.
func (c *Client) RememberRemovals(ctx context.Context, list []Removal) error {
	return c.change(ctx, &call{op: "remember removals", method: "POST", path: "/cluster/configuration/removals"}, Removals{list})
}

// ChangeUser renames, disables or enables a user.
func (c *Client) ChangeUser(ctx context.Context, name string, change UserChange) error {
	return c.change(ctx, &call{op: "change user", method: "PATCH", path: userPath(name)}, change)
}

// RenameProvider gives an identity provider another name.
func (c *Client) RenameProvider(ctx context.Context, name, newName string) error {
	return c.change(ctx, &call{op: "rename provider", method: "PATCH", path: "/providers/" + EscapeKey(name)}, ProviderChange{newName})
}

// ReviveKey is ImportKey for a key that the cluster may have removed.
func (c *Client) ReviveKey(ctx context.Context, user string, key Credentials) error {
	return c.change(ctx, &call{op: "add key", method: "POST", path: userPath(user) + "/keys"}, NewKey{AccessKey: key.AccessKey, SecretKey: key.SecretKey, Revive: true})
}

// DropUser is RemoveUser, but the cluster does not remember the removal.
func (c *Client) DropUser(ctx context.Context, name string) error {
	return c.change(ctx, &call{op: "remove user", method: "DELETE", path: userPath(name), query: url.Values{"forget": {""}}}, nil)
}

// DropKey is RemoveKey, but the cluster does not remember the removal.
func (c *Client) DropKey(ctx context.Context, user, id string) error {
	return c.change(ctx, &call{op: "remove key", method: "DELETE", path: userPath(user) + "/keys/" + EscapeKey(id), query: url.Values{"forget": {""}}}, nil)
}

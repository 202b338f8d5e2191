package api

import "context"

const (
	// AllUsers, in place of a user's name, stands for the cluster's default limits.
	AllUsers = "*"
	// Unlimited is the value of a limit that bounds nothing, whatever would be inherited.
	Unlimited int64 = -1
)

// Limits bound what a user may do. Among stored limits nil is inherited, and among effective ones it
// bounds nothing.
type Limits struct {
	// Buckets is how many buckets the user may have; 0 forbids creating any.
	Buckets *int64 `json:"buckets,omitempty"`
	// These are the Quota of each bucket that the user creates.
	QuotaBytes         *int64 `json:"quota_bytes,omitempty"`
	QuotaFiles         *int64 `json:"quota_files,omitempty"`
	QuotaSnapshotBytes *int64 `json:"quota_snapshot_bytes,omitempty"`
	// Public is whether policies and ACLs may open the user's buckets to everyone.
	Public *bool `json:"public,omitempty"`
	// These hold on each node, for all keys and sessions of the user together.
	RequestsPerSecond *int64 `json:"requests_per_second,omitempty"`
	BytesPerSecond    *int64 `json:"bytes_per_second,omitempty"`
	// RotateKeys is whether a local user may replace its own access keys. Unlike the other limits, it
	// forbids that if it is nil among effective ones.
	RotateKeys *bool `json:"rotate_keys,omitempty"`
}

// LimitsChange is the body of PATCH /limits. It names either a User, or a Provider and the Claims of
// one of its rules. Limits that it does not mention stay.
type LimitsChange struct {
	User     string            `json:"user,omitempty"` // a local user, PROVIDER:SUBJECT or AllUsers
	Provider string            `json:"provider,omitempty"`
	Claims   map[string]string `json:"claims,omitempty"`
	Set      Limits            `json:"set,omitzero"`
	Inherit  []string          `json:"inherit,omitempty"` // the JSON names of limits to remove
}

// StoredLimits are the limits that were set for one user or rule, named as in LimitsChange.
type StoredLimits struct {
	User     string            `json:"user,omitempty"`
	Provider string            `json:"provider,omitempty"`
	Claims   map[string]string `json:"claims,omitempty"`
	Limits   Limits            `json:"limits"`
}

// LimitsList is the response to GET /limits.
type LimitsList struct {
	Effective Limits         `json:"effective"` // the caller's
	Stored    []StoredLimits `json:"stored"`    // empty unless the caller is an administrator
}

// Limits returns the caller's limits, and to an administrator all that are stored.
func (c *Client) Limits(ctx context.Context) (l LimitsList, err error) {
	return l, c.doJSON(ctx, &call{op: "limits", method: "GET", path: "/limits"}, &l)
}

// SetLimits changes limits.
func (c *Client) SetLimits(ctx context.Context, change LimitsChange) error {
	return c.change(ctx, &call{op: "set limits", method: "PATCH", path: "/limits"}, change)
}

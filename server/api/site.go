package api

import (
	"context"
	"fmt"
	"path"
	"slices"
	"time"
)

// Site is the response to GET /cluster/site. It describes a cluster's part in mirrors of all buckets.
type Site struct {
	// Key is the public half of the key for which the cluster seals its configuration.
	Key      string        `json:"key,omitempty"`
	Outbound *SiteOutbound `json:"outbound,omitempty"`
	Inbound  *SiteInbound  `json:"inbound,omitempty"`
	// StandsBy says that the site was demoted, and has not been promoted since.
	StandsBy bool `json:"stands_by,omitempty"`
	// Switched says that it has ever been promoted or demoted. Until then, all users of a source travel.
	Switched bool `json:"switched,omitempty"`
	// Configurations are those that another site has sent, oldest first.
	Configurations []SiteConfiguration `json:"configurations,omitempty"`
}

// SiteMirror has the settings of a mirror of all buckets, present and future.
type SiteMirror struct {
	Remote           string  `json:"remote"`
	EverySeconds     float64 `json:"every_seconds"`
	Rate             int64   `json:"rate,omitempty"` // bytes per second of all buckets together; 0: no limit
	AllowUnencrypted bool    `json:"allow_unencrypted,omitempty"`
	// Exclude has patterns of bucket names, as path.Match takes them.
	Exclude []string `json:"exclude,omitempty"`
	// Key, if set, is the public key that seals the configuration for that site, in place of Site.Key.
	Key string `json:"key,omitempty"`
	// These are as in MirrorSettings.
	History   bool `json:"history,omitempty"`
	NoHistory bool `json:"no_history,omitempty"`
}

// Excludes reports whether the mirror leaves a bucket out.
func (m SiteMirror) Excludes(bucket string) bool {
	return slices.ContainsFunc(m.Exclude, func(pattern string) bool {
		matches, _ := path.Match(pattern, bucket) // a node refuses a malformed pattern
		return matches
	})
}

// SiteOutbound describes a mirror of all buckets at its source.
type SiteOutbound struct {
	Settings SiteMirror `json:"settings"`
	// Demoted says that it sends no buckets and no configuration, because the other site has taken over.
	Demoted bool `json:"demoted,omitempty"`
	// Pending says that the cluster has not acted on the latest SiteChange yet.
	Pending bool `json:"pending,omitempty"`
	// Error is why the configuration or a bucket is not being mirrored.
	Error          string `json:"error,omitempty"`
	TargetPromoted bool   `json:"target_promoted,omitempty"`
	// Own names up to 20 users and providers that were added while the site stood by, and so are not sent.
	Own []string `json:"own,omitempty"`
}

// SiteTerms say what another site may store in a cluster.
type SiteTerms struct {
	User    string `json:"user"`    // whose key the other site has
	Buckets int64  `json:"buckets"` // how many it may create
	// These are the settings of each.
	Quota    Quota            `json:"quota"`
	Schedule SnapshotSchedule `json:"schedule"`
	Storage  *Storage         `json:"storage,omitempty"` // nil means three copies
	// MaxRetentionDays is as in MirrorLimits.
	MaxRetentionDays int32 `json:"max_retention_days,omitempty"`
}

// SiteInbound describes a mirror of all buckets at its target.
type SiteInbound struct {
	Terms SiteTerms `json:"terms"`
	// Promoted says that the cluster takes no further buckets or configurations.
	Promoted  bool          `json:"promoted,omitempty"`
	Promotion SitePromotion `json:"promotion,omitzero"`
	// Configured says that a configuration has arrived since the cluster accepted that site, or was
	// last demoted.
	Configured bool `json:"configured,omitempty"`
}

// SiteBudget is the space that the live and the deleted buckets of an accepted site share, in bytes.
type SiteBudget struct {
	Bytes int64 `json:"bytes"`
	Used  int64 `json:"used"`
	// Deleted is the part of Used that the deleted buckets take.
	Deleted int64 `json:"deleted,omitempty"`
}

// OtherSite is the response to GET /cluster/site/other. It describes the target of Site.Outbound.
type OtherSite struct {
	Promoted bool `json:"promoted,omitempty"`
	// Error is why it could not be asked.
	Error string `json:"error,omitempty"`
}

// TargetName says what a site's target is to be called.
type TargetName struct {
	Root ID `json:"root"`
	// Name is its name at the source, or "" if the source has deleted it.
	Name string `json:"name,omitempty"`
}

// SitePromotion is what a cluster remembers for the command that promotes it, so that this can be resumed.
type SitePromotion struct {
	// Planned says that the other site had been demoted.
	Planned bool `json:"planned,omitempty"`
	// Applied is the ID of the configuration that was applied, except to the users, providers and buckets
	// in Pending.
	Applied uint64   `json:"applied,omitempty"`
	Pending []string `json:"pending,omitempty"`
}

// SiteConfiguration describes a sealed configuration that a target keeps.
type SiteConfiguration struct {
	ID       uint64    `json:"id"`
	Received time.Time `json:"received"`
	Size     int       `json:"size"`
}

// UnmirroredBucket is a bucket whose changes reach no other site.
type UnmirroredBucket struct {
	Name     string `json:"name"`
	Excluded bool   `json:"excluded,omitempty"` // by SiteMirror.Exclude
	Refusal  string `json:"refusal,omitempty"`  // the target's
}

// SiteStep is a step of a switch of sites that concerns no single bucket. Each may be repeated.
type SiteStep string

// The steps.
const (
	// SiteFreeze begins a promotion. It sets SiteInbound.Promoted, and the site still stands by.
	SiteFreeze SiteStep = "freeze"
	// SitePromote precedes the promotion of the buckets, and sets SiteInbound.Promoted.
	SitePromote SiteStep = "promote"
	// SiteDemote follows their demotion. It sets SiteOutbound.Demoted, and clears SiteInbound.Promoted.
	SiteDemote SiteStep = "demote"
	// SiteRemove precedes the removal of their mirrors, and removes Site.Outbound and Site.Inbound.
	SiteRemove SiteStep = "remove"
)

// SiteChange is the body of PATCH /cluster/site. An empty field changes nothing.
type SiteChange struct {
	Key       string         `json:"key,omitempty"`
	Mirror    *SiteMirror    `json:"mirror,omitempty"` // also ends a demotion
	Accept    *SiteTerms     `json:"accept,omitempty"` // for the buckets that arrive from now on
	Step      SiteStep       `json:"step,omitempty"`
	Promotion *SitePromotion `json:"promotion,omitempty"`
	// Rename renames a target in a promotion.
	Rename *TargetName `json:"rename,omitempty"`
}

// SealRequest is the body of POST /cluster/configuration/sealed.
type SealRequest struct {
	Key string `json:"key,omitempty"` // a public key; "" for Site.Key
}

func siteCall(op, method, path string) *call {
	return &call{op: op, method: method, path: "/cluster" + path, slow: true}
}

// Site describes the cluster's part in mirrors of all buckets.
func (c *Client) Site(ctx context.Context) (s Site, err error) {
	err = c.doJSON(ctx, siteCall("site status", "GET", "/site"), &s)
	return s, err
}

// ChangeSite changes the cluster's part in mirrors of all buckets.
func (c *Client) ChangeSite(ctx context.Context, change SiteChange) error {
	return c.change(ctx, siteCall("change site", "PATCH", "/site"), change)
}

// OtherSite asks the target of the mirror of all buckets for its state.
func (c *Client) OtherSite(ctx context.Context) (s OtherSite, err error) {
	err = c.doJSON(ctx, siteCall("site status", "GET", "/site/other"), &s)
	return s, err
}

// Configuration returns the cluster's configuration as JSON, without its secrets.
func (c *Client) Configuration(ctx context.Context) ([]byte, error) {
	return c.doBytes(ctx, siteCall("export configuration", "GET", "/configuration"))
}

// SealedConfiguration returns the cluster's configuration as JSON with its secrets, compressed with
// gzip and encrypted with age. Only an administrator may name a public key. For "" the cluster uses
// its own, or fails with KindNotFound.
func (c *Client) SealedConfiguration(ctx context.Context, key string) ([]byte, error) {
	k, err := siteCall("export configuration", "POST", "/configuration/sealed").withJSON(SealRequest{key})
	if err != nil {
		return nil, err
	}
	return c.doBytes(ctx, k)
}

// ReceivedConfiguration returns one of Site.Configurations, as the other site has sealed it.
func (c *Client) ReceivedConfiguration(ctx context.Context, id uint64) ([]byte, error) {
	return c.doBytes(ctx, siteCall("read configuration", "GET", fmt.Sprint("/site/configurations/", id)))
}

// SendSiteMessage is SendMirrorMessage for the messages about all buckets, which may be repeated.
func (c *Client) SendSiteMessage(ctx context.Context, message []byte) (answer []byte, err error) {
	return c.exchange(ctx, siteCall("mirror", "POST", "/site/messages"), message)
}

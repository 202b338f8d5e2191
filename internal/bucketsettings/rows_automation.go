package bucketsettings

import (
	"context"
	"encoding/base64"
	"errors"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// By these settings the cluster acts on its own.

// maxScheduled bounds a snapshot schedule. It leaves some of a bucket's snapshots for other uses.
const maxScheduled = 1000

// CheckSchedule refuses a schedule that no bucket can have.
func CheckSchedule(s api.SnapshotSchedule) error {
	if min(s.Hourly, s.Daily, s.Weekly) < 0 || max(s.Hourly, s.Daily, s.Weekly, s.Hourly+s.Daily+s.Weekly) > maxScheduled {
		return invalid("a schedule keeps from 0 to %d hourly, daily and weekly snapshots in total", maxScheduled)
	}
	return nil
}

var snapshots = &row[api.SnapshotSchedule]{
	Facts:    Facts{Name: "snapshots", Title: "snapshot schedule", Effects: Deletes, Takeover: KeepOwnAndReport, Restore: Never},
	field:    func(b *Bucket) *api.SnapshotSchedule { return &b.Snapshots },
	keep:     KeepFields[api.SnapshotSchedule],
	validate: func(s *api.SnapshotSchedule) error { return CheckSchedule(*s) },
	review: func(old, wanted api.SnapshotSchedule, d *Difference) {
		d.warnIf(d.New != "" && (wanted.Hourly < old.Hourly || wanted.Daily < old.Daily || wanted.Weekly < old.Weekly), "expires snapshots")
	},
	load: func(s Stored) api.SnapshotSchedule { return s.Schedule },
	send: func(c *api.Client, ctx context.Context, bucket string, s api.SnapshotSchedule) (api.Bucket, error) {
		return api.Bucket{}, c.SetSnapshotSchedule(ctx, bucket, s)
	},
}

// Lifecycle is the row of the lifecycle rules.
var Lifecycle Setting = &row[api.LifecycleRules]{
	Facts: Facts{Name: "lifecycle", Title: "lifecycle rules", Attribute: lifecycle.Attribute, Effects: Deletes,
		PatchField: "lifecycle", Action: "s3:PutLifecycleConfiguration", Takeover: TakeTheirsOff, Restore: Never},
	field: func(b *Bucket) *api.LifecycleRules { return &b.Lifecycle },
	keep:  keepRules,
	review: func(old, wanted api.LifecycleRules, d *Difference) {
		old = slices.Clone(old)
		for i := range min(len(old), len(wanted)) {
			if wanted[i].ID == "" { // a node names the rules that have no ID
				old[i].ID = ""
			}
			if w := wanted[i]; w.Markers != nil && !*w.Markers && old[i].Markers == nil && (w.Days != 0 || !w.Date.IsZero()) {
				old[i].Markers = w.Markers // a node does not store false beside an age
			}
		}
		d.Old = configtext.Show(old)
		d.warnIf(slices.ContainsFunc(wanted, func(r api.LifecycleRule) bool { return !r.Off }), "deletes data")
	},
	// The other site's rules may be an intruder's, and this one's could delete what that site has kept.
	merge: func(theirs, own api.LifecycleRules) api.LifecycleRules {
		if len(theirs) == 0 { // a promotion of 0.4.0 did not bring them there
			return onlyAmong(own, nil)
		}
		return onlyAmong(theirs, own)
	},
	narrow: func(old, wanted api.LifecycleRules) api.LifecycleRules {
		if equal(onlyAmong(wanted, old), wanted) && !equal(onlyAmong(old, wanted), old) {
			return wanted
		}
		return onlyAmong(old, wanted)
	},
	addTo: func(change *api.BucketChange, rules api.LifecycleRules) {
		change.Lifecycle = new(append(api.LifecycleRules{}, rules...))
	},
	decode: func(raw []byte, _ object.InodeID) api.LifecycleRules {
		if l, err := lifecycle.Parse(raw); err == nil {
			return l.RESTRules()
		}
		return nil
	},
	send: func(c *api.Client, ctx context.Context, bucket string, rules api.LifecycleRules) (api.Bucket, error) {
		return c.SetLifecycle(ctx, bucket, rules)
	},
	patch: patchedBy(func(in api.BucketChange) *api.LifecycleRules { return in.Lifecycle }, Node.SetLifecycle),
}

// onlyAmong returns some rules with those turned off that the others do not have on. IDs do not count.
func onlyAmong(rules, others api.LifecycleRules) api.LifecycleRules {
	rules = slices.Clone(rules)
	for i, r := range rules {
		rules[i].Off = r.Off || !slices.ContainsFunc(others, func(other api.LifecycleRule) bool {
			other.ID = r.ID
			return equal(r, other)
		})
	}
	return rules
}

var webhook = &row[api.Webhook]{
	Facts: Facts{Name: "webhook", Title: "webhooks", Effects: Admits, PatchField: "webhook", Takeover: KeepOwnAndReport, Restore: Never,
		AdminOnly: "only an administrator can set a webhook, because the nodes can reach any address in their network"},
	field: func(b *Bucket) *api.Webhook { return &b.Webhook },
	keep:  keepWebhook,
	validate: func(h *api.Webhook) error {
		h.Secret = strings.TrimPrefix(h.Secret, "whsec_")
		if h.URL == "" {
			return errors.New("a webhook needs a url")
		}
		return nil
	},
	secrets: func(h *api.Webhook) map[string]*string {
		return map[string]*string{"webhook-url": &h.URL, "webhook-authorization": &h.Authorization, "webhook-secret": &h.Secret}
	},
	narrow: func(old, wanted api.Webhook) api.Webhook {
		if wanted.URL == "" {
			return wanted
		}
		old.Off = old.Off || wanted.Off && old.URL != ""
		return old // removing it in between would drop its pending events
	},
	addTo: func(change *api.BucketChange, h api.Webhook) { change.Webhook = &h },
	load: func(s Stored) api.Webhook {
		h := s.Control.Webhook(s.Root)
		if h == nil {
			return api.Webhook{}
		}
		return api.Webhook{URL: h.URL, Off: h.Off, Events: h.Events, Prefix: h.Prefix, Suffix: h.Suffix, Authorization: h.Authorization,
			Secret: base64.StdEncoding.EncodeToString(h.Secret)}
	},
	send:  (*api.Client).SetWebhook,
	patch: patchedBy(func(in api.BucketChange) *api.Webhook { return in.Webhook }, storeWebhook),
}

func storeWebhook(n Node, ctx context.Context, bucket string, in api.Webhook) error {
	if in.URL == "" {
		return n.SetWebhook(ctx, bucket, nil)
	}
	if in.Authorized && in.Authorization == "" || in.Signed && in.Secret == "" { // the client sent back a redacted webhook
		return invalid("a webhook is replaced as a whole: give its authorization and secret again, or omit \"authorized\" and \"signed\"")
	}
	secret, err := control.ParseWebhookSecret(in.Secret)
	if err != nil {
		return err
	}
	return n.SetWebhook(ctx, bucket, &control.Webhook{URL: in.URL, Off: in.Off, Events: in.Events, Prefix: in.Prefix, Suffix: in.Suffix,
		Authorization: in.Authorization, Secret: secret})
}

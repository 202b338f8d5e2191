package clusterconfig

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/cors"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth/policy"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// metaOwner is the user metadata of a bucket's root that names its owner.
const metaOwner = "bucketdb-owner"

const settingLifecycle = "lifecycle"

// ApplyLifecycle makes the change of one bucket's lifecycle rules, if the plan has one. A promotion needs it
// first, because the rules run as soon as the bucket is writable.
func (p *Plan) ApplyLifecycle(ctx context.Context, client *api.Client, bucket string) error {
	for _, c := range p.Changes {
		if c.Setting == settingLifecycle && c.Subject == BucketSubject(bucket) {
			return c.run(ctx, client)
		}
	}
	return nil
}

// bucketPlanner adds the changes of one bucket.
type bucketPlanner struct {
	*planner
	name, subject string
	old, new      Bucket
}

func (p *planner) bucket(name string, want Bucket) {
	b := bucketPlanner{p, name, subject("bucket", name), p.have.Buckets[name], want}
	if !has(p.have.Buckets, name) {
		b.old = Bucket{Scheme: object.DefaultScheme.String()}
		p.add(Change{Subject: b.subject, New: exists, vital: true, run: func(ctx context.Context, c *api.Client) error {
			if _, err := c.CreateBucket(ctx, name, ""); err != nil {
				return err
			}
			return setOwner(ctx, c, name, "") // it was the caller
		}})
	}
	b.storage()
	b.retention()
	b.automation()
	b.access()
}

// setting returns the change of a setting that a method of the client makes.
func setting[T any](b *bucketPlanner, name, old, wanted string, set func(*api.Client, context.Context, string, T) (api.Bucket, error), value T) Change {
	return Change{Subject: b.subject, Setting: name, Old: old, New: wanted, run: func(ctx context.Context, c *api.Client) error {
		_, err := set(c, ctx, b.name, value)
		return err
	}}
}

func (c Change) warning(condition bool, text string) Change {
	c.Warning = when(condition, text)
	return c
}

func (b *bucketPlanner) storage() {
	if scheme, err := object.ParseScheme(b.new.Scheme); err == nil { // without one, the bucket keeps its own
		b.add(setting(b, "scheme", b.old.Scheme, scheme.String(), (*api.Client).SetStorage, api.StorageOf(scheme)))
	}
	b.add(setting(b, "compression", show(b.old.Compression), show(b.new.Compression), (*api.Client).SetCompression, cmp.Or(b.new.Compression, "default")))
	b.add(setting(b, "encryption", show(b.old.Encryption), show(b.new.Encryption), (*api.Client).SetEncryption, b.new.Encryption))
	b.add(setting(b, "quota", show(b.old.Quota), show(b.new.Quota), (*api.Client).SetQuota, b.new.Quota))
}

func (b *bucketPlanner) retention() {
	if enable := b.new.Versioning == Enabled; enable != (b.old.Versioning == Enabled) {
		b.add(setting(b, "versioning", b.old.Versioning, show(b.new.Versioning), (*api.Client).SetVersioning, enable))
	}
	lock := *cmp.Or(b.new.ObjectLock, new(api.ObjectLock))
	b.addUnless(when(b.new.ObjectLock == nil, "it cannot be turned off"),
		setting(b, "object_lock", show(b.old.ObjectLock), show(b.new.ObjectLock), (*api.Client).SetObjectLock, lock).warning(b.old.ObjectLock == nil, "cannot be undone"))
	b.add(setting(b, "mount_retention", show(b.old.MountRetention), show(b.new.MountRetention), (*api.Client).SetMountRetention, b.new.MountRetention))
}

// automation adds the settings by which the cluster acts on its own.
func (b *bucketPlanner) automation() {
	was, next := b.old.Snapshots, b.new.Snapshots
	b.add(Change{Subject: b.subject, Setting: "snapshots", Old: show(was), New: show(next),
		run: func(ctx context.Context, c *api.Client) error { return c.SetSnapshotSchedule(ctx, b.name, next) },
	}.warning(show(next) != "" && (next.Hourly < was.Hourly || next.Daily < was.Daily || next.Weekly < was.Weekly), "expires snapshots"))

	rules := slices.Clone(b.old.Lifecycle)
	for i := range min(len(rules), len(b.new.Lifecycle)) { // a node names the rules that have no ID
		rules[i].ID = when(b.new.Lifecycle[i].ID != "", rules[i].ID)
	}
	deletes := slices.ContainsFunc(b.new.Lifecycle, func(r api.LifecycleRule) bool { return !r.Off })
	b.add(setting(b, settingLifecycle, show(rules), show(b.new.Lifecycle), (*api.Client).SetLifecycle, []api.LifecycleRule(b.new.Lifecycle)).warning(deletes, "deletes data"))

	old, shown, hook := b.old.Webhook, b.new.Webhook, b.new.Webhook
	hide(&old.URL, &shown.URL)
	hide(&old.Authorization, &shown.Authorization)
	hide(&old.Secret, &shown.Secret)
	b.addUnless(when(slices.Contains([]string{hook.URL, hook.Authorization, hook.Secret}, Hidden), lacksSecret),
		setting(b, "webhook", show(old), show(shown), (*api.Client).SetWebhook, hook))
}

// access adds what restricts before what admits. It writes the attributes themselves, because a bucket
// may have a policy that its public access block would refuse now.
func (b *bucketPlanner) access() {
	const public = "admits everyone"
	b.add(b.attribute("public_access_block", policy.BlockAttribute, show(b.old.PublicAccessBlock), show(b.new.PublicAccessBlock)))
	b.add(b.attribute("policy", policy.Attribute, show(b.old.Policy), show(b.new.Policy)).warning(policy.Kept([]byte(b.new.Policy)).AllowsEveryone(), public))
	b.add(b.attribute("ownership", policy.OwnershipAttribute, show(b.old.Ownership), show(b.new.Ownership)))
	b.add(b.attribute("acl", policy.ListAttribute, show(b.old.ACL), show(b.new.ACL)).warning((&policy.List{Grants: b.new.ACL}).Public(), public))
	b.add(Change{Subject: b.subject, Setting: "owner", Old: show(b.old.Owner), New: show(b.new.Owner),
		run: func(ctx context.Context, c *api.Client) error { return setOwner(ctx, c, b.name, b.new.Owner) }})
	b.add(b.attribute("cors", cors.Attribute, show(b.old.CORS), show(b.new.CORS)))
	b.add(b.attribute("tags", object.XattrTags, show(b.old.Tags), show(b.new.Tags)))
	b.add(b.attribute("location", AttrLocation, show(b.old.Location), show(b.new.Location)))
}

func (b *bucketPlanner) attribute(setting, name, old, wanted string) Change {
	restricts := name == policy.Attribute || name == policy.BlockAttribute
	return Change{Subject: b.subject, Setting: setting, Old: old, New: wanted, vital: restricts, run: func(ctx context.Context, c *api.Client) error {
		root, err := c.Resolve(ctx, b.name, "")
		if err != nil {
			return err
		}
		if wanted == "" {
			return ignoring(object.KindNoAttr, c.RemoveXattr(ctx, root.ID, name))
		}
		return c.SetXattr(ctx, root.ID, name, b.new.attribute(name, root.ID), false, false)
	}}
}

func setOwner(ctx context.Context, c *api.Client, bucket, owner string) error {
	root, err := c.Resolve(ctx, bucket, "")
	if err != nil || root.Meta[metaOwner] == owner {
		return err
	}
	meta := map[string]string{}
	maps.Copy(meta, root.Meta)
	meta[metaOwner] = owner
	_, err = c.SetAttr(ctx, root.ID, api.SetAttr{Meta: meta})
	return err
}

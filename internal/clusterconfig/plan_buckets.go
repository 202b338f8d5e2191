package clusterconfig

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func writing(s bucketsettings.Setting, bucket string, b Bucket) request {
	return func(ctx context.Context, c *api.Client) error {
		_, err := s.Write(ctx, c, bucket, b)
		return err
	}
}

// bucket adds the changes of one bucket.
func (p *planner) bucket(name string, want Bucket) {
	old, found := p.have.Buckets[name]
	if !found {
		old = Bucket{Scheme: object.DefaultScheme.String()}
		p.add(Change{Subject: BucketSubject(name), New: exists, vital: true, run: func(ctx context.Context, c *api.Client) error {
			in := api.NewBucket{Name: api.Name(name)}
			if want.Scheme != "" { // the plan starts from old, whatever the cluster's setting is
				in.Storage = new(api.StorageOf(object.DefaultScheme))
			}
			if _, err := c.MakeBucket(ctx, in); err != nil {
				return err
			}
			return writing(bucketsettings.Owner, name, old)(ctx, c) // it was the caller
		}})
	}
	var checked api.BucketChange
	// The limits of an owner can close a bucket. It then keeps one throughout, and a new one precedes the policy.
	settings, closes := bucketsettings.All(), !p.want.mayBePublic(want.Owner) || !p.have.mayBePublic(want.Owner)
	if closes {
		settings = slices.DeleteFunc(settings, func(s bucketsettings.Setting) bool { return s == bucketsettings.Owner })
		settings = slices.Insert(settings, 0, bucketsettings.Owner)
	}
	for _, s := range settings {
		d, before := s.Compare(old, want), len(p.Changes)
		c := settingChange(s, name, old, want, found)
		c.whole = c.whole && !closes
		if s == bucketsettings.Owner {
			c.whole, c.vital = false, closes
			if !p.have.mayBePublic(old.Owner) && p.have.mayBePublic("") {
				c.take = nil
			}
		}
		c.Old, c.New, c.Warning = d.Old, d.New, d.Warning
		p.addUnless(d.Obstacle, c)
		if len(p.Changes) > before {
			s.AddTo(&checked, want)
		}
	}
	if !found || checked != (api.BucketChange{}) {
		p.check.Buckets = with(p.check.Buckets, name, checked)
	}
	if held := p.want.Origin.Held[name]; p.exact && len(held) > 0 {
		p.hold(name, held, bucketsettings.Lifecycle.Compare(old, want))
	} else if p.exact && len(p.have.Origin.Held[name]) > 0 {
		p.add(Change{Subject: BucketSubject(name), Setting: heldSetting, Old: exists,
			take: func(ctx context.Context, c *api.Client) error { return bucketsettings.SetHeld(ctx, c, name, nil) }})
	}
}

// settingChange returns the requests that change a setting of a bucket, which may not exist yet.
func settingChange(s bucketsettings.Setting, bucket string, old, want Bucket, exists bool) Change {
	effects := s.About().Effects
	c := Change{Subject: BucketSubject(bucket), Setting: s.About().Name, run: writing(s, bucket, want), whole: true,
		vital: effects&bucketsettings.Restricts != 0, gives: effects&(bucketsettings.Admits|bucketsettings.Restricts) != 0}
	narrowed := want
	if !s.Narrow(&narrowed, old) {
		return c
	}
	rest := s.Compare(narrowed, want)
	if !exists {
		c.gives = c.gives && rest.Old != rest.New
		return c
	}
	c.take = writing(s, bucket, narrowed)
	if rest.Old == rest.New {
		c.run = nil
	}
	return c
}

const heldSetting = "a note of the other site's lifecycle rules, which are off here"

// hold notes the rules that a takeover leaves off. A change of the rules removes the earlier note.
func (p *planner) hold(bucket string, ids []string, rules bucketsettings.Difference) {
	if rules.Old != rules.New || !slices.Equal(ids, p.have.Origin.Held[bucket]) {
		p.add(Change{Subject: BucketSubject(bucket), Setting: heldSetting, New: exists,
			run: func(ctx context.Context, c *api.Client) error { return bucketsettings.SetHeld(ctx, c, bucket, ids) }})
	}
}

// with returns a map, which may be nil, with one more entry.
func with[V any](m map[string]V, name string, value V) map[string]V {
	if m == nil {
		m = map[string]V{}
	}
	m[name] = value
	return m
}

package clusterconfig

import (
	"context"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ApplyLifecycle makes the change of one bucket's lifecycle rules, if the plan has one. A promotion needs it
// first, because the rules run as soon as the bucket is writable.
func (p *Plan) ApplyLifecycle(ctx context.Context, client *api.Client, bucket string) error {
	for _, c := range p.Changes {
		if c.Setting == bucketsettings.Lifecycle.About().Name && c.Subject == BucketSubject(bucket) {
			return c.run(ctx, client)
		}
	}
	return nil
}

// bucket adds the changes of one bucket.
func (p *planner) bucket(name string, want Bucket) {
	write := func(s bucketsettings.Setting, b Bucket) request {
		return func(ctx context.Context, c *api.Client) error {
			_, err := s.Write(ctx, c, name, b)
			return err
		}
	}
	old, found := p.have.Buckets[name]
	if !found {
		old = Bucket{Scheme: object.DefaultScheme.String()}
		p.add(Change{Subject: BucketSubject(name), New: exists, vital: true, run: func(ctx context.Context, c *api.Client) error {
			if _, err := c.CreateBucket(ctx, name, ""); err != nil {
				return err
			}
			return write(bucketsettings.Owner, old)(ctx, c) // it was the caller
		}})
	}
	for _, s := range bucketsettings.All() {
		d := s.Compare(old, want)
		p.addUnless(d.Obstacle, Change{Subject: BucketSubject(name), Setting: s.About().Name, Old: d.Old, New: d.New, Warning: d.Warning,
			vital: s.About().Effects&bucketsettings.Restricts != 0, run: write(s, want)})
	}
}

package clusterconfig

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/replication/control"
)

// ErrWouldRemove means that a file cannot be applied without removing something, which was not asked for.
var ErrWouldRemove = errors.New("the file would remove something without --prune, so nothing was changed")

const defaultMaxSession = int64(control.LongestSession / time.Second)

// keepOmitted gives the settings of providers and buckets the parts that the file omits, unless it prunes,
// because a request replaces a setting as a whole.
func (p *planner) keepOmitted() error {
	if p.prune {
		return nil
	}
	var losses, invalids []error
	withhold := func(subject, setting string, parts []string, loss error) {
		for _, part := range parts {
			p.Withheld = append(p.Withheld, Change{Subject: subject, Setting: setting + part, Old: exists})
		}
		if loss != nil {
			losses = append(losses, invalid("%s: %s%v", subject, setting, loss))
		}
	}
	for name, want := range sorted(p.want.Providers) {
		old := p.have.Providers[name].Settings
		if old.MaxSession == defaultMaxSession { // --prune would not change it
			want.Settings.MaxSession = cmp.Or(want.Settings.MaxSession, defaultMaxSession)
		}
		parts, loss := bucketsettings.KeepFields(old, &want.Settings)
		withhold(subject("provider", name), "", parts, loss)
		p.want.Providers[name] = want
	}
	for name, want := range sorted(p.want.Buckets) {
		old := p.have.withHeldRulesOn(name)
		for _, s := range bucketsettings.All() {
			parts, loss := s.Keep(&want, old)
			withhold(BucketSubject(name), s.About().Name+": ", parts, loss)
			if len(parts) == 0 {
				continue
			}
			if err := s.Validate(&want); err != nil {
				invalids = append(invalids, invalid("%s: with the parts that stay without --prune: %v", BucketSubject(name), err))
			}
		}
		p.want.Buckets[name] = want
	}
	if len(losses) > 0 {
		return fmt.Errorf("%w: %w", ErrWouldRemove, errors.Join(losses...))
	}
	return errors.Join(invalids...)
}

// withHeldRulesOn returns a bucket's settings, with the lifecycle rules on that only a promotion has turned
// off. Applying the other site's file is a way to turn them on.
func (d *Document) withHeldRulesOn(bucket string) Bucket {
	b := d.Buckets[bucket]
	b.Lifecycle = slices.Clone(b.Lifecycle)
	for i, r := range b.Lifecycle {
		b.Lifecycle[i].Off = r.Off && !slices.Contains(d.Origin.Held[bucket], r.ID)
	}
	return b
}

// Package sites switches all buckets of a mirror between two clusters, through the REST API. Each step
// may be repeated, so a switch that was interrupted is resumed by starting it again. See "Sites" in
// replication/internal/protect/mirror/DESIGN.md.
package sites

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// parallel is how many buckets change at once.
	parallel = 16
	// failingFor is how long a bucket may be failing before a switch goes on without it.
	failingFor = 30 * time.Second
	// maxErrors bounds the buckets that an error names.
	maxErrors = 20
)

// Operator acts on one cluster, as its administrator.
type Operator struct {
	*api.Client
	progress func(left int) // or nil
}

// members returns those of the buckets in the mirror of all buckets that are wanted.
func (o Operator) members(ctx context.Context, wanted func(api.Mirror) bool) ([]api.Mirror, error) {
	list, err := o.Mirrors(ctx)
	return slices.DeleteFunc(list, func(m api.Mirror) bool { return !m.OfSite || !wanted(m) }), err
}

func isWritable(m api.Mirror) bool {
	return m.State == api.MirrorSending || m.State == api.MirrorPromoted
}

// each calls do for all of some buckets, also if it fails for others.
func (o Operator) each(ctx context.Context, list []api.Mirror, do func(*api.Mirror) error) error {
	var g errgroup.Group
	g.SetLimit(parallel)
	errs := make([]error, len(list))
	for i := 0; i < len(list) && ctx.Err() == nil; i++ {
		if o.progress != nil {
			o.progress(len(list) - i)
		}
		g.Go(func() error {
			if errs[i] = do(&list[i]); object.IsKind(errs[i], object.KindBucketNotFound) { // it was deleted meanwhile
				errs[i] = nil
			}
			return nil
		})
	}
	_ = g.Wait() // errs has the errors
	if errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil }); len(errs) > maxErrors {
		errs = append(errs[:maxErrors], fmt.Errorf("and %d more buckets", len(errs)-maxErrors))
	}
	return cmp.Or(ctx.Err(), errors.Join(errs...))
}

// poll calls done, less and less often, until it reports true or fails.
func poll(ctx context.Context, done func() (bool, error)) error {
	for pause := 20 * time.Millisecond; ; pause = min(3*pause/2, time.Second) {
		if ok, err := done(); ok || err != nil {
			return err
		}
		if err := wait.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// await updates m until it has left some states. It has no state if its mirror has ended.
func (o Operator) await(ctx context.Context, m *api.Mirror, through ...api.MirrorState) error {
	well, bucket := time.Now(), m.Bucket
	return poll(ctx, func() (bool, error) {
		now, err := o.Mirror(ctx, bucket)
		if err != nil && !object.IsKind(err, object.KindNotFound) {
			return false, err
		}
		if !now.Failing || now.SentBytes != m.SentBytes {
			well = time.Now()
		}
		if *m, m.Bucket = now, bucket; !slices.Contains(through, m.State) {
			return true, nil
		} else if time.Since(well) > failingFor {
			return false, object.Errorf(object.KindBusy, "bucket %s is still %s, and the cluster keeps trying: %s", bucket, m.State, m.LastError)
		}
		return false, nil
	})
}

func errOvertaken(m *api.Mirror) error {
	return object.Errorf(object.KindConflict, "another command has changed the mirror of bucket %s meanwhile", m.Bucket)
}

// Send sets the mirror of all buckets, and waits until the cluster has tried to send its configuration, and
// to give every bucket a target. The outcome is in the result.
func (o Operator) Send(ctx context.Context, settings api.SiteMirror) (out api.SiteOutbound, _ error) {
	if err := o.ChangeSite(ctx, api.SiteChange{Mirror: &settings}); err != nil {
		return out, err
	}
	err := poll(ctx, func() (bool, error) {
		site, err := o.Site(ctx)
		if err != nil || site.Outbound == nil {
			return false, cmp.Or[error](err, object.Errorf(object.KindConflict, "another command has removed the mirror meanwhile"))
		}
		out = *site.Outbound
		return !out.Pending, nil
	})
	return out, err
}

// Accept sets the terms for another site. The buckets that have arrived follow, except where they have
// terms of their own.
func (o Operator) Accept(ctx context.Context, terms api.SiteTerms) error {
	site, err := o.Site(ctx)
	if err == nil && site.Inbound != nil { // first, because a repetition needs the old terms
		same := terms
		same.Quota, same.Schedule = site.Inbound.Terms.Quota, site.Inbound.Terms.Schedule
		if err = o.ChangeSite(ctx, api.SiteChange{Accept: &same}); err == nil && same != terms {
			err = o.updateTargets(ctx, same, terms)
		}
	}
	if err != nil {
		return err
	}
	return o.ChangeSite(ctx, api.SiteChange{Accept: &terms})
}

// hasWrittenTerms reports whether a target has the terms in its settings, as 0.4.0 stored them. It has until
// the source's next offer.
func hasWrittenTerms(m api.Mirror) bool { return m.Origin != "" && m.SourceBucket == "" }

func (o Operator) updateTargets(ctx context.Context, old, terms api.SiteTerms) error {
	targets, err := o.members(ctx, func(m api.Mirror) bool { return hasWrittenTerms(m) && !isWritable(m) })
	if err != nil {
		return err
	}
	return o.each(ctx, targets, func(m *api.Mirror) error { return o.impose(ctx, m.Bucket, old, terms) })
}

// impose gives a bucket the terms wherever it has the old ones, or nothing.
func (o Operator) impose(ctx context.Context, bucket string, old, terms api.SiteTerms) error {
	b, err := o.Bucket(ctx, bucket)
	if err != nil {
		return err
	}
	has := *cmp.Or(b.Quota, new(api.Quota))
	if q := (api.Quota{Bytes: following(has.Bytes, old.Quota.Bytes, terms.Quota.Bytes), Files: following(has.Files, old.Quota.Files, terms.Quota.Files),
		SnapshotBytes: following(has.SnapshotBytes, old.Quota.SnapshotBytes, terms.Quota.SnapshotBytes)}); q != has {
		if _, err := o.SetQuota(ctx, bucket, q); err != nil {
			return err
		}
	}
	schedule, err := o.SnapshotSchedule(ctx, bucket)
	if next := following(schedule, old.Schedule, terms.Schedule); err == nil && next != schedule {
		err = o.SetSnapshotSchedule(ctx, bucket, next)
	}
	return err
}

func following[T comparable](has, old, next T) T {
	if has == old {
		return next
	}
	return cmp.Or(has, next)
}

func errNoSite() error {
	return object.Errorf(object.KindNotFound, "this cluster has no mirror of all buckets")
}

// closeOutdated disables the users that travel, if the other site has served since this one did. Without a
// mirror, the site no longer stands by, and they would have their earlier access again.
func (o Operator) closeOutdated(ctx context.Context, site api.Site) error {
	if !site.StandsBy || site.Inbound == nil {
		return nil
	}
	followers, err := o.members(ctx, func(m api.Mirror) bool { return m.Origin != "" })
	if err != nil || len(followers) == 0 && !site.Inbound.Configured && site.Outbound != nil {
		return err
	}
	here, err := clusterconfig.Inspect(ctx, o.Client)
	if err != nil {
		return err
	}
	targets, err := o.members(ctx, func(m api.Mirror) bool { return !isWritable(m) })
	foreign := map[string]bool{}
	for _, m := range targets {
		foreign[m.Bucket] = true
	}
	plan := here.Close(foreign, false)
	if err = cmp.Or(err, plan.Incomplete()); err != nil {
		return fmt.Errorf("ending the mirror disables the users that both sites have, so run it as root: %w", err)
	}
	return plan.Apply(ctx, o.Client)
}

// Release prepares the deletion of a target whose source was deleted: it deletes its snapshots and ends its
// mirror. It does nothing to any other bucket.
func (o Operator) Release(ctx context.Context, bucket string) error {
	m, err := o.Mirror(ctx, bucket)
	if err != nil || !m.Deleted { // the deletion reports whatever else is wrong
		return nil
	}
	list, err := o.Snapshots(ctx, bucket, false)
	for _, s := range list {
		if err == nil && !s.Mirror {
			err = o.DeleteSnapshot(ctx, bucket, s.Name)
		}
	}
	if err == nil {
		err = o.RemoveMirror(ctx, bucket)
	}
	if err == nil {
		err = o.await(ctx, &m, api.MirrorPromoting)
	}
	if err != nil {
		return err
	}
	return poll(ctx, func() (bool, error) { // the cluster deletes the mirror's snapshots last
		list, err := o.Snapshots(ctx, bucket, false)
		if err == nil && len(list) > 0 {
			err = o.DeleteSnapshot(ctx, bucket, list[0].Name)
		}
		if object.IsKind(err, object.KindNotFound) {
			err = nil
		}
		return len(list) == 0, err
	})
}

// Remove ends the cluster's part in mirrors of all buckets, and returns how many it has released.
func (o Operator) Remove(ctx context.Context) (int, error) {
	site, err := o.Site(ctx)
	if err == nil {
		err = o.closeOutdated(ctx, site)
	}
	if err == nil {
		err = o.ChangeSite(ctx, api.SiteChange{Step: api.SiteRemove})
	}
	for count := 0; err == nil; { // a bucket may have been on its way
		var list []api.Mirror
		if list, err = o.members(ctx, func(api.Mirror) bool { return true }); err != nil {
			break
		} else if len(list) == 0 && count == 0 && site.Inbound == nil && site.Outbound == nil {
			return 0, errNoSite()
		} else if len(list) == 0 {
			return count, nil
		}
		count, err = count+len(list), o.each(ctx, list, func(m *api.Mirror) error {
			if err := o.RemoveMirror(ctx, m.Bucket); err != nil && !object.IsKind(err, object.KindNotFound) {
				return err
			}
			return o.await(ctx, m, api.MirrorPromoting)
		})
	}
	return 0, err
}

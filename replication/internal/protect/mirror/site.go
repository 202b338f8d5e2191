package mirror

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has what an administrator does with the site's record. See "Sites" in DESIGN.md.

const maxExclusions = 1024

func (svc *Service) site(ctx context.Context) (s namespace.Site, err error) {
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
		s, err = v.Site()
		return err
	})
	return s, err
}

// updateSite applies a change to the site's current record, and stores the result.
func (svc *Service) updateSite(ctx context.Context, mut txn.Mutation, change func(*namespace.PutSite) error) error {
	_, err := svc.Coord.Idempotent(ctx, mut, func(mut txn.Mutation) (_ *namespace.Result, err error) {
		var put namespace.PutSite
		if put.Site, err = svc.site(ctx); err == nil {
			err = change(&put)
		}
		if err != nil {
			return nil, err
		}
		return svc.Coord.Commit(ctx, mut, object.Control, &namespace.Command{Mirror: &namespace.MirrorOp{PutSite: &put}})
	})
	return err
}

// ChangeSite makes an administrator's change. The control leader then does the work.
func (svc *Service) ChangeSite(ctx context.Context, mut txn.Mutation, c api.SiteChange) error {
	var err error
	if c.Key != "" {
		err = clusterconfig.CheckPublicKey(c.Key)
	}
	if err == nil && c.Mirror != nil {
		err = svc.checkOutbound(ctx, c.Mirror)
	}
	var terms *namespace.Inbound
	if err == nil && c.Accept != nil {
		terms, err = svc.prepareInbound(ctx, c.Accept)
	}
	if err != nil {
		return err
	}
	if c.Rename != nil {
		if err := svc.nameTarget(ctx, *c.Rename); err != nil {
			return err
		}
	}
	users, err := svc.users(ctx)
	if err != nil {
		return err
	}
	err = svc.updateSite(ctx, mut, func(put *namespace.PutSite) error {
		s := &put.Site
		if old := s.Inbound; terms != nil && old != nil {
			terms.Promoted, terms.Promotion, terms.Confirmed = old.Promoted, old.Promotion, old.Confirmed
		}
		if s.Key, s.Inbound = cmp.Or(c.Key, s.Key), cmp.Or(terms, s.Inbound); s.Inbound != nil && c.Promotion != nil {
			s.Inbound.Promotion = namespace.Promotion(*c.Promotion)
		}
		if c.Mirror != nil && s.Outbound == nil && s.Inbound == nil && s.StandsBy() { // it has left the other site
			s.Tenures = append(s.Tenures, namespace.Tenure{From: users.Generation + 1})
		}
		return cmp.Or(setOutbound(s, c.Mirror), takeStep(s, c.Step, users.Generation+1))
	})
	if err != nil {
		return err
	}
	_, err = svc.Users.UsersNow(ctx) // there may be guests now, or no longer
	return err
}

// FollowRename has the terms follow the accepted user, before that gets a new name. Afterwards another
// user could have taken the old one.
func (svc *Service) FollowRename(ctx context.Context, user, newName string) error {
	s, err := svc.site(ctx)
	if err != nil || newName == "" || s.Inbound == nil || s.Inbound.User != user {
		return err
	}
	users, err := svc.users(ctx)
	if err = cmp.Or(err, control.CheckUserName(newName)); err != nil {
		return err
	}
	if users.ByName[newName] != nil {
		return object.Errorf(object.KindExists, "user %q already exists", newName)
	}
	return svc.updateSite(ctx, txn.Mutation{}, func(put *namespace.PutSite) error {
		if in := put.Site.Inbound; in != nil && in.User == user {
			in.User = newName
		}
		return nil
	})
}

// users returns the current users, and never cached ones.
func (svc *Service) users(ctx context.Context) (users *control.Users, err error) {
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
		users, err = v.Users(0)
		return err
	})
	return users, err
}

// checkOutbound refuses bad settings, and a new mirror whose target does not accept it.
func (svc *Service) checkOutbound(ctx context.Context, in *api.SiteMirror) error {
	if err := checkPace(in.EverySeconds, in.Rate); err != nil {
		return err
	}
	if in.Key != "" {
		if err := clusterconfig.CheckPublicKey(in.Key); err != nil {
			return err
		}
	}
	if len(in.Exclude) > maxExclusions {
		return object.Errorf(object.KindInvalid, "a mirror excludes up to %d patterns", maxExclusions)
	}
	for _, pattern := range in.Exclude {
		if _, err := path.Match(pattern, ""); err != nil || pattern == "" || len(pattern) > object.MaxName ||
			strings.Trim(pattern, "abcdefghijklmnopqrstuvwxyz0123456789.-*?[]^") != "" {
			return object.Errorf(object.KindInvalid, "%.100q can match no bucket: give a name in lower case, which may have *, ? and [a-z]", pattern)
		}
	}
	s, err := svc.site(ctx)
	if err = cmp.Or(err, checkHistory(in.History, in.NoHistory, s.Outbound != nil && s.Outbound.History)); err != nil || s.Outbound != nil {
		return err
	}
	p, err := svc.dial(ctx, &record{Remote: in.Remote}, probeFor)
	if err != nil {
		return err
	}
	defer p.close()
	resp, err := svc.callSite(ctx, p, siteRequest{})
	if err == nil && resp.Promoted {
		err = errSitePromoted()
	}
	if err != nil {
		return refusedBy(in.Remote, err)
	}
	return nil
}

func setOutbound(s *namespace.Site, in *api.SiteMirror) error {
	switch {
	case in == nil:
		return nil
	case s.Key == "":
		return object.Errorf(object.KindInvalid, "the cluster has no key to seal its configuration with: name a new or an existing one with --key-file")
	case s.Outbound == nil:
		s.Outbound = &namespace.Outbound{Remote: in.Remote, History: !in.NoHistory}
	case s.Outbound.Remote != in.Remote:
		return object.Errorf(object.KindExists, "all buckets are mirrored to %s already: \"bucketdb mirror rm '*'\" ends that", s.Outbound.Remote)
	}
	out := s.Outbound
	out.History = out.History || in.History
	out.Every, out.Rate, out.AllowUnencrypted, out.Exclude = time.Duration(in.EverySeconds*float64(time.Second)), in.Rate, in.AllowUnencrypted, in.Exclude
	out.Key, out.Demoted, out.Requested = cmp.Or(in.Key, out.Key), false, s.Revision+1
	return nil
}

// prepareInbound checks some terms, and keeps their user from creating buckets in any other way.
func (svc *Service) prepareInbound(ctx context.Context, t *api.SiteTerms) (*namespace.Inbound, error) {
	in := &namespace.Inbound{User: t.User, Buckets: t.Buckets, Schedule: namespace.Schedule(t.Schedule), MaxRetentionDays: t.MaxRetentionDays,
		Quota: control.Quota{Bytes: t.Quota.Bytes, Inodes: t.Quota.Files, SnapshotBytes: t.Quota.SnapshotBytes}}
	users, err := svc.users(ctx)
	if err != nil {
		return nil, err
	}
	owns := false
	if err := svc.Paths.EachBucket(ctx, func(b types.Bucket) { owns = owns || b.Owner == t.User }); err != nil {
		return nil, err
	}
	switch u := users.ByName[t.User]; {
	case u == nil:
		return nil, object.Errorf(object.KindNotFound, "there is no user %q: add it with \"bucketdb user add\"", t.User)
	case u.Name == control.RootUser || owns || slices.ContainsFunc(u.Grants, func(g control.Grant) bool { return !g.Mirror || g.Bucket == object.RootInode }):
		return nil, object.Errorf(object.KindInvalid, "user %s has roles that an intruder at the other site could use: choose a user without any", u.Name)
	case t.Buckets < 1 || t.Buckets > maxSiteBuckets:
		return nil, object.Errorf(object.KindInvalid, "a cluster accepts from 1 to %d buckets of another site", maxSiteBuckets)
	case t.Quota.Bytes < 1 || t.Quota.Files < 1 || t.Quota.SnapshotBytes < 0:
		return nil, object.Errorf(object.KindInvalid, "the buckets of another site need a quota of bytes and of files")
	case t.Storage != nil:
		in.Scheme, err = t.Storage.Scheme()
	default:
		in.Scheme = svc.Cluster.State().Settings.Scheme
	}
	if err = cmp.Or(err, bucketsettings.CheckSchedule(t.Schedule), checkMaxRetention(t.MaxRetentionDays)); err == nil {
		err = svc.Buckets.EnsurePlacement(ctx, in.Scheme)
	}
	if err != nil {
		return nil, err
	}
	return in, svc.Users.SetLimits(ctx, txn.Mutation{}, control.SetLimits{User: t.User, Set: control.Limits{control.LimitBuckets: 0}})
}

// takeStep takes a step of a switch. next is the generation that the next new user gets at least.
func takeStep(s *namespace.Site, step api.SiteStep, next uint64) error {
	last := len(s.Tenures) - 1
	active := last >= 0 && s.Tenures[last].Until == 0
	switch step {
	case "":
	case api.SiteFreeze:
		if s.Inbound != nil {
			s.Inbound.Promoted = true
		}
	case api.SitePromote:
		if !active {
			s.Tenures, s.Released = append(s.Tenures, namespace.Tenure{From: next}), nil
		}
		if s.Inbound != nil {
			s.Inbound.Promoted = true
		}
	case api.SiteDemote:
		if active {
			s.Tenures[last].Until = next
		} else if last < 0 && s.Outbound != nil { // it was the active site from its start
			s.Tenures = []namespace.Tenure{{Until: next}}
		}
		if out := s.Outbound; out != nil {
			out.Demoted, out.Completed, out.Error, out.Unreachable, out.Refused, out.TargetPromoted = true, out.Requested, "", "", nil, false
		}
		if in := s.Inbound; in != nil && in.Promoted {
			in.Promoted, in.Promotion, in.Cluster, in.Generation = false, namespace.Promotion{}, control.ClusterID{}, 0
		}
	case api.SiteRemove:
		s.Outbound, s.Inbound = nil, nil
	default:
		return object.Errorf(object.KindInvalid, "%.100q is no step: give freeze, promote, demote or remove", step)
	}
	return nil
}

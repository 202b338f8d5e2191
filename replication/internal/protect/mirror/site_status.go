package mirror

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/export"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Site describes the cluster's part in mirrors of all buckets.
func (svc *Service) Site(ctx context.Context) (api.Site, error) {
	s, err := svc.site(ctx)
	out := api.Site{Key: s.Key, StandsBy: s.StandsBy(), Switched: len(s.Tenures) > 0, Outbound: svc.describeOutbound(s.Outbound)}
	if in := s.Inbound; in != nil {
		out.Inbound = &api.SiteInbound{Promoted: in.Promoted, Configured: in.Generation != 0, Promotion: api.SitePromotion(in.Promotion), Terms: api.SiteTerms{User: in.User, Buckets: in.Buckets,
			Quota:    api.Quota{Bytes: in.Quota.Bytes, Files: in.Quota.Inodes, SnapshotBytes: in.Quota.SnapshotBytes},
			Schedule: api.SnapshotSchedule(in.Schedule), Storage: new(api.StorageOf(in.Scheme)), MaxRetentionDays: in.MaxRetentionDays}}
	}
	for _, c := range s.Configurations {
		out.Configurations = append(out.Configurations, api.SiteConfiguration{ID: c.ID, Received: time.Unix(0, c.Received).UTC(), Size: c.Size})
	}
	return out, err
}

// OtherSite asks the target of the mirror of all buckets for its state.
func (svc *Service) OtherSite(ctx context.Context) (api.OtherSite, error) {
	s, err := svc.site(ctx)
	if err == nil && s.Outbound == nil {
		err = object.Errorf(object.KindNotFound, "this cluster sends its buckets to no other site")
	}
	if err != nil {
		return api.OtherSite{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, askOtherFor)
	defer cancel()
	p, err := svc.dial(ctx, &record{Remote: s.Outbound.Remote}, askOtherFor)
	if err != nil {
		return api.OtherSite{}, err
	}
	defer p.close()
	resp, err := svc.callSite(ctx, p, siteRequest{})
	return api.OtherSite{Promoted: err == nil && resp.Promoted, Error: errorText(err)}, nil
}

// askOtherFor is short, because a failover asks a site that may be lost.
const askOtherFor = 3 * time.Second

func (svc *Service) describeOutbound(o *namespace.Outbound) *api.SiteOutbound {
	if o == nil {
		return nil
	}
	if err := svc.Jobs.CheckResumed(jobs.Mirrors); err != nil && !o.Demoted { // no command may wait for a round
		o = new(*o)
		o.Completed, o.Error, o.TargetPromoted = o.Requested, err.Error(), false
	}
	return &api.SiteOutbound{Demoted: o.Demoted, Pending: o.Completed != o.Requested, Error: o.Error, TargetPromoted: o.TargetPromoted, Own: o.Own,
		Settings: api.SiteMirror{Remote: o.Remote, EverySeconds: o.Every.Seconds(), Rate: o.Rate, AllowUnencrypted: o.AllowUnencrypted, Exclude: o.Exclude, Key: o.Key,
			History: o.History}}
}

func excludes(o *namespace.Outbound, bucket string) bool {
	return api.SiteMirror{Exclude: o.Exclude}.Excludes(bucket)
}

// Coverage returns the mirror of all buckets or nil, and the buckets without a mirror if the cluster has a
// remote. It reads this node's replica of the control group.
func (svc *Service) Coverage(ctx context.Context) (outbound *api.SiteOutbound, unmirrored []api.UnmirroredBucket) {
	svc.readLocally(ctx, func(v *namespace.View) error {
		if remotes, err := v.Remotes(); len(remotes) == 0 {
			return err
		}
		site, records, err := readAll(v)
		if outbound = svc.describeOutbound(site.Outbound); err != nil {
			return err
		}
		mirrored, out := map[object.InodeID]bool{}, cmp.Or(site.Outbound, new(namespace.Outbound))
		for _, m := range records {
			mirrored[m.Bucket] = m.State != namespace.MirrorPromoted
		}
		return v.ReadDir(object.RootInode, "", false, false, func(_ string, e object.DirEntry, _ *namespace.TxRef) bool {
			if !mirrored[e.Inode] {
				unmirrored = append(unmirrored, api.UnmirroredBucket{Name: e.Name, Excluded: excludes(out, e.Name), Refusal: out.Refused[e.Name]})
			}
			return true
		})
	})
	return outbound, unmirrored
}

// Configuration returns the cluster's configuration, with its secrets.
func (svc *Service) Configuration(ctx context.Context) (*clusterconfig.Document, error) {
	return export.Configuration(ctx, svc.Coord, svc.Paths)
}

// SealedConfiguration seals it for a public key, or else for the cluster's. Both sites may have that
// key, so a guest gets none of this site's own secrets.
func (svc *Service) SealedConfiguration(ctx context.Context, key, user string) ([]byte, error) {
	s, err := svc.site(ctx)
	if key = cmp.Or(key, s.Key); err == nil && key == "" {
		err = object.Errorf(object.KindNotFound, "the cluster has no configuration key: \"bucketdb cluster key FILE\" makes one")
	}
	if err != nil {
		return nil, err
	}
	d, err := svc.Configuration(ctx)
	if err != nil {
		return nil, err
	}
	provider, _, federated := strings.Cut(user, ":")
	own := user == "" || user == control.RootUser || d.Origin.OwnUsers[user] || federated && d.Origin.OwnProviders[provider]
	if !own && s.Standby() != 0 {
		d.DropOwn()
	}
	return d.Seal(key)
}

// ReceivedConfiguration returns a configuration that another site has sent.
func (svc *Service) ReceivedConfiguration(ctx context.Context, id uint64) (sealed []byte, err error) {
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
		sealed, err = v.SealedConfiguration(id)
		return err
	})
	return sealed, err
}

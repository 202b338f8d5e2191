// Package export reads a cluster's configuration as one document.
package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// exporter has the records of the control group, of one instant.
type exporter struct {
	*clusterconfig.Document
	state     *control.State
	users     *control.Users
	site      namespace.Site
	removals  []control.Removal
	schedules map[object.InodeID]namespace.Schedule
	names     map[object.InodeID]string
}

// Configuration returns the configuration, with its secrets.
func Configuration(ctx context.Context, co *txn.Coordinator, res *paths.Resolver) (*clusterconfig.Document, error) {
	e := &exporter{Document: clusterconfig.New(), schedules: map[object.InodeID]namespace.Schedule{}, names: map[object.InodeID]string{object.RootInode: api.AllBuckets}}
	if err := co.InView(ctx, object.Control, e.read); err != nil {
		return nil, err
	}
	s := e.state.Settings
	e.Settings = api.SettingsChange{RF: &s.RF, Voters: &s.Voters, GoneAfter: new(s.GoneAfter.String()), Moves: &s.Moves, MovesPerNode: &s.MovesPerNode,
		GroupMoves: &s.GroupMoves, GroupsPerNode: &s.GroupsPerNode, RepairRate: &s.RepairRate, RewriteRate: &s.RewriteRate}
	if s.Scheme != object.DefaultScheme { // older releases refuse the field
		e.Settings.Scheme = new(s.Scheme.String())
	}
	e.Origin = clusterconfig.Origin{Cluster: fmt.Sprintf("%x", e.state.Cluster[:]), Generation: e.users.Generation,
		Roots: map[string]api.ID{}, OwnUsers: map[string]bool{}, OwnProviders: map[string]bool{},
		Remembers: true, Disabled: map[string]clusterconfig.DisabledUser{}, Held: map[string][]string{},
		Closed: map[string]bool{}, FormerProviders: e.users.FormerProviders()}
	if err := res.EachBucket(ctx, e.addBucket); err != nil {
		return nil, err
	}
	for _, u := range e.users.ByName {
		e.addUser(u)
	}
	for name, l := range e.users.Limits {
		if len(l.Limits) > 0 {
			e.Limits[name] = clusterconfig.LimitsOf(l.Limits)
		}
	}
	for _, p := range e.users.Providers {
		e.addProvider(p)
	}
	slices.SortStableFunc(e.removals, func(a, b control.Removal) int { return cmp.Compare(a.Generation, b.Generation) })
	for _, r := range e.removals {
		e.Origin.Removed = append(e.Origin.Removed, api.Removal{Key: r.Key, ID: r.ID, User: r.User, WithUser: r.WithUser})
	}
	e.DropUnusedLimits()
	return e.Document, nil
}

func (e *exporter) read(v *namespace.View) error {
	var errs [4]error
	e.state, errs[0] = v.Control()
	e.users, errs[1] = v.Users(0)
	e.site, errs[2] = v.Site()
	e.removals, errs[3] = v.Removals()
	catalogs, err := v.Catalogs()
	for _, c := range catalogs {
		e.schedules[c.Bucket] = c.Schedule
	}
	return errors.Join(append(errs[:], err)...)
}

func (e *exporter) addBucket(b types.Bucket) {
	q, _ := e.state.Quota(b.Root)
	out := bucketsettings.Stored{Root: b.Root, Owner: b.Owner, Scheme: b.Scheme, Compression: b.Compression, Xattrs: b.Xattrs, Control: e.state,
		Quota: api.Quota{Bytes: q.Bytes, Files: q.Inodes, SnapshotBytes: q.SnapshotBytes}, Schedule: api.SnapshotSchedule(e.schedules[b.Root])}.Read()
	e.Buckets[b.Name], e.Origin.Roots[b.Name], e.names[b.Root] = out, api.ID(b.Root), b.Name
	if e.users.ByName[b.Owner] != nil && !e.users.MayBePublic(b.Owner) {
		e.Origin.Closed[b.Name] = true
	}
	if held := bucketsettings.Held(b.Xattrs); len(held) > 0 {
		e.Origin.Held[b.Name] = held
	}
}

func (e *exporter) addUser(u *control.User) {
	if u.Name == control.RootUser {
		return
	}
	out := clusterconfig.User{Keys: map[string]string{}, Grants: map[string]string{}}
	for _, k := range u.Keys {
		out.Keys[k.ID] = k.Secret
	}
	for _, g := range u.Grants {
		if name, exists := e.names[g.Bucket]; exists {
			out.Grants[name] = g.RoleName()
		}
	}
	if u.Disabled {
		e.Origin.Disabled[u.Name] = clusterconfig.DisabledUser{User: out, Limits: clusterconfig.LimitsOf(e.users.Limits[u.Name].Limits)}
	} else {
		e.Users[u.Name] = out
	}
	if !e.site.Travels(u) {
		e.Origin.OwnUsers[u.Name] = true
	}
}

func (e *exporter) addProvider(p *control.Provider) {
	s := p.Settings
	out := clusterconfig.Provider{Settings: api.ProviderSettings{Issuer: s.Issuer, ClientID: s.ClientID, ClientSecret: s.ClientSecret,
		Audiences: s.Audiences, Scopes: s.Scopes, DashboardURLs: s.DashboardURLs, CA: s.CA, MaxSession: int64(s.MaxSession / time.Second)}}
	out.Rules, out.Arrived = e.rulesOf(p, false), e.rulesOf(p, true)
	e.Providers[p.Name] = out
	if e.site.Owns(p.Since) {
		e.Origin.OwnProviders[p.Name] = true
	}
}

func (e *exporter) rulesOf(p *control.Provider, arrived bool) (rules []clusterconfig.Rule) {
	grants := map[uint64]map[string]string{} // by condition
	for _, r := range p.Rules {
		name, exists := e.names[r.Grant.Bucket]
		if !exists || r.Arrived != arrived {
			continue
		}
		if grants[r.Condition] == nil {
			rule := clusterconfig.Rule{Claims: map[string]string{}, Grants: map[string]string{}, Limits: clusterconfig.LimitsOf(p.Limits[r.Condition])}
			for _, c := range r.Claims {
				rule.Claims[c.Name] = c.Value
			}
			rules, grants[r.Condition] = append(rules, rule), rule.Grants
		}
		grants[r.Condition][name] = r.Grant.RoleName()
	}
	return rules
}

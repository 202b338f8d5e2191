package mirror

import (
	"cmp"
	"context"
	"encoding/xml"
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A target's settings and roles date from when its site last served, and its data does not. Package auth
// ignores them while the site stands by. This file keeps them from coming back into force in any other
// way than a promotion. See "Access" in DESIGN.md.

// PrepareSetting precedes a client's change of an attribute, whose value is nil for a removal. It keeps the
// notes beside a bucket's settings true.
func (svc *Service) PrepareSetting(ctx context.Context, root object.InodeID, name string, value []byte) error {
	m := &record{Bucket: root}
	switch {
	case name == lifecycle.Attribute:
		n, err := svc.Coord.GetAttr(ctx, root)
		if err != nil || n.Xattrs[bucketsettings.HeldAttribute] == nil {
			return types.IgnoreStale(err)
		}
		return svc.setSetting(ctx, m, bucketsettings.HeldAttribute, nil)
	case name != policy.Attribute && name != policy.ListAttribute, value == nil, !svc.Cluster.State().IsReadOnly(root):
		return nil
	}
	standby, err := svc.Users.Granting(ctx)
	if err != nil || standby == 0 {
		return err
	}
	return svc.setSetting(ctx, m, bucketsettings.GrantedAttribute(name), bucketsettings.Granted(value, standby))
}

// SetOwner makes a change of a target's root that concerns only the bucket's owner, which is a setting. It
// returns nil for any other change.
func (svc *Service) SetOwner(ctx context.Context, mut txn.Mutation, root object.InodeID, a types.SetAttr) (*object.Inode, error) {
	if a.Meta == nil || a.Mode != nil || a.UID != nil || a.GID != nil || a.Size != nil || a.Atime != nil || a.Mtime != nil || a.ContentType != nil {
		return nil, nil
	}
	return svc.setOwner(ctx, mut, &record{Bucket: root}, func(meta map[string]string) bool {
		meta[paths.MetaOwner] = a.Meta[paths.MetaOwner]
		return maps.Equal(meta, a.Meta)
	})
}

// setOwner stores the metadata of a target's root, unless change reports false.
func (svc *Service) setOwner(ctx context.Context, mut txn.Mutation, m *record, change func(meta map[string]string) bool) (*object.Inode, error) {
	n, err := svc.Coord.GetAttr(ctx, m.Bucket)
	if err == nil {
		err = svc.reload(ctx, m)
	}
	if err != nil {
		return nil, err
	}
	meta := map[string]string{}
	maps.Copy(meta, n.Meta)
	if !change(meta) || !m.State.ShowsBase() {
		return nil, nil
	}
	if _, err := svc.fence(ctx, m); err != nil { // the transfer that began the generation may have failed before
		return nil, err
	}
	ctx = txn.WithGeneration(ctx, m.Generation)
	return txn.InodeOf(svc.Coord.Idempotent(ctx, mut, func(mut txn.Mutation) (*namespace.Result, error) {
		return svc.Coord.Commit(ctx, mut, m.Bucket.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: m.Bucket, Meta: meta, SetMeta: true}})
	}))
}

// closeIfOutdated closes a target that is about to become writable by itself, while its site stands by.
func (svc *Service) closeIfOutdated(ctx context.Context, bucket string) error {
	m, err := svc.open(ctx, bucket)
	if err != nil || !m.OfSite || !isTarget(m) {
		return err
	}
	site, err := svc.site(ctx)
	otherHasServed := m.Origin != "" || m.Target.Deleted || site.Inbound != nil && site.Inbound.Generation != 0
	if err != nil || !site.StandsBy() || !otherHasServed {
		return err
	}
	if err := cmp.Or(svc.closeTarget(ctx, m), svc.stopLifecycle(ctx, m)); err != nil || site.Standby() == 0 {
		return err
	}
	return svc.updateSite(ctx, txn.Mutation{}, func(put *namespace.PutSite) error {
		if !slices.Contains(put.Site.Released, m.Bucket) {
			put.Site.Released = append(put.Site.Released, m.Bucket)
		}
		return nil
	})
}

// stopLifecycle turns a target's lifecycle rules off, because the other site may have ended them.
func (svc *Service) stopLifecycle(ctx context.Context, m *record) error {
	root, err := svc.Coord.GetAttr(ctx, m.Bucket)
	if err != nil || root.Xattrs[lifecycle.Attribute] == nil {
		return err
	}
	l, err := lifecycle.Parse(root.Xattrs[lifecycle.Attribute])
	if err != nil { // then they are not in force
		return nil
	}
	for i := range l.Rules {
		l.Rules[i].Status = lifecycle.Disabled
	}
	l.XMLName = lifecycle.Name()
	raw, err := xml.Marshal(l)
	if err != nil {
		return err
	}
	return svc.setSetting(ctx, m, lifecycle.Attribute, raw)
}

// closeTarget takes from a target its policy's permissions, its ACLs, and the ownership and the roles of the
// users who travel.
func (svc *Service) closeTarget(ctx context.Context, m *record) error {
	root, err := svc.Coord.GetAttr(ctx, m.Bucket)
	if err != nil {
		return err
	}
	for _, s := range [][2]string{
		{policy.OwnershipAttribute, string(bucketsettings.OwnershipXML(policy.OwnerEnforced))},
		{policy.Attribute, bucketsettings.WithoutAllows(string(root.Xattrs[policy.Attribute]))},
		{policy.ListAttribute, ""},
	} {
		if name, value := s[0], s[1]; value != string(root.Xattrs[name]) {
			if err := svc.setSetting(ctx, m, name, []byte(value)); err != nil {
				return err
			}
		}
	}
	site, err := svc.site(ctx)
	if err != nil {
		return err
	}
	users, err := svc.users(ctx)
	if err != nil {
		return err
	}
	if _, err := svc.setOwner(ctx, txn.Mutation{}, m, func(meta map[string]string) bool {
		name := meta[paths.MetaOwner]
		meta[paths.MetaOwner] = ""
		return name != "" && (users.ByName[name] == nil || site.Travels(users.ByName[name]))
	}); err != nil {
		return err
	}
	return svc.revokeTravelling(ctx, &site, users, m.Bucket)
}

// revokeTravelling revokes the roles in a bucket that travel between the sites.
func (svc *Service) revokeTravelling(ctx context.Context, site *namespace.Site, users *control.Users, bucket object.InodeID) error {
	for _, u := range users.ByName {
		for _, g := range u.Grants {
			if g.Bucket == bucket && site.Travels(u) {
				if err := svc.Users.Grant(ctx, txn.Mutation{}, u.Name, bucket, control.RoleNone); err != nil {
					return err
				}
			}
		}
	}
	for _, p := range users.Providers {
		for _, r := range p.Rules {
			if r.Grant.Bucket == bucket && (r.Arrived || !site.Owns(p.Since)) {
				r.Grant = control.Grant{Bucket: bucket}
				if err := svc.Users.ChangeSignIn(ctx, txn.Mutation{}, control.SignIn{Provider: p.Name, Rule: &r}); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// checkStandsBy refuses new data for a target that was demoted by itself at a site that serves, where its
// settings are in force. A first copy may still finish.
func (svc *Service) checkStandsBy(ctx context.Context, m *record) error {
	if m.Origin == "" || m.Base.ID.IsZero() {
		return nil
	}
	site, err := svc.site(ctx)
	if err == nil && site.IsPromoted() && !site.StandsBy() {
		return errSitePromoted()
	}
	return err
}

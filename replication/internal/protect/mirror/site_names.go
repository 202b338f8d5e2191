package mirror

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// At a target, a name means the source's current bucket. One that the source has deleted is retired: it
// stays read-only, becomes private, and gets another name. See "Names" in DESIGN.md.

// retireFor is how long one message retires buckets. The next one continues.
const retireFor = 5 * time.Second

// sourceNameOf returns a target's name at the other site. A demoted source remembers where it has sent to.
func sourceNameOf(m *record) string {
	if m.Origin == "" && m.RemoteBucket != "" {
		return m.RemoteBucket
	}
	return cmp.Or(m.Target.SourceName, m.Name)
}

// numbered returns the nth of the names that a bucket can get in place of one that is taken.
func numbered(name string, n int) string {
	if n == 1 {
		return name
	}
	return withSuffix(name, fmt.Sprint("-", n))
}

func withSuffix(name, suffix string) string {
	const longest = 63
	return strings.TrimRight(name[:min(len(name), longest-len(suffix))], ".") + suffix
}

// mayRename reports whether a bucket follows the other site, or is about to.
func (svc *Service) mayRename(m *record) bool {
	return m.OfSite && m.State == namespace.MirrorReceiving && svc.Cluster.Uses(formats.Standby)
}

// retireDeleted retires the targets whose sources a confirmation does not list.
func (in *intake) retireDeleted(ctx context.Context, req *confirmRequest) error {
	if in.terms.Promoted || in.terms.Cluster != in.cluster { // the origins of a recovered source are yet to follow
		return nil
	}
	live, unsent := map[string]bool{}, map[string]bool{}
	for bucket := range req.Bases {
		live[originOf(in.cluster, bucket)] = true
	}
	for bucket, name := range req.Unsent {
		live[originOf(in.cluster, bucket)], unsent[name] = true, true
	}
	// A demoted source is known only by its name, which the list has only for the buckets that are not sent.
	complete := req.Complete && !in.sends &&
		count(in.records, func(m *record) bool { return live[m.Origin] }) >= int64(len(req.Bases))
	start := time.Now()
	for i := 0; i < len(in.records) && time.Since(start) < retireFor; i++ {
		m := &in.records[i]
		deleted := !live[m.Origin]
		if m.Origin == "" { // it was demoted, and awaits its offer
			deleted = complete && m.Remote != "" && !unsent[sourceNameOf(m)]
		}
		if deleted && in.mayRename(m) && !m.Target.Deleted {
			if err := in.retire(ctx, m); err != nil {
				return err
			}
		}
	}
	return nil
}

// displace retires a target whose name the source has given to another bucket. If it only has that name in
// place of its own, its next offer revives it under another.
func (svc *Service) displace(ctx context.Context, holder *record, creator string) error {
	if !svc.mayRename(holder) {
		return nil
	}
	b, err := svc.Paths.Bucket(ctx, holder.Name)
	if err != nil || sourceNameOf(holder) != holder.Name && !holder.Target.Deleted && b.Creator != creator {
		return err // it was this site's own before it travelled, and the other site has it under another name
	}
	return svc.retire(ctx, holder)
}

func (svc *Service) retire(ctx context.Context, m *record) error {
	name := sourceNameOf(m)
	used, err := svc.usage(ctx, m)
	if err == nil {
		err = svc.closeTarget(ctx, m)
	}
	if err == nil {
		err = svc.renameFree(ctx, m, withSuffix(name, "-deleted-"+time.Unix(0, svc.now()).UTC().Format("20060102-150405")), func(m *record) {
			forgetTarget(m)
			m.Target.SourceName, m.Target.Deleted, m.Target.Bytes, m.Target.Measured = name, true, used.Bytes, 0
		})
	}
	if err == nil {
		svc.Log.Info("the other site has deleted a bucket, whose target stays", "bucket", name, "as", m.Name)
	}
	return err
}

// giveName gives a target its source's name if that is free, and revives it if it was retired. A bucket that
// this site has created itself otherwise keeps its name.
func (svc *Service) giveName(ctx context.Context, m *record, name, creator string) error {
	if !svc.mayRename(m) || m.Name == name && !m.Target.Deleted {
		return nil
	}
	if !m.Target.Deleted {
		b, err := svc.Paths.Bucket(ctx, m.Name)
		if err != nil || b.Creator != creator {
			return err
		}
		if _, err := svc.Paths.Bucket(ctx, name); !object.IsKind(err, object.KindBucketNotFound) {
			return err
		}
	}
	return svc.renameFree(ctx, m, name, func(m *record) { m.Target.Deleted, m.Target.Measured = false, 0 })
}

// renameFree changes a target's record, and gives it a name or, if that is taken, the first free numbered one.
func (svc *Service) renameFree(ctx context.Context, m *record, name string, change func(*record)) error {
	marked := whileNamed(m, func(m *record) {
		change(m)
		m.Target.Renamed = true
	})
	err := svc.Coord.Retry(ctx, func() error {
		return svc.Rename.WithoutCachedPaths(ctx, func(epoch uint64) (err error) {
			for n := 1; n == 1 || object.IsKind(err, object.KindBucketExists); n++ {
				err = svc.store(ctx, m, namespace.Command{Epoch: epoch, Mirror: &namespace.MirrorOp{NewName: numbered(name, n)}}, marked)
			}
			return err
		})
	})
	if err == nil { // readers find a target's base by its name
		err = svc.Cluster.AwaitState(ctx, func(s *control.State) bool {
			return slices.Contains(s.ReadOnly, control.ReadOnlyBucket{Root: m.Bucket, Name: m.Name})
		})
	}
	if err != nil {
		return err
	}
	return svc.announce(ctx, m)
}

// whileNamed returns a change that applies only as long as a record has the state and the name of m.
func whileNamed(m *record, change func(*record)) func(*record) error {
	state, name := m.State, m.Name
	return func(now *record) error {
		if now.State != state || now.Name != name {
			return namespace.Superseded().Err()
		}
		change(now)
		return nil
	}
}

// nameTargets gives some targets the names that a promotion has found in its configuration.
func (svc *Service) nameTargets(ctx context.Context, names []api.TargetName) error {
	if len(names) == 0 {
		return nil
	}
	site, records, err := svc.readAll(ctx)
	if err = cmp.Or(err, svc.Coord.Require(ctx, formats.Standby)); err == nil && !site.IsPromoted() {
		err = object.Errorf(object.KindInvalid, "targets are renamed only in a promotion")
	}
	for i := 0; i < len(names) && err == nil; i++ {
		err = svc.nameTarget(ctx, records, names[i], site.Inbound.User)
	}
	return err
}

func (svc *Service) nameTarget(ctx context.Context, records []record, n api.TargetName, creator string) error {
	i := slices.IndexFunc(records, func(m record) bool { return m.Bucket == object.InodeID(n.Root) })
	if i < 0 || !svc.mayRename(&records[i]) {
		return nil // it has been promoted, and keeps its name
	}
	m := &records[i]
	if n.Name == "" {
		if m.Target.Deleted {
			return nil
		}
		return svc.retire(ctx, m)
	}
	if err := paths.CheckBucketName(n.Name); err != nil {
		return err
	}
	if holder := slices.IndexFunc(records, func(other record) bool { return other.Name == n.Name }); holder >= 0 && holder != i {
		if err := svc.displace(ctx, &records[holder], creator); err != nil {
			return err
		}
	}
	return svc.giveName(ctx, m, n.Name, creator)
}

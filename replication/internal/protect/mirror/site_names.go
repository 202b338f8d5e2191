package mirror

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/bucketname"
	"github.com/skshohagmiah/bucketdb/replication/control"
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
func mayRename(m *record) bool { return m.OfSite && m.State == namespace.MirrorReceiving }

// retireDeleted retires the targets whose sources a confirmation does not list.
func (in *intake) retireDeleted(ctx context.Context, req *confirmRequest) error {
	live, unsent := map[string]bool{}, map[string]bool{}
	for bucket := range req.Bases {
		live[originOf(in.cluster, bucket)] = true
	}
	// A target that awaits its first offer from this source is known only by its name. The list has that
	// only for the buckets that are not being sent, so all those must have their targets.
	complete := !in.sends && count(in.records, func(m *record) bool { return live[m.Origin] }) >= int64(len(req.Bases))
	for bucket, name := range req.Unsent {
		live[originOf(in.cluster, bucket)], unsent[name] = true, true
	}
	start := time.Now()
	for i := 0; i < len(in.records) && time.Since(start) < retireFor && !in.terms.Promoted; i++ {
		m := &in.records[i]
		deleted := !live[m.Origin]
		if path.Dir(m.Origin) != path.Dir(originOf(in.cluster, 0)) { // it was demoted, or its source's cluster was recovered
			deleted = complete && !unsent[sourceNameOf(m)]
		}
		if deleted && mayRename(m) && !m.Target.Deleted {
			if err := in.retire(ctx, m); err != nil {
				return err
			}
		}
	}
	return nil
}

// isCopy reports whether a mirror has created a bucket. Any other was this site's own before it travelled.
func (svc *Service) isCopy(ctx context.Context, m *record) (bool, error) {
	b, err := svc.Paths.Bucket(ctx, m.Name)
	return b.Creator != "", err
}

// takesName reports whether a target, or for nil a new one, gets its source's name if that is free.
func (svc *Service) takesName(ctx context.Context, m *record, name string) (bool, error) {
	switch {
	case m == nil || m.Target.Deleted:
		return true, nil
	case !mayRename(m) || m.Name == name:
		return false, nil
	}
	return svc.isCopy(ctx, m)
}

// displace takes a name from the target that has it, because the source has given it to another bucket. So
// the holder's source was deleted, unless the holder has that name only in place of its own.
func (svc *Service) displace(ctx context.Context, holder *record) error {
	switch {
	case !mayRename(holder):
		return nil
	case holder.Target.Deleted || sourceNameOf(holder) == holder.Name:
		return svc.retire(ctx, holder)
	}
	if isCopy, err := svc.isCopy(ctx, holder); !isCopy {
		return err
	}
	return svc.renameFree(ctx, holder, sourceNameOf(holder), func(*record) {})
}

// freeName displaces the holder of a name that a target, or for nil a new one, is to get.
func (svc *Service) freeName(ctx context.Context, records []record, m *record, name string) error {
	i := slices.IndexFunc(records, func(holder record) bool { return holder.Name == name })
	if i < 0 || &records[i] == m {
		return nil
	}
	if takes, err := svc.takesName(ctx, m, name); !takes {
		return err
	}
	return svc.displace(ctx, &records[i])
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

// giveName gives a target its source's name if that is free, and revives it if it was retired.
func (svc *Service) giveName(ctx context.Context, m *record, name string) error {
	if takes, err := svc.takesName(ctx, m, name); !takes || !mayRename(m) {
		return err
	}
	if _, err := svc.Paths.Bucket(ctx, name); !m.Target.Deleted && !object.IsKind(err, object.KindBucketNotFound) {
		return err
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

// nameTarget gives a target the name that a promotion has found in its configuration.
func (svc *Service) nameTarget(ctx context.Context, n api.TargetName) error {
	site, records, err := svc.readAll(ctx)
	if err != nil {
		return err
	}
	if !site.IsPromoted() {
		return object.Errorf(object.KindInvalid, "targets are renamed only in a promotion")
	}
	i := slices.IndexFunc(records, func(m record) bool { return m.Bucket == object.InodeID(n.Root) })
	if i < 0 || !mayRename(&records[i]) {
		return nil // it has been promoted, and keeps its name
	}
	m := &records[i]
	if n.Name == "" {
		if m.Target.Deleted {
			return nil
		}
		return svc.retire(ctx, m)
	}
	if err := bucketname.Check(n.Name); err != nil {
		return err
	}
	if err := svc.freeName(ctx, records, m, n.Name); err != nil {
		return err
	}
	return svc.giveName(ctx, m, n.Name)
}

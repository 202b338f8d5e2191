package pipeline

import (
	"context"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has all that finds a name's settings for the planner.

// settings are those of a name's bucket. Each is nil if the bucket lacks it.
type settings struct {
	versioning *control.Versioning
	webhook    *control.Webhook
}

// hasSettings reports whether any bucket has one of them. Otherwise there is nothing to plan.
func (p *Pipeline) hasSettings() bool {
	state := p.Cluster.State()
	return state != nil && len(state.Versioned)+len(state.Webhooks) > 0
}

// locator finds the keys of names by ID, in buckets with a setting that goes by key. Where no step takes a
// name from a file, it passes over other buckets without reading their directories.
func (r *resolver) locator(ctx context.Context, mut txn.Mutation, steps []Step) *paths.BatchLocator {
	if steps[0].movesDirectory() { // it raises the rename epoch itself, so it can assume nothing
		mut = txn.Mutation{}
	}
	destroys := slices.ContainsFunc(steps, func(s Step) bool { return s.takesName() || r.Logged && (s.Revise != nil || s.Link != nil) })
	return r.Paths.NewBatchLocator(func(dir object.InodeID, name string) (l *paths.Location, err error) {
		switch {
		case steps[0].ignoresVersions() && !r.Logged:
		case destroys:
			l, err = r.Paths.LocateVersioned(ctx, dir, name)
		default:
			l, err = r.Versions.LocateByLabel(ctx, dir, name)
		}
		if l == nil && err == nil {
			l = r.Notices.LocateChange(ctx, mut, dir, name)
		}
		return l, err
	})
}

// settingsAt returns the settings that apply to a change. A mirror's rollback keeps no versions, because
// what it undoes is incomplete or in a snapshot. It has no events, because no reader sees its steps.
func (p *Pipeline) settingsAt(ctx context.Context, l *paths.Location) (s settings) {
	if l == nil || strings.HasPrefix(l.Key, paths.VersionsDir) || txn.IsMirror(ctx) {
		return s
	}
	if l.Key != "" {
		s.versioning = p.Cluster.Versioning(l.Bucket)
	}
	s.webhook = p.Cluster.Webhook(l.Bucket)
	return s
}

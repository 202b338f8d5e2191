package pipeline

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file adds the delete marker that S3 stores for a key which does not exist.

// markVacant follows an Unlink with Marks that has found no file. It returns KindNotFound if it adds no
// marker, as when the quota is full.
func (a *attempt) markVacant(ctx context.Context, mut txn.Mutation, s Step, l *paths.Location) (*namespace.Result, error) {
	if !s.Marks || s.Import != nil || len(s.Unlink.Cond.Match) > 0 || a.Cluster.Versioning(l.Bucket) == nil || paths.CheckKey(l.Key, true) != nil {
		return nil, types.ErrNoObject()
	}
	done, err := a.Quota.Charge(ctx, quota.Growth{In: l.Bucket, Usage: namespace.Usage{Inodes: 1}})
	if object.IsKind(err, object.KindQuota) {
		return nil, types.ErrNoObject()
	} else if err != nil {
		return nil, err
	}
	defer done()
	vacant := &namespace.Vacant{At: object.Spot{Dir: l.Dir, Name: l.Name}}
	if !l.Found() {
		vacant.At.Name = l.Missing[0] + "/"
	}
	r, err := a.commit(ctx, mut, []Step{{Step: namespace.Step{Vacant: vacant}, Location: l, Marks: true}})
	if err != nil && r != nil && r.Length > 0 { // a participant has refused it
		err = replanIfChanged(err)
	}
	return r, err
}

// latestOf returns the newest noncurrent version of a name, or nil. A marker for a missing key is conditional
// on it, because a Purge that restores the key would overlook a marker that comes after its intents.
func (p *Pipeline) latestOf(n *namePlan) *namespace.Named {
	if n.latest == nil {
		return nil
	}
	at := p.versionSpot(n, n.latest.Name)
	return &namespace.Named{Dir: at.Dir, Name: at.Name, Inode: n.latest.Inode}
}

package pipeline

import (
	"cmp"
	"context"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
)

// This file commits the versions that a copy brings. See "Imported versions" in DESIGN.md.

// Import gives the file of a Put by key, or the marker of an Unlink, its place in the key's history. The
// planner chooses neither its ID nor its lock.
type Import struct {
	// Suffix is the name that it has, or would have, among the noncurrent versions.
	Suffix string
	// Noncurrent stores the file of a Put under that name, and leaves the key as it is.
	Noncurrent bool
	// MarkedAt is the time of a marker, in ns since 1970.
	MarkedAt int64
}

// versioning returns the setting under which it arrives. Suspended versioning gives up a null version only
// for another one.
func (i *Import) versioning(v *control.Versioning) *control.Versioning {
	if i == nil || v == nil || v.Enabled() || versions.ID(i.Suffix) == versions.NullVersion {
		return v
	}
	enabled := *v
	enabled.Suspended = false
	return &enabled
}

func (i *Import) markedAt() int64 {
	if i == nil {
		return 0
	}
	return i.MarkedAt
}

// commitNoncurrent stores a file in its key's version directory, where no setting but the quota applies.
func (a *attempt) commitNoncurrent(ctx context.Context, mut txn.Mutation, s Step) (*namespace.Result, error) {
	l, err := a.Paths.LocateForChange(ctx, s.Key.Bucket, s.Key.Key)
	if err == nil {
		err = a.Versions.MakeDirs(ctx, &l, 0, false)
	}
	if err != nil {
		return nil, err
	}
	at, err := a.Versions.Locate(ctx, l.Bucket, l.Key, s.Import.Suffix)
	if err != nil || !at.Found() {
		return nil, cmp.Or(err, errVersionsChanged())
	}
	mut.InVersions = true
	return a.commitWithBody(ctx, mut, s.atLocation(&at))
}

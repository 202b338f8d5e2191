package s3

import (
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/snapview"
)

// enterSnapshots makes a read or a listing under .snapshots/ see the bucket's snapshots.
func (x *call) enterSnapshots(op operation) error {
	switch {
	case op.name == "ListObjects", op.name == "ListObjectsV2":
		return x.readFrom(x.bucket, x.query.Get("prefix"))
	case op.needs == auth.Read:
		return x.readFrom(x.bucket, x.key)
	}
	return nil
}

// readFrom makes x.node serve a key or a prefix from the snapshots, if it is virtual.
func (x *call) readFrom(bucket, key string) error {
	view, err := x.views.View(x.ctx, x.g.door.Node(), bucket, key)
	if view != nil {
		x.node, x.view = view, view
	}
	return err
}

// checkEmptyListing fails if a listing has found nothing because its snapshot is missing.
func (x *call) checkEmptyListing() error {
	return x.views.CheckEmptyListing(x.ctx, x.g.door.Node(), x.bucket, x.query.Get("prefix"), func(v *snapview.View) error {
		list := x.asked("s3:ListBucket", x.bucket, "")
		v.Restate(x.ctx, &list)
		return x.g.authority().Permit(x.ctx, x.who, auth.Read, list)
	})
}

// checkWritable refuses to change a key that shows a snapshot.
func (x *call) checkWritable(key string) error {
	return x.views.CheckWritable(x.ctx, x.g.door.Node(), x.bucket, key)
}

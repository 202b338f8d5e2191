//go:build linux

package csidriver

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// unfinishedClone is the attribute that the cluster keeps on a clone's root until it is complete.
const unfinishedClone = "trusted.bucketdb.cloning"

// clone is a volume that is created from a snapshot or from another volume.
type clone struct {
	want      api.NewBucket
	from      snapshot
	temporary bool // the source is a volume, and from is taken for this clone
	begun     bool // an earlier call has created its bucket
}

// newClone describes the clone for a volume's name. Its owner identifies the source.
func newClone(name string, want api.NewBucket, source *csi.VolumeContentSource) (cl *clone, err error) {
	cl = &clone{want: want, temporary: source.GetVolume() != nil}
	if cl.temporary {
		cl.from.name = "clone-for-" + string(want.Name)
		cl.from.bucket, err = parseSource(source.GetVolume().VolumeId)
	} else {
		cl.from, err = parseSnapshot(source.GetSnapshot().GetSnapshotId())
	}
	sum := sha256.Sum256([]byte(cl.from.id()))
	cl.want.Owner = fmt.Sprintf("%s%x:%s", cloneOwnerPrefix, sum[:8], name)
	return cl, err
}

// provisionClone is provision for a clone. It never restores into a complete one, which may be in
// use.
func (c *controller) provisionClone(ctx context.Context, client *api.Client, cl *clone, size *csi.CapacityRange) (int64, error) {
	name := string(cl.want.Name)
	b, err := client.Bucket(ctx, name)
	complete := false
	switch {
	case object.IsKind(err, object.KindBucketNotFound):
	case err != nil:
		return 0, err
	case b.Owner != cl.want.Owner:
		return 0, status.Errorf(codes.AlreadyExists, "the bucket %s exists, and was not created for this volume from this source", name)
	default:
		root, err := client.GetAttr(ctx, object.InodeID(b.Root))
		if err != nil {
			return 0, err
		}
		cl.begun, complete = true, root.Xattrs[unfinishedClone] == nil
	}
	if !complete {
		err = c.restore(ctx, client, cl, size)
	}
	if err == nil {
		b, err = cl.configure(ctx, client)
	}
	if err == nil && quotaOf(b).Bytes == 0 {
		size, err = fitting(size, b.Usage)
	}
	if err != nil {
		if !complete && isFinal(err) { // Kubernetes will not ask to delete it
			if left := errors.Join(c.discard(ctx, client, cl), cl.release(ctx, client)); left != nil {
				c.Logger.Warn("cannot remove a failed clone", "volume", name, "error", left)
			}
		}
		return 0, err
	}
	if err := cl.release(ctx, client); err != nil {
		return 0, err
	}
	return setCapacity(ctx, client, b, size)
}

// fitting returns the range, or only its limit if the data needs more than the required bytes. It
// fails if the data, where known, does not fit.
func fitting(size *csi.CapacityRange, data *api.BucketUsage) (*csi.CapacityRange, error) {
	least, most := size.GetRequiredBytes(), size.GetLimitBytes()
	switch {
	case data == nil || max(least, most) == 0 || data.Bytes <= least:
		return size, nil
	case data.Bytes <= most:
		return &csi.CapacityRange{LimitBytes: most}, nil
	}
	return nil, status.Errorf(codes.OutOfRange, "the source has %d bytes, more than the capacity of %d: request a larger volume",
		data.Bytes, max(least, most))
}

// isFinal reports whether Kubernetes takes an error to mean that nothing was created.
func isFinal(err error) bool {
	code := status.Code(asStatus(err))
	return code != codes.Canceled && code != codes.DeadlineExceeded && code != codes.Unavailable && code != codes.Aborted
}

// restore creates the clone's bucket, or continues to fill it.
func (c *controller) restore(ctx context.Context, client *api.Client, cl *clone, size *csi.CapacityRange) error {
	if cl.temporary {
		if _, err := takeSnapshot(ctx, client, cl.from); err != nil {
			return err
		}
	}
	o := api.RestoreOptions{As: string(cl.want.Name), Owner: cl.want.Owner}
	if !cl.begun && max(size.GetRequiredBytes(), size.GetLimitBytes()) > 0 {
		trial := o
		trial.DryRun = true
		// If this fails, the size is checked once the clone is complete.
		plan, _ := client.RunRestore(ctx, cl.from.bucket, cl.from.name, trial, nil)
		if _, err := fitting(size, plan.Usage); err != nil {
			return err
		}
	}
	_, err := client.RestoreSnapshot(ctx, cl.from.bucket, cl.from.name, o, nil)
	if object.IsKind(err, object.KindBucketExists) { // it was begun from a snapshot that is gone
		if err = c.discard(ctx, client, cl); err == nil {
			_, err = client.RestoreSnapshot(ctx, cl.from.bucket, cl.from.name, o, nil)
		}
	}
	return err
}

// discard deletes the bucket of a clone that no call has returned.
func (c *controller) discard(ctx context.Context, client *api.Client, cl *clone) error {
	b, err := client.Bucket(ctx, string(cl.want.Name))
	switch {
	case isMissing(err):
		return nil
	case err != nil || b.Owner != cl.want.Owner:
		return err
	}
	return c.RemoveBucket(ctx, client, string(b.Name))
}

// release deletes the temporary snapshot, if there is one.
func (cl *clone) release(ctx context.Context, client *api.Client) error {
	if !cl.temporary {
		return nil
	}
	if err := client.DeleteSnapshot(ctx, cl.from.bucket, cl.from.name); !isMissing(err) {
		return err
	}
	return nil
}

// configure applies the parameters to a clone, which begins with the settings of its source.
func (cl *clone) configure(ctx context.Context, client *api.Client) (api.Bucket, error) {
	name, want := string(cl.want.Name), cl.want
	b, err := client.Bucket(ctx, name)
	if err != nil || quotaOf(b).Bytes > 0 {
		return b, cmp.Or(err, checkParameters(b, want))
	}
	if want.Storage != nil && *want.Storage != b.Storage {
		_, err = client.SetStorage(ctx, name, *want.Storage)
	}
	if err == nil && want.Compression != b.Compression {
		_, err = client.SetCompression(ctx, name, cmp.Or(want.Compression, "default"))
	}
	return b, err
}

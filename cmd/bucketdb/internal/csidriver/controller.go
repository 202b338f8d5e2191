//go:build linux

package csidriver

import (
	"cmp"
	"context"
	"strings"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// rootMode lets a pod of any user write to a new volume, as it can to an emptyDir.
const rootMode uint32 = 0o777

type controller struct {
	csi.UnimplementedControllerServer
	*Driver
	buckets, snapshots inFlight
}

func (*controller) ControllerGetCapabilities(context.Context, *csi.ControllerGetCapabilitiesRequest) (*csi.ControllerGetCapabilitiesResponse, error) {
	rpc := func(t csi.ControllerServiceCapability_RPC_Type) *csi.ControllerServiceCapability {
		return &csi.ControllerServiceCapability{
			Type: &csi.ControllerServiceCapability_Rpc{Rpc: &csi.ControllerServiceCapability_RPC{Type: t}}}
	}
	return &csi.ControllerGetCapabilitiesResponse{Capabilities: []*csi.ControllerServiceCapability{
		rpc(csi.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME),
		rpc(csi.ControllerServiceCapability_RPC_EXPAND_VOLUME),
		rpc(csi.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT),
		rpc(csi.ControllerServiceCapability_RPC_LIST_SNAPSHOTS),
		rpc(csi.ControllerServiceCapability_RPC_CLONE_VOLUME),
	}}, nil
}

// withBucket calls do with a client, as the only operation on the bucket.
func (c *controller) withBucket(bucket string, secrets map[string]string, do func(*api.Client) error) error {
	end, err := c.buckets.begin(bucket)
	if err != nil {
		return err
	}
	defer end()
	client, err := c.Dial.client(secrets)
	if err != nil {
		return err
	}
	defer client.Close()
	return do(client)
}

func (c *controller) CreateVolume(ctx context.Context, r *csi.CreateVolumeRequest) (*csi.CreateVolumeResponse, error) {
	switch {
	case r.Name == "":
		return nil, missing("name")
	case len(r.MutableParameters) > 0:
		return nil, invalid("volumes have no mutable parameters")
	}
	want, badParameter := newBucket(r.Name, r.Parameters)
	if err := cmp.Or(checkCapabilities(r.VolumeCapabilities), checkRange(r.CapacityRange), badParameter); err != nil {
		return nil, err
	}
	v := &csi.Volume{VolumeId: string(want.Name), ContentSource: r.VolumeContentSource}
	err := c.withBucket(v.VolumeId, r.Secrets, func(client *api.Client) (err error) {
		if r.VolumeContentSource == nil {
			v.CapacityBytes, err = provision(ctx, client, want, r.CapacityRange)
			return err
		}
		cl, err := newClone(r.Name, want, r.VolumeContentSource)
		if err == nil {
			v.CapacityBytes, err = c.provisionClone(ctx, client, cl, r.CapacityRange)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	c.Logger.Info("created a volume", "volume", v.VolumeId, "bytes", v.CapacityBytes)
	return &csi.CreateVolumeResponse{Volume: v}, nil
}

// newBucket describes the bucket for a volume's name and the parameters of its StorageClass.
func newBucket(name string, parameters map[string]string) (api.NewBucket, error) {
	b := api.NewBucket{Name: api.Name(bucketFor(name)), Owner: ownerPrefix + name}
	for key, value := range parameters {
		switch {
		case key == "storage":
			scheme, err := object.ParseScheme(value)
			if err != nil {
				return b, err
			}
			b.Storage = new(api.StorageOf(scheme))
		case key == "compression":
			if value != "default" { // which a bucket shows as ""
				b.Compression = value
			}
		case !strings.HasPrefix(key, "csi.storage.k8s.io/"):
			return b, invalid("there is no parameter %q; there are storage and compression", key)
		}
	}
	return b, nil
}

func checkRange(r *csi.CapacityRange) error {
	if least, most := r.GetRequiredBytes(), r.GetLimitBytes(); least < 0 || most < 0 || most > 0 && most < least {
		return invalid("no capacity is at least %d and at most %d bytes", least, most)
	}
	return nil
}

// provision creates a bucket, or finishes the one that an earlier call created, and returns its
// capacity: 0 if it has no limit.
func provision(ctx context.Context, client *api.Client, want api.NewBucket, size *csi.CapacityRange) (int64, error) {
	b, err := client.MakeBucket(ctx, want)
	if object.IsKind(err, object.KindBucketExists) {
		b, err = client.Bucket(ctx, string(want.Name))
	}
	if err == nil && b.Owner != want.Owner {
		err = status.Errorf(codes.AlreadyExists, "the bucket %s exists, and was not created for this volume", want.Name)
	}
	if err = cmp.Or(err, checkParameters(b, want)); err == nil && quotaOf(b).Bytes == 0 {
		_, err = client.SetAttr(ctx, object.InodeID(b.Root), api.SetAttr{Mode: new(rootMode)})
	}
	if err != nil {
		return 0, err
	}
	return setCapacity(ctx, client, b, size)
}

func checkParameters(b api.Bucket, want api.NewBucket) error {
	if want.Storage != nil && *want.Storage != b.Storage || want.Compression != b.Compression {
		return status.Errorf(codes.AlreadyExists, "the volume %s exists with other parameters", want.Name)
	}
	return nil
}

// setCapacity gives a new volume its quota, or checks the one that it has, and returns it.
func setCapacity(ctx context.Context, client *api.Client, b api.Bucket, size *csi.CapacityRange) (bytes int64, err error) {
	quota, least, most := quotaOf(b), size.GetRequiredBytes(), size.GetLimitBytes()
	switch {
	case quota.Bytes > 0 && (quota.Bytes < least || most > 0 && quota.Bytes > most):
		return 0, status.Errorf(codes.AlreadyExists, "the volume %s exists with a capacity of %d bytes", b.Name, quota.Bytes)
	case quota.Bytes > 0:
		return quota.Bytes, nil
	}
	if quota.Bytes = cmp.Or(least, most); quota.Bytes > 0 {
		_, err = client.SetQuota(ctx, string(b.Name), quota)
	}
	return quota.Bytes, err
}

func quotaOf(b api.Bucket) api.Quota {
	if b.Quota == nil {
		return api.Quota{}
	}
	return *b.Quota
}

func (c *controller) DeleteVolume(ctx context.Context, r *csi.DeleteVolumeRequest) (*csi.DeleteVolumeResponse, error) {
	v, err := parseVolume(r.VolumeId)
	if err == nil {
		err = c.withBucket(v.bucket, r.Secrets, func(client *api.Client) error {
			b, err := client.Bucket(ctx, v.bucket)
			switch {
			case object.IsKind(err, object.KindInvalid): // no bucket can have this name
				return nil
			case err != nil:
				return err
			case v.prefix != "" || !isProvisioned(b):
				return status.Errorf(codes.FailedPrecondition,
					"the driver did not create %s and does not delete it; use the reclaim policy Retain", r.VolumeId)
			}
			if err := checkNoSnapshots(ctx, client, v.bucket); err != nil {
				return err
			}
			c.Logger.Info("deleting a volume", "volume", r.VolumeId)
			return c.RemoveBucket(ctx, client, v.bucket)
		})
	}
	if err != nil && status.Code(err) != codes.NotFound && !object.IsKind(err, object.KindBucketNotFound) {
		return nil, err
	}
	return &csi.DeleteVolumeResponse{}, nil
}

// ControllerExpandVolume raises a quota. It lowers none, and sets none on a bucket without one.
func (c *controller) ControllerExpandVolume(ctx context.Context, r *csi.ControllerExpandVolumeRequest) (*csi.ControllerExpandVolumeResponse, error) {
	v, err := parseVolume(r.VolumeId)
	size := cmp.Or(r.CapacityRange.GetRequiredBytes(), r.CapacityRange.GetLimitBytes())
	switch err := cmp.Or(checkRange(r.CapacityRange), err); {
	case err != nil:
		return nil, err
	case size == 0:
		return nil, missing("capacity range")
	case v.prefix != "":
		return nil, invalid("%s is a directory, and only a bucket has a capacity", r.VolumeId)
	}
	err = c.withBucket(v.bucket, r.Secrets, func(client *api.Client) error {
		b, err := client.Bucket(ctx, v.bucket)
		if quota := quotaOf(b); quota.Bytes >= size {
			size = quota.Bytes
		} else if quota.Bytes > 0 {
			quota.Bytes = size
			_, err = client.SetQuota(ctx, v.bucket, quota)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return &csi.ControllerExpandVolumeResponse{CapacityBytes: size}, nil
}

func (c *controller) ValidateVolumeCapabilities(ctx context.Context, r *csi.ValidateVolumeCapabilitiesRequest) (*csi.ValidateVolumeCapabilitiesResponse, error) {
	if len(r.VolumeCapabilities) == 0 {
		return nil, missing("volume capability")
	}
	v, err := parseVolume(r.VolumeId)
	if err != nil {
		return nil, err
	}
	if err := c.Dial.find(ctx, v, r.Secrets); err != nil {
		return nil, err
	}
	if err := checkCapabilities(r.VolumeCapabilities); err != nil {
		return &csi.ValidateVolumeCapabilitiesResponse{Message: status.Convert(err).Message()}, nil
	}
	return &csi.ValidateVolumeCapabilitiesResponse{
		Confirmed: &csi.ValidateVolumeCapabilitiesResponse_Confirmed{VolumeCapabilities: r.VolumeCapabilities}}, nil
}

//go:build linux

package csidriver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sync/singleflight"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"k8s.io/mount-utils"
)

type node struct {
	csi.UnimplementedNodeServer
	*Driver
	targets inFlight
	statfs  singleflight.Group // so that a hung mount holds one thread, not one for each call
}

func (n *node) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	return &csi.NodeGetInfoResponse{NodeId: n.NodeID}, nil
}

func (*node) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	return &csi.NodeGetCapabilitiesResponse{Capabilities: []*csi.NodeServiceCapability{{
		Type: &csi.NodeServiceCapability_Rpc{
			Rpc: &csi.NodeServiceCapability_RPC{Type: csi.NodeServiceCapability_RPC_GET_VOLUME_STATS}},
	}}}, nil
}

func (n *node) NodePublishVolume(ctx context.Context, r *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	p, err := parsePublication(r)
	if err != nil {
		return nil, err
	}
	end, err := n.targets.begin(p.dir)
	if err != nil {
		return nil, err
	}
	defer end()
	if err := os.Mkdir(p.dir, 0o750); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, status.Error(codes.Internal, err.Error())
	}
	var response *csi.NodePublishVolumeResponse
	err = callMounter(n.MounterSocket, func(c csi.NodeClient) (err error) {
		response, err = c.NodePublishVolume(ctx, r)
		return err
	})
	if s := status.Convert(err); err != nil {
		return nil, status.Errorf(s.Code(), "the mounter: %s", s.Message())
	}
	return response, nil
}

func (n *node) NodeUnpublishVolume(ctx context.Context, r *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {
	if r.VolumeId == "" {
		return nil, missing("volume ID")
	}
	dir, err := targetPath(r.TargetPath)
	if err != nil {
		return nil, err
	}
	end, err := n.targets.begin(dir)
	if err != nil {
		return nil, err
	}
	defer end()
	switch found, err := occupantOf(dir, r.VolumeId); {
	case err != nil:
		return nil, err
	case found == somethingElse:
		return nil, status.Errorf(codes.FailedPrecondition, "what is mounted on %s is not the volume %s", dir, r.VolumeId)
	case found == thisVolume:
		// A mount reports a loss once. If the caller has given up, the log must still get it.
		if err := n.Unmount(context.WithoutCancel(ctx), dir); err != nil {
			return nil, status.Error(codes.Internal, err.Error())
		}
		if err := removeDeadMounts(dir, r.VolumeId); err != nil {
			return nil, status.Error(codes.Internal, err.Error())
		}
		n.Logger.Info("unmounted", "volume", r.VolumeId, "dir", dir)
	}
	if err := unix.Rmdir(dir); err != nil && err != unix.ENOENT {
		return nil, status.Errorf(codes.Internal, "remove %s: %v", dir, err)
	}
	return &csi.NodeUnpublishVolumeResponse{}, nil
}

func (n *node) NodeGetVolumeStats(ctx context.Context, r *csi.NodeGetVolumeStatsRequest) (*csi.NodeGetVolumeStatsResponse, error) {
	notThere := status.Errorf(codes.NotFound, "the volume %s is not mounted on %s", r.VolumeId, r.VolumePath)
	switch {
	case r.VolumeId == "":
		return nil, missing("volume ID")
	case r.VolumePath != "" && !filepath.IsAbs(r.VolumePath):
		return nil, notThere
	}
	dir, err := targetPath(r.VolumePath)
	if err != nil {
		return nil, err
	}
	if found, err := occupantOf(dir, r.VolumeId); err != nil {
		return nil, err
	} else if found != thisVolume {
		return nil, notThere
	}
	select {
	case result := <-n.statfs.DoChan(dir, func() (any, error) { return usage(dir) }):
		return result.Val.(*csi.NodeGetVolumeStatsResponse), result.Err
	case <-ctx.Done():
		return nil, status.FromContextError(ctx.Err()).Err()
	}
}

// usage returns what df shows for a mount.
func usage(dir string) (*csi.NodeGetVolumeStatsResponse, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); mount.IsCorruptedMnt(err) {
		return nil, status.Errorf(codes.Unavailable, "the mount on %s has failed: %v", dir, err)
	} else if err != nil {
		return nil, fmt.Errorf("statfs %s: %w", dir, err)
	}
	of := func(unit csi.VolumeUsage_Unit, total, free uint64) *csi.VolumeUsage {
		t, f := int64(min(total, math.MaxInt64)), int64(min(free, total, math.MaxInt64))
		return &csi.VolumeUsage{Unit: unit, Total: t, Available: f, Used: t - f}
	}
	return &csi.NodeGetVolumeStatsResponse{Usage: []*csi.VolumeUsage{
		of(csi.VolumeUsage_BYTES, st.Blocks*uint64(st.Bsize), st.Bavail*uint64(st.Bsize)),
		of(csi.VolumeUsage_INODES, st.Files, st.Ffree),
	}}, nil
}

//go:build linux

package csidriver

import (
	"context"
	"log/slog"

	"github.com/container-storage-interface/spec/lib/go/csi"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// Driver serves the Identity and Controller services, and with a NodeID the Node service.
type Driver struct {
	Name, Version string
	NodeID        string
	MounterSocket string // of this node's Mounter

	Dial Dial
	// RemoveBucket deletes a bucket with all that it contains.
	RemoveBucket func(ctx context.Context, client *api.Client, bucket string) error
	// Unmount stores a mount's data and unmounts it, dead or alive. If data was lost, it fails once
	// and leaves the mount.
	Unmount func(ctx context.Context, dir string) error
	Logger  *slog.Logger
}

// Serve listens on a Unix socket until ctx ends and the calls in progress have returned.
func (d *Driver) Serve(ctx context.Context, socket string) error {
	s := newServer(d.Logger)
	csi.RegisterIdentityServer(s, &identity{Driver: d})
	csi.RegisterControllerServer(s, &controller{Driver: d})
	if d.NodeID != "" {
		csi.RegisterNodeServer(s, &node{Driver: d})
	}
	return serve(ctx, s, socket, s.GracefulStop)
}

type identity struct {
	csi.UnimplementedIdentityServer
	*Driver
}

func (i *identity) GetPluginInfo(context.Context, *csi.GetPluginInfoRequest) (*csi.GetPluginInfoResponse, error) {
	return &csi.GetPluginInfoResponse{Name: i.Name, VendorVersion: i.Version}, nil
}

func (*identity) GetPluginCapabilities(context.Context, *csi.GetPluginCapabilitiesRequest) (*csi.GetPluginCapabilitiesResponse, error) {
	return &csi.GetPluginCapabilitiesResponse{Capabilities: []*csi.PluginCapability{
		{Type: &csi.PluginCapability_Service_{
			Service: &csi.PluginCapability_Service{Type: csi.PluginCapability_Service_CONTROLLER_SERVICE}}},
		{Type: &csi.PluginCapability_VolumeExpansion_{
			VolumeExpansion: &csi.PluginCapability_VolumeExpansion{Type: csi.PluginCapability_VolumeExpansion_ONLINE}}},
	}}, nil
}

// Probe does not contact the cluster: restarting the driver would not end an outage.
func (*identity) Probe(context.Context, *csi.ProbeRequest) (*csi.ProbeResponse, error) {
	return &csi.ProbeResponse{}, nil
}

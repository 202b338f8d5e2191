//go:build linux

package csidriver

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"sync"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skshohagmiah/bucketdb/fs"
)

// Mounter starts the mounts of one node for the Driver, and outlives it.
type Mounter struct {
	csi.UnimplementedNodeServer

	// Command is "bucketdb mount" with the flags that name the cluster.
	Command []string
	Dial    Dial
	Logger  *slog.Logger

	lifetime context.Context // its end kills the mounts
	targets  inFlight

	mu     sync.Mutex
	mounts map[string]*mountProcess // the latest on each target path, until it exits
}

// Serve serves NodePublishVolume on a Unix socket until ctx ends. It then stores the data of all
// mounts and kills them.
func (m *Mounter) Serve(ctx context.Context, socket string) error {
	lifetime, kill := context.WithCancel(context.WithoutCancel(ctx))
	defer kill()
	m.lifetime, m.mounts = lifetime, map[string]*mountProcess{}
	if err := fs.AbortWedged(); err != nil { // those of a mounter that was killed with them
		m.Logger.Warn("cannot look for killed mounts that hang", "error", err)
	}
	s := newServer(m.Logger)
	csi.RegisterNodeServer(s, m)
	err := serve(ctx, s, socket, s.Stop)

	m.mu.Lock()
	mounts := maps.Clone(m.mounts)
	m.mu.Unlock()
	results := make(chan error)
	for dir, p := range mounts {
		go func() { results <- errors.Join(syncMount(dir), p.kill()) }()
	}
	for range mounts {
		err = errors.Join(err, <-results)
	}
	return err
}

// syncMount makes all that was written to a mount durable, by an fsync of its root.
func syncMount(dir string) error {
	root, err := os.Open(dir)
	if errors.Is(err, os.ErrNotExist) { // it is unpublished, and about to exit
		return nil
	} else if err != nil {
		return err
	}
	defer root.Close()
	return root.Sync()
}

// NodePublishVolume mounts a volume on an existing directory, on top of a dead mount if there is
// one. Kubernetes repeats the call for as long as the pod runs.
func (m *Mounter) NodePublishVolume(ctx context.Context, r *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	want, err := parsePublication(r)
	if err != nil {
		return nil, err
	}
	end, err := m.targets.begin(want.dir)
	if err != nil {
		return nil, err
	}
	defer end()
	m.mu.Lock()
	running := m.mounts[want.dir]
	m.mu.Unlock()
	if running != nil && running.volume == want.volume { // also if its options were changed since
		m.renewKey(ctx, running, r.Secrets)
	}
	switch found, err := occupantOf(want.dir, r.VolumeId); {
	case err != nil:
		return nil, err
	case found == somethingElse:
		return nil, status.Errorf(codes.AlreadyExists, "something else is mounted on %s", want.dir)
	case found == nothing:
		if err := m.mount(ctx, want, r.Secrets); err != nil {
			if left := removeDeadMounts(want.dir, r.VolumeId); left != nil {
				return nil, stillMounted(errors.Join(err, left))
			}
			return nil, err
		}
	case running == nil || isDead(want.dir):
		if err := m.mount(ctx, want, r.Secrets); err != nil {
			return nil, stillMounted(err)
		}
	case running.volume != want.volume || running.readOnly != want.readOnly:
		return nil, status.Errorf(codes.AlreadyExists, "the volume is mounted on %s with other options", want.dir)
	case running.options != want.options:
		// After an error, the kubelet would delay all pods of the volume by minutes, new ones too.
		m.Logger.Warn("the volume's options have changed; replace the pod to apply them", "dir", want.dir)
	}
	if err := rebindSubPaths(want); err != nil { // the volume itself works
		m.Logger.Warn("cannot replace a dead subPath; delete the pod", "dir", want.dir, "error", err)
	}
	return &csi.NodePublishVolumeResponse{}, nil
}

// stillMounted reports a failure that leaves a dead mount. After a final code, the kubelet might take
// the target to be empty, and never unpublish it.
func stillMounted(err error) error {
	return status.Errorf(codes.Unavailable, "cannot replace the dead mount: %s", status.Convert(asStatus(err)).Message())
}

// isDead reports whether the mount on dir has lost its process. It calls statfs, because the kernel
// may serve stat from its cache.
func isDead(dir string) bool {
	err := unix.Statfs(dir, new(unix.Statfs_t))
	return err == unix.ENOTCONN || err == unix.ECONNABORTED
}

func (m *Mounter) mount(ctx context.Context, want publication, secrets map[string]string) error {
	// The process would report a missing bucket or a wrong key only as text.
	if err := m.Dial.find(ctx, want.volume, secrets); err != nil {
		return err
	}
	p, err := startMount(m.lifetime, m.Command, want, secrets, m.Logger)
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mounts[want.dir] = p
	go func() {
		<-p.exited
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.mounts[want.dir] == p {
			delete(m.mounts, want.dir)
		}
	}()
	return nil
}

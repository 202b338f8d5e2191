//go:build linux

package csidriver

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"sync"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/internal/keeper"
)

// Mounter starts the mounts of one node for the Driver, and outlives it.
type Mounter struct {
	csi.UnimplementedNodeServer

	// Command is "bucketdb mount" with the flags that name the cluster.
	Command []string
	Dial    Dial
	Logger  *slog.Logger
	// ReadyAddress, unless it is "", accepts connections once the Mounter has all mounts of its machine.
	ReadyAddress string
	// SingleProcessOOMKill keeps the kernel from killing the whole container for lack of memory.
	SingleProcessOOMKill bool

	socket    string
	lifetime  context.Context // its end kills the mounts
	targets   inFlight
	takeovers sync.RWMutex // read-locked during each

	mu     sync.Mutex
	mounts map[string]*mountProcess // the latest on each target path, until it exits
}

// Serve serves NodePublishVolume on a Unix socket until ctx ends. It then hands its mounts over, or else
// stores their data and kills them.
func (m *Mounter) Serve(ctx context.Context, socket string) error {
	lifetime, kill := context.WithCancel(context.WithoutCancel(ctx))
	defer kill()
	m.socket, m.lifetime, m.mounts = socket, lifetime, map[string]*mountProcess{}
	if err := m.checkPredecessor(ctx); err != nil {
		return err
	}
	if err := fs.AbortWedged(); err != nil { // those of a mounter that was killed with them
		m.Logger.Warn("cannot look for killed mounts that hang", "error", err)
	}
	if m.SingleProcessOOMKill {
		if err := keeper.ExemptFromOOMKills(); err != nil {
			m.Logger.Warn("the kernel may kill the mounter for lack of memory, and all mounts with it", "error", err)
		}
		go m.preventGroupKills()
	}
	s := newServer(m.Logger)
	csi.RegisterNodeServer(s, m)
	err := m.succeed(ctx, s)
	m.takeovers.Lock() // one that has been cut short would lose what its worker has accepted
	defer m.takeovers.Unlock()
	m.leave()
	mounts, results := m.running(), make(chan error)
	for _, p := range mounts {
		go func() { results <- errors.Join(syncMount(p.dir), p.kill()) }()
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
	if running != nil && running.volume == want.volume && r.PublishContext[offerKey] == "" { // also if its options were changed since
		m.renewKey(ctx, running, r.Secrets)
	}
	switch found, err := occupantOf(want.dir, r.VolumeId); {
	case err != nil:
		return nil, err
	case found == somethingElse:
		return nil, status.Errorf(codes.AlreadyExists, "something else is mounted on %s", want.dir)
	case found == thisVolume && running == nil && m.isKept(want.dir) && !keeper.HasFailed(want.dir):
		m.takeOver(ctx, want, r)
	case r.PublishContext[offerKey] != "": // it has died, or was unpublished meanwhile
		return &csi.NodePublishVolumeResponse{}, nil
	case found == nothing:
		if err := m.mount(ctx, want, r); err != nil {
			if left := removeDeadMounts(want.dir, r.VolumeId); left != nil {
				return nil, stillMounted(errors.Join(err, left))
			}
			return nil, err
		}
	case running == nil || isDead(want.dir):
		if err := m.mount(ctx, want, r); err != nil {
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

// isDead reports whether the mount on dir has lost its process, or has failed. It calls statfs, because
// the kernel may serve stat from its cache.
func isDead(dir string) bool {
	err := unix.Statfs(dir, new(unix.Statfs_t))
	return err == unix.ENOTCONN || err == unix.ECONNABORTED || err == unix.EIO && keeper.HasFailed(dir)
}

// isKept reports whether the mount on dir has a keeper.
func (m *Mounter) isKept(dir string) bool {
	device, err := deviceOf(unix.AT_FDCWD, dir)
	return err == nil && keeper.Listens(m.keeperDir(), unix.Minor(device))
}

// takeOver takes the mount of another mounter. A failure leaves the volume working.
func (m *Mounter) takeOver(ctx context.Context, want publication, r *csi.NodePublishVolumeRequest) {
	if !m.takeovers.TryRLock() {
		return
	}
	defer m.takeovers.RUnlock()
	if err := m.mount(ctx, want, r, "--take-over"); err != nil {
		m.Logger.Warn("cannot take a mount over; the other mounter goes on serving it", "dir", want.dir, "error", err)
	}
}

func (m *Mounter) mount(ctx context.Context, want publication, r *csi.NodePublishVolumeRequest, flags ...string) error {
	// The process would report a missing bucket or a wrong key only as text.
	if err := m.Dial.find(ctx, want.volume, r.Secrets); err != nil {
		return err
	}
	p, err := startMount(m.lifetime, slices.Concat(m.Command, flags, []string{"--keeper-dir=" + m.keeperDir()}), want, r.Secrets, m.Logger)
	if err != nil {
		return err
	}
	p.request.Store(r)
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

//go:build linux

package csidriver

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/skshohagmiah/bucketdb/internal/keeper"
	"github.com/skshohagmiah/bucketdb/internal/wait"
)

// During a rollout a machine has two mounters. The mounts belong with the one that has the socket:
//
//   - A mounter takes the socket when it starts, and whenever nobody listens on it.
//   - While another has it, a mounter publishes each of its volumes there, again and again. That one
//     starts a keeper which takes the mount over.
//   - A mounter is ready once it has all mounts, and only then does Kubernetes stop the other. If the
//     new one is stopped instead, it gives the socket up, and so the mounts go back.

const (
	// successionPoll is how often a mounter looks at the socket.
	successionPoll = 500 * time.Millisecond
	// successorWait is how long a mounter that is stopped waits for another to take the socket, and
	// handoverWait how long for that to take the mounts.
	successorWait = handoverRetry + 6*successionPoll
	handoverWait  = time.Minute
	// handoverRetry is the pause after a mount that was not taken, and maxHandovers bounds the concurrent ones.
	handoverRetry = 2 * time.Second
	maxHandovers  = 4
)

// NodeGetCapabilities tells a new mounter that this one hands its mounts over.
func (*Mounter) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	return &csi.NodeGetCapabilitiesResponse{}, nil
}

// callMounter calls the mounter on a socket. A lasting connection would back off for minutes after that
// was away.
func callMounter(socket string, call func(csi.NodeClient) error) error {
	conn, err := grpc.NewClient("unix:"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	return call(csi.NewNodeClient(conn))
}

func (m *Mounter) keeperDir() string { return filepath.Join(filepath.Dir(m.socket), "keepers") }

// checkPredecessor fails if the socket has a listener whose mounts would end with it.
func (m *Mounter) checkPredecessor(ctx context.Context) error {
	err := callMounter(m.socket, func(c csi.NodeClient) error {
		r, err := c.NodeGetCapabilities(ctx, &csi.NodeGetCapabilitiesRequest{})
		if len(r.GetCapabilities()) > 0 {
			err = errors.New("it is a driver")
		}
		return err
	})
	if err != nil && hasListener(m.socket) {
		return fmt.Errorf("another process is listening on %s, and cannot hand its mounts over; if it is an earlier mounter, drain the machine and delete that pod: %w", m.socket, err)
	}
	return nil
}

// takeSocket replaces the socket by one that s serves, and returns its file.
func (m *Mounter) takeSocket(s *grpc.Server) (os.FileInfo, error) {
	if info, err := os.Lstat(m.socket); err == nil && info.Mode().Type() != os.ModeSocket {
		return nil, fmt.Errorf("%s exists, and is not a socket", m.socket)
	}
	temporary := m.socket + "~"
	l, err := listen(temporary)
	if err != nil {
		return nil, err
	}
	l.(*net.UnixListener).SetUnlinkOnClose(false)
	file, err := os.Stat(temporary)
	if err == nil {
		err = os.Rename(temporary, m.socket)
	}
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	go func() { _ = s.Serve(l) }() // until s is stopped
	return file, nil
}

// succeed serves by the rules above until ctx ends.
func (m *Mounter) succeed(ctx context.Context, s *grpc.Server) error {
	defer s.Stop()
	own, err := m.takeSocket(s)
	if err != nil {
		return err
	}
	for ready := m.ReadyAddress == ""; ctx.Err() == nil; _ = wait.Sleep(ctx, successionPoll) {
		switch now, _ := os.Stat(m.socket); {
		case os.SameFile(now, own) && !ready && m.hasAllMounts():
			err = announceReady(ctx, m.ReadyAddress)
			ready = err == nil
		case os.SameFile(now, own):
		case hasListener(m.socket):
			m.handOver(ctx)
		default:
			own, err = m.takeSocket(s)
		}
		if err != nil {
			m.Logger.Error("cannot listen", "error", err)
			err = nil
		}
	}
	return nil
}

// hasAllMounts reports whether no other mounter has a mount on this machine.
func (m *Mounter) hasAllMounts() bool {
	kept, err := keeper.Kept(m.keeperDir())
	for _, p := range m.running() {
		delete(kept, unix.Minor(p.device))
	}
	return err == nil && len(kept) == 0
}

// announceReady accepts the connections of a readiness probe until ctx ends.
func announceReady(ctx context.Context, address string) error {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { l.Close() })
	go func() {
		for wait.Sleep(ctx, time.Millisecond) == nil {
			if conn, err := l.Accept(); err == nil {
				conn.Close()
			}
		}
	}()
	return nil
}

func (m *Mounter) running() []*mountProcess {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Collect(maps.Values(m.mounts))
}

// handOver offers each mount once to the mounter that has the socket. That one logs why it takes none.
func (m *Mounter) handOver(ctx context.Context) {
	var g errgroup.Group
	g.SetLimit(maxHandovers)
	for _, p := range m.running() {
		g.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, 2*handoverWait)
			defer cancel()
			err := callMounter(m.socket, func(c csi.NodeClient) error {
				_, err := c.NodePublishVolume(ctx, p.offer())
				return err
			})
			if !hasListener(m.socket) { // it is stopping, and waits for this one to listen
				return err
			}
			select {
			case <-p.exited:
			case <-time.After(handoverRetry):
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		m.Logger.Warn("the other mounter has not taken all mounts yet", "error", err)
	}
}

// leave hands the mounts over after the socket was given up, if another mounter takes that.
func (m *Mounter) leave() {
	ctx, cancel := context.WithTimeout(m.lifetime, handoverWait)
	defer cancel()
	for start := time.Now(); len(m.running()) > 0 && wait.Sleep(ctx, successionPoll/10) == nil; {
		if hasListener(m.socket) {
			m.handOver(ctx)
		} else if time.Since(start) > successorWait {
			return
		}
	}
}

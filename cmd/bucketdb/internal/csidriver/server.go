//go:build linux

package csidriver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// newServer returns a server that gives errors their codes and logs them. It logs no request,
// because requests contain secrets.
func newServer(log *slog.Logger) *grpc.Server {
	return grpc.NewServer(grpc.UnaryInterceptor(
		func(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			response, err := handle(ctx, request)
			if err = asStatus(err); err != nil {
				log.Warn("request failed", "method", path.Base(info.FullMethod), "error", err)
			}
			return response, err
		}))
}

// serve listens on a Unix socket, and calls stop when ctx ends.
func serve(ctx context.Context, s *grpc.Server, socket string, stop func()) error {
	l, err := listen(socket)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, stop)()
	if err := s.Serve(l); !errors.Is(err, grpc.ErrServerStopped) {
		return err
	}
	return nil
}

// listen opens a socket for this user alone. It replaces one that a killed process has left.
func listen(socket string) (net.Listener, error) {
	if info, err := os.Lstat(socket); err == nil && info.Mode().Type() == fs.ModeSocket {
		if hasListener(socket) {
			return nil, fmt.Errorf("another process is listening on %s", socket)
		}
		if err := os.Remove(socket); err != nil {
			return nil, err
		}
	}
	l, err := net.Listen("unix", socket)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(socket, 0o600); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

func hasListener(socket string) bool {
	conn, err := net.Dial("unix", socket)
	return err == nil && conn.Close() == nil
}

// inFlight admits one operation at a time on each volume or path. The zero value is ready.
type inFlight struct{ keys sync.Map }

// begin fails with Aborted, which the caller retries, if an operation on key has not ended.
func (f *inFlight) begin(key string) (end func(), err error) {
	if _, busy := f.keys.LoadOrStore(key, struct{}{}); busy {
		return nil, status.Errorf(codes.Aborted, "another operation on %s is in progress", key)
	}
	return func() { f.keys.Delete(key) }, nil
}

//go:build linux

package keeper

import (
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const network = "unixpacket"

// socketDir is an open directory of sockets. Their paths go through its descriptor, since those must be
// short.
type socketDir int

// openSocketDir opens a user's directory, or with "" its default one. That does not depend on the
// environment, which differs between a mount and its upgrade.
func openSocketDir(path string, owner int, create bool) (socketDir, error) {
	if path == "" && owner == 0 {
		path = "/run/bucketdb-keepers"
	} else if path == "" {
		path = fmt.Sprint("/tmp/bucketdb-keepers-", owner)
	}
	if create {
		if err := os.MkdirAll(path, 0o700); err != nil {
			return 0, err
		}
	}
	fd, err := unix.Open(path, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, &os.PathError{Op: "open", Path: path, Err: err}
	}
	if st := new(unix.Stat_t); unix.Fstat(fd, st) != nil || int(st.Uid) != owner || st.Mode&0o022 != 0 {
		unix.Close(fd)
		return 0, fmt.Errorf("%s must belong to user %d, and be writable by nobody else", path, owner)
	}
	return socketDir(fd), nil
}

func (d socketDir) path(connection uint32) string {
	return fmt.Sprintf("/proc/self/fd/%d/%d.sock", d, connection)
}

func (d socketDir) close() { unix.Close(int(d)) }

// socket is where a keeper listens.
type socket struct {
	clients  chan *net.UnixConn
	closed   chan struct{}
	listener *net.UnixListener
	dir      socketDir
	path     string
	file     os.FileInfo
}

// listen replaces any socket of the same connection, which is a predecessor's or an earlier mount's.
func listen(path string, connection uint32) (*socket, error) {
	dir, err := openSocketDir(path, os.Geteuid(), true)
	if err != nil {
		return nil, err
	}
	s := &socket{clients: make(chan *net.UnixConn), closed: make(chan struct{}), dir: dir, path: dir.path(connection)}
	temporary := s.path + ".new"
	_ = os.Remove(temporary) // only a killed keeper leaves one
	if s.listener, err = net.ListenUnix(network, &net.UnixAddr{Name: temporary, Net: network}); err != nil {
		dir.close()
		return nil, err
	}
	s.listener.SetUnlinkOnClose(false)
	if s.file, err = os.Stat(temporary); err == nil {
		// Cleaners of /tmp spare a file with the sticky bit.
		err = errors.Join(os.Chmod(temporary, os.ModeSticky|0o600), os.Rename(temporary, s.path))
	}
	if err != nil {
		s.close()
		return nil, err
	}
	go s.accept()
	return s, nil
}

func (s *socket) accept() {
	for {
		switch conn, err := s.listener.AcceptUnix(); {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			time.Sleep(restartDelay)
		case userOf(conn) == 0, userOf(conn) == os.Geteuid():
			select {
			case s.clients <- conn:
			case <-s.closed:
				conn.Close()
			}
		default:
			conn.Close()
		}
	}
}

// isInPlace reports whether clients find this socket, which may be nil.
func (s *socket) isInPlace() bool {
	if s == nil {
		return false
	}
	now, err := os.Stat(s.path)
	return err == nil && os.SameFile(now, s.file)
}

// close removes the socket, unless another has replaced it. s may be nil.
func (s *socket) close() {
	if s == nil {
		return
	}
	if s.isInPlace() {
		_ = os.Remove(s.path) // otherwise the next mount replaces it
	}
	close(s.closed)
	s.listener.Close()
	s.dir.close()
}

// userOf returns the user at the other end of a socket, or -1.
func userOf(conn *net.UnixConn) int {
	if peer := credentialsOf(conn); peer != nil {
		return int(peer.Uid)
	}
	return -1
}

// killerOf returns a function that kills the process which is now at the other end of a socket, and never
// a later one with its ID.
func killerOf(conn *net.UnixConn) (kill func() error, release func()) {
	peer := credentialsOf(conn)
	if peer == nil || peer.Pid <= 0 {
		return func() error { return errors.New("it is in another PID namespace") }, func() {}
	}
	p, _ := os.FindProcess(int(peer.Pid)) // which never fails on Linux
	return p.Kill, func() { _ = p.Release() }
}

func credentialsOf(conn *net.UnixConn) (peer *unix.Ucred) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			if found, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
				peer = found
			}
		})
	}
	return peer
}

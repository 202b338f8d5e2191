//go:build linux

package keeper

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

const fsType = "fuse.bucketdb"

// ErrNoKeeper says that a mount has no keeper, or none in that directory.
var ErrNoKeeper = errors.New("the mount has no keeper")

// Client is a connection to a keeper, which serves no other meanwhile.
type Client struct {
	// Command is that of the running worker.
	Command Command

	keeper     *peer
	connection uint32
	files      Files
}

// Dial connects to the keeper of the mount that has a path. sockets is as Keeper.SocketDir.
func Dial(ctx context.Context, sockets, path string) (*Client, error) {
	st, err := identify(unix.AT_FDCWD, path)
	if err != nil {
		return nil, &os.PathError{Op: "stat", Path: path, Err: err}
	}
	mounts, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) {
		found := m.FSType == fsType && uint32(m.Major) == st.Dev_major && uint32(m.Minor) == st.Dev_minor
		return !found, found
	})
	if len(mounts) == 0 {
		return nil, errors.Join(fmt.Errorf("no BucketDB filesystem is mounted on %s", path), err)
	}
	var owner int
	_, option, _ := strings.Cut(mounts[0].VFSOptions, "user_id=")
	if _, err := fmt.Sscanf(option, "%d", &owner); err != nil || os.Geteuid() != 0 && os.Geteuid() != owner {
		return nil, fmt.Errorf("only root and the mount's owner, user %d, can take it over", owner)
	}
	conn, err := dial(sockets, owner, st.Dev_minor)
	if err != nil {
		return nil, err
	}
	c := &Client{keeper: newPeer(conn), connection: st.Dev_minor}
	hello, err := c.receive(ctx, kindHello, stepWait/2)
	if err != nil {
		c.Close()
		if err == errGone {
			err = ErrNoKeeper
		}
		return nil, err
	}
	c.Command, c.files = hello.Command, hello.files
	return c, nil
}

// Kept returns the connections that are mounted, and have a keeper in a directory.
func Kept(sockets string) (map[uint32]bool, error) {
	mounts, err := mountinfo.GetMounts(mountinfo.FSTypeFilter(fsType))
	kept := map[uint32]bool{}
	for _, m := range mounts {
		if Listens(sockets, uint32(m.Minor)) {
			kept[uint32(m.Minor)] = true
		}
	}
	return kept, err
}

// Listens reports whether one of this user's connections has a keeper in a directory.
func Listens(sockets string, connection uint32) bool {
	conn, err := dial(sockets, os.Geteuid(), connection)
	return err == nil && conn.Close() == nil || errors.Is(err, unix.EAGAIN) // then its backlog is full
}

func dial(sockets string, owner int, connection uint32) (conn *net.UnixConn, err error) {
	dir, err := openSocketDir(sockets, owner, false)
	if err == nil {
		defer dir.close()
		conn, err = net.DialUnix(network, nil, &net.UnixAddr{Name: dir.path(connection), Net: network})
	}
	switch {
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ECONNREFUSED):
		return nil, ErrNoKeeper
	case err == nil && userOf(conn) != owner:
		conn.Close()
		return nil, errors.New("the keeper's socket belongs to another user than the mount")
	}
	return conn, err
}

// identify returns a file's device and inode numbers, without a request to its filesystem.
func identify(dir int, path string) (st unix.Statx_t, err error) {
	err = unix.Statx(dir, path, unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, 0, &st)
	return st, err
}

func (c *Client) receive(ctx context.Context, k kind, limit time.Duration) (message, error) {
	select {
	case m := <-c.keeper.messages:
		return m, m.expect(k)
	case <-time.After(limit):
		return message{}, fmt.Errorf("the mount's keeper has not responded within %v: it is stopped, or busy with another upgrade or a restart", limit)
	case <-ctx.Done():
		return message{}, errors.New("interrupted; the mount's log says whether it was upgraded")
	}
}

// RunsThisProgram reports whether the worker has the executable file of this process.
func (c *Client) RunsThisProgram() bool {
	theirs, err1 := identify(c.files[programFile], "")
	ours, err2 := identify(unix.AT_FDCWD, "/proc/self/exe")
	return err1 == nil && err2 == nil && theirs.Ino == ours.Ino && theirs.Dev_major == ours.Dev_major && theirs.Dev_minor == ours.Dev_minor
}

// Contains reports whether a file exists, and lies in the mount. No worker could start that needs it.
func (c *Client) Contains(path string) bool {
	st, err := identify(unix.AT_FDCWD, path)
	return err == nil && st.Dev_major == 0 && st.Dev_minor == c.connection
}

// Upgrade returns once this process's program serves the mount. After an error the old one does.
func (c *Client) Upgrade(ctx context.Context, command Command, maxRestarts int) error {
	if c.Contains("/proc/self/exe") {
		return errors.New("this program lies in the mount itself; copy it to a local disk")
	}
	program, err := ownProgram()
	if err != nil {
		return err
	}
	defer unix.Close(program)
	c.keeper.send(message{Kind: kindUpgrade, Command: command, MaxRestarts: maxRestarts, files: Files{programFile: program}})
	_, err = c.receive(ctx, kindServing, 5*stepWait)
	return err
}

// Close ends the connection.
func (c *Client) Close() {
	c.keeper.close()
	c.files.close()
}

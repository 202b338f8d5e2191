// Package peeruser finds out whether the other end of a TCP connection on this machine belongs to
// the process's own user or to root.
//
// Every user of a machine reaches its loopback addresses, so a port that asks for no secret has
// nothing else by which to tell its owner from the others. Root and the process's own user can read
// its files anyway.
package peeruser

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
)

// ErrBusy is in the error of a check that failed for lack of descriptors or memory. It says nothing
// about the user, and a later check may succeed.
var ErrBusy = errors.New("the system lacks the resources to look up the connection's user")

// ErrNoSocket means that the other end has closed the connection, or is not on this machine.
var ErrNoSocket = errors.New("the kernel reports no established socket at the connection's other end")

var errNotAccepted = errors.New("no process holds the connection's other end")

// Simulated is a connection that no kernel knows, and that reports its peer's user itself.
type Simulated interface {
	PeerUID() int
}

// Check returns nil if the other end of an accepted connection belongs to this process's user or to
// root. Otherwise the error says whose it is, or why that is unknown. Only Linux can tell.
func Check(c net.Conn) error {
	if s, ok := c.(Simulated); ok {
		return checkUID(s.PeerUID())
	}
	if err := CheckAddresses(c.LocalAddr().String(), c.RemoteAddr().String()); err != nil {
		return err
	}
	// A client can send a request and reset the connection, which frees its port for another user's
	// socket. So the result counts only if this end has outlived the lookup.
	return checkConnected(c)
}

// CheckAddresses is Check for a caller that has only the two addresses of a connection.
func CheckAddresses(local, remote string) error {
	here, hereErr := netip.ParseAddrPort(local)
	there, thereErr := netip.ParseAddrPort(remote)
	if hereErr != nil || thereErr != nil {
		return ErrNoSocket
	}
	uid, err := ownerOf(there, here)
	if err != nil {
		return err
	}
	return checkUID(uid)
}

// CheckDialed is Check for a connection that this process has opened. The other end has an owner only
// once its server has accepted it, so this waits for that until ctx ends.
func CheckDialed(ctx context.Context, c net.Conn) error {
	const firstPause, longestPause = 50 * time.Microsecond, 20 * time.Millisecond
	for pauses := wait.Doubling(firstPause, longestPause, 0); ; {
		err := Check(c)
		if !errors.Is(err, errNotAccepted) {
			return err
		}
		if ended := wait.Sleep(ctx, pauses.NextBackOff()); ended != nil {
			return fmt.Errorf("%w: %w", err, ended)
		}
	}
}

func checkUID(uid int) error {
	if uid != 0 && uid != os.Geteuid() {
		return fmt.Errorf("the connection's other end belongs to user %d", uid)
	}
	return nil
}

package peeruser

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// These are the messages of sock_diag(7). The libraries for netlink offer only dumps, for which the
// kernel walks all sockets of the machine. A request without NLM_F_DUMP is one lookup in a hash table.
type (
	socketID struct {
		SourcePort, DestinationPort [2]byte // big-endian
		Source, Destination         [16]byte
		Interface                   uint32
		Cookie                      [2]uint32
	}
	diagRequest struct {
		Header                          unix.NlMsghdr
		Family, Protocol, Extensions, _ uint8
		States                          uint32
		ID                              socketID
	}
	diagResponse struct {
		Family, State, Timer, Retransmits          uint8
		ID                                         socketID
		Expires, ReadQueue, WriteQueue, UID, Inode uint32
	}
)

const (
	stateEstablished = 1
	stateSynReceived = 3
	anyCookie        = ^uint32(0)
	// loopbackIndex is the same in every network namespace. With it, the lookup also finds a socket
	// that is bound to that interface.
	loopbackIndex = 1
)

// ownerOf returns the user of the socket that is connected from one address to another.
func ownerOf(from, to netip.AddrPort) (uid int, _ error) {
	found, err := lookUp(from, to)
	switch {
	case errors.Is(err, unix.ENOENT):
		return 0, ErrNoSocket
	case errors.Is(err, unix.EMFILE), errors.Is(err, unix.ENFILE), errors.Is(err, unix.ENOMEM), errors.Is(err, unix.ENOBUFS):
		return 0, fmt.Errorf("%w: %w", ErrBusy, err)
	case err != nil:
		return 0, fmt.Errorf("the kernel does not report the user of a connection: %w", err)
	case found.State != stateEstablished && found.State != stateSynReceived:
		return 0, ErrNoSocket // without a connection, the kernel returns a listener on the same port
	case found.State == stateSynReceived, found.Inode == 0:
		return 0, errNotAccepted // the kernel reports a socket without a file as root's
	case int64(found.UID) == ambiguousUID():
		return 0, fmt.Errorf("the connection's other end shows as user %d, as do all users outside this user namespace", found.UID)
	}
	return int(found.UID), nil
}

func lookUp(from, to netip.AddrPort) (found diagResponse, _ error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return found, os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)
	request, err := binary.Append(nil, binary.NativeEndian, newRequest(from, to))
	if err != nil {
		return found, err
	}
	if err := unix.Sendto(fd, request, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return found, os.NewSyscallError("sendto", err)
	}
	// The kernel has queued its response during that call. Only a privileged process could send another.
	var response [512]byte
	n, err := unix.Read(fd, response[:])
	if err != nil {
		return found, os.NewSyscallError("read", err)
	}
	return parseResponse(response[:n])
}

func newRequest(from, to netip.AddrPort) *diagRequest {
	r := &diagRequest{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP, States: 1 << stateEstablished,
		ID: socketID{Interface: loopbackIndex, Cookie: [2]uint32{anyCookie, anyCookie}}}
	r.Header = unix.NlMsghdr{Len: uint32(binary.Size(r)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	// A socket of IPv6 with mapped addresses is in the table of IPv4.
	source, destination := from.Addr().Unmap(), to.Addr().Unmap()
	if source.Is4() {
		r.Family = unix.AF_INET
	}
	copy(r.ID.Source[:], source.AsSlice())
	copy(r.ID.Destination[:], destination.AsSlice())
	binary.BigEndian.PutUint16(r.ID.SourcePort[:], from.Port())
	binary.BigEndian.PutUint16(r.ID.DestinationPort[:], to.Port())
	return r
}

func parseResponse(b []byte) (found diagResponse, _ error) {
	var header unix.NlMsghdr
	n, err := binary.Decode(b, binary.NativeEndian, &header)
	if err != nil {
		return found, err
	}
	if header.Type == unix.SOCK_DIAG_BY_FAMILY {
		_, err = binary.Decode(b[n:], binary.NativeEndian, &found)
		return found, err
	}
	var negated int32 // the only other response is NLMSG_ERROR
	_, err = binary.Decode(b[n:], binary.NativeEndian, &negated)
	return found, cmp.Or[error](err, unix.Errno(-negated))
}

// checkConnected fails if a connection has been reset. It cannot tell for one that hides its descriptor.
func checkConnected(c net.Conn) error {
	file, ok := c.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := file.SyscallConn()
	if err != nil {
		return err
	}
	var gone error
	if err := raw.Control(func(fd uintptr) { _, gone = unix.Getpeername(int(fd)) }); err != nil || gone != nil {
		return ErrNoSocket
	}
	return nil
}

// ambiguousUID returns the ID under which the kernel shows the users that this process's user
// namespace does not map, or -1 if it maps them all. A process that runs under that ID cannot tell
// its own user from them.
var ambiguousUID = sync.OnceValue(func() int64 {
	const defaultOverflow = 65534
	ranges, _ := os.ReadFile("/proc/self/uid_map") // without it, some users may be unmapped
	if slices.Equal(strings.Fields(string(ranges)), []string{"0", "0", "4294967295"}) {
		return -1
	}
	text, _ := os.ReadFile("/proc/sys/kernel/overflowuid") // a sandbox may hide it
	if uid, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil {
		return uid
	}
	return defaultOverflow
})

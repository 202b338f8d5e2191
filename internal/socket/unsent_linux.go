package socket

import (
	"net"

	"golang.org/x/sys/unix"
)

// LimitUnsent bounds the bytes that the kernel buffers for c beyond those in flight, which are otherwise
// megabytes for a peer that reads slowly. It does nothing where that is not supported.
func LimitUnsent(c net.Conn, bytes int) {
	if w, ok := c.(*conn); ok {
		_ = w.raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes) })
	}
}

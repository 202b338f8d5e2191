package cli

import (
	"context"
	"io"
	"syscall"

	"golang.org/x/sys/unix"
)

// UntilClosed returns a context that also ends when w is a pipe and its reader has gone, so that a
// command that rarely prints need not wait for its next write to fail.
func UntilClosed(parent context.Context, w io.Writer) (context.Context, context.CancelFunc) {
	const pollMillis = 200
	ctx, cancel := context.WithCancel(parent)
	f, ok := Unescaped(w).(syscall.Conn)
	if !ok {
		return ctx, cancel
	}
	conn, err := f.SyscallConn()
	go func() {
		for err == nil && ctx.Err() == nil {
			err = conn.Control(func(fd uintptr) {
				// Without requested events, poll reports only an error or a hangup.
				if n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd)}}, pollMillis); n > 0 {
					cancel()
				}
			})
		}
	}()
	return ctx, cancel
}

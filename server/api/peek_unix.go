//go:build unix

package api

import "syscall"

// canPeek says that nothingToRead works here.
const canPeek = true

// nothingToRead reports whether a socket has neither bytes nor its end to tell. It does not wait: Go's sockets never do.
func nothingToRead(fd uintptr) bool {
	_, _, err := syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK)
	return err == syscall.EAGAIN
}

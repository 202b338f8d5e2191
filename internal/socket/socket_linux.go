package socket

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
)

// maxShort bounds the bytes of a call that bypasses the scheduler. The garbage collector cannot stop
// the thread until the kernel has copied them.
const maxShort = 128 << 10

// Wrap returns a connection that behaves like c. It has all the methods of a *net.TCPConn if c is one.
func Wrap(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	w := &conn{TCPConn: tcp, raw: raw}
	w.in.try, w.out.try = w.in.tryRead, w.out.tryWrite
	return w
}

type conn struct {
	*net.TCPConn
	raw     syscall.RawConn
	in, out transfer
}

// transfer is the call in progress in one direction. It lives in the connection, so that a call
// allocates nothing.
type transfer struct {
	try func(fd uintptr) (done bool)

	mu  sync.Mutex // held during the call
	buf []byte
	n   int
	err error // of the system call
}

func (c *conn) Read(b []byte) (int, error) {
	if len(b) == 0 || len(b) > maxShort {
		return c.TCPConn.Read(b)
	}
	n, err := c.run(&c.in, "read", c.raw.Read, b)
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

func (c *conn) Write(b []byte) (int, error) {
	if len(b) == 0 || len(b) > maxShort {
		return c.TCPConn.Write(b)
	}
	return c.run(&c.out, "write", c.raw.Write, b)
}

// run makes a transfer, and returns the errors that package net would.
func (c *conn) run(t *transfer, op string, await func(func(uintptr) bool) error, b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf, t.n, t.err = b, 0, nil
	err := await(t.try)
	t.buf = nil
	switch {
	case err != nil:
		if wrapped, ok := errors.AsType[*net.OpError](err); ok {
			err = wrapped.Err
		}
	case t.err != nil:
		err = os.NewSyscallError(op, t.err)
	default:
		return t.n, nil
	}
	local := c.LocalAddr()
	return t.n, &net.OpError{Op: op, Net: local.Network(), Source: local, Addr: c.RemoteAddr(), Err: err}
}

func (t *transfer) tryRead(fd uintptr) (done bool) {
	for t.err = syscall.EINTR; t.err == syscall.EINTR; {
		t.n, t.err = read(fd, t.buf)
	}
	return t.err != syscall.EAGAIN
}

func (t *transfer) tryWrite(fd uintptr) (done bool) {
	for t.err = nil; t.n < len(t.buf) && (t.err == nil || t.err == syscall.EINTR); {
		var n int
		n, t.err = write(fd, t.buf[t.n:])
		t.n += n
	}
	return t.err != syscall.EAGAIN
}

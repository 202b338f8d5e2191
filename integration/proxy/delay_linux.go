package proxy

import (
	"context"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
	"unsafe"
)

// One direction of a connection has at most maxSegments reads of segmentSize bytes in flight.
// At a round trip of 1 ms that allows 32 GiB/s.
const (
	segmentSize = 64 << 10
	maxSegments = 256
)

// Delay forwards TCP connections to a target and adds a propagation delay: each byte is delivered
// half a round trip after it arrived, regardless of the bytes in flight before it. The TCP
// handshake is not delayed.
type Delay struct {
	target   string
	oneWay   time.Duration
	listener net.Listener
	buffers  sync.Pool // of *[segmentSize]byte
	cancel   context.CancelFunc
	running  sync.WaitGroup
}

// NewDelay listens on loopback until Close. It adds at least roundTrip to a request and its response.
func NewDelay(target string, roundTrip time.Duration) (*Delay, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	d := &Delay{target: target, oneWay: roundTrip / 2, listener: l, cancel: cancel}
	d.buffers.New = func() any { return new([segmentSize]byte) }
	d.running.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			d.running.Go(func() { d.serve(ctx, client) })
		}
	})
	return d, nil
}

// Addr is the address that clients connect to.
func (d *Delay) Addr() string { return d.listener.Addr().String() }

// Close stops listening and closes all connections. Bytes in flight are dropped.
func (d *Delay) Close() {
	_ = d.listener.Close() // it may be closed already
	d.cancel()
	d.running.Wait()
}

// serve forwards both directions until both have ended or one fails.
func (d *Delay) serve(ctx context.Context, client net.Conn) {
	defer client.Close()
	server, err := new(net.Dialer).DialContext(ctx, "tcp", d.target)
	if err != nil {
		return
	}
	ctx, abort := context.WithCancel(ctx)
	defer abort()
	context.AfterFunc(ctx, func() { _, _ = client.Close(), server.Close() })
	var directions sync.WaitGroup
	for dst, src := range map[net.Conn]net.Conn{server: client, client: server} {
		directions.Go(func() {
			segments := make(chan segment, maxSegments)
			directions.Go(func() { d.receive(ctx, src, segments) })
			if d.deliver(ctx, dst.(*net.TCPConn), segments) != nil {
				abort()
			}
		})
	}
	directions.Wait()
}

// segment is the result of one read, and the time at which to deliver it.
type segment struct {
	buf *[segmentSize]byte
	n   int
	err error
	due time.Time
}

// receive reads ahead of deliver, so that the delays of consecutive segments overlap.
func (d *Delay) receive(ctx context.Context, src net.Conn, segments chan<- segment) {
	defer close(segments)
	for s := (segment{}); s.err == nil; {
		s.buf = d.buffers.Get().(*[segmentSize]byte)
		s.n, s.err = src.Read(s.buf[:])
		s.due = time.Now().Add(d.oneWay)
		select {
		case segments <- s:
		case <-ctx.Done():
			return
		}
	}
}

// deliver writes each segment when it is due, and forwards the end of the stream as a half-close.
func (d *Delay) deliver(ctx context.Context, dst *net.TCPConn, segments <-chan segment) error {
	t, err := newTimer()
	if err != nil {
		return err
	}
	defer t.Close()
	defer context.AfterFunc(ctx, func() { _ = t.Close() })()
	for s := range segments {
		if err := t.sleep(time.Until(s.due)); err != nil {
			return err
		}
		if _, err := dst.Write(s.buf[:s.n]); err != nil {
			return err
		}
		d.buffers.Put(s.buf)
		if s.err != nil && s.err != io.EOF {
			return s.err
		}
	}
	return dst.CloseWrite()
}

// timer is a timerfd. The Go runtime waits for its own timers in epoll_wait, whose timeout is in
// whole milliseconds; a timerfd wakes the poller on time, and neither spins nor occupies a thread.
type timer struct{ *os.File }

func newTimer() (timer, error) {
	const clockMonotonic = 1
	fd, _, errno := syscall.RawSyscall(syscall.SYS_TIMERFD_CREATE, clockMonotonic, syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if errno != 0 {
		return timer{}, os.NewSyscallError("timerfd_create", errno)
	}
	return timer{os.NewFile(fd, "timerfd")}, nil
}

// sleep returns after d, or with an error when the timer is closed.
func (t timer) sleep(d time.Duration) error {
	if d <= 0 {
		return nil
	}
	raw, err := t.SyscallConn()
	if err != nil {
		return err
	}
	spec := struct{ interval, value syscall.Timespec }{value: syscall.NsecToTimespec(int64(d))}
	var errno syscall.Errno
	if err := raw.Control(func(fd uintptr) {
		_, _, errno = syscall.RawSyscall6(syscall.SYS_TIMERFD_SETTIME, fd, 0, uintptr(unsafe.Pointer(&spec)), 0, 0, 0)
	}); err != nil {
		return err
	}
	if errno != 0 {
		return os.NewSyscallError("timerfd_settime", errno)
	}
	var expirations [8]byte
	_, err = t.Read(expirations[:])
	return err
}

package device

import (
	"math/bits"
	"sync"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// The opcodes that this package tells apart.
const (
	opForget      = 2
	opOpen        = 14
	opRead        = 15
	opWrite       = 16
	opRelease     = 18
	opGetXattr    = 22
	opListXattr   = 23
	opReadDir     = 28
	opReleaseDir  = 29
	opAwaitLock   = 33
	opCreate      = 35
	opInterrupt   = 36
	opIoctl       = 39
	opNotifyReply = 41
	opBatchForget = 42
	opReadDirPlus = 44
)

const (
	// Again, from a handler that has changed nothing, has its request served again after the pause.
	Again fuse.Status = 1 << 16
	// replied says that the reply has been sent.
	replied = Again + 1

	outHeaderBytes = int(unsafe.Sizeof(fuse.OutHeader{}))
	// replyMargin is at least the size of any reply without its payload.
	replyMargin = 512
)

// view returns the message at the start of aligned bytes.
func view[T any](b []byte) *T {
	var t T
	return (*T)(unsafe.Pointer(&b[:unsafe.Sizeof(t)][0]))
}

func bytesOf[T any](t *T) []byte { return unsafe.Slice((*byte)(unsafe.Pointer(t)), unsafe.Sizeof(*t)) }

// serve answers the request in a slot.
func (c *Conn) serve(s *slot) {
	switch s.header().Opcode {
	case opNotifyReply:
		c.finishRetrieval(s.request())
	case opInterrupt:
		c.handle(s)
	default:
		for unique := s.header().Unique; ; c.isAwaited(unique) { // which repeats an interrupt
			c.admit(s)
			s.state().Store(started)
			again := c.handle(s)
			if again {
				s.state().Store(received)
			} else if c.Replied != nil {
				c.Replied(unique)
			}
			if c.leave(unique); !again {
				return
			}
		}
	}
}

// handle calls the handler and sends its reply, unless that is Again.
func (c *Conn) handle(s *slot) (again bool) {
	in := s.header()
	if c.failure.Load() != nil {
		c.refuse(s)
		return false
	}
	if c.Refuse != nil && in.Pid != 0 {
		if st := c.Refuse(in.Pid); st != fuse.OK {
			c.fail(in.Unique, st)
			return false
		}
	}
	out := c.buffers.take(s.payloadBytes())
	defer c.buffers.put(out)
	s.parts[0] = s.request()
	observed := c.Observer != nil && in.Pid != 0 && !s.mayBeAsync()
	if observed {
		c.Observer.BeginRequest(in)
	}
	n, st := c.protocol.HandleRequest(s.parts[:], out.parts[:])
	status := fuse.Status(-view[fuse.OutHeader](out.parts[0]).Status)
	if observed {
		c.Observer.EndRequest(in, status)
	}
	switch {
	case st != fuse.OK:
		c.fail(in.Unique, st)
	case n == 0, status == replied:
	case c.failure.Load() != nil && in.Opcode != opInterrupt: // since the handler began
		c.refuse(s)
	case status == Again:
		return true
	case in.Opcode == opInterrupt: // its request has not started, and the kernel will repeat it at once
		time.Sleep(retryDelay)
		fallthrough
	default:
		c.reply(out.parts[0][:n])
	}
	return false
}

// reply sends the reply of a loop.
func (c *Conn) reply(parts ...[]byte) {
	// ENOENT says that the kernel no longer waits for it.
	if err := writev(c.Device, parts); err != nil && err != unix.ENOENT {
		c.Log.Debug("the kernel has refused a reply", "error", err)
	}
}

func (c *Conn) fail(unique uint64, st fuse.Status) {
	c.reply(bytesOf(&fuse.OutHeader{Length: uint32(outHeaderBytes), Status: -int32(st), Unique: unique}))
}

// readReplier sends the replies to reads. go-fuse would copy their bytes, and call Done before the
// kernel has them.
type readReplier struct {
	fuse.RawFileSystem
	conn *Conn
}

func (r readReplier) Read(cancel <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	result, st := r.RawFileSystem.Read(cancel, in, buf)
	if st != fuse.OK {
		return nil, st
	}
	defer result.Done()
	if buf, st = result.Bytes(buf); st != fuse.OK {
		return nil, st
	} else if r.conn.failure.Load() != nil {
		return nil, fuse.EIO
	}
	r.conn.reply(bytesOf(&fuse.OutHeader{Length: uint32(outHeaderBytes + len(buf)), Unique: in.Unique}), buf)
	return nil, replied
}

// buffers has the buffers for replies, by the power of two that their payload may have.
type buffers [33]sync.Pool

type buffer struct {
	power int
	parts [1][]byte
}

func (b *buffers) take(payload uint32) *buffer {
	power := bits.Len32(max(payload, unix.PathMax) - 1) // READLINK does not say its size
	if out, ok := b[power].Get().(*buffer); ok {
		return out
	}
	// The payload of a read begins on a cache line.
	return &buffer{power, [1][]byte{make([]byte, 1<<power+replyMargin)[64-outHeaderBytes:]}}
}

func (b *buffers) put(out *buffer) { b[out.power].Put(out) }

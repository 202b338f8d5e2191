package device

import (
	"strings"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/shm"
)

// Successor handles the requests that a crash has cut short.
type Successor struct {
	// LostPage gets the node of each mapped page that the kernel gave up on as the process died.
	LostPage func(node uint64)
	// BeforeFailure precedes the error of a request that cannot be repeated. It may wait.
	BeforeFailure func()
	// DoubtName follows that for both names of a rename.
	DoubtName func(dir uint64, name string)
}

// Inherit finds the requests that an earlier process has left unanswered, and returns their numbers.
// It must precede Start.
func (c *Conn) Inherit(successor Successor) (unanswered map[uint64]bool) {
	c.successor = successor
	unanswered, c.slots.free = map[uint64]bool{}, nil
	for _, segment := range c.slots.memory.Segments {
		s := &slot{segment: segment}
		switch in := s.header(); {
		case in.Opcode == 0, in.Opcode == opInterrupt, in.Opcode == opNotifyReply:
		case s.isForget() && s.state().Load() == received, !s.isForget() && c.isAwaited(in.Unique):
			c.slots.noteUse(s, len(segment))
			s.state().CompareAndSwap(reading, received)
			c.inherited, unanswered[in.Unique] = append(c.inherited, s), true
			continue
		case s.isPage() && s.state().Load() == reading:
			successor.LostPage(in.NodeId)
		}
		shm.Discard(segment)
		c.slots.put(s)
	}
	return unanswered
}

// isAwaited reports whether the kernel waits for the reply to a request that was read. If that was
// interrupted, the kernel sends the interrupt again. It refuses that with EINVAL for any other request
// that it knows.
func (c *Conn) isAwaited(unique uint64) bool {
	const interrupt = 1 // in the number of a request
	err := c.write(bytesOf(&fuse.OutHeader{Length: uint32(outHeaderBytes), Status: -int32(fuse.EAGAIN), Unique: unique | interrupt}))
	return err == nil || err == unix.EINVAL
}

func (c *Conn) serveInherited(s *slot) {
	defer c.slots.put(s)
	if c.failure != nil || s.state().Load() != started || s.isRepeatable() {
		c.serve(s)
		return
	}
	c.successor.BeforeFailure()
	in := s.header()
	if c.fail(in.Unique, fuse.EIO); in.Opcode == opRename || in.Opcode == opRename2 {
		size := unsafe.Sizeof(fuse.RenameIn{})
		if in.Opcode == opRename {
			size = unsafe.Offsetof(fuse.RenameIn{}.Flags)
		}
		names := strings.Split(string(s.request()[size:]), "\x00")
		c.successor.DoubtName(in.NodeId, names[0])
		c.successor.DoubtName(view[fuse.RenameIn](s.buffer()).Newdir, names[1])
	}
}

// isRepeatable reports whether serving a request twice is like serving it once. An fsync is not, since
// it reports a loss only once.
func (s *slot) isRepeatable() bool {
	switch s.header().Opcode {
	case opLookup, opGetAttr, opStatx, opReadlink, opRead, opStatFS, opGetXattr, opListXattr, opSeek, opIoctl, opPoll,
		opOpenDir, opReadDir, opReadDirPlus, opReleaseDir, opFlush, opRelease, opGetLock, opSetLock, opAwaitLock:
		return true
	case opOpen:
		return view[fuse.OpenIn](s.buffer()).Flags&unix.O_TRUNC == 0
	}
	return s.isPage()
}

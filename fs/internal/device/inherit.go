package device

import (
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/shm"
)

// Inherit finds the requests that an earlier process has left unanswered, which Start serves again. It returns
// their numbers. reopened is closed once those that open a file have their replies. lostPage gets the node of
// each mapped page that the kernel gave up on as the process died.
func (c *Conn) Inherit(lostPage func(node uint64)) (unanswered map[uint64]bool, reopened <-chan struct{}) {
	unanswered = map[uint64]bool{}
	c.slots.reset()
	for _, segment := range c.slots.memory.Segments {
		s := &slot{segment: segment}
		moved := unanswered[s.header().Unique]
		switch in := s.header(); {
		case in.Opcode == 0, in.Opcode == opInterrupt, in.Opcode == opNotifyReply, moved:
		case s.isForget() && s.state().Load() == received, !s.isForget() && c.isAwaited(in.Unique):
			c.slots.noteUse(s, len(segment))
			s.state().CompareAndSwap(reading, received)
			c.inherited, unanswered[in.Unique] = append(c.inherited, s), true
			if s.isOpen() {
				c.reopening.Add(1)
			}
			continue
		case s.isPage() && s.state().Load() == reading:
			lostPage(in.NodeId)
		}
		shm.Discard(segment)
		c.slots.put(s)
	}
	done := make(chan struct{})
	go func() {
		c.reopening.Wait()
		close(done)
	}()
	return unanswered, done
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
	if s.isOpen() {
		defer c.reopening.Done()
	}
	c.serve(s)
}

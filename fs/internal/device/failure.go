package device

import (
	"sync"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// Failure configures a connection that fails every request.
type Failure struct {
	// Probe names an extended attribute. The request for its size is the only one that succeeds, once
	// BeforeProbe has returned.
	Probe       string
	BeforeProbe func()
	// DroppedPages gets, once, each node of which a mapped page is refused.
	DroppedPages func(node uint64)

	dropped sync.Map // has those nodes
}

// Fail has every request fail with EIO, so that none reaches the handler. It must precede Start.
func (c *Conn) Fail(f *Failure) { c.failure = f }

func (c *Conn) refuse(s *slot) {
	switch in := s.header(); {
	case s.isForget(), in.Opcode == opInterrupt: // these need no reply
	case in.Opcode == opGetXattr && s.payloadBytes() == 0 && string(s.request()[unsafe.Sizeof(fuse.GetXAttrIn{}):]) == c.failure.Probe+"\x00":
		c.failure.BeforeProbe()
		size := bytesOf(&fuse.GetXAttrOut{})
		c.reply(bytesOf(&fuse.OutHeader{Length: uint32(outHeaderBytes + len(size)), Unique: in.Unique}), size)
	case s.isPage():
		if _, again := c.failure.dropped.LoadOrStore(in.NodeId, true); !again {
			c.failure.DroppedPages(in.NodeId)
		}
		fallthrough
	default:
		c.fail(in.Unique, fuse.EIO)
	}
}

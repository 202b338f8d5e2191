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

// Fail has every request fail with EIO, also those that are running. No further one reaches the handler.
func (c *Conn) Fail(f *Failure) { c.failure.Store(f) }

func (c *Conn) refuse(s *slot) {
	switch in, failure := s.header(), c.failure.Load(); {
	case s.isForget(), in.Opcode == opInterrupt: // these need no reply
	case in.Opcode == opGetXattr && s.payloadBytes() == 0 && string(s.request()[unsafe.Sizeof(fuse.GetXAttrIn{}):]) == failure.Probe+"\x00":
		failure.BeforeProbe()
		size := bytesOf(&fuse.GetXAttrOut{})
		c.reply(bytesOf(&fuse.OutHeader{Length: uint32(outHeaderBytes + len(size)), Unique: in.Unique}), size)
	case s.isPage():
		if _, again := failure.dropped.LoadOrStore(in.NodeId, true); !again {
			failure.DroppedPages(in.NodeId)
		}
		fallthrough
	default:
		c.fail(in.Unique, fuse.EIO)
	}
}

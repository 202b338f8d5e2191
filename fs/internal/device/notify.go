package device

import (
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// Notifications wait for kernel locks, and no signal ends that. They fail with ENOENT if the kernel
// does not have what they name.

func notify[T any](c *Conn, code int32, node uint64, body T, payload []byte) error {
	c.countNotification(node, 1)
	defer c.countNotification(node, -1)
	// go-fuse negates the codes, as it does an errno.
	header := fuse.OutHeader{Length: uint32(outHeaderBytes + int(unsafe.Sizeof(body)) + len(payload)), Status: -code}
	return c.write(bytesOf(&header), bytesOf(&body), payload)
}

func (c *Conn) countNotification(node uint64, delta int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.notifying[node] += delta; c.notifying[node] == 0 {
		delete(c.notifying, node)
	}
}

// InvalidateInode drops a node's attributes and, unless off is negative, its pages in a range. A length
// of 0 reaches to the end.
func (c *Conn) InvalidateInode(node uint64, off, length int64) error {
	return notify(c, fuse.NOTIFY_INVAL_INODE, node, fuse.NotifyInvalInodeOut{Ino: node, Off: off, Length: length}, nil)
}

// InvalidateName drops a name, or with fuse.EXPIRE_ONLY has it looked up again.
func (c *Conn) InvalidateName(dir uint64, name string, flags uint32) error {
	return notify(c, fuse.NOTIFY_INVAL_ENTRY, dir, fuse.NotifyInvalEntryOut{Parent: dir, NameLen: uint32(len(name)), Flags: flags}, []byte(name+"\x00"))
}

// Delete drops the last name of a node.
func (c *Conn) Delete(dir, node uint64, name string) error {
	return notify(c, fuse.NOTIFY_DELETE, dir, fuse.NotifyInvalDeleteOut{Parent: dir, Child: node, NameLen: uint32(len(name))}, []byte(name+"\x00"))
}

// Store writes to a node's pages.
func (c *Conn) Store(node uint64, off int64, data []byte) error {
	return notify(c, fuse.NOTIFY_STORE_CACHE, node, fuse.NotifyStoreOut{Nodeid: node, Offset: uint64(off), Size: uint32(len(data))}, data)
}

// Prune asks the kernel to evict the nodes that are not in use.
func (c *Conn) Prune(nodes []uint64) error {
	if len(nodes) == 0 {
		return nil
	}
	return notify(c, fuse.NOTIFY_PRUNE, 0, fuse.NotifyPruneOut{Count: uint32(len(nodes))}, unsafe.Slice((*byte)(unsafe.Pointer(&nodes[0])), 8*len(nodes)))
}

// retrieval is a request for pages, which the kernel answers with a request of its own.
type retrieval struct {
	into   []byte
	copied chan int
}

// Retrieve reads a node's pages, up to the first that is not cached, and returns the bytes read.
func (c *Conn) Retrieve(node uint64, off int64, into []byte) (read int) {
	for n := -1; n != 0 && read < len(into); read += n { // the kernel limits the size of one answer
		n = c.retrieve(node, off+int64(read), into[read:])
	}
	return read
}

func (c *Conn) retrieve(node uint64, off int64, into []byte) int {
	r := &retrieval{into, make(chan int, 1)}
	c.mu.Lock()
	c.retrieved++
	number := c.retrieved
	c.retrievals[number] = r
	c.mu.Unlock()
	body := fuse.NotifyRetrieveOut{NotifyUnique: number, Nodeid: node, Offset: uint64(off), Size: uint32(len(into))}
	if notify(c, fuse.NOTIFY_RETRIEVE_CACHE, 0, body, nil) == nil {
		select {
		case n := <-r.copied:
			return n
		case <-c.ended:
		}
	}
	if c.takeRetrieval(number) == nil {
		return <-r.copied
	}
	return 0
}

func (c *Conn) takeRetrieval(number uint64) *retrieval {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer delete(c.retrievals, number)
	return c.retrievals[number]
}

func (c *Conn) finishRetrieval(request []byte) {
	in := view[fuse.NotifyRetrieveIn](request)
	if r := c.takeRetrieval(in.Unique); r != nil {
		r.copied <- copy(r.into, request[unsafe.Sizeof(*in):])
	}
}

// Package device reads the requests of a FUSE connection, and writes replies and notifications. go-fuse
// decodes each request and calls its handler. Its own server is not used, because that can neither
// pause nor leave unanswered requests to another process. See internal/keeper/DESIGN.md.
package device

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/shm"
)

// retryDelay is the pause before a step is repeated that waits for something without a signal.
const retryDelay = time.Millisecond

// Options configure a Conn.
type Options struct {
	// Device is a descriptor of /dev/fuse, which the Conn closes. Slots is a file of package shm.
	Device, Slots int
	Handler       fuse.RawFileSystem
	Mount         *fuse.MountOptions
	// Init is the INIT request if an earlier process has answered that, and otherwise nil.
	Init []byte
	// Refuse, if not nil, returns the reply to a thread that must not reach the handler, or else OK.
	Refuse func(thread uint32) fuse.Status
	// Replied, if not nil, gets the number of each request after its reply.
	Replied func(unique uint64)
	// Observer may be nil.
	Observer Observer
	Log      *slog.Logger
}

// Observer sees the requests of which a thread has one at a time, if that is in the mount's PID namespace.
type Observer interface {
	BeginRequest(*fuse.InHeader)
	// EndRequest precedes the reply.
	EndRequest(*fuse.InHeader, fuse.Status)
}

// Conn is a FUSE connection. It is safe for concurrent use.
type Conn struct {
	Options
	// Capabilities are those of the reply to Init.
	Capabilities uint64

	file       *os.File
	raw        syscall.RawConn // keeps the descriptor open during a call
	protocol   *fuse.ProtocolServer
	maxReaders int
	slots      slots
	buffers    buffers
	inherited  []*slot
	reopening  sync.WaitGroup          // the opens among those
	failure    atomic.Pointer[Failure] // nil unless Fail was called
	ended      chan struct{}           // closed when the kernel has ended the connection
	end        func()

	mu      sync.Mutex // guards the fields below
	loops   int        // the goroutines that use a slot
	readers int
	running map[uint64]struct{} // by Unique
	pause
	notifying  map[uint64]int // the notifications in the kernel, by node
	retrievals map[uint64]*retrieval
	retrieved  uint64 // the number of the latest
}

// Open answers INIT, unless o has it. Call Start, and then Wait.
func Open(o Options) (c *Conn, err error) {
	c = &Conn{Options: o, maxReaders: min(max(runtime.GOMAXPROCS(0), 2), 16) + 1, ended: make(chan struct{}), running: map[uint64]struct{}{},
		notifying: map[uint64]int{}, retrievals: map[uint64]*retrieval{}, retrieved: rand.Uint64()} // a predecessor's may still be answered
	c.end, c.pausing = sync.OnceFunc(func() { close(c.ended) }), make(chan struct{})
	c.protocol = fuse.NewProtocolServer(readReplier{o.Handler, c}, o.Mount)
	blocking := unix.SetNonblock(o.Device, false) // Pause leaves it set
	c.file = os.NewFile(uintptr(o.Device), "/dev/fuse")
	c.raw, _ = c.file.SyscallConn() // it fails only for a nil file
	c.slots.memory, err = shm.Open(o.Slots)
	if err = errors.Join(err, blocking); err == nil {
		err = c.negotiate()
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Conn) negotiate() error {
	answered := c.Init != nil
	if !answered {
		s, err := c.slots.takePinned()
		if err != nil {
			return err
		}
		defer c.slots.put(s)
		if err := c.read(s); err != nil {
			return os.NewSyscallError("read", err)
		}
		c.Init = append(c.Init, s.request()...)
	}
	reply := make([]byte, replyMargin)
	n, st := c.protocol.HandleRequest([][]byte{c.Init}, [][]byte{reply})
	if st != fuse.OK || view[fuse.OutHeader](reply).Status != 0 {
		return fmt.Errorf("the kernel's FUSE protocol %d.%d is not supported", c.Kernel().Major, c.Kernel().Minor)
	}
	if c.Capabilities = view[fuse.InitOut](reply[outHeaderBytes:]).Flags64(); answered {
		return nil
	}
	return os.NewSyscallError("write", c.write(reply[:n]))
}

// Kernel returns what the kernel has offered.
func (c *Conn) Kernel() *fuse.InitIn {
	in := new(fuse.InitIn)
	copy(bytesOf(in), c.Init)
	return in
}

// Start begins to serve requests, first those that Inherit has found.
func (c *Conn) Start() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.inherited {
		c.spawn(func() { c.serveInherited(s) })
	}
	c.spawn(c.loop)
}

// spawn starts a goroutine that uses a slot. The caller holds mu.
func (c *Conn) spawn(run func()) {
	c.loops++
	go func() {
		run()
		c.mu.Lock()
		defer c.mu.Unlock()
		c.loops--
	}()
}

// Wait returns once the kernel has ended the connection, and all handlers have returned. It closes c.
func (c *Conn) Wait() {
	<-c.ended
	for c.Resume(); c.interruptAll(); c.Resume() { // again and again, because a request may be about to start
		time.Sleep(retryDelay)
	}
	c.Close()
}

// Close ends a connection that was not started.
func (c *Conn) Close() {
	c.file.Close()
	c.slots.close()
}

// interruptAll interrupts the running requests, and reports whether any loop is left.
func (c *Conn) interruptAll() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for unique := range c.running {
		in := fuse.InterruptIn{InHeader: fuse.InHeader{Opcode: opInterrupt}, Unique: unique}
		c.protocol.HandleRequest([][]byte{bytesOf(&in)}, [][]byte{make([]byte, outHeaderBytes)})
	}
	return c.loops > 0
}

// loop serves requests on the goroutine that has read them, until there are enough other readers.
func (c *Conn) loop() {
	for c.beginRead() {
		s, err := c.slots.takePinned()
		if err != nil { // the loop that has started this one reads again after its request
			c.endRead(false)
			c.Log.Error("cannot allocate memory for another request, so calls wait for earlier ones", "error", err)
			return
		}
		err = c.read(s)
		// Nothing limits the rate of FORGET, so that starts no further reader.
		if c.endRead(err == nil && !s.isForget()); err == nil {
			s = c.slots.vacate(s, c.maxReaders)
			c.serve(s)
		}
		switch c.slots.put(s); err {
		case nil, unix.EAGAIN, unix.ENOENT:
		case unix.ENODEV, unix.ECONNABORTED:
			c.end()
			return
		default:
			c.Log.Warn("cannot read the kernel's request", "error", err)
			time.Sleep(100 * retryDelay)
		}
	}
}

func (c *Conn) beginRead() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.readers == c.maxReaders || c.stage == stopped {
		return false
	}
	c.readers++
	return true
}

func (c *Conn) endRead(replace bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.readers--; c.readers == 0 && replace && c.stage != stopped {
		c.spawn(c.loop)
	}
}

// read waits for the next request. The device stays open until all loops have ended.
func (c *Conn) read(s *slot) error {
	for {
		_, err := unix.Read(c.Device, s.buffer())
		if err == nil {
			s.state().Store(received)
		}
		if err != unix.EINTR {
			return err
		}
	}
}

// write sends one message. It fails with ENODEV once the device is closed.
func (c *Conn) write(parts ...[]byte) (err error) {
	if c.raw.Control(func(fd uintptr) { err = writev(int(fd), parts) }) != nil {
		return unix.ENODEV
	}
	return err
}

func writev(fd int, parts [][]byte) error {
	for {
		if _, err := unix.Writev(fd, parts); err != unix.EINTR {
			return err
		}
	}
}

//go:build linux

package keeper

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"

	"github.com/fxamacker/cbor/v2"
	"golang.org/x/sys/unix"
)

// version is that of the messages. A keeper outlives many upgrades, so every later build must speak each
// earlier version. Unknown fields are ignored.
const version = 1

const (
	maxMessage = 128 << 10
	maxFiles   = 16
)

type kind string

const (
	// A keeper sends these to a worker, or to a keeper that stands in for one.
	kindStart  kind = "start"  // with the Command and, for a successor, the State and the files
	kindServe  kind = "serve"  // no other worker uses the connection
	kindRetire kind = "retire" // answered by retired or failed
	kindStop   kind = "stop"   // unmount

	// A worker sends these.
	kindMounted  kind = "mounted"  // the first, with the State and the files
	kindPrepared kind = "prepared" // a successor, with the State; a keeper has its worker's Proc as the Text
	kindServing  kind = "serving"
	kindRetired  kind = "retired"
	kindFailed   kind = "failed"  // with the Text
	kindReplace  kind = "replace" // asks for an upgrade to the same program, at any time; it has no answer

	// A keeper greets a client with its Command and program. The client may then make one request.
	kindHello   kind = "hello"
	kindUpgrade kind = "upgrade" // with a Command and a program; answered by serving or failed
	kindTake    kind = "take"    // answered by start
)

// Command is what a worker is started with.
type Command struct {
	Args []string `cbor:"1,keyasint,omitempty"`
	// Settings has the values of flags. They are not in Args, which every user can see.
	Settings map[string][]string `cbor:"2,keyasint,omitempty"`
}

// Files are descriptors, by names that only workers interpret.
type Files map[string]int

// programFile is the name of an executable among Files.
const programFile = "program"

func (f Files) close() {
	for _, fd := range f {
		unix.Close(fd)
	}
}

type message struct {
	Version    int      `cbor:"1,keyasint"`
	Kind       kind     `cbor:"2,keyasint"`
	Text       string   `cbor:"3,keyasint,omitempty"`
	Command    Command  `cbor:"4,keyasint,omitzero"`
	State      []byte   `cbor:"5,keyasint,omitempty"`
	Connection uint32   `cbor:"6,keyasint,omitempty"`
	Candidate  bool     `cbor:"7,keyasint,omitempty"`
	Proc       string   `cbor:"8,keyasint,omitempty"` // the sender's name in /proc, which may be of an outer PID namespace
	Names      []string `cbor:"9,keyasint,omitempty"` // of the descriptors that come with it
	Crashes    int      `cbor:"10,keyasint,omitempty"`
	// MaxRestarts is that of the Keeper from this upgrade on.
	MaxRestarts int `cbor:"11,keyasint,omitempty"`
	// HandlesSignals says that the keeper outlives SIGHUP and SIGQUIT, and knows kindReplace. A worker
	// refuses any other, which is of release 0.4.0.
	HandlesSignals bool `cbor:"12,keyasint,omitempty"`
	Last           bool `cbor:"13,keyasint,omitempty"` // as in Worker

	files Files
}

func failure(err error) message { return message{Kind: kindFailed, Text: err.Error()} }

var errGone = errors.New("the process has ended")

// expect returns an error unless m, which is zero if its sender is gone, is of a kind.
func (m message) expect(k kind) error {
	switch m.Kind {
	case k:
		return nil
	case "":
		return errGone
	}
	m.files.close()
	return errors.New(cmp.Or(m.Text, fmt.Sprintf("got the message %q instead of %q", m.Kind, k)))
}

func decode(data []byte) (m message, err error) {
	mode, _ := cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid}.DecMode() // paths are any bytes
	if err := mode.Unmarshal(data, &m); err != nil {
		return message{}, fmt.Errorf("cannot read a handover message: %w", err)
	}
	if m.Version != version {
		return message{}, fmt.Errorf("a handover message has version %d, but this program supports %d: use a newer BucketDB, or mount again", m.Version, version)
	}
	return m, nil
}

// peer is the other end of a socket.
type peer struct {
	conn     *net.UnixConn
	messages chan message // closed when it is gone
}

func newPeer(conn *net.UnixConn) *peer {
	p := &peer{conn, make(chan message)}
	go p.receive()
	return p
}

// peerAt is newPeer for a descriptor, which it closes.
func peerAt(fd int) (*peer, error) {
	file := os.NewFile(uintptr(fd), "keeper")
	defer file.Close()
	conn, err := net.FileConn(file)
	if socket, ok := conn.(*net.UnixConn); ok {
		return newPeer(socket), nil
	}
	return nil, errors.Join(fmt.Errorf("descriptor %d is not the socket of a keeper", fd), err)
}

func (p *peer) receive() {
	defer close(p.messages)
	data, control := make([]byte, maxMessage), make([]byte, unix.CmsgSpace(4*maxFiles))
	for {
		n, controlBytes, _, _, err := p.conn.ReadMsgUnix(data, control)
		if errors.Is(err, unix.ECONNRESET) { // it has not read everything, but its last words follow
			continue
		} else if err != nil || n == 0 {
			return
		}
		var fds []int
		if parts, _ := unix.ParseSocketControlMessage(control[:controlBytes]); len(parts) > 0 {
			fds, _ = unix.ParseUnixRights(&parts[0])
		}
		m, err := decode(data[:n])
		if err == nil && len(fds) != len(m.Names) {
			err = errors.New("cannot receive the mount's descriptors: too many files are open")
		}
		if err != nil {
			m = failure(err)
		}
		m.files = Files{}
		for i, fd := range fds {
			if err != nil {
				unix.Close(fd)
			} else {
				m.files[m.Names[i]] = fd
			}
		}
		p.messages <- m
	}
}

// send sends a message. If that fails, both sides find the other gone.
func (p *peer) send(m message) {
	m.Version, m.Names = version, slices.Sorted(maps.Keys(m.files))
	m.Proc, _ = os.Readlink("/proc/self")
	var fds []int
	for _, name := range m.Names {
		fds = append(fds, m.files[name])
	}
	data, err := cbor.Marshal(m)
	if err == nil {
		_, _, err = p.conn.WriteMsgUnix(data, unix.UnixRights(fds...), nil)
	}
	if err != nil {
		_ = errors.Join(p.conn.CloseRead(), p.conn.CloseWrite()) // it may be closed already
	}
}

func (p *peer) close() {
	p.conn.Close()
	for m := range p.messages {
		m.files.close()
	}
}

// Package inotify lets a test read inotify events as text.
package inotify

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// timeout bounds the wait for an event.
const timeout = time.Minute

var kinds = map[uint32]string{unix.IN_CREATE: "CREATE", unix.IN_DELETE: "DELETE", unix.IN_MODIFY: "MODIFY", unix.IN_ATTRIB: "ATTRIB",
	unix.IN_CLOSE_WRITE: "CLOSE_WRITE", unix.IN_MOVED_FROM: "MOVED_FROM", unix.IN_MOVED_TO: "MOVED_TO", unix.IN_DELETE_SELF: "DELETE_SELF"}

// Watcher reports events such as "CREATE name". The name of a directory ends in a slash.
type Watcher struct {
	t        testing.TB
	fd       int
	prefixes map[int32]string
	events   []string
}

// Watch watches a path until the test ends.
func Watch(t testing.TB, path string) *Watcher {
	t.Helper()
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(fd) })
	w := &Watcher{t: t, fd: fd, prefixes: map[int32]string{}}
	w.Add(path, "")
	return w
}

// Add watches another path, whose names get a prefix.
func (w *Watcher) Add(path, prefix string) {
	w.t.Helper()
	var mask uint32
	for bit := range kinds {
		mask |= bit
	}
	id, err := unix.InotifyAddWatch(w.fd, path, mask)
	if err != nil {
		w.t.Fatal(err)
	}
	w.prefixes[int32(id)] = prefix
}

// Pending consumes the events that have arrived.
func (w *Watcher) Pending() (events []string) {
	w.read(0)
	events, w.events = w.events, nil
	return events
}

// Until waits for an event. It consumes it, and returns those before it.
func (w *Watcher) Until(event string) (before []string) {
	w.t.Helper()
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); w.read(time.Second) {
		if i := slices.Index(w.events, event); i >= 0 {
			before, w.events = w.events[:i:i], w.events[i+1:]
			return before
		}
	}
	w.t.Fatalf("no event %q among %q", event, w.events)
	return nil
}

// read takes the events that have arrived, after waiting up to limit for the first.
func (w *Watcher) read(limit time.Duration) {
	_, _ = unix.Poll([]unix.PollFd{{Fd: int32(w.fd), Events: unix.POLLIN}}, int(limit.Milliseconds())) // the read tells
	buf := make([]byte, 1<<16)
	n, _ := unix.Read(w.fd, buf)
	for rest := buf[:max(n, 0)]; len(rest) > 0; {
		var e unix.InotifyEvent
		size, _ := binary.Decode(rest, binary.NativeEndian, &e) // the kernel returns whole events
		name := w.prefixes[e.Wd] + string(bytes.TrimRight(rest[size:size+int(e.Len)], "\x00"))
		if rest = rest[size+int(e.Len):]; e.Mask&unix.IN_ISDIR != 0 {
			name += "/"
		}
		if kind := kinds[e.Mask&^unix.IN_ISDIR]; kind != "" {
			w.events = append(w.events, kind+" "+name)
		}
	}
}

package main

import (
	"bufio"
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// watching is a running 'bucketdb watch' whose output is a pipe.
type watching struct {
	*testing.T
	pipe      *os.File
	lines     *bufio.Reader
	interrupt context.CancelFunc
	code      chan int
}

func (s session) watch(args ...string) watching {
	r, w, err := os.Pipe()
	s.Check(err)
	s.Cleanup(func() { r.Close() })
	s.Check(r.SetReadDeadline(time.Now().Add(time.Minute)))
	ctx, cancel := context.WithCancel(s.Context())
	c := watching{s.T, r, bufio.NewReader(r), cancel, make(chan int, 1)}
	go func() {
		defer w.Close()
		c.code <- run(ctx, append([]string{"watch", "--endpoint", s.Addr}, args...), streams{out: w, err: w}, noEnv)
	}()
	return c
}

func (c watching) prints(want string) {
	c.Helper()
	if got, err := c.lines.ReadString('\n'); got != want+"\n" {
		c.Fatalf("it printed %q (%v), want %q", got, err, want)
	}
}

func (c watching) succeeds() {
	c.Helper()
	select {
	case code := <-c.code:
		if code != exitOK {
			c.Errorf("exit code %d", code)
		}
	case <-time.After(time.Minute):
		c.Error("it has not ended")
	}
}

func TestWatchPrintsOneLineForEachChange(t *testing.T) {
	s := newSession(t)
	text, json := s.watch("bd://box"), s.watch("box/a", "--json")
	text.prints("ready")
	json.prints(`{"kind":"ready","bucket":"box","key":"a"}`)
	s.Put("box", "a\tb\n\x1b")
	text.prints("created\t" + `$'a\tb\n\u001b'`)
	json.prints(`{"kind":"created","bucket":"box","key":"a\tb\n\u001b"}`)
	s.Check(s.Client.RenameObject(t.Context(), "box", "a\tb\n\x1b", api.Target{Bucket: "box", Key: "a b"}))
	text.prints("renamed\ta b\t" + `$'a\tb\n\u001b'`)
	json.prints(`{"kind":"renamed","bucket":"box","key":"a b","old_key":"a\tb\n\u001b"}`)
	for _, c := range []watching{text, json} {
		c.interrupt()
		c.succeeds()
		if rest, _ := c.lines.ReadString(0); strings.TrimSpace(rest) != "" {
			t.Errorf("after Ctrl-C it printed %q", rest)
		}
	}
}

func TestWatchEndsWithItsPipe(t *testing.T) {
	c := newSession(t).watch("box")
	c.prints("ready")
	c.pipe.Close()
	c.succeeds()
}

func TestWatchRefusesBadArguments(t *testing.T) {
	s := newSession(t)
	s.Put("box", "a", "b")
	s.fails(exitFailure, "bucketdb mb", "watch", "bd://none/x")
	s.fails(exitUsage, "names no bucket", "watch", "bd://")
	s.fails(exitUsage, "at least 1", "watch", "box", "--max-names=0")
	s.fails(exitFailure, "longer prefix", "watch", "box", "--max-names=1")
}

package meta

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Badger's lines that Flush and Compact follow.
const (
	lineRotate      = "Flushing memtable, mt.size=%d size of flushChan: %d\n"
	lineFlattenStep = "Attempting to compact with %+v\n"
)

// badgerLog turns Badger's log lines into slog records, and finds two things in
// them that Badger takes for success: a table left out when it opened, and a
// compaction that is about to lose keys. From then on the database is damaged.
type badgerLog struct {
	health
	log   *slog.Logger
	books compactions

	rotations atomic.Int64                // memtables that were handed to the flusher
	proceed   atomic.Pointer[func() bool] // asked before each step of Flatten; nil: none runs

	once  sync.Once
	stuck chan struct{} // closed when a compaction is held without an end: it is incomplete, or cannot be checked

	abandoned chan struct{} // closed by abandon, when the database is about to be deleted
	abandon   func()

	unopened chan error // why Open failed, when a compaction is held for ever for that
}

func newBadgerLog(log *slog.Logger) *badgerLog {
	l := &badgerLog{log: log, stuck: make(chan struct{}), abandoned: make(chan struct{}), unopened: make(chan error, 1)}
	l.abandon = sync.OnceFunc(func() {
		close(l.abandoned)
		l.books.release()
	})
	return l
}

func (l *badgerLog) Errorf(format string, args ...any) {
	line := trimmed(format, args)
	if strings.Contains(line, "Ignoring table") {
		_ = l.noteFatal(errors.New(line))
	}
	l.log.Error("badger: " + line)
	l.books.line(format, args)
}

func (l *badgerLog) Warningf(format string, args ...any) {
	l.books.line(format, args)
	l.log.Warn("badger: " + trimmed(format, args))
}

// Infof goes to debug: what Badger finds worth telling is not what an operator does.
func (l *badgerLog) Infof(format string, args ...any)  { l.debug(format, args) }
func (l *badgerLog) Debugf(format string, args ...any) { l.debug(format, args) }

func (l *badgerLog) debug(format string, args []any) {
	if l.log.Enabled(context.Background(), slog.LevelDebug) {
		l.log.Debug("badger: " + trimmed(format, args))
	}
	switch format {
	case lineRotate:
		l.rotations.Add(1)
	case lineFlattenStep:
		// Flatten cannot be canceled. It logs this in its own goroutine, between two steps, and
		// restarts the compactors in a deferred call.
		if proceed := l.proceed.Load(); proceed != nil && !(*proceed)() {
			runtime.Goexit()
		}
	case lineStats:
		if err := l.books.hold(l.compactionLost, l.compactionStuck, l.compactionUnread); err != nil {
			select {
			case l.unopened <- err:
			default:
			}
			select {} // else Badger would install it
		}
		return
	}
	l.books.line(format, args)
}

// compactionLost holds an incomplete compaction for as long as the database matters. Its input
// tables thus stay, with every block that can still be read.
func (l *badgerLog) compactionLost(what string) {
	_ = l.noteFlaw(errors.New(what))
	l.giveUp()
	<-l.abandoned
}

// blocked is closed once it is futile to wait for the compactors.
func (l *badgerLog) blocked() <-chan struct{} {
	select {
	case <-l.abandoned:
		return nil
	default:
		return l.stuck
	}
}

// compactionStuck ends the waits for a compaction that cannot be checked. Nothing is lost.
func (l *badgerLog) compactionStuck() {
	l.log.Error("metadata: a compaction is blocked because it cannot be verified: check the directory and the open-file limit, then restart")
	l.giveUp()
}

// compactionUnread tells of a compaction that waits until the directory can be read.
func (l *badgerLog) compactionUnread(why error) {
	l.log.Error("metadata: a compaction is blocked until the database directory can be read, and commits will wait for it: raise the open-file limit (ulimit -n), or check the directory and its disk", "err", why)
}

func (l *badgerLog) giveUp() { l.once.Do(func() { close(l.stuck) }) }

// held is the error of who waited for a compaction that is held without an end; never nil.
func (l *badgerLog) held() error {
	return errors.Join(l.damage(), object.Errorf(object.KindUnavailable,
		"a compaction of the metadata database is blocked: see the log, and restart the process"))
}

func trimmed(format string, args []any) string {
	return strings.TrimSpace(fmt.Sprintf(format, args...))
}

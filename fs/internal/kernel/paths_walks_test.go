package kernel

import (
	"fmt"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

// The thread does not exist, so its system calls are as unknown as those that a mount may not trace.
func TestSecondWalkExcusesNoLaterOpen(t *testing.T) {
	const thread, refused, found, other, dir = 1 << 30, 11, 12, 13, 14
	var w walkTable
	w.expectRepeat(thread, refused, true)
	w.noteFound(thread, found, dir)
	if !w.isRepeat(thread, refused, false) || !w.isRepeat(thread, found, false) || w.isRepeat(thread, other, false) {
		t.Error("a second walk reaches only the file at which it starts, or which it has looked up")
	}
	w.noteMissing(thread, dir, true)
	if w.isRepeat(thread, refused, false) || w.isRepeat(thread, found, false) || w.isRepeat(thread, other, true) {
		t.Error("the walk goes on after a missing name")
	}
}

func TestOnlyACreateContinuesItsSecondWalkBehindAMissingName(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const thread, found, dir = 1 << 30, 12, 14
		for flags, want := range map[int]bool{unix.O_WRONLY | unix.O_CREAT: true, unix.O_WRONLY: false} {
			call := procfs.Call(fmt.Sprintf("%d 0xffffff9c 0x7f00 %#x 0x1b6", unix.SYS_OPENAT, flags))
			w := walkTable{repeats: map[uint32]repeatedWalk{thread: {call: call, until: time.Now().Add(maxRepeatWait)}}}
			w.noteMissing(thread, dir, true)
			w.noteFound(thread, found, dir)
			if got := w.isRepeat(thread, found, false); got != want {
				t.Errorf("with the flags %#o the open is part of the second walk: %v", flags, got)
			}
		}
	})
}

package kernel

import "testing"

// The thread does not exist, so its system calls are as unknown as those that a mount may not trace.
func TestSecondWalkExcusesNoLaterOpen(t *testing.T) {
	const thread, refused, found, other, dir = 1 << 30, 11, 12, 13, 14
	var w walkTable
	w.expectRepeat(thread, refused, true)
	w.noteFound(thread, found)
	if !w.isRepeat(thread, refused, false) || !w.isRepeat(thread, found, false) || w.isRepeat(thread, other, false) {
		t.Error("a second walk reaches only the file at which it starts, or which it has looked up")
	}
	w.noteMissing(thread, dir, true)
	if w.isRepeat(thread, refused, false) || w.isRepeat(thread, found, false) || w.isRepeat(thread, other, true) {
		t.Error("the walk goes on after a missing name")
	}
}

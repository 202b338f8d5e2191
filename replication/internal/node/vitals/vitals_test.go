package vitals

import "testing"

func TestReplicaHangsOnlyInOneLongBatch(t *testing.T) {
	t.Parallel()
	var idle, busy, hung history
	const samples = uint64(MaxApply/Interval) + 1
	for i := range samples {
		if hung.hangs(8) {
			t.Fatalf("it hangs after only %d samples", i)
		}
		idle, busy, hung = idle.next(7, 0), busy.next(i, i+1), hung.next(7, 8)
	}
	if idle.hangs(0) || busy.hangs(samples) || !hung.hangs(8) || hung.hangs(0) {
		t.Errorf("idle: %+v, busy: %+v, hung: %+v", idle, busy, hung)
	}
	if want := samples - 1 - uint64(MaxLag/Interval); busy.applied[0] != want {
		t.Errorf("index %d is due, want %d", busy.applied[0], want)
	}
}

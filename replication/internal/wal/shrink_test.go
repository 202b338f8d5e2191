package wal

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestShrinkFreesTheActiveSegment(t *testing.T) {
	t.Parallel()
	opts := Options{Dir: t.TempDir(), SegmentBytes: 1 << 20}
	l := mustOpen(t, opts)
	g := l.Group(3)
	var logs []*raft.Log
	for i := uint64(1); i <= 400; i++ {
		logs = append(logs, entryOf(step{term: 2, size: 1000}, i))
	}
	must(t, g.StoreLogs(logs))
	must(t, l.Shrink())
	if s := l.Stats(); s.Copied != 0 {
		t.Errorf("a log without garbage was copied: %+v", s)
	}

	must(t, g.DeleteRange(1, 395))
	must(t, l.Shrink())
	if s := l.Stats(); s.Bytes > 2*s.LiveBytes {
		t.Errorf("the log did not shrink: %+v", s)
	}
	must(t, l.Close())
	g = mustOpen(t, opts).Group(3)
	for _, want := range logs[395:] {
		var got raft.Log
		must(t, g.GetLog(want.Index, &got))
		if showEntry(&got) != showEntry(want) {
			t.Errorf("entry %d changed", want.Index)
		}
	}
}

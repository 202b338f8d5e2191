package group

import (
	"slices"
	"testing"
)

func TestNextBatchHasEveryWaitingUser(t *testing.T) {
	t.Parallel()
	b, quiet := new(batcher), &proposal{user: "quiet"}
	for range 3 * maxAppendEntries {
		b.waiting = append(b.waiting, &proposal{user: "flood"})
	}
	want := slices.Insert(slices.Clone(b.waiting), 1, quiet)[:maxAppendEntries]
	b.waiting = append(b.waiting, quiet)
	if got := b.next(); !slices.Equal(got, want) {
		t.Errorf("the quiet user is at %d, or the flood is out of order", slices.Index(got, quiet))
	}
}

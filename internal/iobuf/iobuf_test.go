package iobuf

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestBuffersNeverOverlapAndSlabsAreReleased(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	var lent [][]byte
	for range 5000 {
		if len(lent) > 0 && rnd.IntN(60) < len(lent) {
			i := rnd.IntN(len(lent))
			Put(lent[i][:rnd.IntN(len(lent[i]))])
			lent = slices.Delete(lent, i, i+1)
			continue
		}
		n := unit/2 + 1 + rnd.IntN(unit<<rnd.IntN(7)-unit/2)
		b := Get(n)
		if len(b) != n || cap(b) != Capacity(n) || cap(b) >= 2*n || address(b)%unit != 0 {
			t.Fatalf("Get(%d) has length %d and capacity %d, at %#x", n, len(b), cap(b), address(b))
		}
		for _, other := range lent {
			if address(b) < address(other)+uintptr(cap(other)) && address(other) < address(b)+uintptr(cap(b)) {
				t.Fatalf("%d bytes at %#x overlap %d at %#x", cap(b), address(b), cap(other), address(other))
			}
		}
		lent = append(lent, b)
	}
	if len(slabs) < 2 || len(slabs) > 12 {
		t.Errorf("%d buffers lie in %d slabs", len(lent), len(slabs))
	}
	for _, b := range lent {
		Put(b)
	}
	if len(slabs) != 1 || slabs[0].lent != [len(slabs[0].lent)]uint64{} {
		t.Errorf("%d slabs are left, the first with the bitmap %x", len(slabs), slabs[0].lent)
	}
}

func TestOtherSizesAreOrdinaryAllocations(t *testing.T) {
	held := Get(unit)
	defer Put(held)
	before := slabs[0].lent
	for _, n := range []int{0, unit / 2, maxSize + 1} {
		b := Get(n)
		if Put(b); len(b) != n || cap(b) != Capacity(n) {
			t.Errorf("Get(%d) has length %d and capacity %d", n, len(b), cap(b))
		}
	}
	if Put(make([]byte, unit)); slabs[0].lent != before {
		t.Errorf("the bitmap went from %x to %x", before, slabs[0].lent)
	}
}

func TestSecondPutPanics(t *testing.T) {
	b := Get(unit)
	Put(b)
	defer func() {
		if recover() == nil {
			t.Error("the buffer was taken back twice")
		}
	}()
	Put(b)
}

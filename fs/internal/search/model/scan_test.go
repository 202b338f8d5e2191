package model

import (
	"testing"
	"time"
)

func TestPageHasOnlySizesFromDuringItsRequest(t *testing.T) {
	for name, c := range map[string]struct {
		page []Size
		fits bool
	}{
		"one instant":                    {[]Size{{"a/f", 5}, {"a/g", 1}}, true},
		"a size from before the keys":    {[]Size{{"a/f", 4}, {"a/g", 1}}, true},
		"a size from after the keys":     {[]Size{{"a/f", 6}}, true},
		"a size from before the request": {[]Size{{"a/f", 3}}, false},
		"a size from after the request":  {[]Size{{"a/f", 7}}, false},
		"the size of another file":       {[]Size{{"a/f", 1}, {"a/g", 1}}, false},
		"a missing key":                  {[]Size{{"a/g", 1}}, false},
	} {
		h := &History{Clock: new(Clock)}
		grow := func() { h.Record(&Call{Client: mount, Op: Append, Inode: file, Data: "+"}, func() {}) }
		h.Record(&Call{Client: gateway, Op: Reset, Tree: treeWith("old")}, func() {})
		grow()
		h.Record(&Call{Client: gateway, Op: Scan, Sizes: c.page}, func() {
			grow()
			h.Record(&Call{Client: gateway, Op: Put, Key: "a/g", Data: "g"}, func() {})
			grow()
		})
		grow()
		if err := h.Check(time.Minute); (err == nil) != c.fits {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestPageMayHaveTheSizeOfAFileThatWasReplacedMeanwhile(t *testing.T) {
	for size, fits := range map[int64]bool{3: true, 5: true, 1: false} {
		h := &History{Clock: new(Clock)}
		h.Record(&Call{Client: gateway, Op: Reset, Tree: treeWith("old")}, func() {})
		h.Record(&Call{Client: gateway, Op: Scan, Sizes: []Size{{"a/f", size}, {"a/g", 1}}}, func() {
			h.Record(&Call{Client: gateway, Op: Put, Key: "a/f", Data: "newer"}, func() {})
			h.Record(&Call{Client: gateway, Op: Put, Key: "a/g", Data: "g"}, func() {})
		})
		if err := h.Check(time.Minute); (err == nil) != fits {
			t.Errorf("the size %d: %v", size, err)
		}
	}
}

package model

import (
	"errors"
	"sync"
	"testing"
	"time"
)

const dir, file Number = 2, 3

var (
	mount, gateway = &Client{"mount"}, &Client{"s3"}
	shared         = Spot{dir, "f"}
)

// treeWith returns a tree whose directory a has the file f, unless data is empty.
func treeWith(data string, versions ...string) *Tree {
	tree := &Tree{Files: map[string]File{"": {Type: Directory, Number: 1}, "a/": {Type: Directory, Number: dir}}}
	if data != "" {
		tree.Files["a/f"] = File{Data: data, Number: file}
	}
	if versions != nil {
		tree.Versions = map[string][]string{"a/f": versions}
	}
	return tree
}

func copyOf(tree *Tree) *Tree {
	tree.Renumbered = true
	return tree
}

func TestCheckAcceptsOnlyWhatTheManualAllows(t *testing.T) {
	put := func(result Result) *Call {
		return &Call{Client: gateway, Op: Put, Key: "a/f", Data: "new", Result: result, Versioned: true}
	}
	get := func(data string) *Call { return &Call{Client: gateway, Op: Get, Key: "a/f", Data: data} }
	audit := func(tree *Tree) *Call { return &Call{Client: gateway, Op: Audit, Tree: tree} }
	unlink := func() *Call { return &Call{Client: mount, Op: Unlink, At: shared, Destroys: true} }
	sync := func() *Call { return &Call{Client: mount, Op: SyncAll} }
	const misfit, wrongTree = "no order of the calls fits the model", "no order of the calls leaves the tree that was found"
	for name, c := range map[string]struct {
		calls  []*Call // one after another
		excuse Excuse
		rule   string
	}{
		"a read after a write":      {calls: []*Call{put(Succeeded), get("new")}},
		"a stale read":              {calls: []*Call{put(Succeeded), get("old")}, rule: misfit},
		"a refused write":           {calls: []*Call{put(Refused), get("new")}, rule: misfit},
		"a late write":              {calls: []*Call{put(Failed), get("old"), get("new")}, excuse: Excuse{Failure: true}},
		"a write that is undone":    {calls: []*Call{put(Failed), get("new"), get("old")}, excuse: Excuse{Failure: true}, rule: misfit},
		"a failure without a fault": {calls: []*Call{put(Failed)}, rule: "a call has failed although the faults allow none to"},

		"a descriptor that follows its file": {calls: []*Call{put(Succeeded), {Client: mount, Op: Read, Inode: file, Data: "old"}}},
		"a number that is used again":        {calls: []*Call{put(Succeeded), {Client: mount, Op: Read, Inode: file, Data: "new"}}, rule: misfit},

		"a delayed unlink":               {calls: []*Call{unlink(), get("old"), sync(), audit(treeWith(""))}, excuse: Excuse{Delay: true}},
		"one without a fault":            {calls: []*Call{unlink(), get("old"), sync()}, rule: misfit},
		"one that outlasts a sync":       {calls: []*Call{unlink(), sync(), get("old")}, excuse: Excuse{Delay: true}, rule: misfit},
		"one that removes a later write": {calls: []*Call{unlink(), get("old"), put(Succeeded), sync(), audit(treeWith(""))}, excuse: Excuse{Delay: true}, rule: wrongTree},

		"a version":         {calls: []*Call{put(Succeeded), audit(copyOf(treeWith("new", "old", "new")))}},
		"a missing version": {calls: []*Call{put(Succeeded), audit(copyOf(treeWith("new", "new")))}, rule: "what a call has replaced is not among the versions"},
		"a stale snapshot":  {calls: []*Call{put(Succeeded), audit(copyOf(treeWith("old")))}, rule: wrongTree},
	} {
		h := &History{Clock: new(Clock)}
		for _, call := range append([]*Call{{Client: gateway, Op: Reset, Tree: treeWith("old")}}, c.calls...) {
			h.Record(call, func() {
				if call.Client == mount && call.Op.IsChange() {
					h.NoteQueued(Queued{Client: mount, Number: uint64(h.Len()), Call: call})
				}
			})
		}
		h.Excuse(mount, 0, c.excuse)
		h.Excuse(gateway, 0, Excuse{Failure: c.excuse.Failure})
		err, rule := h.Check(time.Minute), ""
		if v, ok := errors.AsType[*Violation](err); ok {
			rule = v.Rule
		}
		if rule != c.rule || err == ErrUndecided {
			t.Errorf("%s: got %v, want the rule %q", name, err, c.rule)
		}
	}
}

func TestPointOfAMirrorShowsOneInstant(t *testing.T) {
	for point, fits := range map[[2]string]bool{{"old", ""}: true, {"new", ""}: true, {"new", "later"}: true, {"old", "later"}: false} {
		h, tree := &History{Clock: new(Clock)}, copyOf(treeWith(point[0]))
		if point[1] != "" {
			tree.Files["a/g"] = File{Data: point[1], Number: file + 1}
		}
		h.Record(&Call{Client: gateway, Op: Reset, Tree: treeWith("old")}, func() {})
		h.Record(&Call{Client: gateway, Op: Put, Key: "a/f", Data: "new"}, func() {})
		h.Record(&Call{Client: gateway, Op: Put, Key: "a/g", Data: "later"}, func() {})
		h.Add(&Call{Client: gateway, Op: Audit, Tree: tree, Start: AnyTime, End: h.Clock.Tick()})
		if err := h.Check(time.Minute); (err == nil) != fits {
			t.Errorf("the point %q: %v", point, err)
		}
	}
}

func TestCounterAcceptsNoStaleSizeAndNoRepeatedAppend(t *testing.T) {
	for size, fits := range []bool{false, true, true, false} {
		var c Counter
		if err := c.Begin(1)(1); err != nil {
			t.Fatal(err)
		}
		c.Begin(1) // with an unknown outcome
		if err := c.Begin(0)(int64(size)); (err == nil) != fits {
			t.Errorf("a read of the size %d: %v", size, err)
		}
	}
}

func TestCheckNamesAChangeThatDeniesItsEffect(t *testing.T) {
	h := &History{Clock: new(Clock)}
	h.Record(&Call{Client: gateway, Op: Reset, Tree: treeWith("old")}, func() {})
	h.Record(&Call{Client: mount, Op: Unlink, At: shared, Result: Gone}, func() {
		h.Record(&Call{Client: gateway, Op: Get, Key: "a/f", Result: Gone}, func() {})
	})
	if v, ok := errors.AsType[*Violation](h.Check(time.Minute)); !ok || v.Rule != RuleAppliedButGone {
		t.Errorf("got %v", v)
	}
}

func TestCheckNamesALinkThatOutlastsTheLastName(t *testing.T) {
	for overlaps, rule := range map[bool]string{true: RuleLateLink, false: "no order of the calls fits the model"} {
		h := &History{Clock: new(Clock)}
		h.Record(&Call{Client: gateway, Op: Reset, Tree: treeWith("old")}, func() {})
		remove := sync.OnceFunc(func() {
			h.Record(&Call{Client: gateway, Op: Delete, Key: "a/f"}, func() {})
			h.Record(&Call{Client: gateway, Op: Get, Key: "a/g", Result: Gone}, func() {})
		})
		if !overlaps {
			remove()
		}
		h.Record(&Call{Client: mount, Op: Link, Inode: file, At: Spot{dir, "g"}}, remove)
		if v, ok := errors.AsType[*Violation](h.Check(time.Minute)); !ok || v.Rule != rule {
			t.Errorf("the calls overlap: %v: got %v", overlaps, v)
		}
	}
}

// A call with an unknown outcome outlives a switch of sites, after which its numbers are those of other inodes.
func TestCallFromAnotherSiteKeepsTheStateATree(t *testing.T) {
	for _, call := range []*Call{
		{Op: Create, At: Spot{file, "g"}},
		{Op: Link, Inode: dir, At: Spot{dir, "g"}},
		{Op: Rename, At: Spot{1, "a"}, To: Spot{dir, "g"}},
		{Op: Rename, At: shared, To: Spot{1, "a"}, Exchange: true},
		{Op: Put, Key: "a/f/g"},
	} {
		call.Client, call.Result = mount, Failed
		h := &History{Clock: new(Clock)}
		h.Record(call, func() {})
		h.Record(&Call{Client: gateway, Op: Reset, Tree: treeWith("old")}, func() {})
		h.Record(&Call{Client: gateway, Op: Audit, Tree: treeWith("old")}, func() {})
		h.Excuse(mount, 0, Excuse{Failure: true})
		if err := h.Check(time.Minute); err != nil {
			t.Errorf("%v: %v", call, err)
		}
	}
}

func TestDeletionOfAListedFileSparesItsSuccessor(t *testing.T) {
	for _, replaced := range []bool{false, true} {
		h := &History{Clock: new(Clock)}
		h.Record(&Call{Client: gateway, Op: Reset, Tree: treeWith("old")}, func() {})
		if replaced {
			h.Record(&Call{Client: gateway, Op: Put, Key: "a/f", Data: "new", Inode: file + 100}, func() {})
		}
		h.Record(&Call{Client: gateway, Op: Delete, Key: "a/f", Inode: file}, func() {})
		if err := h.Check(time.Minute); (err != nil) != replaced {
			t.Errorf("replaced: %v: got %v", replaced, err)
		}
	}
}

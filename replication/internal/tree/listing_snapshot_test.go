package tree_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// churn is a bucket that a test changes while it is listed, and all that it ever held.
type churn struct {
	t   *testing.T
	n   *Node
	r   *rand.Rand
	now map[string]object.InodeID // by key; a directory's ends in "/"
	was []map[string]object.InodeID
}

// keep notes what the bucket holds from now on.
func (m *churn) keep() { m.was = append(m.was, maps.Clone(m.now)) }

// some is any key with a property; "" when none has it.
func (m *churn) some(ok func(key string) bool) string {
	var list []string
	for key := range m.now {
		if ok(key) {
			list = append(list, key)
		}
	}
	if len(list) == 0 {
		return ""
	}
	slices.Sort(list)
	return list[m.r.Intn(len(list))]
}

func isDirKey(key string) bool { return strings.HasSuffix(key, "/") }

// change makes one change: an object put, deleted or renamed, or a directory with all that is in it.
func (m *churn) change() {
	file := m.some(func(key string) bool { return !isDirKey(key) })
	to := m.some(isDirKey) + fmt.Sprint("f", m.r.Intn(4))
	if m.r.Intn(5) == 0 {
		to = fmt.Sprint("e", m.r.Intn(4)) // at the top
	}
	var err error
	switch op := m.r.Intn(8); {
	case op < 3 || file == "":
		m.now[to] = MustPut(m.t, m.n, to, nil).Inode.ID
	case op == 3:
		err = m.n.Delete(m.t.Context(), "box", file, replication.Conditions{})
		delete(m.now, file)
	case op == 4:
		from, to := m.some(func(key string) bool { return strings.Count(key, "/") == 2 && isDirKey(key) }), fmt.Sprintf("d%d/s/", m.r.Intn(6))
		if m.now[to] != 0 {
			return
		}
		err = m.n.RenameObject(m.t.Context(), "box", from, "box", to, replication.RenameFlags{})
		for key, id := range maps.Clone(m.now) {
			if rest, ok := strings.CutPrefix(key, from); ok {
				delete(m.now, key)
				m.now[to+rest] = id
			}
		}
	case file != to:
		err = m.n.RenameObject(m.t.Context(), "box", file, "box", to, replication.RenameFlags{})
		m.now[to] = m.now[file]
		delete(m.now, file)
	}
	if err != nil {
		m.t.Fatal(err)
	}
	m.keep()
}

// listed is what a page shows, each key with its inode.
func listed(page replication.ListPage) (list []string) {
	for _, o := range page.Objects {
		list = append(list, fmt.Sprint(o.Key, "=", o.Inode.ID))
	}
	return append(list, page.Prefixes...)
}

// pageOf is what a page would show of a state, as far as another one went.
func pageOf(state map[string]object.InodeID, o replication.ListOptions, next string) (list []string) {
	var prefixes []string
	for _, key := range slices.Sorted(maps.Keys(state)) {
		item := key
		if i := strings.Index(key, "/"); o.Delimiter != "" && i >= 0 {
			item = key[:i+1]
		}
		switch {
		case item <= o.After || next != "" && item > next || slices.Contains(prefixes, item):
		case item != key || o.Delimiter != "" && isDirKey(key):
			prefixes = append(prefixes, item)
		default:
			list = append(list, fmt.Sprint(key, "=", state[key]))
		}
	}
	return append(list, prefixes...)
}

// TestPageIsOfOneMoment: while a page is made, between any two looks at directories, objects are
// put, deleted and renamed, and directories, too. What a page shows is what was there at one moment after
// the call began, not something of each.
func TestPageIsOfOneMoment(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		seed := int64(testrand.Seed(t))
		n, _ := NewNode(t)
		m := &churn{t: t, n: n, r: rand.New(rand.NewSource(seed)), now: map[string]object.InodeID{}}
		for i := range 6 {
			m.now[fmt.Sprintf("d%d/", i)] = Mkdirs(t, n, fmt.Sprint("d", i))
			if i%2 == 0 {
				m.now[fmt.Sprintf("d%d/s/", i)] = Mkdirs(t, n, fmt.Sprint("d", i), "s")
			}
		}
		for range 20 {
			m.change()
		}
		left := 0 // changes
		between := func() {
			if left > 0 && m.r.Intn(2) == 0 {
				left--
				m.change()
			}
		}
		n.Parts.Coord.Hooks.BetweenReads.Store(&between)
		defer n.Parts.Coord.Hooks.BetweenReads.Store(nil)
		changed, cut := 0, 0
		for range need.Size(150, 3000) {
			o := replication.ListOptions{Limit: []int{2, 7, 1000}[m.r.Intn(3)]}
			if m.r.Intn(4) == 0 {
				o.Delimiter = "/"
			}
			for {
				m.was = m.was[len(m.was)-1:]
				left = cmp.Or(m.r.Intn(4), 1000) // as good as always
				page, err := n.List(t.Context(), "box", o)
				if err != nil {
					t.Fatal(err)
				}
				shown := listed(page)
				if !slices.ContainsFunc(m.was, func(s map[string]object.InodeID) bool { return slices.Equal(pageOf(s, o, page.Next), shown) }) {
					for _, s := range m.was {
						t.Logf("there was %v", pageOf(s, o, page.Next))
					}
					t.Fatalf("%+v showed %v up to %q", o, shown, page.Next)
				}
				if len(m.was) > 1 {
					changed++
				}
				if page.Next == "" {
					break
				}
				if len(shown) < o.Limit {
					cut++
				}
				o.After = page.Next
			}
		}
		if t.Logf("%d pages were made under changes, %d cut short", changed, cut); changed < 50 {
			t.Error("next to nothing was changed meanwhile")
		}
	})
}

// TestPageBesideHalfARename: a rename into a directory that is read later has happened, but its old
// name is still there, marked. The page shows the object once.
func TestPageBesideHalfARename(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		from, others := Mkdirs(t, n, "a"), 0
		to := from
		for ; to.Partition() == from.Partition(); others++ { // where a directory comes to is drawn
			to = Mkdirs(t, n, fmt.Sprint("b", others))
		}
		MustPut(t, n, "a/f", nil)

		halfway, goOn, done := make(chan struct{}), make(chan struct{}), make(chan error, 1)
		var once sync.Once
		step := func(id object.PartitionID) error { // holds the step that drops the old name
			if id != from.Partition() {
				return nil
			}
			if _, err := n.Lookup(ctx, to, "f"); err == nil {
				once.Do(func() { close(halfway) })
				<-goOn
			}
			return nil
		}
		looks := 0
		between := func() {
			switch looks++; looks {
			case 2: // "a/" was read
				n.Parts.Coord.Hooks.BeforePropose.Store(&step)
				go func() { done <- n.Rename(ctx, from, "f", to, "f", replication.RenameFlags{}) }()
				<-halfway
			case others + 3: // all were read, and looked at again
				n.Parts.Coord.Hooks.BeforePropose.Store(nil)
				close(goOn)
				if err := <-done; err != nil {
					t.Error(err)
				}
			}
		}
		n.Parts.Coord.Hooks.BetweenReads.Store(&between)
		list := ListKeys(t, n, replication.ListOptions{})
		n.Parts.Coord.Hooks.BetweenReads.Store(nil)
		if looks < others+3 {
			t.Errorf("only %d looks: the page was taken for one of one moment", looks)
			close(goOn)
		}
		if moved := fmt.Sprintf("b%d/f", others-1); !slices.Contains(list, moved) || slices.Contains(list, "a/f") {
			t.Errorf("%v after %d looks", list, looks)
		}
	})
}

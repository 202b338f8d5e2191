package mounts_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// logSettings prepare the bucket "box".
var logSettings = map[string]func(*testing.T, *Node){
	"plain":     func(*testing.T, *Node) {},
	"versioned": func(t *testing.T, n *Node) { Must(t, n.SetVersioning(t.Context(), "box", true)) },
	"suspended": func(t *testing.T, n *Node) {
		Must(t, errors.Join(n.SetVersioning(t.Context(), "box", true), n.SetVersioning(t.Context(), "box", false)))
	},
	"encrypted, with versions and a quota": func(t *testing.T, n *Node) {
		Must(t, errors.Join(n.SetEncryption(t.Context(), "box", true), n.SetVersioning(t.Context(), "box", true)))
		LimitBox(t, []*Node{n}, replication.Quota{Bytes: 1 << 30, Inodes: 1 << 20})
	},
	"webhook": func(t *testing.T, n *Node) { NewReceiver(t).Tell(t, n, "box", nil) },
	"mount retention": func(t *testing.T, n *Node) {
		ctx := t.Context()
		Must(t, errors.Join(n.SetVersioning(ctx, "box", true), n.SetLocks(ctx, "box", replication.Retention{Mode: object.Governance, Days: 1}),
			n.SetMountRetention(ctx, "box", true)))
	},
}

// twins queue random steps for one node, and make the same calls by their own requests at another.
type twins struct {
	t     *testing.T
	rand  *rand.Rand
	log   *Log
	plain *Holder
	ids   map[string]object.InodeID // at the plain node
	dirs  []string
	near  string // the directory of the last step
	steps []replication.QueuedStep
	left  *leftMarkers
}

// leftMarkers counts, in a node's log, the superseded delete markers that a crash has kept it from removing.
// That is a step of its own after the commit, and a marker that stays hides nothing.
type leftMarkers struct{ atomic.Int32 }

func (l *leftMarkers) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("removing a superseded version")) {
		l.Add(1)
	}
	return len(line), nil
}

// takeFrom removes as many of the markers that one description of a tree has beyond another.
func (l *leftMarkers) takeFrom(got, want []string) []string {
	for i, left := 0, l.Load(); i < len(got) && left > 0; {
		if key, _, _ := strings.Cut(got[i], " "); strings.HasSuffix(key, "!") && (i >= len(want) || got[i] != want[i]) {
			got, left = slices.Delete(got, i, i+1), left-1
		} else {
			i++
		}
	}
	return got
}

func newTwins(t *testing.T, seed uint64, prepare func(*testing.T, *Node)) *twins {
	left := new(leftMarkers)
	open := func() (*Node, map[string]object.InodeID) {
		n, _, _ := EncryptedNode(t, func(cfg *Config) {
			cfg.Logger = slog.New(slog.NewMultiHandler(cfg.Logger.Handler(), slog.NewTextHandler(left, nil)))
		})
		prepare(t, n)
		n.Parts.Coord.Hooks.Watch.Store(new(func([]byte) { time.Sleep(time.Millisecond) })) // birth times order the versions
		root := BoxRoot(t, n)
		ids := map[string]object.InodeID{"a": DirIn(t, n, root, "a", 1), "b": DirIn(t, n, root, "b", 2), "wide": DirIn(t, n, root, "wide", 1)}
		ids["a/far"] = DirIn(t, n, ids["a"], "far", 3)
		SplitApart(t, n, ids["wide"])
		return n, ids
	}
	w := &twins{t: t, rand: rand.New(rand.NewPCG(seed, 0)), dirs: []string{"a", "b", "wide", "a/far"}, near: "a", left: left}
	n, ids := open()
	w.log = NewLog(t, n, ids)
	w.log.Parts[ids["wide"]] = AttrOf(t, n, ids["wide"]).Split.Fragments[0]
	n, w.ids = open()
	w.plain = NewHolder(t, n)
	return w
}

// own returns the context of a request in the default mode, which has a session and no holder.
func (w *twins) own() context.Context {
	w.plain.Seq++
	return replication.WithToken(w.t.Context(), replication.Token{Session: w.plain.Session, Seq: w.plain.Seq})
}

func (w *twins) name() string {
	if w.rand.IntN(4) == 0 || !slices.Contains(w.dirs, w.near) {
		w.near = w.dirs[w.rand.IntN(len(w.dirs))]
	}
	return fmt.Sprintf("%s/f%d", w.near, w.rand.IntN(4))
}

func (w *twins) content() string {
	return strings.Repeat(string(rune('a'+w.rand.IntN(26))), []int{1, 3, 7, 20, 9000, 40_000}[w.rand.IntN(6)])
}

func (w *twins) add(s replication.QueuedStep, err error) {
	w.t.Helper()
	Must(w.t, err)
	w.steps = append(w.steps, s)
}

func second[T any](_ T, err error) error        { return err }
func third[T, U any](_ T, _ U, err error) error { return err }

func (w *twins) create(name string, node replication.NewNode, content string) {
	made, _, err := w.plain.Node.Create(w.own(), w.ids[path.Dir(name)], path.Base(name), node, true)
	if Must(w.t, err); content != "" {
		_, _, err = w.plain.Node.Write(w.own(), made.ID, 0, strings.NewReader(content), replication.WriteOptions{Size: int64(len(content))})
	}
	s := w.log.Create(name, node)
	s.Content, w.ids[name] = []byte(content), made.ID
	w.add(s, err)
}

func (w *twins) step() {
	n, l, name, other := w.plain.Node, w.log, w.name(), w.name()
	id, dir, base := w.ids[name], w.ids[path.Dir(name)], path.Base(name)
	switch choice := w.rand.IntN(12); {
	case choice == 0:
		w.changeDirectory(path.Dir(name))
	case id == 0:
		w.create(name, replication.NewNode{Type: object.TypeRegular, Mode: 0o644}, w.content())
	case choice <= 2 && w.ids[other] == 0:
		w.ids[other] = id
		w.add(l.Link(name, other), second(n.Link(w.own(), id, w.ids[path.Dir(other)], path.Base(other))))
	case choice <= 4 && w.ids[other] != id:
		w.add(l.Rename(name, other), n.Rename(w.own(), dir, base, w.ids[path.Dir(other)], path.Base(other), replication.RenameFlags{}))
		w.ids[other] = id
		delete(w.ids, name)
	case choice <= 6:
		w.add(l.Unlink(name), n.Unlink(w.own(), dir, base))
		delete(w.ids, name)
	case choice == 7:
		a, s := replication.SetAttr{Mode: new(uint32(w.rand.IntN(0o777)))}, l.Step(replication.QueuedSetXattr, name)
		s.Name, s.Value = "user.x", []byte(other)
		w.add(s, n.SetXattr(w.own(), id, s.Name, s.Value, false, false))
		w.add(l.SetAttr(name, a), second(n.SetAttr(w.own(), id, a)))
	default:
		w.add(l.Revise(name), n.Snap(w.t.Context(), id, dir, base))
		w.changeContent(name, other)
	}
}

func (w *twins) changeDirectory(dir string) {
	n, sub := w.plain.Node, dir+"/sub"
	switch {
	case strings.Count(dir, "/") == 0 && w.ids[sub] == 0:
		w.create(sub, replication.NewNode{Type: object.TypeDirectory, Mode: 0o755}, "")
		w.dirs, w.near = append(w.dirs, sub), sub
	case strings.Count(dir, "/") == 1:
		for _, name := range slices.Sorted(maps.Keys(w.ids)) {
			if path.Dir(name) == dir {
				w.add(w.log.Unlink(name), n.Unlink(w.own(), w.ids[dir], path.Base(name)))
				delete(w.ids, name)
			}
		}
		w.add(w.log.Rmdir(dir), n.Rmdir(w.own(), w.ids[path.Dir(dir)], path.Base(dir)))
		delete(w.ids, dir)
		w.dirs = slices.DeleteFunc(w.dirs, func(name string) bool { return name == dir })
	}
}

func (w *twins) changeContent(name, other string) {
	n, l, id, content := w.plain.Node, w.log, w.ids[name], w.content()
	switch choice := w.rand.IntN(7); {
	case choice == 0:
		a := replication.SetAttr{Size: new(int64(w.rand.IntN(30)))}
		w.add(l.SetAttr(name, a), second(n.SetAttr(w.own(), id, a)))
	case choice == 1:
		s := l.Write(name, 0, "XYZ")
		s.Ranges = []replication.Range{{Offset: 1, Length: 1}, {Offset: 5, Length: 2}}
		w.add(s, third(n.WriteRanges(w.own(), id, s.Ranges, bytes.NewReader(s.Content), s.Attr)))
	case choice == 2 && w.ids[other] != 0 && w.ids[other] != id && AttrOf(w.t, n, w.ids[other]).Size > 0:
		size := AttrOf(w.t, n, w.ids[other]).Size
		w.add(l.Copy(other, name, size), third(n.CopyRange(w.own(), w.ids[other], 0, id, 0, size)))
	default:
		s := l.Write(name, int64(w.rand.IntN(10)), content)
		s.Append, s.Truncate = choice <= 3, choice == 4
		o := replication.WriteOptions{Size: int64(len(content)), Append: s.Append, Truncate: s.Truncate}
		w.add(s, third(n.Write(w.own(), id, s.Ranges[0].Offset, strings.NewReader(content), o)))
	}
}

// describeTree returns the files and the versions of a node, with their contents as hashes.
func describeTree(t *testing.T, n *Node, ids map[string]object.InodeID) (lines []string) {
	for _, name := range slices.Sorted(maps.Keys(ids)) {
		if name != "." {
			i, err := n.Lookup(t.Context(), cmp.Or(ids[path.Dir(name)], BoxRoot(t, n)), path.Base(name))
			Must(t, err)
			lines = append(lines, fmt.Sprintf("%s: mode %o, %d names, %q", name, i.Mode, i.Names(), i.Xattrs))
		}
	}
	for _, version := range VersionsOf(t, n, 1000) {
		key, content, _ := strings.Cut(version, " ")
		lines = append(lines, fmt.Sprintf("%s %d %.12q %.6s", key, len(content), content, MD5Hex([]byte(content))))
	}
	return lines
}

func (w *twins) compare() {
	w.t.Helper()
	got, want := describeTree(w.t, w.log.Node, w.log.IDs), describeTree(w.t, w.plain.Node, w.ids)
	got = w.left.takeFrom(got, want)
	if !slices.Equal(got, want) {
		for _, s := range w.steps {
			w.t.Logf("op %d %s/%s inode %s to %s/%s over %s %v %d", s.Op, s.Dir, s.Name, s.Inode, s.NewDir, s.NewName, s.Over, s.Ranges, len(s.Content))
		}
		w.t.Fatalf("the log has left\n%s\nand single requests\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestLogLeavesWhatSingleRequestsWould(t *testing.T) {
	for i, name := range slices.Sorted(maps.Keys(logSettings)) {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				w := newTwins(t, uint64(i), logSettings[name])
				for range 6 {
					for w.steps = nil; len(w.steps) < 40; {
						w.step()
					}
					w.log.Send(w.steps...)
					w.compare()
				}
				WantSound(t, w.log.Node)
			})
		})
	}
}

// A recall would wait for the very request that has caused it.
func TestLogRecallsNothingFromItsHolder(t *testing.T) {
	for i, name := range slices.Sorted(maps.Keys(logSettings)) {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				w := newTwins(t, uint64(200+i), logSettings[name])
				for range 4 {
					for w.steps = nil; len(w.steps) < 30; {
						w.step()
					}
					before := w.log.Node.DelegationStats().Recalls
					if w.log.Send(w.steps...); w.log.Node.DelegationStats().Recalls != before {
						t.Fatal("the log has recalled a delegation")
					}
					for _, dir := range append(w.dirs, ".") {
						w.log.Seq++
						_, err := w.log.Node.Delegate(t.Context(),
							replication.DelegationRequest{Holder: w.log.ID, Seq: w.log.Seq, Dir: w.log.IDs[dir], Limit: 100, TakesParts: true, TakesLinks: true})
						Must(t, err)
					}
				}
				if w.log.Node.DelegationStats().Grants == 0 {
					t.Error("nothing was delegated")
				}
			})
		})
	}
}

// The node stops at a random entry. The mount then repeats the request with more or fewer steps, whether or not
// it has got a response.
func TestRepeatedLogAppliesEachStepOnce(t *testing.T) {
	for i, name := range []string{"plain", "versioned"} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				w := newTwins(t, uint64(100+i), logSettings[name])
				for range 6 {
					for w.steps = nil; len(w.steps) < 30; {
						w.step()
					}
					for rest, attempt := w.steps, 0; len(rest) > 0; attempt++ {
						var applied replication.QueuedApplied
						var err error
						crashed := CrashAfter(w.log.Node, 1+w.rand.IntN(16+2*attempt), func() { applied, err = w.log.Try(attempt > 0, rest[:1+w.rand.IntN(len(rest))]...) })
						if !crashed {
							Must(t, err)
						}
						if ResolveAll(t, w.log.Node); w.rand.IntN(2) == 0 {
							rest = rest[applied.Steps:]
						}
					}
					w.compare()
				}
				Eventually(t, "a check without findings", func() error {
					report, err := w.log.Node.Check(t.Context())
					for i := 0; err == nil && i < len(report.Problems); i++ {
						if p := report.Problems[i]; p.Kind.String() != "stray-data" { // a crash leaves those to the orphan audit
							err = errors.New(p.String())
						}
					}
					return err
				})
			})
		})
	}
}

// One entry may change a file several times, and must preserve only its first state.
func TestLogLeavesSnapshotsAsTheyWere(t *testing.T) {
	for i, setting := range []string{"plain", "versioned"} {
		t.Run(setting, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				w := newTwins(t, uint64(300+i), logSettings[setting])
				n, contents := w.log.Node, map[[2]string]string{}
				for round := range 4 {
					for w.steps = nil; len(w.steps) < 60; {
						w.step()
					}
					w.log.Send(w.steps...)
					snapshot := SnapshotBox(t, n, fmt.Sprint("s", round)).Name
					for key, id := range w.log.IDs {
						if !AttrOf(t, n, id).IsDir() {
							contents[[2]string{snapshot, key}] = FileContent(t, n, id)
						}
					}
				}
				CheckAtRest(t, n)
				for at, want := range contents {
					if got := ReadSnapshot(t, n, at[0], at[1]); string(got) != want {
						t.Errorf("%s has %.20q, want %.20q", at, got, want)
					}
				}
			})
		})
	}
}

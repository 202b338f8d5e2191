package nodetest

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Arrivals prepare the ways in which the free key h gets a file with the content "late".
var Arrivals = map[string]func(Arrangement) (arrive func()){
	"put": func(p Arrangement) func() {
		return func() { MustPut(p.T, p.Node, p.Prefix+"h", []byte("late")) }
	},
	"copy": func(p Arrangement) func() {
		MustPut(p.T, p.Node, "source", []byte("late"))
		return func() {
			_, err := p.Node.Copy(p.Context(), "box", "source", "box", p.Prefix+"h", replication.CopyOptions{})
			Must(p, err)
		}
	},
	"create": func(p Arrangement) func() {
		return func() { NewFile(p.T, p.Node, p.Dir, "h", "late") }
	},
	"rename": func(p Arrangement) func() {
		NewFile(p.T, p.Node, p.Dir, "temporary", "late")
		return func() { Must(p, p.Node.Rename(p.Context(), p.Dir, "temporary", p.Dir, "h", replication.RenameFlags{})) }
	},
	"rename from afar": func(p Arrangement) func() {
		from := p.elsewhere("from")
		NewFile(p.T, p.Node, from, "temporary", "late")
		return func() { Must(p, p.Node.Rename(p.Context(), from, "temporary", p.Dir, "h", replication.RenameFlags{})) }
	},
	"queued create": func(p Arrangement) func() {
		q := NewLogIn(p.T, p.Node, p.Dir)
		if AttrOf(p.T, p.Node, p.Dir).Split != nil {
			q.Parts[p.Dir] = p.Dir
		}
		return func() { q.Send(q.File("h", "late")) }
	},
}

// Departures are the ways in which h loses its file.
var Departures = map[string]func(Arrangement) error{
	"unlink": func(p Arrangement) error { return p.Node.Unlink(p.Context(), p.Dir, "h") },
	"rename": func(p Arrangement) error {
		return p.Node.Rename(p.Context(), p.Dir, "h", p.Dir, "away", replication.RenameFlags{})
	},
	"queued unlink": func(p Arrangement) error {
		file, err := p.Node.Lookup(p.Context(), p.Dir, "h")
		Must(p, err)
		return UnlinkQueued(p.Context(), p.Node, p.Dir, "h", file)
	},
	"rename afar": func(p Arrangement) error {
		return p.Node.Rename(p.Context(), p.Dir, "h", p.elsewhere("to"), "away", replication.RenameFlags{})
	},
}

// UsePurges deletes each kind of version in a bucket with a webhook.
func UsePurges(t *testing.T, n *Node) {
	ctx, r := t.Context(), NewReceiver(t)
	b, err := n.CreateBucket(ctx, "purged", "me")
	Must(t, errors.Join(err, n.SetVersioning(ctx, b.Name, true)))
	var ids []string
	for _, body := range []string{"1", "22", "333"} {
		o, err := n.Put(ctx, b.Name, "k", strings.NewReader(body), replication.PutOptions{Size: -1})
		Must(t, err)
		ids = append(ids, n.VersionOf(ctx, b.Name, o.Inode))
	}
	r.Tell(t, n, b.Name, func(*replication.Webhook) {})
	for _, key := range []string{"k", "k", "no/k"} {
		marker, err := n.DeleteMarked(ctx, b.Name, key, replication.Conditions{})
		Must(t, err)
		r.Wait(t, "ObjectRemoved:DeleteMarkerCreated "+key)
		ids = append(ids, marker)
	}
	purge := func(index int, restored ...string) {
		_, err := n.DeleteVersion(ctx, b.Name, "k", ids[index])
		Must(t, err)
		r.Wait(t, append([]string{"ObjectRemoved:Delete k"}, restored...)...)
	}
	purge(1)
	purge(3)
	purge(4, "ObjectCreated:Copy k 3")
	purge(2, "ObjectCreated:Copy k 1")
	purge(0)
}

// Overwrites are the ways to write x over f by its inode ID.
var Overwrites = map[string]func(context.Context, Arrangement) error{
	"write": func(ctx context.Context, p Arrangement) error { return p.Write(ctx, 0, "x") },
	"ranges": func(ctx context.Context, p Arrangement) error {
		_, _, err := p.Node.WriteRanges(ctx, p.F, []replication.Range{{Length: 1}}, strings.NewReader("x"), replication.SetAttr{})
		return err
	},
	"truncate": func(ctx context.Context, p Arrangement) error {
		_, err := p.Node.SetAttr(p.Context(), p.F, replication.SetAttr{Size: new(int64(0))})
		return cmp.Or(err, p.Write(ctx, 0, "x"))
	},
	"draft": func(ctx context.Context, p Arrangement) error {
		draft, err := p.Node.Draft(p.Context(), p.F)
		Must(p, err)
		WriteAt(p.T, p.Node, draft.ID, 0, []byte("x"))
		_, err = p.Node.Publish(ctx, p.F, draft.ID, 1, replication.SetAttr{})
		return err
	},
}

// Arrangement is a directory of the versioned bucket "box" with the files f and g, which each have an
// earlier version.
type Arrangement struct {
	*testing.T
	Node   *Node
	Prefix string
	Dir, F object.InodeID
}

// Arrangements says which of a name, its file and its versions are in different partitions.
var Arrangements = []string{"together", "versions apart", "file apart", "split"}

// Arrange creates a directory in one of the ways that Arrangements lists.
func Arrange(t *testing.T, n *Node, how, name string) Arrangement {
	ctx, root := t.Context(), BoxRoot(t, n)
	p := Arrangement{T: t, Node: n, Prefix: name + "/", Dir: DirIn(t, n, root, name, 1)}
	if how == "versions apart" {
		Must(t, n.Parts.Versions.MakeDirs(ctx, &paths.Location{Bucket: root, Key: p.Prefix + "f", Dir: object.NewInodeID(2, 1, 0)}, 0, false))
	}
	from := p.Dir
	if how == "file apart" {
		from = DirIn(t, n, p.Dir, "tmp", 2)
	}
	for _, file := range []string{"g", "f"} {
		NewFile(t, n, p.Dir, file, "0")
		p.F = NewFile(t, n, from, "new", file).ID
		Must(t, n.Rename(ctx, from, "new", p.Dir, file, replication.RenameFlags{}))
	}
	if how == "split" {
		Must(t, n.Parts.Splitter.Split(ctx, p.Dir, []object.PartitionID{1, 2}))
	}
	return p
}

// History lists the directory's versions in the notation of VersionsOf.
func (p Arrangement) History() string {
	return strings.ReplaceAll(strings.Join(versionsIn(p.T, p.Node, replication.VersionOptions{Prefix: p.Prefix}), ", "), p.Prefix, "")
}

// Want compares the directory's History.
func (p Arrangement) Want(history string) {
	p.Helper()
	if got := p.History(); got != history {
		p.Errorf("%s has %.200s\nwant %.200s", p.Prefix, got, history)
	}
}

// Arranged is the History of a new Arrangement.
const Arranged = "f f, f 0, g g, g 0"

// VersionedChanges are changes of an Arrangement, each with the History that it leaves.
var VersionedChanges = []struct {
	Name, After string
	Do          func(context.Context, Arrangement) error
}{
	{"put", "f new, " + Arranged, func(ctx context.Context, p Arrangement) error {
		_, err := p.Node.Put(ctx, "box", p.Prefix+"f", strings.NewReader("new"), replication.PutOptions{Size: 3})
		return err
	}},
	{"delete", "f!, " + Arranged, func(ctx context.Context, p Arrangement) error {
		_, err := p.Node.DeleteMarked(ctx, "box", p.Prefix+"f", replication.Conditions{})
		return err
	}},
	{"rename", "f!, f f, f 0, g f, g g, g 0", func(ctx context.Context, p Arrangement) error {
		return p.Node.Rename(ctx, p.Dir, "f", p.Dir, "g", replication.RenameFlags{})
	}},
	{"exchange", "f g, f f, f 0, g f, g g, g 0", func(ctx context.Context, p Arrangement) error {
		return p.Node.Rename(ctx, p.Dir, "f", p.Dir, "g", replication.RenameFlags{Exchange: true})
	}},
	{"patch", "f f+, " + Arranged, func(ctx context.Context, p Arrangement) error {
		_, _, err := p.Node.Write(replication.UnderKey(ctx, "box", p.Prefix+"f"), p.F, 1, strings.NewReader("+"), replication.WriteOptions{Size: 1})
		return err
	}},
}

// UseVersionEdits aborts and commits each change in each arrangement, and writes to a file that was removed.
func UseVersionEdits(t *testing.T, n *Node) {
	for _, how := range Arrangements[:3] {
		for _, c := range VersionedChanges[1:] {
			p := Arrange(t, n, how, how+c.Name)
			if err := error(nil); CrashAfter(n, 2, func() { err = c.Do(t.Context(), p) }) && err != nil {
				ResolveAll(t, n)
				Must(t, c.Do(t.Context(), p))
			}
			if c.Name == "delete" {
				WriteAt(t, n, p.F, 0, []byte("late"))
			}
			p.Want(c.After)
		}
	}
}

// elsewhere returns a new directory in a third partition.
func (p Arrangement) elsewhere(name string) object.InodeID {
	return DirIn(p.T, p.Node, BoxRoot(p.T, p.Node), name+" "+strings.TrimSuffix(p.Prefix, "/"), 3)
}

// overtake lets h have two objects and lose them, between the plan of an arrival and its first entry.
func (p Arrangement) overtake(arrive func(), depart func(Arrangement) error) {
	BeforeEntry(p.Node, ChangesName, func() {
		time.Sleep(time.Millisecond)
		MustPut(p.T, p.Node, p.Prefix+"h", []byte("1"))
		MustPut(p.T, p.Node, p.Prefix+"h", []byte("2"))
		Must(p, depart(p))
	})
	arrive()
	p.Node.Parts.Coord.Hooks.Propose.Store(nil)
}

// WantLatest lets other changes overtake an arrival, which must still follow them in the history.
func (p Arrangement) WantLatest(prepare func(Arrangement) func(), depart func(Arrangement) error) {
	p.overtake(prepare(p), depart)
	MustPut(p.T, p.Node, p.Prefix+"h", []byte("last"))
	p.Prefix += "h"
	p.Want(" last,  late, !,  2,  1")
}

// Mark gives f a delete marker.
func (p Arrangement) Mark() {
	_, err := p.Node.DeleteMarked(p.Context(), "box", p.Prefix+"f", replication.Conditions{})
	Must(p, err)
}

// VersionID returns the ID of a version of f, where 0 is the latest.
func (p Arrangement) VersionID(index int) string {
	page, err := p.Node.Versions(p.Context(), "box", replication.VersionOptions{Prefix: p.Prefix + "f"})
	Must(p, err)
	return page.Versions[index].ID
}

// Purge deletes a version of f, bypassing governance.
func (p Arrangement) Purge(ctx context.Context, id string) error {
	_, err := p.Node.DeleteVersion(replication.WithBypass(ctx), "box", p.Prefix+"f", id)
	return err
}

// Write writes to f by its inode ID.
func (p Arrangement) Write(ctx context.Context, offset int64, data string) error {
	_, _, err := p.Node.Write(ctx, p.F, offset, strings.NewReader(data), replication.WriteOptions{Size: int64(len(data))})
	return err
}

// BeforeDecision calls do once, when a transaction is prepared.
func (p Arrangement) BeforeDecision(do func()) {
	BeforeEntry(p.Node, func(c *namespace.Command) bool { return c.Decide != nil }, do)
}

// LinkAgain leaves a version of f under the free key h, so that another link there needs a new version ID.
func (p Arrangement) LinkAgain(before func()) error {
	_, err := p.Node.Link(p.Context(), p.F, p.Dir, "h")
	Must(p, errors.Join(err, p.Node.Unlink(p.Context(), p.Dir, "h")))
	before()
	_, err = p.Node.Link(p.Context(), p.F, p.Dir, "h")
	return err
}

package nodetest

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"path"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Log builds the steps of a holder's log by path, as a mount does. "." is the root of the bucket "box".
type Log struct {
	*Holder
	IDs map[string]object.InodeID
	// Parts has the part in which each split directory's files are created, unless that is the directory.
	Parts map[object.InodeID]object.InodeID
	seen  map[object.InodeID]uint64
	free  map[object.PartitionID][]object.InodeID
}

// NewLog returns the log of a new holder, which has seen the inodes at some paths as they are now.
func NewLog(t *testing.T, n *Node, ids map[string]object.InodeID) *Log {
	l := &Log{Holder: NewHolder(t, n), IDs: map[string]object.InodeID{".": BoxRoot(t, n)}, Parts: map[object.InodeID]object.InodeID{},
		seen: map[object.InodeID]uint64{}, free: map[object.PartitionID][]object.InodeID{}}
	maps.Copy(l.IDs, ids)
	for _, id := range l.IDs {
		l.seen[id] = AttrOf(t, n, id).Change
	}
	return l
}

// NewLogIn is NewLog with dir as ".", and some of its names. The holder has reserved inode IDs there, and
// has asked for the claim of the directory unless that is split.
func NewLogIn(t *testing.T, n *Node, dir object.InodeID, names ...string) *Log {
	ids := map[string]object.InodeID{".": dir}
	for _, name := range names {
		found, err := n.Lookup(t.Context(), dir, name)
		Must(t, err)
		ids[name] = found.ID
	}
	l := NewLog(t, n, ids)
	l.reserve(dir)
	_, err := n.Claim(replication.WithHolder(t.Context(), l.ID), []replication.WantedClaim{{Dir: dir}})
	Must(t, err)
	return l
}

// Step builds a step on a path.
func (l *Log) Step(op replication.QueuedOp, name string) replication.QueuedStep {
	l.Seq++
	id := l.IDs[name]
	return replication.QueuedStep{Op: op, Seq: l.Seq, At: l.Node.Parts.Cluster.Now().UnixNano(), Dir: l.IDs[path.Dir(name)],
		Name: path.Base(name), Inode: id, Seen: l.Seen(id)}
}

// Seen returns the state of an inode that the holder knows. It never learns of later ones.
func (l *Log) Seen(id object.InodeID) uint64 { return max(l.seen[id], id.Born()) }

// reserve returns the partition of a directory's new inodes. It reserves IDs there, if the holder has none.
func (l *Log) reserve(dir object.InodeID) object.PartitionID {
	in := cmp.Or(l.Parts[dir], dir).Partition()
	if len(l.free[in]) > 0 {
		return in
	}
	l.Seq++
	reserve := replication.QueuedStep{Op: replication.QueuedReserve, Seq: l.Seq, Dir: dir, Part: l.Parts[dir]}
	for id := range l.seen { // dir may be queued
		if _, exists := l.seen[dir]; !exists && id.Partition() == in && reserve.Part == 0 {
			reserve.Dir = id
		}
	}
	run := l.Send(reserve).Runs[0]
	for ordinal := range uint8(255) {
		l.free[in] = append(l.free[in], object.NewInodeID(in, run.Index, ordinal+1))
	}
	return in
}

// Create builds the step that creates an inode. It reserves inode IDs first, if it has none.
func (l *Log) Create(name string, node replication.NewNode) replication.QueuedStep {
	dir := l.IDs[path.Dir(name)]
	in := l.reserve(dir)
	l.IDs[name], l.free[in] = l.free[in][0], l.free[in][1:]
	s := l.Step(replication.QueuedCreate, name)
	s.Node, s.Part = node, l.Parts[dir]
	return s
}

// Mkdir builds the step that creates a directory.
func (l *Log) Mkdir(name string) replication.QueuedStep {
	return l.Create(name, replication.NewNode{Type: object.TypeDirectory, Mode: 0o755})
}

// File builds the step that creates a regular file.
func (l *Log) File(name, content string) replication.QueuedStep {
	s := l.Create(name, replication.NewNode{Type: object.TypeRegular, Mode: 0o644})
	s.Content = []byte(content)
	return s
}

// Write builds the step that writes one range.
func (l *Log) Write(name string, offset int64, content string) replication.QueuedStep {
	s := l.Step(replication.QueuedWrite, name)
	s.Ranges, s.Content = []replication.Range{{Offset: offset, Length: int64(len(content))}}, []byte(content)
	return s
}

// Append builds the step that appends to a file.
func (l *Log) Append(name, content string) replication.QueuedStep {
	s := l.Write(name, 0, content)
	s.Append = true
	return s
}

// Copy builds the step that copies the first bytes of a file to the start of another.
func (l *Log) Copy(from, to string, length int64) replication.QueuedStep {
	s := l.Step(replication.QueuedCopy, to)
	s.Source, s.SourceSeen, s.Ranges = l.IDs[from], l.Seen(l.IDs[from]), []replication.Range{{Length: length}}
	return s
}

// SetAttr builds the step that sets attributes.
func (l *Log) SetAttr(name string, a replication.SetAttr) replication.QueuedStep {
	s := l.Step(replication.QueuedSetAttr, name)
	s.Attr = a
	return s
}

// Revise builds the step that saves a version.
func (l *Log) Revise(name string) replication.QueuedStep {
	return l.Step(replication.QueuedRevise, name)
}

// Link builds the step that gives a file another name.
func (l *Log) Link(from, to string) replication.QueuedStep {
	l.IDs[to] = l.IDs[from]
	return l.Step(replication.QueuedLink, to)
}

// Rename builds the step that renames a file, which may replace another.
func (l *Log) Rename(from, to string) replication.QueuedStep {
	s := l.Step(replication.QueuedRename, from)
	s.NewDir, s.NewName, s.Over, s.OverSeen = l.IDs[path.Dir(to)], path.Base(to), l.IDs[to], l.Seen(l.IDs[to])
	l.IDs[to] = s.Inode
	delete(l.IDs, from)
	return s
}

// Unlink builds the step that removes a file's name.
func (l *Log) Unlink(name string) replication.QueuedStep {
	defer delete(l.IDs, name)
	return l.Step(replication.QueuedUnlink, name)
}

// Rmdir builds the step that removes a directory.
func (l *Log) Rmdir(name string) replication.QueuedStep {
	defer delete(l.IDs, name)
	return l.Step(replication.QueuedRmdir, name)
}

// Context returns that of a request that begins with a step.
func (l *Log) Context(first replication.QueuedStep, retry bool) context.Context {
	token := replication.Token{Session: l.Session, Seq: first.Seq, Retry: retry}
	return replication.WithToken(replication.WithHolder(l.t.Context(), l.ID), token)
}

// Try sends one request.
func (l *Log) Try(retry bool, steps ...replication.QueuedStep) (replication.QueuedApplied, error) {
	return l.Node.ApplyLog(l.Context(steps[0], retry), replication.QueuedLog{Steps: steps})
}

// Send sends one request, which must apply all steps.
func (l *Log) Send(steps ...replication.QueuedStep) replication.QueuedApplied {
	l.t.Helper()
	applied, err := l.Try(false, steps...)
	if Must(l.t, err); applied.Steps != len(steps) {
		_, err := l.Try(true, steps[applied.Steps:]...)
		steps[applied.Steps].Content = nil
		l.t.Fatalf("%d of %d steps were applied; %+v returns %v", applied.Steps, len(steps), steps[applied.Steps], err)
	}
	return applied
}

// WantRuns sends the steps, and checks the number of their runs.
func (l *Log) WantRuns(want int, steps ...replication.QueuedStep) {
	l.t.Helper()
	if runs := l.Send(steps...).Runs; len(runs) != want {
		l.t.Errorf("%d steps took the runs %+v, want %d", len(steps), runs, want)
	}
}

// WantEntries sends the steps, and checks the number of their log entries.
func (l *Log) WantEntries(want int, steps ...replication.QueuedStep) {
	l.t.Helper()
	if got := EntriesOf(l.Node, func() { l.Send(steps...) }); got != want {
		l.t.Errorf("%d steps took %d entries, want %d", len(steps), got, want)
	}
}

// UnlinkQueued sends the removal of a file's name as the first step of a new holder.
func UnlinkQueued(ctx context.Context, n *Node, dir object.InodeID, name string, file *object.Inode) error {
	token := NewToken()
	step := replication.QueuedStep{Op: replication.QueuedUnlink, Seq: token.Seq, At: n.Parts.Cluster.Now().UnixNano(),
		Dir: dir, Name: name, Inode: file.ID, Seen: file.Change}
	_, err := n.ApplyLog(replication.WithToken(replication.WithHolder(ctx, token.Session), token), replication.QueuedLog{Steps: []replication.QueuedStep{step}})
	return err
}

// UseVersionedLogs leaves versions in directories of each kind, in the versioned bucket "box".
func UseVersionedLogs(t *testing.T, n *Node) {
	root := BoxRoot(t, n)
	l := NewLogIn(t, n, root)
	l.WantEntries(1, l.Mkdir("a"), l.Mkdir("a/b"), l.File("a/b/.f", "1"), l.Rename("a/b/.f", "a/b/f"), l.File("a/g", "2"))
	l.WantEntries(1, l.Unlink("a/b/f"), l.Unlink("a/g"), l.File("a/g", "3"), l.Unlink("a/g"), l.File("a/g", "4"))

	// The versions of a directory in another partition take one transaction, and those below it none.
	first := DirApartFrom(t, n, "far", root)
	l = NewLogIn(t, n, first)
	l.WantEntries(1, l.Mkdir("sub"), l.File("sub/f", "5"), l.File("g", "6"))
	l.WantEntries(3, l.Unlink("sub/f"), l.Unlink("g"))
	Must(t, errors.Join(n.Rmdir(l.Own(), first, "sub"), n.Rmdir(l.Own(), root, "far")))

	// Its successor finds the versions elsewhere: one transaction links all files.
	l = NewLogIn(t, n, DirApartFrom(t, n, "far", first))
	l.WantEntries(1, l.Mkdir("sub"), l.File("sub/f", "7"), l.File("g", "8"))
	l.WantEntries(3, l.Unlink("sub/f"), l.Unlink("g"))
	l.WantEntries(4, l.File("g", "9"), l.Unlink("g"))
}

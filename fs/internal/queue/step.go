package queue

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/arena"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A step's JSON takes at most stepBytes, and escapedBytes more for each byte of a name or a value.
const stepBytes, escapedBytes, rangeBytes = 640, 6, 64

// Step is a change that has returned before its commit.
type Step struct {
	api.Step
	Holder string  // under whose claims it was queued
	User   op.User // whose call it is
	// Path is that of its inode, or of the name that it makes or removes, for the log.
	Path    string
	QuotaIn object.InodeID // its bucket, if that has a quota
	// Destroys says that it removes or overwrites data.
	Destroys bool
	// Version is the provisional version of the content that it leaves, or 0 if it changes none.
	Version uint64

	number    uint64
	cost      float64 // see rate
	queuedAt  time.Time
	record    journal.Record
	buffer    *arena.Buffer // has Content; nil if there is none
	inherited bool
	// displaces is the file that still has the name which it makes, because an earlier step is lost, or 0.
	displaces object.InodeID

	// Once it has a token it never changes. sentAt is by the wall clock, which counts suspension.
	token    *api.Kept
	tokenCtx context.Context
	sentAt   time.Time
}

// Number returns the step's place in the log, from 1.
func (s *Step) Number() uint64 { return s.number }

// IsInherited reports whether an earlier worker has queued the step.
func (s *Step) IsInherited() bool { return s.inherited }

// ChangesNames reports whether the step makes or removes Name in Dir.
func (s *Step) ChangesNames() bool {
	switch s.Op {
	case api.StepCreate, api.StepLink, api.StepRename, api.StepUnlink, api.StepRmdir:
		return true
	}
	return false
}

// spot returns the name that a step makes or removes. For any other it has only a directory.
func (s *Step) spot() object.Spot {
	switch {
	case s.Op == api.StepRename:
		return object.Spot{Dir: object.InodeID(s.NewDir), Name: string(s.NewName)}
	case s.ChangesNames():
		return object.Spot{Dir: object.InodeID(s.Dir), Name: string(s.Name)}
	}
	return object.Spot{Dir: object.InodeID(s.Dir)}
}

// Inodes returns those that the step changes or copies from. One may be listed twice.
func (s *Step) Inodes() []object.InodeID {
	ids := make([]object.InodeID, 0, 4)
	for _, id := range [...]api.ID{s.Inode, s.NewDir, s.Over, s.Source} {
		if id != 0 {
			ids = append(ids, object.InodeID(id))
		}
	}
	if s.ChangesNames() {
		ids = append(ids, object.InodeID(s.Dir))
	}
	return ids
}

// Growth returns how many bytes the step may add to its bucket.
func (s *Step) Growth() int64 {
	if s.Op == api.StepCopy {
		return s.Ranges[0].Length
	}
	return int64(len(s.Content))
}

// SetContent gives the step a use of a buffer, which may be nil. That ends with the step, once it is queued.
func (s *Step) SetContent(b *arena.Buffer) {
	if s.buffer = b; b != nil {
		s.Content, s.Size = b.Bytes(), len(b.Bytes())
	}
}

// AddContent appends the bytes of a later write to those of a create or an append, within Merge. It ends
// that write's use of its buffer.
func (q *Queue) AddContent(s, later *Step) {
	b := later.buffer
	if s.buffer != nil {
		if b = s.buffer; len(s.Content)+len(later.Content) > cap(s.Content) {
			b, q.unusedBuffers = b.Copy(len(s.Content)+len(later.Content)), append(q.unusedBuffers, b)
		}
		b.Append(later.Content)
		q.unusedBuffers = append(q.unusedBuffers, later.buffer)
	}
	s.SetContent(b)
	if s.Version = later.Version; s.Op == api.StepWrite {
		s.Ranges = []api.Range{{Offset: s.Ranges[0].Offset, Length: int64(s.Size)}}
	}
}

// bytes returns at least what the step takes of a request, and about what it takes of the memory.
func (s *Step) bytes() int {
	texts := len(s.Name) + len(s.NewName) + len(s.Value)
	if s.Node != nil {
		texts += len(s.Node.Target)
	}
	return stepBytes + escapedBytes*texts + rangeBytes*len(s.Ranges) + len(s.Content)
}

// partition returns where the step is decided, unless a directory is split.
func (s *Step) partition() object.PartitionID {
	switch {
	case s.Part != 0:
		return object.InodeID(s.Part).Partition()
	case s.NewDir != 0:
		return object.InodeID(s.NewDir).Partition()
	case s.ChangesNames() || s.Inode == 0:
		return object.InodeID(s.Dir).Partition()
	}
	return object.InodeID(s.Inode).Partition()
}

// Package cluster defines the cluster as the client's other packages see it: its calls, its names
// and its errors.
package cluster

import (
	"context"
	"io"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Backend is the cluster as a client uses it: the filesystem methods of api.Client, whose
// documentation applies here too. Each call is one linearizable step, and errors are *object.Error.
// Implementations are safe for concurrent use, retry where that is safe, and return when ctx ends.
type Backend interface {
	Lookup(ctx context.Context, dir object.InodeID, name string) (*object.Inode, error)
	GetAttr(ctx context.Context, ino object.InodeID) (*object.Inode, error)
	GetRoom(ctx context.Context, ino object.InodeID) (*object.Inode, error)
	// Open is GetAttr, plus the content of a small file whose version differs from known.
	Open(ctx context.Context, ino object.InodeID, most int, known uint64) (n *object.Inode, content []byte, err error)
	SetAttr(ctx context.Context, ino object.InodeID, a api.SetAttr) (*object.Inode, error)
	ReadDir(ctx context.Context, dir object.InodeID, cursor string, limit int, plus bool) ([]object.DirEntry, string, error)

	// Make is exclusive. Make and Remove return the parent after the change, or nil.
	Make(ctx context.Context, dir object.InodeID, name string, node api.NewNode) (n, parent *object.Inode, err error)
	// Tmpfile creates an unnamed regular file, referenced by this client's session. With
	// node.Exclusive it can never be linked.
	Tmpfile(ctx context.Context, dir object.InodeID, node api.NewNode) (*object.Inode, error)
	Link(ctx context.Context, ino, dir object.InodeID, name string) (*object.Inode, error)
	Remove(ctx context.Context, dir object.InodeID, name string) (parent *object.Inode, err error)
	Rmdir(ctx context.Context, dir object.InodeID, name string) error
	Rename(ctx context.Context, dir object.InodeID, name string, newDir object.InodeID, newName string, f api.RenameFlags) error

	// ReadRange fails with KindPrecondition if version is neither 0 nor the current version.
	ReadRange(ctx context.Context, ino object.InodeID, off int64, dst []byte, version uint64) (int, error)
	Write(ctx context.Context, ino object.InodeID, off int64, body io.Reader, o api.WriteOptions) (*object.Inode, int64, error)
	Punch(ctx context.Context, ino object.InodeID, off, length int64, grow bool) (*object.Inode, error)
	Seek(ctx context.Context, ino object.InodeID, off, block int64, hole bool) (int64, error)
	CopyRange(ctx context.Context, src object.InodeID, srcOff int64, dst object.InodeID, dstOff, length int64) (*object.Inode, int64, error)
	// Draft creates an unnamed file, whose content Publish overlays on ino.
	Draft(ctx context.Context, ino object.InodeID) (*object.Inode, error)
	Publish(ctx context.Context, ino object.InodeID, p api.Publish) (*object.Inode, error)

	SetXattr(ctx context.Context, ino object.InodeID, name string, value []byte, create, replace bool) error
	RemoveXattr(ctx context.Context, ino object.InodeID, name string) error

	// EarlierFiles, EarlierVersions and EarlierVersion read the noncurrent versions of a
	// directory's files.
	EarlierFiles(ctx context.Context, dir object.InodeID, cursor string, limit int) ([]object.DirEntry, string, error)
	EarlierVersions(ctx context.Context, dir object.InodeID, name, cursor string, limit int) ([]object.DirEntry, string, error)
	EarlierVersion(ctx context.Context, dir object.InodeID, name, id string) (*object.Inode, error)

	// Snap saves a file's content as a version, if its bucket is versioned.
	Snap(ctx context.Context, ino, dir object.InodeID, name string) error

	Hold(ctx context.Context, inos []object.InodeID) error
	Release(ctx context.Context, inos []object.InodeID) error
	Accessed(ctx context.Context, reads []api.Access) error
	// StatFS returns the capacity of the inode's bucket.
	StatFS(ctx context.Context, ino object.InodeID) (api.Usage, error)
	// Reserve sets how much space the directory's bucket reserves, for a limited time, for this
	// client's writes.
	Reserve(ctx context.Context, dir object.InodeID, least, most int64) (api.Reservation, error)
	// Endpoint names the node that currently receives calls. Open-file references live in that
	// node's memory, so they must be sent again when it changes.
	Endpoint() string

	// Keep returns a context for one mutation, and its idempotency token. The token stays valid
	// until Done, so that the outcome of a failed call can be resolved.
	Keep(ctx context.Context) (context.Context, Kept)

	Locker

	// Events opens a stream of all changes from now on.
	Events(ctx context.Context) (EventStream, error)
}

// Kept is the idempotency token of one mutation of a file's content. See api.Kept.
type Kept interface {
	// Settle resolves the mutation. If it happened, Settle returns its result; if not, it never
	// will.
	Settle(ctx context.Context, ino object.InodeID) (n *object.Inode, at int64, happened bool, err error)
	// Unheard reports whether the mutation may have happened although its call failed.
	Unheard() bool
	Done()
}

// SavedToken returns a token of the REST client as the journal has it, and otherwise none.
func SavedToken(k Kept, sentAt time.Time) (v journal.Token) {
	if rest, ok := k.(*api.Kept); ok {
		if v.Session, v.Seq = rest.Session(), rest.Seq(); !sentAt.IsZero() {
			v.SentAt = sentAt.UnixNano()
		}
	}
	return v
}

// ResumeFunc is the inverse of SavedToken. Its context is for a request that may precede the fence of a
// crashed worker.
type ResumeFunc func(journal.Token) (context.Context, *api.Kept)

// EventStream is an open stream of changes. Close may be called while Next blocks.
type EventStream interface {
	Next() (api.Event, error)
	Close() error
}

// Locking is a request for one lock. See api.Locking.
type Locking interface {
	Try(ctx context.Context) (granted bool, conflict *object.Lock, err error)
	Wait(ctx context.Context) (granted bool, err error)
	Unlock(ctx context.Context) error
	Cancel(ctx context.Context) (happened bool, err error)
	Done()
}

// Locker is the part of Backend that serves file locks. See api.Client. Locking and TestLock use
// the session that is current when they are called.
type Locker interface {
	Session() object.ClientID
	NewSession() error
	OpenLease(ctx context.Context) (time.Duration, error)
	RenewLease(ctx context.Context) (time.Duration, error)
	CloseLease(ctx context.Context) error
	Locking(ino object.InodeID, l object.Lock) Locking
	TestLock(ctx context.Context, ino object.InodeID, l object.Lock) (*object.Lock, error)
}

// RangeWriter is the optional part of a Backend that changes several ranges in one request.
type RangeWriter interface {
	WriteRanges(ctx context.Context, ino object.InodeID, ranges []api.Range, data []byte, a api.SetAttr) (*object.Inode, uint64, error)
	PunchRanges(ctx context.Context, ino object.InodeID, ranges []api.Range) (*object.Inode, uint64, error)
}

// NameFinder is the optional part of a Backend that remembers the names of files.
type NameFinder interface {
	LatestNames(ctx context.Context, ino object.InodeID) ([]object.Spot, error)
}

// Fingerprinter is the optional part of a Backend that tells which blocks of a file have changed.
type Fingerprinter interface {
	Fingerprints(ctx context.Context, ino object.InodeID, version uint64, off int64) ([]byte, error)
}

// LockSaver is the optional part of a Backend that leaves a file's object lock to a version with its content.
type LockSaver interface {
	SnapLocked(ctx context.Context, ino, dir object.InodeID, name string) error
}

// BucketStreamer is the optional part of a Backend that streams the changes of one bucket. whole says
// that the cluster sends all changes instead.
type BucketStreamer interface {
	BucketEvents(ctx context.Context, root object.InodeID) (_ EventStream, whole bool, err error)
}

// REST is the Backend over the REST API.
type REST struct{ *api.Client }

var (
	_ RangeWriter   = REST{}
	_ NameFinder    = REST{}
	_ Fingerprinter = REST{}
	_ LockSaver     = REST{}
)

func (c REST) Keep(ctx context.Context) (context.Context, Kept)  { return c.Client.Keep(ctx) }
func (c REST) Events(ctx context.Context) (EventStream, error)   { return c.Client.Events(ctx, nil) }
func (c REST) Locking(ino object.InodeID, l object.Lock) Locking { return c.Client.Locking(ino, l) }

func (c REST) BucketEvents(ctx context.Context, root object.InodeID) (_ EventStream, whole bool, err error) {
	s, err := c.Client.BucketEvents(ctx, root)
	return s, err == nil && s.IsWhole(), err
}

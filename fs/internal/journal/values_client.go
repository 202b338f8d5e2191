package journal

import (
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Session is the client's session. It has no lease if Period is 0.
type Session struct {
	ID, Previous      object.ClientID
	Period, RenewedAt time.Duration
	// Unfenced has the sessions in which a request of a crashed worker may still take effect.
	Unfenced []object.ClientID
	// Retired says that the worker has ended with no request in flight.
	Retired bool
}

func (*Session) kind() kind { return kindSession }
func (v *Session) fields(c *codec) {
	idFields(&v.ID, c)
	idFields(&v.Previous, c)
	number(c, &v.Period, &v.RenewedAt)
	list(c, &v.Unfenced, idFields)
	c.flags(&v.Retired)
}

func idFields(id *object.ClientID, c *codec) {
	for i := range id {
		number(c, &id[i])
	}
}

// Holder is what a node keeps of a holder of delegations.
type Holder struct {
	ID, Node string
	Epoch    uint64
	Near     object.InodeID // in a partition that the node has led
}

func (*Holder) kind() kind { return kindHolder }
func (v *Holder) fields(c *codec) {
	c.text(&v.ID, &v.Node)
	number(c, &v.Epoch, (*uint64)(&v.Near))
}

// Grant has the secret of the client's grants of quota.
type Grant struct{ Secret string }

func (*Grant) kind() kind        { return kindGrant }
func (v *Grant) fields(c *codec) { c.text(&v.Secret) }

// Cluster has the ID of the mount's cluster, and those that it had before the recoveries which the mount
// has followed.
type Cluster struct {
	ID     string
	Former []string
}

func (*Cluster) kind() kind { return kindCluster }
func (v *Cluster) fields(c *codec) {
	c.text(&v.ID)
	list(c, &v.Former, textFields)
}

// Inode has the names that the client tracks of an inode, and the attributes of a directory or FIFO.
type Inode struct {
	ID             object.InodeID
	Names          []object.Spot // the latest first
	Versioned      bool
	Displaced      bool            // another inode has taken the latest name
	Type           object.FileType // 0 if there are no attributes
	Mode, UID, GID uint32
}

func (*Inode) kind() kind { return kindInode }
func (v *Inode) fields(c *codec) {
	number(c, &v.ID)
	list(c, &v.Names, spotFields)
	c.flags(&v.Versioned, &v.Displaced)
	number(c, &v.Type)
	number(c, &v.Mode, &v.UID, &v.GID)
}

// File is an open file. Its attributes are the last known at the cluster.
type File struct {
	ID                               object.InodeID
	Size                             int64
	Mode, UID, GID                   uint32
	Version, Ticket                  uint64
	Mapped                           bool
	Losses, LossesAtOpen, LossesSeen uint64
	Reported                         uint8
	Lost                             Error

	LossesSynced                           uint64
	ReserveIn                              object.InodeID
	Granted, Uncovered, Overdue, Replacing bool

	// These describe its unsent changes. User is an op.User.
	Seen uint64
	User uint32
	Late bool
	// Tail and Moved are offsets of appends, which count down from object.MaxFileSize.
	Tail, Moved int64
}

func (*File) kind() kind { return kindFile }
func (v *File) fields(c *codec) {
	number(c, (*uint64)(&v.ID), &v.Version, &v.Ticket, &v.Losses, &v.LossesAtOpen, &v.LossesSeen)
	number(c, &v.Size)
	number(c, &v.Mode, &v.UID, &v.GID)
	var unused bool // its place is part of the encoding
	c.flags(&unused, &v.Mapped)
	number(c, &v.Reported)
	v.Lost.fields(c)
	number(c, &v.LossesSynced, (*uint64)(&v.ReserveIn))
	c.flags(&v.Granted, &v.Uncovered, &v.Overdue, &v.Replacing)
	number(c, &v.Seen)
	number(c, &v.User)
	c.flags(&v.Late)
	number(c, &v.Tail, &v.Moved)
}

// Reverted is a file whose accepted changes the mount has dropped.
type Reverted struct{ File object.InodeID }

func (*Reverted) kind() kind        { return kindReverted }
func (v *Reverted) fields(c *codec) { number(c, &v.File) }

// CrashLoss is an accepted change that was lost after a crash. No worker serves a mount that has one.
type CrashLoss struct{ Cause, Path string }

func (*CrashLoss) kind() kind        { return kindCrashLoss }
func (v *CrashLoss) fields(c *codec) { c.text(&v.Cause, &v.Path) }

// Publication is the publication of a draft that is in flight, which a failed mount completes.
type Publication struct {
	File    object.InodeID
	Session object.ClientID
	Request string // an api.Publish, as JSON
	// ChosenMtime says that a program has set the request's mtime.
	ChosenMtime bool
}

func (*Publication) kind() kind { return kindPublication }
func (v *Publication) fields(c *codec) {
	number(c, &v.File)
	idFields(&v.Session, c)
	c.text(&v.Request)
	c.flags(&v.ChosenMtime)
}

// Handle is one open of a File.
type Handle struct {
	ID                                 uint64
	File                               object.InodeID
	Writable, Unclosed, Lost, LostData bool
	LossesSeen, CallsSeen              uint64
	User                               uint32 // an op.User
}

func (*Handle) kind() kind { return kindHandle }
func (v *Handle) fields(c *codec) {
	number(c, &v.ID, (*uint64)(&v.File), &v.LossesSeen, &v.CallsSeen)
	c.flags(&v.Writable, &v.Unclosed, &v.Lost, &v.LostData)
	number(c, &v.User)
}

// Listing has the positions at which an open directory can be expected to continue.
type Listing struct {
	ID, CallsSeen uint64
	From          Place   // where it entered its page
	Places        []Place // those of that page
	// Omits says that its Omitted values count.
	Omits bool
}

// Place says where a listing continues after a position.
type Place struct {
	Pos    uint64
	Cursor string
	Exact  bool // otherwise Cursor lies somewhere before the position
}

func (*Listing) kind() kind { return kindListing }
func (v *Listing) fields(c *codec) {
	number(c, &v.ID, &v.CallsSeen)
	v.From.fields(c)
	list(c, &v.Places, (*Place).fields)
	c.flags(&v.Omits)
}

func (v *Place) fields(c *codec) {
	number(c, &v.Pos)
	c.text(&v.Cursor)
	c.flags(&v.Exact)
}

// Omitted has the hashes of some names that a Listing omits.
type Omitted struct {
	Listing uint64
	Hashes  []uint64
}

func (*Omitted) kind() kind { return kindOmitted }
func (v *Omitted) fields(c *codec) {
	number(c, &v.Listing)
	list(c, &v.Hashes, func(hash *uint64, c *codec) { number(c, hash) })
}

// Locks has the locks of a file, without their session.
type Locks struct {
	File object.InodeID
	Held []object.Lock
	// Doubts has a lock of each owner and class for which the cluster may have more than Held.
	Doubts []object.Lock
	// Abandoned has the requests whose programs have got an error, and that may still be granted.
	Abandoned []object.Lock
	Owners    []LockOwner
	// Releasing has what has left Held, and may guard unsent changes. Its owners are among those of Doubts.
	Releasing []object.Lock
	// Database has the database and its log, if File is their shared memory and the cluster may have its database
	// locks. HoldsDatabase says that those were granted.
	Database      []object.InodeID
	HoldsDatabase bool
}

// LockOwner says that an owner has taken locks through a Handle.
type LockOwner struct{ Handle, Owner uint64 }

func (*Locks) kind() kind { return kindLocks }
func (v *Locks) fields(c *codec) {
	lock := func(l *object.Lock, c *codec) {
		number(c, &l.Class)
		number(c, &l.Owner)
		number(c, &l.First, &l.Last)
		number(c, &l.PID)
		c.flags(&l.Exclusive)
	}
	number(c, &v.File)
	list(c, &v.Held, lock)
	list(c, &v.Doubts, lock)
	list(c, &v.Abandoned, lock)
	list(c, &v.Owners, func(o *LockOwner, c *codec) { number(c, &o.Handle, &o.Owner) })
	list(c, &v.Releasing, lock)
	list(c, &v.Database, func(ino *object.InodeID, c *codec) { number(c, ino) })
	c.flags(&v.HoldsDatabase)
}

// LostCall is a queued call that has failed.
type LostCall struct {
	Inode object.InodeID
	At    object.Spot // the name that it made or removed; only Dir for a directory's attributes
	Made  bool        // it was to create Inode
	Cause bool        // it has lost content, or was refused for a reason of its own

	Number            uint64
	Time              int64 // when it failed
	FileSeen, DirSeen bool  // an fsync of its file, and of its directory, has reported it
	Reported          bool  // some fsync has

	User     uint32 // the op.User whose call it was
	Content  bool   // it was to create Inode, or to change its content
	Withheld bool   // it was undone because of an earlier loss
	Dropped  bool   // it is no queued call, but the unflushed changes of Inode
}

func (*LostCall) kind() kind { return kindLostCall }
func (v *LostCall) fields(c *codec) {
	number(c, (*uint64)(&v.Inode), &v.Number)
	spotFields(&v.At, c)
	number(c, &v.Time)
	c.flags(&v.Made, &v.Cause, &v.FileSeen, &v.DirSeen, &v.Reported) // release 0.4.0 uses the next flag
	number(c, &v.User)
	c.flags(&v.Content, &v.Withheld, &v.Dropped)
}

// Losses says whether an unreported LostCall was forgotten.
type Losses struct{ Overflow bool }

func (*Losses) kind() kind        { return kindLosses }
func (v *Losses) fields(c *codec) { c.flags(&v.Overflow) }

// Dropped counts the closed files that have lost changes: those that no call has reported, those whose
// close has, and those that only a sync of the mount has.
type Dropped [3]struct {
	Count int
	Cause Error
}

func (*Dropped) kind() kind { return kindDropped }
func (v *Dropped) fields(c *codec) {
	for i := range v {
		number(c, &v[i].Count)
		v[i].Cause.fields(c)
	}
}

// LastKnown is what df, and stat of the mount point, return while the cluster does not respond.
type LastKnown struct {
	Root                                           object.Inode
	TotalBytes, FreeBytes, TotalInodes, FreeInodes uint64
}

func (*LastKnown) kind() kind { return kindLastKnown }
func (v *LastKnown) fields(c *codec) {
	inodeFields(&v.Root, c)
	number(c, &v.TotalBytes, &v.FreeBytes, &v.TotalInodes, &v.FreeInodes)
}

// Error is an error, or zero for nil.
type Error struct {
	Kind object.Kind
	Text string
}

// ErrorOf converts an error, which may be nil.
func ErrorOf(err error) Error {
	if err == nil {
		return Error{}
	}
	return Error{object.KindOf(err), err.Error()}
}

// Err is the inverse of ErrorOf.
func (v Error) Err() error {
	if v == (Error{}) {
		return nil
	}
	return object.Errorf(v.Kind, "%s", v.Text)
}

func (v *Error) fields(c *codec) {
	number(c, &v.Kind)
	c.text(&v.Text)
}

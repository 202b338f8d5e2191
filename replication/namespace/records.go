package namespace

import "github.com/skshohagmiah/bucketdb/storage/object"

// TxID names a two-partition operation: the partition that keeps its record
// and a sequence there (Raft index of the entry that began it << 8 | ordinal).
type TxID struct {
	First object.PartitionID `cbor:"1,keyasint"`
	Seq   uint64             `cbor:"2,keyasint"`
}

// TxRef is what a mark names: the operation, and the partition whose entry
// decides it.
type TxRef struct {
	ID      TxID               `cbor:"1,keyasint"`
	Decider object.PartitionID `cbor:"2,keyasint"`
}

type dentryRec struct {
	Inode object.InodeID  `cbor:"1,keyasint"`
	Type  object.FileType `cbor:"2,keyasint"`
	Tx    *TxRef          `cbor:"3,keyasint,omitempty"` // being moved away by it
	// Marked means that the holder of a claim on the directory, if there is one, may have queued
	// its removal.
	Marked bool `cbor:"4,keyasint,omitempty"`
	// Since is the entry that created it, if a cut was preserving the directory.
	Since uint64 `cbor:"5,keyasint,omitempty"`
	// Renamed and In are as in Entry.
	Renamed uint64         `cbor:"6,keyasint,omitempty"`
	In      object.InodeID `cbor:"120,keyasint,omitempty"`
	// Copied is the Split.Ways of the first inode from which a split has copied this entry, or 0. Since
	// formats.SplitDelegations.
	Copied uint64 `cbor:"7,keyasint,omitempty"`
}

type inodeRec struct {
	I object.Inode `cbor:"1,keyasint"`
	// Dead: an empty directory that Tx is removing; it takes no entries.
	Dead *TxRef `cbor:"2,keyasint,omitempty"`
	// Hold: a conditional write of Tx has judged this version.
	Hold *TxRef `cbor:"3,keyasint,omitempty"`
	// Still, with Hold: mode and owner stay as they are, too; a successor inherits them.
	Still bool `cbor:"4,keyasint,omitempty"`
	// Kept is the index of the last Keep; Gone the highest index at which content
	// was retired that is reclaimed by now: pins below it are worth nothing.
	Kept uint64 `cbor:"5,keyasint,omitempty"`
	Gone uint64 `cbor:"6,keyasint,omitempty"`
	// Linkable: it was made without a name and may get one.
	Linkable bool `cbor:"7,keyasint,omitempty"`
	// Counted: it is in its bucket's usage, for was as this entry found it.
	Counted bool `cbor:"8,keyasint,omitempty"`
	was     charges
	// Published: of a draft whose Publish takes several entries.
	Published *published `cbor:"9,keyasint,omitempty"`
	// Next is the later version that is charged for all its bytes except Unshared, or 0.
	Next     object.InodeID `cbor:"10,keyasint,omitempty"`
	Unshared unshared       `cbor:"11,keyasint,omitzero"`
	// Claim, of a directory: a mount may have queued calls in it.
	Claim Claim `cbor:"12,keyasint,omitzero"`
	// Since and InlineSince are the first changes of the record and of the inline content after a cut.
	Since       uint64 `cbor:"13,keyasint,omitempty"`
	InlineSince uint64 `cbor:"14,keyasint,omitempty"`
	// Also lists the buckets besides its own whose cuts preserve it. home is its own as it was loaded,
	// and others are its further labels then.
	Also   []object.InodeID `cbor:"15,keyasint,omitempty"`
	home   object.InodeID
	others []object.InodeID
	// MarkedIn, of a file, is the directory in which its name was last marked. Since formats.QueuedConditions.
	MarkedIn object.InodeID `cbor:"16,keyasint,omitempty"`
	// Hints are its latest names. Since formats.Mirrors.
	Hints hints `cbor:"17,keyasint,omitempty"`
	// Trail has its latest changes. Since formats.QueuedLog.
	Trail trail `cbor:"18,keyasint,omitempty"`
	// PermissionTrail has those that set a regular file's mode or owner. Since formats.Rules25.
	PermissionTrail trail `cbor:"60,keyasint,omitempty"`
	// unrecorded is the bytes that the entry has changed, until the trail has them.
	unrecorded Piece
	// Unlinked means that it has no name for good, and is charged for its blocks beyond Uncharged.
	// Since formats.Tenants.
	Unlinked  bool  `cbor:"130,keyasint,omitempty"`
	Uncharged int64 `cbor:"131,keyasint,omitempty"`
	// Reparenting is moving the directory to another parent. Since formats.Splits, as is what follows.
	Reparenting *TxRef `cbor:"150,keyasint,omitempty"`
	// MtimeSet is the entry that last set the mtime of a split directory; its fragments have a copy.
	// SharedAt, of a fragment, is the last ShareAttrs.Index. shared is what its own fragments are to have.
	MtimeSet uint64 `cbor:"151,keyasint,omitempty"`
	SharedAt uint64 `cbor:"152,keyasint,omitempty"`
	shared   ShareAttrs
	// LastCopy is the highest reserved ID that a copy of it has taken. Since formats.VersionEdits, as is
	// what follows.
	LastCopy object.InodeID `cbor:"210,keyasint,omitempty"`
	// Saving has a SaveFile of it. SavedAs is the noncurrent version that is a link of it, and must not change.
	Saving  *TxRef `cbor:"211,keyasint,omitempty"`
	SavedAs hints  `cbor:"212,keyasint,omitempty"`
	// LockCopied means that a version is a copy of it with its object lock.
	LockCopied bool `cbor:"213,keyasint,omitempty"`
	// Encrypted means that an Encrypt has changed it, or its file if it is a draft.
	Encrypted bool `cbor:"214,keyasint,omitempty"`
	// Writer is the Command.Writer of the last change of its content, content type or metadata.
	Writer object.ClientID `cbor:"215,keyasint,omitzero"`
	// AwaitsChange lasts from a SetAttr.AwaitChange to the next such change.
	AwaitsChange bool `cbor:"216,keyasint,omitempty"`
	// MayBeOpen means that it counts as a nameless file of Uncharged bytes, and CountsInAll that it counts
	// in every bucket of its label. Since formats.UnfinishedUsage.
	MayBeOpen   bool `cbor:"217,keyasint,omitempty"`
	CountsInAll bool `cbor:"218,keyasint,omitempty"`
	// ByMount means that a mount has created the file. It never changes. Since formats.Rules25.
	ByMount bool `cbor:"253,keyasint,omitempty"`
}

// chunkRec is what the owner knows of a chunk: repair, and the comparison with
// what the holders have, learn it here.
type chunkRec struct {
	Refs   uint32 `cbor:"1,keyasint"`
	Length int64  `cbor:"2,keyasint"`
	// SHA256 is empty in a record of before it was kept; the next reference brings it.
	SHA256 []byte        `cbor:"3,keyasint,omitempty"`
	Scheme object.Scheme `cbor:"4,keyasint,omitempty"`
}

// releaseRec is a chunk whose holders are to drop it; of a chunk of the default
// scheme it is stored as nothing at all, as before there were schemes.
type releaseRec struct {
	Scheme object.Scheme `cbor:"1,keyasint"`
}

// foreignRec counts the extents here that name a chunk of another owner, and
// the references that the owner keeps for them.
type foreignRec struct {
	Refs uint32 `cbor:"1,keyasint"`
	Held uint32 `cbor:"2,keyasint"`
}

// garbageRec is something no name leads to any more. It is reclaimed when no
// lease on Inode is older than the index it was retired at.
type garbageRec struct {
	Inode   object.InodeID   `cbor:"1,keyasint,omitempty"`
	Content object.ContentID `cbor:"2,keyasint"`
	// What goes: the inode itself with its content, a whole content, or the
	// extents of a content that were retired at the record's own index.
	What  garbageKind `cbor:"3,keyasint"`
	Draft bool        `cbor:"4,keyasint,omitempty"` // the inode is one
	// Buckets are those whose cuts may have its extents. Until, if later than the record's index, is
	// when the inode last changed.
	Buckets []object.InodeID `cbor:"5,keyasint,omitempty"`
	Until   uint64           `cbor:"6,keyasint,omitempty"`
}

type garbageKind uint8

const (
	garbageInode garbageKind = iota + 1
	garbageContent
	garbageSplice
)

// stagedRec is a content that is being put together and belongs to no inode yet.
type stagedRec struct {
	// Owner is the coordinator's incarnation: a staged content whose owner has
	// ended is garbage.
	Owner object.IncarnationID `cbor:"1,keyasint"`
	Size  int64                `cbor:"2,keyasint"`
}

// txRec is one participant's record of a transaction. The first participant's
// is written first and dropped last.
type txRec struct {
	Ref TxRef `cbor:"1,keyasint"`
	// Halves are what this participant did and how it is finished or undone.
	Halves []Half `cbor:"2,keyasint"`
	// Others are the participants besides the first and the decider; only in
	// the first's record.
	Others []object.PartitionID `cbor:"3,keyasint,omitempty"`
	// Debt: the first half cannot be undone; whoever settles drives Owed forward.
	Debt bool    `cbor:"4,keyasint,omitempty"`
	Owed *Decide `cbor:"5,keyasint,omitempty"`
	// Began is the proposer's clock, for people who look at it.
	Began int64 `cbor:"6,keyasint"`
	// Holder has queued the batch that decides it. Since formats.SplitDelegations.
	Holder HolderID `cbor:"7,keyasint,omitzero"`
	// Author is the holder of the Prepare, to which a trail ascribes the Finish. Since formats.QueuedLog.
	Author HolderID `cbor:"220,keyasint,omitzero"`
	// Mount is the Command.Mount of the Prepare, for the same purpose. Since formats.Rules25.
	Mount uint64 `cbor:"260,keyasint,omitempty"`
}

// Half is one thing that a participant prepares. Exactly one field is set.
type Half struct {
	Birth  *Birth  `cbor:"1,keyasint,omitempty"`
	Dead   *Dead   `cbor:"2,keyasint,omitempty"`
	Raise  *Raise  `cbor:"3,keyasint,omitempty"`
	Moving *Moving `cbor:"4,keyasint,omitempty"`
	Hold   *Hold   `cbor:"5,keyasint,omitempty"`
	Refs   *Refs   `cbor:"6,keyasint,omitempty"`
	Swap   *Swap   `cbor:"7,keyasint,omitempty"`
	Stay   *Named  `cbor:"8,keyasint,omitempty"` // the name stays as it is until the end, however it ends

	Recount *Recount `cbor:"9,keyasint,omitempty"`
	// Since formats.Splits:
	Reparent *Reparent `cbor:"10,keyasint,omitempty"`
	Naming   *Naming   `cbor:"11,keyasint,omitempty"`
	// Since formats.SplitDelegations. Step is no operation: it is the step of the deciding batch, from 1, with
	// which the operation is committed.
	Queued *QueuedName `cbor:"12,keyasint,omitempty"`
	Step   int         `cbor:"13,keyasint,omitempty"`
	// Since formats.VersionEdits:
	SaveFile    *SaveFile    `cbor:"210,keyasint,omitempty"`
	NameVersion *NameVersion `cbor:"211,keyasint,omitempty"`
	// Since formats.QueuedLog. Call is no operation: it is the queued step of which the operation is part.
	Call    *Call    `cbor:"220,keyasint,omitempty"`
	Renamed *Renamed `cbor:"221,keyasint,omitempty"`
}

// Birth makes an inode without a name. Undone: the inode goes.
type Birth struct {
	Node object.Inode `cbor:"1,keyasint"` // ID, Version and Change are filled in when applied
	// Body and Origin make it a copy of a file, as the version before that. Since version 8 of the protocol.
	Body   *Body   `cbor:"2,keyasint,omitempty"`
	Origin *Origin `cbor:"3,keyasint,omitempty"`
	// ClaimFor claims a new directory for a holder. Since formats.Delegations.
	ClaimFor HolderID `cbor:"4,keyasint,omitzero"`
	// Hint is the name that it is to get. Since formats.Mirrors.
	Hint *object.Spot `cbor:"180,keyasint,omitempty"`
	// ForRemoval marks a version directory that a removal or a rename needs. A full disk refuses neither of
	// those, and so not this. Since formats.VersionEdits.
	ForRemoval bool `cbor:"210,keyasint,omitempty"`
}

// Dead marks an empty directory so that it takes no entry. Committed: it goes.
type Dead struct {
	Dir object.InodeID `cbor:"1,keyasint"`
	// Implicit: only if the directory is one.
	Implicit bool `cbor:"2,keyasint,omitempty"`
	// Whole says that the transaction also marks its fragments. Since formats.Splits.
	Whole bool `cbor:"3,keyasint,omitempty"`
}

// Raise adds a link. Undone: it is taken off again.
type Raise struct {
	Inode   object.InodeID `cbor:"1,keyasint"`
	Version bool           `cbor:"2,keyasint,omitempty"` // as in LinkHere
	// Quiet leaves the file's ctime and Change. Since formats.Tenants.
	Quiet  bool           `cbor:"140,keyasint,omitempty"`
	Bucket object.InodeID `cbor:"3,keyasint,omitempty"`   // in which it counts; 0: the inode's own
	Hint   *object.Spot   `cbor:"180,keyasint,omitempty"` // as in Birth
	Named  bool           `cbor:"210,keyasint,omitempty"` // as in LinkHere
}

// Moving marks a dentry that is being moved away. Committed: it goes.
type Moving struct {
	Dir      object.InodeID  `cbor:"1,keyasint"`
	Name     string          `cbor:"2,keyasint"`
	Type     object.FileType `cbor:"3,keyasint"` // only tells directory from file
	Inode    object.InodeID  `cbor:"4,keyasint"` // what it must name
	Cascade  *Cascade        `cbor:"5,keyasint,omitempty"`
	Explicit bool            `cbor:"6,keyasint,omitempty"` // the directory stays when it becomes empty
	Back     bool            `cbor:"7,keyasint,omitempty"` // as in Move
	In       *object.InodeID `cbor:"8,keyasint,omitempty"` // if set, the Entry.In that it must have
	// Whiteout, if set, has the attributes of a new inode that takes the name. Since formats.Whiteouts.
	Whiteout *object.Inode `cbor:"9,keyasint,omitempty"`
	// Removal is posted when the name goes, in order with the other notices of its key. Since formats.Splits.
	Removal *Notice      `cbor:"165,keyasint,omitempty"`
	Hint    *object.Spot `cbor:"180,keyasint,omitempty"` // as in Birth
	// Nearby says that the new name is in this partition. Since formats.VersionEdits.
	Nearby bool `cbor:"210,keyasint,omitempty"`
}

// Swap marks a name that is to lead elsewhere, one side of an exchange. Where a
// directory's name becomes a file's, or the other way round, both kinds of entry stand
// under the mark, so that nobody takes the one that is to come. Committed: it leads there.
type Swap struct {
	Dir      object.InodeID  `cbor:"1,keyasint"`
	Name     string          `cbor:"2,keyasint"`
	Inode    object.InodeID  `cbor:"3,keyasint"` // what it must name
	Type     object.FileType `cbor:"4,keyasint"`
	To       object.InodeID  `cbor:"5,keyasint"` // what it will name
	ToType   object.FileType `cbor:"6,keyasint"`
	Explicit bool            `cbor:"7,keyasint,omitempty"` // as in Moving
	In       *object.InodeID `cbor:"8,keyasint,omitempty"` // likewise
	// Counted is the bucket in which the link of To counts, if that is a file.
	Counted object.InodeID `cbor:"9,keyasint,omitempty"`
	// Renamed is as in PutDentry.
	Renamed bool `cbor:"10,keyasint,omitempty"`
	// Notices are posted with the change, in order with the other notices of its key. Since formats.SplitDelegations.
	Notices *[]Notice `cbor:"11,keyasint,omitempty"` // a pointer, so that Swap stays comparable
}

// Hold judges conditions on an inode and freezes its version. Committed: it
// loses a link (its name was given to another inode).
type Hold struct {
	Inode object.InodeID `cbor:"1,keyasint"`
	Cond  Cond           `cbor:"2,keyasint"`
	// Still freezes mode and owner as well.
	Still bool `cbor:"3,keyasint,omitempty"`
	// Final: the version is deleted for good, unless a lock holds it; Bypass as in SetAttr.
	Final  bool `cbor:"4,keyasint,omitempty"`
	Bypass bool `cbor:"5,keyasint,omitempty"`
	// Version means that the link to remove is a noncurrent version. Since formats.QueuedConditions.
	Version bool `cbor:"6,keyasint,omitempty"`
	// In is the Entry.In of that link.
	In object.InodeID `cbor:"7,keyasint,omitempty"`
	// Seen is the condition of a queued unlink. Since formats.SplitDelegations.
	Seen *Seen `cbor:"8,keyasint,omitempty"`
}

// Refs takes one reference on each chunk. Undone: they are dropped.
type Refs struct {
	Chunks []ChunkRef `cbor:"1,keyasint"`
	// New: the chunks may be unknown yet (a fresh upload).
	New bool `cbor:"2,keyasint,omitempty"`
}

// ChunkRef is a chunk as its owner knows it. Where SHA256 is empty it is not known.
type ChunkRef struct {
	ID     object.ChunkID `cbor:"1,keyasint"`
	Length int64          `cbor:"2,keyasint"` // logical
	SHA256 []byte         `cbor:"3,keyasint,omitempty"`
	Scheme object.Scheme  `cbor:"4,keyasint,omitempty"`
}

// RefOf is the chunk that an extent names.
func RefOf(e *object.Extent) ChunkRef {
	c := ChunkRef{ID: e.Chunk, Length: e.ChunkLength, Scheme: e.Scheme}
	if e.SHA256 != ([32]byte{}) {
		c.SHA256 = e.SHA256[:]
	}
	return c
}

// Cascade says where an implicit directory hangs, so that it can vanish with
// its last entry: the parent, the directory's name in it, and the same for the parent.
type Cascade struct {
	Parent object.InodeID `cbor:"1,keyasint"`
	Name   string         `cbor:"2,keyasint"`
	Up     *Cascade       `cbor:"3,keyasint,omitempty"`
}

type outcomeRec struct {
	Committed bool  `cbor:"1,keyasint"`
	Steps     int64 `cbor:"2,keyasint,omitempty"` // as in Finish
}

type sessionRec struct {
	Ack  uint64 `cbor:"1,keyasint"`
	Seen int64  `cbor:"2,keyasint"` // proposer's clock, ns
	// Ended: the session lost its locks, and no entry of it does anything any more.
	Ended bool `cbor:"3,keyasint,omitempty"`
	// Reserved has the next unused inode ID of each range that was reserved for a holder.
	Reserved []object.InodeID `cbor:"4,keyasint,omitempty"`
	// Bound is the ID for which this holder reserves once it is bound to its user. Since
	// formats.BoundHolders.
	Bound HolderID `cbor:"5,keyasint,omitzero"`
	// Claimed is the holder's first TakeClaims. Since formats.QueuedLog.
	Claimed uint64 `cbor:"230,keyasint,omitempty"`
}

// UploadRec is a multipart upload under way.
type UploadRec struct {
	Bucket  object.InodeID `cbor:"1,keyasint"` // the bucket's root directory
	Key     string         `cbor:"2,keyasint"`
	Started int64          `cbor:"3,keyasint"`
	Node    object.Inode   `cbor:"4,keyasint"`           // attributes of the object to be
	Name    string         `cbor:"5,keyasint"`           // the bucket's name
	Inherit bool           `cbor:"6,keyasint,omitempty"` // as in Put
	Ended   bool           `cbor:"7,keyasint,omitempty"` // its parts are being given up
	// CountedIn is the bucket in whose Holdings it is, or 0. Since formats.UnfinishedUsage.
	CountedIn object.InodeID `cbor:"8,keyasint,omitempty"`
}

// PartRec is one part of a multipart upload.
type PartRec struct {
	Number  int              `cbor:"1,keyasint"`
	Size    int64            `cbor:"2,keyasint"`
	Content object.ContentID `cbor:"3,keyasint"`
	ETag    string           `cbor:"4,keyasint"`
	SHA256  []byte           `cbor:"5,keyasint,omitempty"`
	Mtime   int64            `cbor:"6,keyasint"`
	// Checksum is what the door through which it came keeps with it.
	Checksum string `cbor:"7,keyasint,omitempty"`
	// CountedIn is as in UploadRec.
	CountedIn object.InodeID `cbor:"8,keyasint,omitempty"`
}

// DirRename is the record in the control group that serialises the directory renames which involve
// every partition.
type DirRename struct {
	Epoch uint64         `cbor:"1,keyasint"`
	Nonce object.TxID    `cbor:"2,keyasint"`
	Dir   object.InodeID `cbor:"3,keyasint"`
	Name  string         `cbor:"4,keyasint"`
	// Active: it has not ended yet; a successor settles it first.
	Active bool `cbor:"5,keyasint"`
	// What moves where: a successor sets the parent pointer.
	Inode   object.InodeID `cbor:"6,keyasint"`
	NewDir  object.InodeID `cbor:"7,keyasint"`
	NewName string         `cbor:"8,keyasint"`
	// Back is what moves the other way, in an exchange.
	Back object.InodeID `cbor:"9,keyasint,omitempty"`
	// Labeled and Marked are the control group's Marks.Started and Marks.Any when it began.
	Labeled bool `cbor:"10,keyasint,omitempty"`
	Marked  bool `cbor:"11,keyasint,omitempty"`
	// Local means that every partition has reached LocalEpoch, so other renames need no record. It stays set.
	Local bool `cbor:"12,keyasint,omitempty"`
}

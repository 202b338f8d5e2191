package namespace

import (
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The operations of two-phase commits and of directory renames.

// Prepare does a participant's part and marks it with the transaction. If it refuses an operation,
// Result.Length is that one's Step.
type Prepare struct {
	// Tx is zero in the first participant's entry, which gives it its id.
	Tx      TxID                 `cbor:"1,keyasint"`
	Decider object.PartitionID   `cbor:"2,keyasint"`
	Halves  []Half               `cbor:"3,keyasint"` // all of this partition's
	Others  []object.PartitionID `cbor:"4,keyasint,omitempty"`
}

// Decide is the second partition's entry: the moment a transaction happens.
type Decide struct {
	Tx TxID `cbor:"1,keyasint"`
	// Mark: every transaction of the same first partition below it is settled.
	Mark uint64 `cbor:"2,keyasint"`

	PutDentry  *PutDentry  `cbor:"3,keyasint,omitempty"`
	DropDentry *DropDentry `cbor:"4,keyasint,omitempty"`
	Lower      *Lower      `cbor:"5,keyasint,omitempty"`
	DropRefs   *DropRefs   `cbor:"6,keyasint,omitempty"`
	Put        *Put        `cbor:"7,keyasint,omitempty"`
	Stage      *Stage      `cbor:"8,keyasint,omitempty"`
	Splice     *Splice     `cbor:"9,keyasint,omitempty"`
	Unlink     *Unlink     `cbor:"10,keyasint,omitempty"`
	SetAttr    *SetAttr    `cbor:"11,keyasint,omitempty"`
	SetXattr   *SetXattr   `cbor:"12,keyasint,omitempty"`
	SetScheme  *SetScheme  `cbor:"13,keyasint,omitempty"` // never refused
	Watch      *Watch      `cbor:"14,keyasint,omitempty"` // likewise

	// Links are noncurrent versions. Since formats.Tenants.
	Links   *[]PutDentry `cbor:"140,keyasint,omitempty"` // a pointer, so that Decide stays comparable
	Relabel *RelabelName `cbor:"120,keyasint,omitempty"`
	// In is the Hold.In of the transaction, which the name that Put or Unlink drops must have.
	In object.InodeID `cbor:"121,keyasint,omitempty"`

	// Since formats.Splits. Create is the counterpart of a Naming. ShareAttrs and Explicit, which makes
	// a directory so, are never refused.
	Split      *BeginSplit    `cbor:"160,keyasint,omitempty"`
	Create     *Put           `cbor:"161,keyasint,omitempty"`
	ShareAttrs *ShareAttrs    `cbor:"162,keyasint,omitempty"`
	Explicit   object.InodeID `cbor:"163,keyasint,omitempty"`
	// Since formats.SplitDelegations. Batch has steps with a Host. Post is never refused.
	Batch *Batch `cbor:"170,keyasint,omitempty"`
	Post  *Post  `cbor:"171,keyasint,omitempty"`
	// Holder has queued the step that deferred the operation, whichever node proposes that. Since
	// formats.QueuedLog.
	Holder HolderID `cbor:"220,keyasint,omitzero"`
	// Mount is the Command.Mount of the entry that deferred it. Since formats.Rules25.
	Mount uint64 `cbor:"260,keyasint,omitempty"`
}

// PutDentry gives a name to an inode that lives elsewhere.
type PutDentry struct {
	Dir   object.InodeID  `cbor:"1,keyasint"`
	Name  string          `cbor:"2,keyasint"`
	Inode object.InodeID  `cbor:"3,keyasint"`
	Type  object.FileType `cbor:"4,keyasint"`
	// Replace: what the name must lead to now (0: it must be free).
	Replace object.InodeID `cbor:"5,keyasint,omitempty"`
	Mount   bool           `cbor:"6,keyasint,omitempty"`
	// Look again when the name is taken by now: it was to be free or replaced.
	Look bool `cbor:"7,keyasint,omitempty"`
	// Inherits: a new directory that was given the scheme Like of its parent. Look
	// again when the parent has another one by now.
	Inherits bool          `cbor:"8,keyasint,omitempty"`
	Like     object.Scheme `cbor:"9,keyasint,omitempty"`
	// Moved: a file that is renamed. It is to be kept as what is made here, unless it is already: Was is how,
	// where that is known. Entries of earlier releases leave that to the coordinator.
	Moved bool           `cbor:"10,keyasint,omitempty"`
	Was   *object.Scheme `cbor:"11,keyasint,omitempty"`
	// WasIn goes with Was: the bucket in which it counted. Home, of a new directory, is the one that it was made for.
	WasIn object.InodeID  `cbor:"12,keyasint,omitempty"`
	Home  *object.InodeID `cbor:"13,keyasint,omitempty"`
	// From is the bucket of the inode or of its old name; 0 if that is not known.
	From object.InodeID `cbor:"14,keyasint,omitempty"`
	// Counted is the bucket in which a file's link is known to count, and In its Entry.In.
	Counted object.InodeID `cbor:"120,keyasint,omitempty"`
	In      object.InodeID `cbor:"121,keyasint,omitempty"`
	// Renamed gives the name of a directory an Entry.Renamed. Since formats.Splits.
	Renamed bool `cbor:"160,keyasint,omitempty"`
	// Unused, if set, is a condition for a free name. Since formats.VersionEdits.
	Unused Unused `cbor:"210,keyasint,omitzero"`
	// Admit, for a new bucket, is applied with the name. Since formats.UserLimits.
	Admit *control.AdmitBucket `cbor:"240,keyasint,omitempty"`
	// SparesFile refuses a new directory if any file but Beside has its name. Since formats.Rules25.
	SparesFile bool           `cbor:"253,keyasint,omitempty"`
	Beside     object.InodeID `cbor:"254,keyasint,omitempty"`
}

// DropDentry drops a directory's name, if it still leads to that directory.
type DropDentry struct {
	Dir     object.InodeID `cbor:"1,keyasint"`
	Name    string         `cbor:"2,keyasint"`
	Inode   object.InodeID `cbor:"3,keyasint"`
	Mount   bool           `cbor:"4,keyasint,omitempty"`
	Cascade *Cascade       `cbor:"5,keyasint,omitempty"`
	// ByName means that the client named no inode, so it must look again if the name has another
	// (formats.RmdirByName).
	ByName bool `cbor:"6,keyasint,omitempty"`
}

// Lower takes a link off an inode; never refused.
type Lower struct {
	Inode object.InodeID `cbor:"1,keyasint"`
	In    object.InodeID `cbor:"2,keyasint,omitempty"` // as in Entry
}

// DropRefs drops one reference for each mention of a chunk; never refused.
type DropRefs struct {
	Chunks []object.ChunkID `cbor:"1,keyasint"`
}

// RefuseTx makes the decider either show a transaction's outcome or refuse it for ever.
type RefuseTx struct {
	Tx TxID `cbor:"1,keyasint"`
}

// Finish finishes or undoes a participant's half.
type Finish struct {
	Tx        TxID `cbor:"1,keyasint"`
	Committed bool `cbor:"2,keyasint"`
	// For is the snapshot whose creator resolves the transaction, and whose freeze lets it pass.
	For SnapshotRef `cbor:"3,keyasint,omitzero"`
	// Steps is how many steps a deciding batch has applied. The operations of later ones are undone.
	Steps int64 `cbor:"4,keyasint,omitempty"`
}

// RaiseEpoch tells a partition of a newer rename epoch.
type RaiseEpoch struct {
	Epoch uint64 `cbor:"1,keyasint"`
	// Mark has the buckets between which that rename moves a directory. Since formats.Tenants.
	Mark *[2]object.InodeID `cbor:"2,keyasint,omitempty"`
}

// BeginRename takes the control group's rename record; it fails with the
// record while another one is active and not the one in Settled.
type BeginRename struct {
	Nonce   object.TxID    `cbor:"1,keyasint"`
	Dir     object.InodeID `cbor:"2,keyasint"`
	Name    string         `cbor:"3,keyasint"`
	Settled object.TxID    `cbor:"4,keyasint"`
	Inode   object.InodeID `cbor:"5,keyasint"`
	NewDir  object.InodeID `cbor:"6,keyasint"`
	NewName string         `cbor:"7,keyasint"`
	Back    object.InodeID `cbor:"8,keyasint,omitempty"` // as in DirRename
	// Local chooses an epoch from LocalEpoch on. Since formats.Splits.
	Local bool `cbor:"9,keyasint,omitempty"`
}

// EndRename gives the record back.
type EndRename struct {
	Nonce object.TxID `cbor:"1,keyasint"`
	// Local sets DirRename.Local. Since formats.Splits.
	Local bool `cbor:"2,keyasint,omitempty"`
}

package namespace

import (
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Result is what a command came to.
type Result struct {
	// Kind and Message are the error; Failed tells that there is one.
	Failed  bool        `cbor:"1,keyasint,omitempty"`
	Kind    object.Kind `cbor:"2,keyasint,omitempty"`
	Message string      `cbor:"3,keyasint,omitempty"`

	Index   uint64        `cbor:"4,keyasint"`
	Inode   *object.Inode `cbor:"5,keyasint,omitempty"`
	Offset  int64         `cbor:"6,keyasint,omitempty"` // where an append went
	Tx      TxID          `cbor:"7,keyasint"`           // of a Prepare
	Mark    uint64        `cbor:"8,keyasint,omitempty"` // of a Prepare: the first partition's watermark
	Drive   []TxRef       `cbor:"9,keyasint,omitempty"` // transactions that this entry began and the coordinator is to drive
	Rename  *DirRename    `cbor:"10,keyasint,omitempty"`
	Outcome bool          `cbor:"11,keyasint,omitempty"` // of RefuseTx: it had happened
	Done    bool          `cbor:"12,keyasint,omitempty"` // of Reclaim: nothing is left of it
	Created bool          `cbor:"13,keyasint,omitempty"`
	Length  int64         `cbor:"14,keyasint,omitempty"` // of a Splice: the bytes written; see Batch and Prepare too
	Part    *PartRec      `cbor:"15,keyasint,omitempty"` // of PutPart
	Upload  *NewUpload    `cbor:"16,keyasint,omitempty"` // of NewUpload

	Made object.InodeID `cbor:"18,keyasint,omitempty"` // of a Decide that put a name, or a Move: what that leads to

	// Scheme, of a Moving half of a file, is how both it and its directory are kept, where that is known and the same.
	Scheme *object.Scheme `cbor:"28,keyasint,omitempty"`
	Bucket object.InodeID `cbor:"29,keyasint,omitempty"` // with Scheme: the one that the file counts in

	// From, of a Moving half, is the bucket of the directory.
	From object.InodeID `cbor:"70,keyasint,omitempty"`
	// Counted and In, of a Moving half, are for the PutDentry.
	Counted object.InodeID `cbor:"120,keyasint,omitempty"`
	In      object.InodeID `cbor:"121,keyasint,omitempty"`
	// Crosses, with Again, asks to count a file's link in the bucket From, or to take it from In.
	Crosses bool `cbor:"122,keyasint,omitempty"`

	Snapshot *SnapshotRec  `cbor:"71,keyasint,omitempty"` // of a CatalogOp
	Freeze   *FreezeResult `cbor:"72,keyasint,omitempty"`
	// Frozen is the freeze that refused the entry. That result is never stored.
	Frozen *Frozen `cbor:"73,keyasint,omitempty"`

	// Share is of a LedgerOp that allots, or a CloseShare. Short means that the entry's Spend was not
	// covered; that result is never stored.
	Share *ShareState `cbor:"130,keyasint,omitempty"`
	Short bool        `cbor:"131,keyasint,omitempty"`
	// PathEpoch, with Again, is the partition's, which has outdated the command's.
	PathEpoch uint64 `cbor:"160,keyasint,omitempty"`
	// Dependents are those of a PathOp.Renaming.
	Dependents []object.PartitionID `cbor:"161,keyasint,omitempty"`
	// Redirect, with Again, says that a directory is split.
	Redirect *Redirect `cbor:"162,keyasint,omitempty"`
	// Emptied are for the coordinator to remove, if all their fragments are empty.
	Emptied []Emptied `cbor:"163,keyasint,omitempty"`
	// Apart are the files in other partitions whose names a claim of a fragment has marked.
	Apart []object.InodeID `cbor:"170,keyasint,omitempty"`
	// Saved, with Again, is the noncurrent version that has to become a copy before its file may change.
	Saved *Named `cbor:"210,keyasint,omitempty"`
	// Unclaimed is of a TakeClaims. Undeclared is what Command.Linked lacks; that result is never stored.
	Unclaimed  []Unclaimed      `cbor:"230,keyasint,omitempty"`
	Undeclared []object.InodeID `cbor:"231,keyasint,omitempty"`

	// Run is set if the entry has committed steps of a mount's log. Alone refuses a run that has to be shorter,
	// or whose one step has to be applied as its own request would be; that result is never stored.
	Run   *AppliedRun `cbor:"220,keyasint,omitempty"`
	Alone bool        `cbor:"221,keyasint,omitempty"`

	// Winner, if a Fence is Fenced, is the fence that stays. Since formats.QueuedLog.
	Winner []byte `cbor:"222,keyasint,omitempty"`

	// Fence: no result, but the only attempt whose entries are taken.
	Fence []byte `cbor:"17,keyasint,omitempty"`

	Control *control.Result `cbor:"27,keyasint,omitempty"` // of a Control; its error is this one's, too

	// Conflict is a lock in the way, of a Lock: it was not taken. Waits, with it: the
	// client waits, so this is not kept.
	Conflict *object.Lock `cbor:"60,keyasint,omitempty"`
	Waits    bool         `cbor:"61,keyasint,omitempty"`

	// Recalled: it is the kept result of an earlier entry with the same token;
	// this one did nothing.
	Recalled bool `cbor:"-"`
	// Doubtful: an attempt at the same entry whose outcome is unknown came before this
	// one. Where this result is kept for the entry's token (Kept), the earlier one can
	// do nothing any more; else it may still be applied.
	Doubtful bool `cbor:"-"`

	// Transient answers, never stored with a token: Meet is a transaction that
	// is in the way; Again asks to resolve the path again; Elsewhere names an
	// inode of another partition that must be asked first; Fenced: another
	// attempt of the same token took this one's place; Partial: there is more to do.
	Fenced    bool           `cbor:"24,keyasint,omitempty"`
	Partial   bool           `cbor:"25,keyasint,omitempty"`
	Scattered bool           `cbor:"23,keyasint,omitempty"` // compact or restage the file first
	Pieces    bool           `cbor:"26,keyasint,omitempty"` // with Scattered: compacting would not do
	Meet      *TxRef         `cbor:"20,keyasint,omitempty"`
	Again     bool           `cbor:"21,keyasint,omitempty"`
	Elsewhere object.InodeID `cbor:"22,keyasint,omitempty"`

	replan bool // with Again: the step of a batch has to be prepared again
}

// Err is the error, or nil.
func (r *Result) Err() error {
	if !r.Failed {
		return nil
	}
	return object.Errorf(r.Kind, "%s", r.Message)
}

// Kept reports whether the result is kept for its entry's token, if that has one.
func (r *Result) Kept() bool { return !r.transient() }

func (r *Result) transient() bool {
	return r.Meet != nil || r.Again || r.Elsewhere != 0 || r.Scattered || r.Fenced || r.Partial || r.Waits || r.Alone ||
		r.Failed && r.Kind == object.KindUnavailable
}

package namespace

import (
	"bytes"
	"cmp"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Command is one log entry of a partition: a header and exactly one operation.
// Everything that is not determined by the state (clocks, random ids) is
// chosen by the proposer and stands in here.
type Command struct {
	// Now is the proposer's clock, ns since 1970.
	Now int64 `cbor:"1,keyasint"`
	// Doubt is by how many ns Now may be ahead. Object locks last that much longer. Since formats.Rules24.
	Doubt int64 `cbor:"248,keyasint,omitempty"`
	// Epoch is the rename epoch that the paths were resolved under; 0: no path was.
	Epoch uint64 `cbor:"2,keyasint,omitempty"`
	Token *Token `cbor:"3,keyasint,omitempty"`
	// Named: the command changes an inode in place, and only while this name leads to it.
	Named *Named `cbor:"4,keyasint,omitempty"`
	// Counts: what the entry changes is counted in the buckets' usage. Entries of earlier releases are not.
	Counts bool `cbor:"5,keyasint,omitempty"`
	// Notices are noted if the entry changes what it is to. Since version 6 of the protocol.
	Notices []Notice `cbor:"6,keyasint,omitempty"`
	// Protocol selects the rules by which the entry is applied. It is that of the latest feature
	// that changed them and that the cluster uses, or 0.
	Protocol uint64 `cbor:"7,keyasint,omitempty"`
	// Holder is the mount whose own change this is, if it holds delegations. Since formats.Delegations.
	Holder HolderID `cbor:"8,keyasint,omitzero"`
	// Seen, if set, is a condition. Since formats.QueuedConditions.
	Seen *Seen `cbor:"9,keyasint,omitempty"`
	// Within, if set, is a condition. Since formats.Tenants.
	Within *Within `cbor:"120,keyasint,omitempty"`
	// PathEpoch is this partition's path epoch under which the paths hold; 0: none is needed. Since
	// formats.Splits, as are the operations Paths and Split.
	PathEpoch uint64   `cbor:"160,keyasint,omitempty"`
	Paths     *PathOp  `cbor:"161,keyasint,omitempty"`
	Split     *SplitOp `cbor:"162,keyasint,omitempty"`
	// Generation, unless 0, makes it a mirror's entry. Since formats.Mirrors, as is Mirror.
	Generation uint64    `cbor:"180,keyasint,omitempty"`
	Mirror     *MirrorOp `cbor:"181,keyasint,omitempty"`
	// Writer is recorded in the files that the entry creates for a mount, or writes. Since formats.MountRetention.
	Writer object.ClientID `cbor:"220,keyasint,omitzero"`
	// Retained, if set, is a condition. Since formats.MountRetention.
	Retained *Retained `cbor:"221,keyasint,omitempty"`
	// Call, if set, says that the entry commits one step of a mount's log. Since formats.QueuedLog.
	Call *Call `cbor:"222,keyasint,omitempty"`
	// Mount is the mount whose request the entry serves, or 0. Unlike Holder it never changes. Since
	// formats.Rules25, as is Flush, which is a condition.
	Mount uint64 `cbor:"260,keyasint,omitempty"`
	Flush *Flush `cbor:"261,keyasint,omitempty"`
	// QueuesPlaintext queues the unencrypted files that the entry brings into another bucket. Since
	// formats.EncryptionQueue.
	QueuesPlaintext bool `cbor:"249,keyasint,omitempty"`
	// ChecksLinks refuses the entry unless Linked has the files that it reaches by name, and that a mount may
	// have through another directory. Since formats.QueuedLog, as are Auxiliary and TakeClaims.
	ChecksLinks bool             `cbor:"230,keyasint,omitempty"`
	Linked      []object.InodeID `cbor:"231,keyasint,omitempty"`
	// Auxiliary marks an entry that only prepares or follows its Holder's change of a file's names.
	Auxiliary  bool        `cbor:"232,keyasint,omitempty"`
	TakeClaims *TakeClaims `cbor:"233,keyasint,omitempty"`

	Put      *Put      `cbor:"10,keyasint,omitempty"`
	Unlink   *Unlink   `cbor:"11,keyasint,omitempty"`
	Move     *Move     `cbor:"12,keyasint,omitempty"`
	SetAttr  *SetAttr  `cbor:"13,keyasint,omitempty"`
	SetXattr *SetXattr `cbor:"14,keyasint,omitempty"`
	Splice   *Splice   `cbor:"15,keyasint,omitempty"`
	LinkHere *LinkHere `cbor:"16,keyasint,omitempty"`
	Tmpfile  *Tmpfile  `cbor:"17,keyasint,omitempty"`
	Accessed *Accessed `cbor:"18,keyasint,omitempty"`
	MakeDir  *MakeDir  `cbor:"234,keyasint,omitempty"`

	Stage     *Stage          `cbor:"20,keyasint,omitempty"`
	Unstage   *Unstage        `cbor:"21,keyasint,omitempty"`
	Reclaim   *Reclaim        `cbor:"22,keyasint,omitempty"`
	Released  *Released       `cbor:"23,keyasint,omitempty"`
	Refuse    *RefuseUpload   `cbor:"24,keyasint,omitempty"`
	NewUpload *NewUpload      `cbor:"25,keyasint,omitempty"`
	PutPart   *PutPart        `cbor:"26,keyasint,omitempty"`
	EndUpload *EndUpload      `cbor:"27,keyasint,omitempty"`
	Compact   *CompactExtents `cbor:"28,keyasint,omitempty"`
	Keep      *Keep           `cbor:"29,keyasint,omitempty"`

	SetScheme   *SetScheme   `cbor:"50,keyasint,omitempty"`
	Unstray     *Unstray     `cbor:"51,keyasint,omitempty"`
	Rewrite     *Rewrite     `cbor:"52,keyasint,omitempty"`
	StepRewrite *StepRewrite `cbor:"53,keyasint,omitempty"`

	Lock        *Lock        `cbor:"60,keyasint,omitempty"`
	Unlock      *Unlock      `cbor:"61,keyasint,omitempty"`
	CancelLock  *CancelLock  `cbor:"62,keyasint,omitempty"`
	DropLocks   *DropLocks   `cbor:"63,keyasint,omitempty"`
	SetLease    *SetLease    `cbor:"64,keyasint,omitempty"`
	EndSessions *EndSessions `cbor:"65,keyasint,omitempty"`
	Park        *Park        `cbor:"66,keyasint,omitempty"`

	Told   *Told   `cbor:"70,keyasint,omitempty"`
	Watch  *Watch  `cbor:"71,keyasint,omitempty"`
	Settle *Settle `cbor:"72,keyasint,omitempty"`

	Unclaim *Unclaim `cbor:"90,keyasint,omitempty"`
	Batch   *Batch   `cbor:"91,keyasint,omitempty"`

	RaiseSettings *RaiseSettings `cbor:"140,keyasint,omitempty"`
	RaiseCounts   *RaiseCounts   `cbor:"210,keyasint,omitempty"`
	ForgetBucket  *ForgetBucket  `cbor:"211,keyasint,omitempty"`
	ReserveIDs    *ReserveIDs    `cbor:"212,keyasint,omitempty"`
	Encrypt       *Encrypt       `cbor:"213,keyasint,omitempty"`
	Dismiss       *Dismiss       `cbor:"214,keyasint,omitempty"`

	Catalog *CatalogOp `cbor:"92,keyasint,omitempty"`
	Cut     *CutOp     `cbor:"93,keyasint,omitempty"`
	Labels  *LabelOp   `cbor:"121,keyasint,omitempty"`

	// Spend is a condition, and Ledger and CloseShare are operations. Since formats.Tenants.
	Spend      *Spend      `cbor:"130,keyasint,omitempty"`
	Ledger     *LedgerOp   `cbor:"131,keyasint,omitempty"`
	CloseShare *CloseShare `cbor:"132,keyasint,omitempty"`

	Draft   *Draft   `cbor:"80,keyasint,omitempty"`
	Publish *Publish `cbor:"81,keyasint,omitempty"`

	Prepare  *Prepare  `cbor:"30,keyasint,omitempty"`
	Decide   *Decide   `cbor:"31,keyasint,omitempty"`
	RefuseTx *RefuseTx `cbor:"32,keyasint,omitempty"`
	Finish   *Finish   `cbor:"33,keyasint,omitempty"`

	Init        *Init        `cbor:"40,keyasint,omitempty"`
	RaiseEpoch  *RaiseEpoch  `cbor:"41,keyasint,omitempty"`
	BeginRename *BeginRename `cbor:"42,keyasint,omitempty"`
	EndRename   *EndRename   `cbor:"43,keyasint,omitempty"`
	EndSession  *EndSession  `cbor:"44,keyasint,omitempty"`
	Fence       *Fence       `cbor:"45,keyasint,omitempty"`
	// Control is a command of package control, encoded; in partition 0 only.
	Control []byte `cbor:"46,keyasint,omitempty"`
}

// Token is a client's exactly-once token.
type Token struct {
	Session object.ClientID `cbor:"1,keyasint"`
	Seq     uint64          `cbor:"2,keyasint"`
	Ack     uint64          `cbor:"3,keyasint,omitempty"`
	// Fence names the attempt, from the second on: a partition that was fenced
	// takes no other attempt's entries.
	Fence []byte `cbor:"4,keyasint,omitempty"`
}

// Cond are conditions on the object that a name leads to. ETags without quotes.
type Cond struct {
	Match     []string `cbor:"1,keyasint,omitempty"`
	NoneMatch []string `cbor:"2,keyasint,omitempty"`
	// NotAfter: the object's LastModified (ns, cut to seconds) is not later. 0: no condition.
	NotAfter int64 `cbor:"3,keyasint,omitempty"`
	// Version: the content has exactly this version. 0: no condition.
	Version uint64 `cbor:"4,keyasint,omitempty"`
	// Btime, unless 0, is its birth time. Since formats.VersionEdits.
	Btime int64 `cbor:"210,keyasint,omitempty"`
}

// Empty reports whether there is nothing to judge.
func (c *Cond) Empty() bool {
	return len(c.Match) == 0 && len(c.NoneMatch) == 0 && c.NotAfter == 0 && c.Version == 0 && c.Btime == 0
}

// Named is a name, as it is stored (a directory's with its "/"), that leads to an inode.
type Named struct {
	Dir   object.InodeID `cbor:"1,keyasint"`
	Name  string         `cbor:"2,keyasint"`
	Inode object.InodeID `cbor:"3,keyasint"`
}

// Init makes the root directory; the control group only.
type Init struct{}

// EndSession forgets a client's session.
type EndSession struct {
	Session object.ClientID `cbor:"1,keyasint"`
	// Since: it stays when it was seen (ns) at or after it. 0: it goes.
	Since int64 `cbor:"2,keyasint,omitempty"`
}

// Fence makes the partition refuse every entry of the command's token that is
// not of the token's own attempt; a kept result stays, and is the answer.
type Fence struct{}

// Encode is the command's bytes in the log.
func (c *Command) Encode() ([]byte, error) {
	b := bytes.NewBuffer(make([]byte, 0, c.sizeHint()))
	b.WriteByte(commandVersion)
	if err := codec.enc.MarshalToBuffer(c, b); err != nil {
		return nil, err
	}
	return b.Bytes(), nil
}

// sizeHint is about as long as Encode's bytes get: the log keeps them, so they
// are made in place.
func (c *Command) sizeHint() int {
	const head, each = 384, 128 // measured: a Put without content, an extent
	switch {
	case c.Put != nil:
		return head + len(c.Put.Name) + len(c.Put.Body.Inline) + each*len(c.Put.Body.Extents)
	case c.Splice != nil:
		return head + len(c.Splice.Data) + each*len(c.Splice.Extents)
	case c.Stage != nil:
		return head + each*len(c.Stage.Body.Extents)
	case c.Batch != nil:
		size := head + each*len(c.Batch.Steps)
		for _, step := range c.Batch.Steps {
			if size += each * len(step.edits()); step.Put != nil {
				size += (&Command{Put: step.Put}).sizeHint() - each
			}
			if splice := cmp.Or(step.Fill, step.Write); splice != nil {
				size += (&Command{Splice: splice}).sizeHint()
			}
		}
		return size
	}
	return head
}

const commandVersion = 1

// DecodeCommand reads what Encode wrote.
func DecodeCommand(b []byte) (*Command, error) {
	if len(b) == 0 {
		return nil, object.Errorf(object.KindCorrupt, "an empty log entry")
	}
	if b[0] != commandVersion {
		return nil, object.Errorf(object.KindVersion, "a log entry has format %d, but this program supports %d: use the newer BucketDB that wrote it", b[0], commandVersion)
	}
	c := new(Command)
	if err := codec.dec.Unmarshal(b[1:], c); err != nil {
		return nil, object.Errorf(object.KindCorrupt, "cannot read a log entry: %w", err)
	}
	return c, nil
}

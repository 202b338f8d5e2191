package namespace

import "github.com/skshohagmiah/bucketdb/storage/object"

// The operations on names, attributes and content.

// Put gives a name to a new inode, born here. What the name led to before
// loses a link.
type Put struct {
	Dir  object.InodeID `cbor:"1,keyasint"`
	Name string         `cbor:"2,keyasint"`
	// Node holds the attributes; ID, Version, Change, Nlink, Content and Inline
	// are filled in when it is applied.
	Node object.Inode `cbor:"3,keyasint"`
	Body Body         `cbor:"4,keyasint"`
	Cond Cond         `cbor:"5,keyasint"`
	// Exclusive: the name must be free.
	Exclusive bool `cbor:"6,keyasint,omitempty"`
	// Mount: a directory of that name counts as the name being taken, and the
	// parent becomes explicit.
	Mount bool `cbor:"7,keyasint,omitempty"`
	// Inherit mode, owner and group of the file that is replaced, where it is
	// local. Where it is not, with Ask, the answer is Elsewhere, and nothing is done.
	Inherit bool `cbor:"8,keyasint,omitempty"`
	Ask     bool `cbor:"10,keyasint,omitempty"`
	// Parental: the node inherits of the directory (object.Inode.Inherit), with the
	// bits Umasked. Entries of earlier releases inherit nothing.
	Parental bool   `cbor:"11,keyasint,omitempty"`
	Umasked  uint32 `cbor:"12,keyasint,omitempty"`
	// Tx: this is the deciding step of a transaction (a conditional write whose
	// inode lives elsewhere, or a content with chunks of another owner).
	Inode object.InodeID `cbor:"9,keyasint,omitempty"` // what the name must lead to (Tx only)
	// Free: the name must be free, or it is to be looked at again: what it leads to has to be kept. Since version 4 of the protocol.
	Free bool `cbor:"13,keyasint,omitempty"`
	// Ownership replaces the owner and permissions of Node. Origin is the version before this one, of
	// which it is a copy. Both since version 8 of the protocol.
	Ownership *Ownership `cbor:"14,keyasint,omitempty"`
	Origin    *Origin    `cbor:"15,keyasint,omitempty"`
	// Delegated has what only the holder of a delegation asks for. Since formats.Delegations.
	Delegated *DelegatedPut `cbor:"16,keyasint,omitempty"`
	// Unused, if set, is a condition for a free name. Since formats.VersionEdits.
	Unused Unused `cbor:"210,keyasint,omitzero"`
	// Precedes, of a noncurrent version, is the one after it, whose bytes it shares. Since formats.History.
	Precedes *Successor `cbor:"213,keyasint,omitempty"`
}

func (c *Put) attributes() int { return object.AttributeBytes(c.Node.Xattrs, c.Node.Meta) }

// Body is the content of a Put, Stage or PutPart.
type Body struct {
	Size    int64            `cbor:"1,keyasint,omitempty"`
	Inline  []byte           `cbor:"2,keyasint,omitempty"`
	Content object.ContentID `cbor:"3,keyasint"`
	Extents []object.Extent  `cbor:"4,keyasint,omitempty"`
	// Staged: the content's extents were staged before; Extents are the last of them.
	Staged bool `cbor:"5,keyasint,omitempty"`
	// Existing: the chunks were committed before (a copy): they must be alive.
	Existing bool `cbor:"6,keyasint,omitempty"`
	// Made is the scheme of all its chunks, staged ones among them; Mixed: they are of several.
	Made  object.Scheme `cbor:"7,keyasint,omitempty"`
	Mixed bool          `cbor:"8,keyasint,omitempty"`

	sharing bool  // of Shares: an extent with a chunk was there
	shared  int64 // the length of the extents given to Shares
}

// MaxExtents is the largest number of extents in one entry.
const MaxExtents = 256

// MaxExtentLength is the length of the largest chunk, and so of the longest extent.
const MaxExtentLength = 64 << 20

// Unlink drops a name that leads to something else than a directory.
type Unlink struct {
	Dir     object.InodeID `cbor:"1,keyasint"`
	Name    string         `cbor:"2,keyasint"`
	Inode   object.InodeID `cbor:"3,keyasint,omitempty"` // if set, what it must lead to
	Cond    Cond           `cbor:"4,keyasint"`
	Mount   bool           `cbor:"5,keyasint,omitempty"`
	Cascade *Cascade       `cbor:"6,keyasint,omitempty"`
}

// Move renames a file between two directories of this partition in one entry.
type Move struct {
	Dir       object.InodeID `cbor:"1,keyasint"`
	Name      string         `cbor:"2,keyasint"`
	NewDir    object.InodeID `cbor:"3,keyasint"`
	NewName   string         `cbor:"4,keyasint"`
	NoReplace bool           `cbor:"5,keyasint,omitempty"`
	Mount     bool           `cbor:"6,keyasint,omitempty"`
	Cascade   *Cascade       `cbor:"7,keyasint,omitempty"`
	Exchange  bool           `cbor:"8,keyasint,omitempty"`
	// Over is what the new name must lead to (0: to nothing), or it is to be looked at again. Since version 4 of the protocol.
	Over *object.InodeID `cbor:"9,keyasint,omitempty"`
	// Back: a version comes back to its name, which a lock does not keep it from.
	Back bool `cbor:"10,keyasint,omitempty"`
	// Unused, if set, is a condition for a free name. Since formats.VersionEdits.
	Unused Unused `cbor:"210,keyasint,omitzero"`
}

// LinkHere adds a name to an inode of the same partition.
type LinkHere struct {
	Inode object.InodeID `cbor:"1,keyasint"`
	Dir   object.InodeID `cbor:"2,keyasint"`
	Name  string         `cbor:"3,keyasint"`
	Mount bool           `cbor:"4,keyasint,omitempty"`
	// Version counts the link as a noncurrent version. Since formats.QueuedConditions.
	Version bool `cbor:"5,keyasint,omitempty"`
	// Named refuses a file whose links are all noncurrent versions. Since formats.NamedLinks.
	Named bool `cbor:"210,keyasint,omitempty"`
	// Witness, if set, is another name of the file, without which the link has to be planned again. Since
	// formats.NamedLinks.
	Witness *Named `cbor:"211,keyasint,omitempty"`
}

// Tmpfile makes a regular file without a name, where a directory's files are born.
// It is garbage from the start: who does not want it to go holds it.
type Tmpfile struct {
	Dir     object.InodeID `cbor:"1,keyasint"` // that it inherits of
	Node    object.Inode   `cbor:"2,keyasint"` // the attributes, as in Put
	Umasked uint32         `cbor:"3,keyasint,omitempty"`
	// Linkable: it may get a name. One that lost its last name never gets another.
	Linkable bool `cbor:"4,keyasint,omitempty"`
}

// SetAttr changes the attributes that are not nil.
type SetAttr struct {
	Inode       object.InodeID    `cbor:"1,keyasint"`
	Mode        *uint32           `cbor:"2,keyasint,omitempty"`
	UID         *uint32           `cbor:"3,keyasint,omitempty"`
	GID         *uint32           `cbor:"4,keyasint,omitempty"`
	Size        *int64            `cbor:"5,keyasint,omitempty"`
	Atime       *int64            `cbor:"6,keyasint,omitempty"`
	Mtime       *int64            `cbor:"7,keyasint,omitempty"`
	ContentType *string           `cbor:"8,keyasint,omitempty"`
	Meta        map[string]string `cbor:"9,keyasint,omitempty"`
	SetMeta     bool              `cbor:"10,keyasint,omitempty"`
	// Parent moves a directory's parent pointer (a rename's last step) and makes it explicit.
	Parent object.InodeID `cbor:"11,keyasint,omitempty"`
	// Explicit makes a directory explicit.
	Explicit bool `cbor:"12,keyasint,omitempty"`
	Cond     Cond `cbor:"13,keyasint"`
	// Unmark makes an explicit directory implicit (its marker object is deleted).
	Unmark bool `cbor:"14,keyasint,omitempty"`
	// Retain changes mode and time of the lock, LegalHold the hold. Bypass: the lock is not to stand in the way where its mode allows that.
	// Since version 4 of the protocol.
	Retain    *object.Retention `cbor:"15,keyasint,omitempty"`
	LegalHold *bool             `cbor:"16,keyasint,omitempty"`
	Bypass    bool              `cbor:"17,keyasint,omitempty"`
	// Born makes the inode younger, and sets Null: it gets a name whose versions were made later.
	Born int64 `cbor:"18,keyasint,omitempty"`
	Null bool  `cbor:"19,keyasint,omitempty"`
	// Renamed: the inode has moved to another key. It has no effect before version 8 of the protocol.
	Renamed bool `cbor:"20,keyasint,omitempty"`
	// Moving only records the time in a directory that is about to be renamed. Since version 8 of the protocol.
	Moving bool `cbor:"21,keyasint,omitempty"`
	// Promoted: a link that is a noncurrent version is about to become a name. Since formats.QueuedConditions.
	Promoted bool `cbor:"22,keyasint,omitempty"`
	// KeepCtime leaves the ctime, for a change that no program has made. Since formats.Tenants.
	KeepCtime bool `cbor:"150,keyasint,omitempty"`
	// Unlocked, with Born, has the change planned again if the file is locked. Since formats.VersionEdits.
	Unlocked bool `cbor:"210,keyasint,omitempty"`
	// Succeeds, with Born, ends the file's lock, which a copy gets in the same commit. Since formats.Rules25.
	Succeeds bool `cbor:"231,keyasint,omitempty"`
	// AwaitChange, with Born, is for Retained.Yields. Since formats.MountRetention.
	AwaitChange bool `cbor:"211,keyasint,omitempty"`
	// ForLink, with Born, refuses a file that LinkHere.Named would refuse. Since formats.VersionEdits.
	ForLink bool `cbor:"212,keyasint,omitempty"`
	// Hint goes with Renamed or Born. Like, alone, has the attributes that a mirror sends. Since formats.Mirrors.
	Hint   *object.Spot  `cbor:"180,keyasint,omitempty"`
	Like   *object.Inode `cbor:"181,keyasint,omitempty"`
	Change               // of the size
	// Precedes changes nothing but the chain of a noncurrent version. Since formats.History.
	Precedes *Successor `cbor:"213,keyasint,omitempty"`
	// StaysImplicit keeps a mode or an owner from making a directory explicit. Since formats.Rules25.
	StaysImplicit bool `cbor:"253,keyasint,omitempty"`
}

func (c *SetAttr) attributes() int {
	if c == nil {
		return 0
	}
	return object.AttributeBytes(nil, c.Meta)
}

// changesMarker reports whether it changes whether a directory is an object itself.
func (c *SetAttr) changesMarker() bool { return c.Explicit || c.Unmark }

func (c *SetAttr) followsRename() bool { return c.Parent != 0 || c.Renamed || c.Moving }

// SetXattr sets or removes one extended attribute.
type SetXattr struct {
	Inode   object.InodeID `cbor:"1,keyasint"`
	Name    string         `cbor:"2,keyasint"`
	Value   []byte         `cbor:"3,keyasint,omitempty"`
	Create  bool           `cbor:"4,keyasint,omitempty"`
	Replace bool           `cbor:"5,keyasint,omitempty"`
	Remove  bool           `cbor:"6,keyasint,omitempty"`
	// ACL: the value is an access control list, and the mode goes with it. Entries of
	// earlier releases keep any bytes under its name.
	ACL bool `cbor:"7,keyasint,omitempty"`
}

// Splice changes bytes of a file in place.
type Splice struct {
	Inode  object.InodeID `cbor:"1,keyasint"`
	Cond   Cond           `cbor:"2,keyasint"`
	Offset int64          `cbor:"3,keyasint,omitempty"`
	Length int64          `cbor:"4,keyasint,omitempty"`
	// Append puts the bytes at the end, wherever that is now.
	Append bool `cbor:"5,keyasint,omitempty"`
	// Truncate ends the file where the write ends.
	Truncate bool `cbor:"6,keyasint,omitempty"`
	// Data (Length bytes, up to object.MaxInline) or Extents (offsets relative
	// to the write); neither: a hole of Length bytes.
	Data     []byte          `cbor:"7,keyasint,omitempty"`
	Extents  []object.Extent `cbor:"8,keyasint,omitempty"`
	Existing bool            `cbor:"9,keyasint,omitempty"`
	// Grow: the size becomes at least the end of the write (not for a hole that is punched).
	Grow bool `cbor:"10,keyasint,omitempty"`
	// Content is the id to use when the file has no content of its own yet.
	Content object.ContentID `cbor:"11,keyasint"`
	Attr    *SetAttr         `cbor:"12,keyasint,omitempty"`
	// ETag is the MD5 of the bytes, for the case that they are the whole file. Since version 8 of the protocol.
	ETag string `cbor:"13,keyasint,omitempty"`
	Change
}

func (c *Splice) isHole() bool { return len(c.Data) == 0 && len(c.Extents) == 0 }

// inPlace is what the command changes in place, alone or as the deciding step of a transaction.
func (c *Command) inPlace() (*Splice, *SetAttr) {
	if c.Decide != nil {
		return c.Decide.Splice, c.Decide.SetAttr
	}
	return c.Splice, c.SetAttr
}

// Target is the inode whose content the command changes in place, or 0.
func (c *Command) Target() object.InodeID {
	switch sp, a := c.inPlace(); {
	case sp != nil:
		return sp.Inode
	case a != nil:
		return a.Inode
	}
	return 0
}

// Change is where the command changes a file's bytes in place: Over of it may be set.
func (c *Command) Change() *Change {
	switch sp, a := c.inPlace(); {
	case sp != nil:
		return &sp.Change
	case a != nil && a.Size != nil:
		return &a.Change
	}
	return nil
}

// Range is the bytes [from, to) that the command replaces or cuts off, given
// the file's size.
func (c *Command) Range(size int64) (from, to int64) {
	sp, a := c.inPlace()
	if a != nil && a.Size != nil {
		return *a.Size, object.MaxFileSize
	}
	if from = sp.Offset; sp.Append {
		from = size
	}
	if sp.Truncate {
		return from, object.MaxFileSize
	}
	return from, from + sp.Length
}

// Change goes with every command that changes a file's bytes in place.
type Change struct {
	// Over: the file's content is first exchanged for a staged one.
	Over *Restaged `cbor:"100,keyasint,omitempty"`
}

// Restaged is a staged content that holds the bytes that a file had at a version, but
// for those that the command replaces: so a change of any size is one small entry.
type Restaged struct {
	Content object.ContentID `cbor:"1,keyasint"`
	Empty   bool             `cbor:"2,keyasint,omitempty"` // nothing was left to stage
	Was     object.ContentID `cbor:"3,keyasint"`
	Version uint64           `cbor:"4,keyasint"`
}

func tooManyAttributes() *Result {
	return failf(object.KindTooLarge, "the user metadata and extended attributes of one object are limited to %d bytes in total, including their names: use fewer or shorter ones",
		object.MaxXattrTotal)
}

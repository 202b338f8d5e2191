package object

// A large directory is split: its names move to fragments, which are directories without a name in
// other partitions. A fragment can be split in turn.

// NameBound divides names, without a directory's "/", into those that sort before one and the rest.
type NameBound struct {
	Before string `cbor:"1,keyasint,omitempty"`
	All    bool   `cbor:"2,keyasint,omitempty"` // it lies after every name
}

// Covers reports whether a name is before the bound.
func (b NameBound) Covers(name string) bool { return b.All || name < b.Before }

// Min returns the bound that covers fewer names.
func (b NameBound) Min(other NameBound) NameBound {
	if b.All || !other.All && other.Before < b.Before {
		return other
	}
	return b
}

// Split says where the names of a directory or fragment are. Do not modify one that was read.
type Split struct {
	Fragments []InodeID `cbor:"1,keyasint"`
	// Ways is Fragment.Ways of the inode that is split, or 1 for a directory.
	Ways uint64 `cbor:"2,keyasint"`
	// Moved covers the names that are in the fragments, which has taken so many Steps.
	Moved NameBound `cbor:"3,keyasint"`
	Steps uint64    `cbor:"4,keyasint,omitempty"`
	// Moving, if set, is the next Moved. The names that it adds are being copied, and cannot change.
	Moving *NameBound `cbor:"5,keyasint,omitempty"`
}

// Fragment says which names of a directory an inode has: those whose hash modulo Ways is Index.
type Fragment struct {
	Of    InodeID `cbor:"1,keyasint"`
	Ways  uint64  `cbor:"2,keyasint"`
	Index uint64  `cbor:"3,keyasint,omitempty"`
	// Received covers the names that have arrived, in so many Steps.
	Received NameBound `cbor:"4,keyasint"`
	Steps    uint64    `cbor:"5,keyasint,omitempty"`
}

// Directory returns the directory of which it is a fragment, or else its own ID.
func (i *Inode) Directory() InodeID {
	if i.Fragment != nil {
		return i.Fragment.Of
	}
	return i.ID
}

// IsFragmented reports whether it is a split directory or one of the fragments.
func (i *Inode) IsFragmented() bool { return i.Split != nil || i.Fragment != nil }

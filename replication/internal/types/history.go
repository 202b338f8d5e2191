package types

import "github.com/skshohagmiah/bucketdb/storage/object"

// HistoryEntry is a directory, the current version of a key, a noncurrent version or a delete marker.
type HistoryEntry struct {
	Key string // the root's is "", and a directory's ends in "/"
	// ID is the version ID. It is "" for a directory, and in a bucket that was never versioned.
	ID string
	// Noncurrent is set for all but the latest version of a key, which may be a marker.
	Noncurrent, Marker bool
	// Inode has the Btime by which a key's versions are ordered, and the Ctime of a marker is its time.
	// It is nil if the key has nothing left, or if the entry is Dangling.
	Inode    *object.Inode
	Dangling bool // its name refers to a missing inode
}

// HistoryOptions select a page of a bucket's history.
type HistoryOptions struct {
	Prefix string
	Cursor string // the Next of the page before
	Limit  int
}

// HistoryPage has entries in key order, newest first within a key. It may be empty although more follow.
type HistoryPage struct {
	Entries []HistoryEntry
	Next    string // "" at the end
}

// NewVersion is an entry to add to a key's history, other than a directory.
type NewVersion struct {
	HistoryEntry
	// Sparse means that the body has only the ranges in Data, and that the rest are holes.
	Sparse bool
	Data   []Range
	// Replaces is the Version of the key's current file, or 0 if it must have none. A noncurrent entry
	// ignores it.
	Replaces uint64
	// Precedes is the ID of a later version of the key, or "". A noncurrent entry shares those bytes with it
	// that are equal, and is not charged for them.
	Precedes string
}

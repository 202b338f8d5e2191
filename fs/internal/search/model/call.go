// Package model says what clients may see of one directory tree, through every API. It is written
// from the manual, and imports nothing of the product.
//
// A History records calls. History.Check looks for an order of them in which a local filesystem, on
// which each call is atomic, would have returned the same results.
package model

import (
	"fmt"
	"strings"
	"time"
)

// Number is an inode number. 0 stands for one that the caller has not learned.
type Number uint64

// Spot is a name in a directory.
type Spot struct {
	Dir  Number
	Name string
}

// Op is the kind of a call. The comments name the fields of Call that it uses.
type Op string

// The calls of a filesystem, which name directories and files by number.
const (
	Lookup Op = "lookup" // At, to Inode
	List   Op = "list"   // Inode, to Entries
	Open   Op = "open"   // Inode, which was found At, to Mode, Owner and Mtime; with Writes
	Read   Op = "read"   // Inode, to Data, from the open on

	Create   Op = "create"   // At, exclusively, with Type, Mode and a link's Data, to Inode
	Link     Op = "link"     // Inode, At
	Unlink   Op = "unlink"   // At
	Rmdir    Op = "rmdir"    // At
	Rename   Op = "rename"   // At, To; Exclusive or Exchange
	Truncate Op = "truncate" // Inode, to the size Offset
	Chmod    Op = "chmod"    // Inode or Key, Mode
	SetXattr Op = "setxattr" // Inode, Data
	SetAttr  Op = "setattr"  // Inode; Owner, Mtime or both

	// These write Data to Inode, may set Owner and Mtime, and last until the close, fsync or unlock.
	Write     Op = "write"     // at Offset
	Punch     Op = "punch"     // zeros in place of Length bytes at Offset
	Replace   Op = "replace"   // after O_TRUNC
	Append    Op = "append"    // with O_APPEND
	Increment Op = "increment" // under a lock, after reading Was

	Unlock Op = "unlock" // a file that is only locked
	Edit   Op = "edit"   // a Scratch file, of which no other client knows

	Sync    Op = "fsync"    // the file Inode, which was found At
	SyncDir Op = "fsyncdir" // Inode
	SyncAll Op = "sync"
)

// The calls of an object store. Keys are relative to the history's directory.
const (
	Get     Op = "get"    // Key, to Data, and perhaps Inode; a range if Length is set
	Scan    Op = "scan"   // the keys that begin with Key and follow ToKey, to Sizes and More
	Put     Op = "put"    // Key, Data; Exclusive, or if Conditional only in place of Was
	Copy    Op = "copy"   // Key, ToKey
	Delete  Op = "delete" // Key; if Inode is set, only that file
	Move    Op = "move"   // Key, ToKey; Exclusive or Exchange
	LinkKey Op = "alias"  // Key, ToKey
)

// The calls that concern the whole tree.
const (
	// Audit has found Tree, as it was at one instant of the call.
	Audit Op = "audit"
	// Reset stands for work that the model does not follow. It has left Tree, and no call but an Audit may
	// overlap it. One without a Tree never ends.
	Reset Op = "reset"
)

// AnyTime is the Start of an Audit that may show any earlier instant, as a mirror's target does. It is
// checked unless it may show the work of a Reset.
const AnyTime = 0

// IsRead reports whether a call of this kind leaves all that clients see as it is.
func (o Op) IsRead() bool {
	return o == Lookup || o == List || o == Open || o == Read || o == Get || o == Scan || o == Audit || o == Edit || o == Unlock
}

// IsSync reports whether it is a kind of fsync.
func (o Op) IsSync() bool { return o == Sync || o == SyncDir || o == SyncAll }

// IsChange reports whether it is neither.
func (o Op) IsChange() bool { return !o.IsRead() && !o.IsSync() }

// Result is the class of a call's outcome.
type Result int

// The results.
const (
	Succeeded Result = iota
	Exists
	Gone
	NotEmpty
	Refused   // without effect: by a quota, a read-only bucket, or an ETag that has changed
	Blocked   // by a loss that no fsync has reported
	Reported  // it is the report of a loss
	Failed    // with an unknown outcome
	LostLocks // likewise, because the mount's session has ended
	Reverted  // likewise, because the mount has dropped accepted changes of the file
	Crashed   // likewise, because the caller has crashed
	never     // only the model returns this: no outcome would be right
)

// IsUnknown reports whether a change with this result may or may not take effect.
func (r Result) IsUnknown() bool { return r >= Reported }

// Client is a mount, or a client of S3 or REST.
type Client struct{ Name string }

// Call is a call with its result.
type Call struct {
	Client *Client
	Op     Op

	At, To         Spot
	Key, ToKey     string
	Inode          Number
	Type           Type
	Mode           uint32
	Owner          string
	Mtime          int64
	Offset, Length int64
	Data, Was      string

	Exclusive, Exchange, Conditional, Writes bool
	// Destroys says that it is an unlink, or replaces a content that its open has found.
	Destroys bool
	// Versioned says that versioning was enabled before the call began.
	Versioned bool
	// Accepted says that a mount's write has taken its Data, whatever came of the close.
	Accepted bool
	// Guarded says that it began after the cluster's upgrade was finished, so that late changes are conditional.
	Guarded bool
	// After is an Append on whose offset a Write builds. The Offset of that is the one that its program saw.
	After *Call

	Entries map[string]Number
	Sizes   []Size
	More    bool // the scan's page is not the last
	Tree    *Tree

	Result     Result
	Err        error
	Start, End int64 // by the Clock
	When       time.Time

	implicit []Number // those that the directory Implicit was known to have had
}

// Size is a key in a listing.
type Size struct {
	Key   string
	Bytes int64
}

// TimeFormat is that of the times in a history.
const TimeFormat = "15:04:05.000"

func (c *Call) String() string {
	var s strings.Builder
	fmt.Fprintf(&s, "%s [%d,%d] %s %s", c.When.UTC().Format(TimeFormat), c.Start, c.End, c.Client.Name, c.Op)
	add := func(present bool, format string, args ...any) {
		if present {
			fmt.Fprintf(&s, " "+format, args...)
		}
	}
	add(c.At.Name != "", "%x/%s", c.At.Dir, c.At.Name)
	add(c.To.Name != "", "%x/%s", c.To.Dir, c.To.Name)
	add(c.Key != "", "%s", c.Key)
	add(c.ToKey != "", "%s", c.ToKey)
	add(c.Inode != 0, "inode %x", c.Inode)
	add(c.Exclusive, "exclusively")
	add(c.Exchange, "exchanging")
	add(c.Writes, "for writing")
	add(c.Mode != 0, "mode %o", c.Mode)
	add(c.Owner != "", "owner %s", c.Owner)
	add(c.Mtime != 0, "mtime %d", c.Mtime)
	add(c.Offset != 0 || c.Length != 0, "at %d+%d", c.Offset, c.Length)
	add(c.Data != "", "%s", Describe(c.Data))
	add(c.Conditional, "if %s", Describe(c.Was))
	add(c.Entries != nil, "%v", sortedEntries(c.Entries))
	add(c.Op == Scan, "%v more: %t", c.Sizes, c.More)
	add(c.Err != nil, "-> %v", c.Err)
	return s.String()
}

// Describe abbreviates a file's content.
func Describe(data string) string {
	const shown = 24
	if len(data) <= 2*shown {
		return fmt.Sprintf("%q", data)
	}
	return fmt.Sprintf("%q…%q (%d bytes)", data[:shown], data[len(data)-shown:], len(data))
}

func sortedEntries(entries map[string]Number) map[string]string { // fmt sorts the keys
	shown := map[string]string{}
	for name, number := range entries {
		shown[name] = fmt.Sprintf("%x", number)
	}
	return shown
}

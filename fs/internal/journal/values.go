package journal

import (
	"maps"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Version is that of the journal, its values and the slots of package device. A worker takes over from
// any earlier version, and from no later one. Raise it if an earlier build would misread a change.
const Version = 1

// kind identifies the type of a value. The numbers are stored.
type kind uint8

const (
	kindOrigin kind = iota + 1
	kindNode
	kindOpened
	kindSynthetic
	kindReplayer
	kindWalks
	kindSession
	kindInode
	kindFile
	kindHandle
	kindListing
	kindLocks
	_ // a queued call, of which release 0.4.0 keeps only the path
	kindLostCall
	kindLosses
	kindDropped
	kindPublication
	kindStaleName
	kindLastKnown
	kindCrashLoss
	kindReverted
	kindOmitted
	kindCluster
	kindLayer
	kindExtent
	kindBreaks
	kindOverwrite
	kindSpans
	kindDraft
	kindStep
	kindLog
	kindCall
	kindHolder
	kindGrant
	kindDiscarding
	kindFailure
	kindThread
)

// This file has the values of the FUSE frontend, values_client.go those of the client, and values_unsent.go
// those of the changes that the cluster may lack.

// Origin is what a successor must know before it may read the journal, so the keeper holds it.
type Origin struct {
	Version uint32
	// Init is the kernel's INIT request, and Capabilities are those of the reply.
	Init         string
	Capabilities uint64
	Connection   uint32
	// Generation is that of the file handles of synthetic nodes.
	Generation uint64
	// Fixed has the names of the options that are set, of those that cannot change.
	Fixed                             []string
	TracksPages, CachesLinks, LongTTL bool

	Bucket, Prefix string
	BucketRoot     object.InodeID
	Root           object.Inode
	Snapshot       SnapshotNode // of the root; without a Bucket if there is none
	// These are as in api.Login.
	User, Role       string
	Required, Labels bool
	// Cluster is the ID that the mount's cluster had when the worker began.
	Cluster string
}

func (*Origin) kind() kind { return kindOrigin }
func (v *Origin) fields(c *codec) {
	number(c, &v.Version, &v.Connection)
	number(c, &v.Capabilities, &v.Generation, (*uint64)(&v.BucketRoot))
	c.text(&v.Init, &v.Bucket, &v.Prefix, &v.User, &v.Role)
	c.flags(&v.TracksPages, &v.CachesLinks, &v.LongTTL, &v.Required, &v.Labels)
	list(c, &v.Fixed, textFields)
	inodeFields(&v.Root, c)
	v.Snapshot.fields(c)
	c.text(&v.Cluster)
}

// Node is an inode that the kernel references. Its times count from the start of the mount.
type Node struct {
	ID               object.InodeID
	Lookups          uint64
	MinSize, MaxSize int64
	Perms            [3]uint32
	Names            []IssuedName
	ManyUntil        time.Duration
}

// IssuedName is a name that the kernel may use until a time.
type IssuedName struct {
	object.Spot
	Until time.Duration
}

func (*Node) kind() kind { return kindNode }
func (v *Node) fields(c *codec) {
	number(c, (*uint64)(&v.ID), &v.Lookups)
	number(c, &v.MinSize, &v.MaxSize, (*int64)(&v.ManyUntil))
	number(c, &v.Perms[0], &v.Perms[1], &v.Perms[2])
	list(c, &v.Names, func(name *IssuedName, c *codec) {
		spotFields(&name.Spot, c)
		number(c, &name.Until)
	})
}

// StaleName is a name whose invalidation the kernel may not have got yet.
type StaleName struct{ object.Spot }

func (*StaleName) kind() kind        { return kindStaleName }
func (v *StaleName) fields(c *codec) { spotFields(&v.Spot, c) }

// Opened is one of the kernel's handles.
type Opened struct {
	Fh, Node             uint64
	ID                   uint64 // of its Handle or Listing, if it has one
	Flags, Opener        uint32
	Dir, Direct, Commits bool
}

func (*Opened) kind() kind { return kindOpened }
func (v *Opened) fields(c *codec) {
	number(c, &v.Fh, &v.Node, &v.ID)
	number(c, &v.Flags, &v.Opener)
	c.flags(&v.Dir, &v.Direct, &v.Commits)
}

// Synthetic is a node in .versions or .snapshots, as its ID says.
type Synthetic struct {
	ID, Lookups uint64
	Detached    bool // its path no longer leads to it
	// These are its path.
	Dir, SnapshotID uint64
	Name, Version   string

	Inode    object.InodeID // in .versions
	Snapshot SnapshotNode   // in .snapshots
}

func (*Synthetic) kind() kind { return kindSynthetic }
func (v *Synthetic) fields(c *codec) {
	number(c, &v.ID, &v.Lookups, &v.Dir, &v.SnapshotID, (*uint64)(&v.Inode))
	c.flags(&v.Detached)
	c.text(&v.Name, &v.Version)
	v.Snapshot.fields(c)
}

// SnapshotNode is a history.Node.
type SnapshotNode struct {
	Bucket, Name, Key string
	ID, Mask, Parent  uint64
	Inode             object.Inode
}

func (v *SnapshotNode) fields(c *codec) {
	c.text(&v.Bucket, &v.Name, &v.Key)
	number(c, &v.ID, &v.Mask, &v.Parent)
	inodeFields(&v.Inode, c)
}

// Replayer is a thread that replays changes for inotify.
type Replayer struct{ Process, Thread int }

func (*Replayer) kind() kind        { return kindReplayer }
func (v *Replayer) fields(c *codec) { number(c, &v.Process, &v.Thread) }

// Walks has system calls that are between two requests. As a record it has all of them, and supersedes each
// Thread.
type Walks struct {
	Repeats, Retries []Walk // second walks after ESTALE, as the check of paths and opens track them
	Grants           []Walk // threads that have just given a privilege to the file Found
}

// Walk is the progress of one thread.
type Walk struct {
	Thread         uint32
	Call           string
	Left           time.Duration
	Refused, Found object.InodeID
	Ended          bool
}

func (*Walks) kind() kind { return kindWalks }
func (v *Walks) fields(c *codec) {
	for _, walks := range []*[]Walk{&v.Repeats, &v.Retries, &v.Grants} {
		list(c, walks, func(w *Walk, c *codec) {
			number(c, &w.Thread)
			number(c, &w.Left)
			number(c, &w.Refused, &w.Found)
			c.text(&w.Call)
			c.flags(&w.Ended)
		})
	}
}

// Add adds the walks of other threads.
func (v *Walks) Add(more Walks) {
	v.Repeats, v.Retries, v.Grants = append(v.Repeats, more.Repeats...), append(v.Retries, more.Retries...), append(v.Grants, more.Grants...)
}

// Thread has the walks of one thread. After counts once the request has its reply.
type Thread struct {
	Request       uint64
	Before, After Walks
}

func (*Thread) kind() kind { return kindThread }
func (v *Thread) fields(c *codec) {
	number(c, &v.Request)
	v.Before.fields(c)
	v.After.fields(c)
}

func textFields(s *string, c *codec) { c.text(s) }

func spotFields(at *object.Spot, c *codec) {
	number(c, &at.Dir)
	c.text(&at.Name)
}

// inodeFields has what programs can see of an inode.
func inodeFields(n *object.Inode, c *codec) {
	number(c, (*uint64)(&n.ID), (*uint64)(&n.Parent), (*uint64)(&n.Bucket), &n.Version)
	number(c, &n.Type)
	number(c, &n.Mode, &n.UID, &n.GID, &n.Nlink, &n.VersionLinks, &n.Rdev)
	number(c, &n.Size, &n.Blocks, &n.Atime, &n.Mtime, &n.Ctime, &n.Btime)
	c.text(&n.Target)
	names := slices.Sorted(maps.Keys(n.Xattrs))
	if list(c, &names, textFields); c.decoding && len(names) > 0 {
		n.Xattrs = map[string][]byte{}
	}
	for _, name := range names {
		value := string(n.Xattrs[name])
		if c.text(&value); c.decoding {
			n.Xattrs[name] = []byte(value)
		}
	}
}

package api

import (
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Bucket is one bucket.
type Bucket struct {
	Name    Name      `json:"name"`
	Owner   string    `json:"owner,omitempty"`
	Root    ID        `json:"root"` // the inode of its root directory
	Created time.Time `json:"created"`
	Storage Storage   `json:"storage"`
	// Rewriting is there, in the answers about this one bucket, while its data follows Storage.
	Rewriting *Rewriting `json:"rewriting,omitempty"`
	Quota     *Quota     `json:"quota,omitempty"`
	// Versioning is "enabled", "suspended", or "" in a bucket that never kept versions.
	Versioning string `json:"versioning,omitempty"`
	// MountRetention means that the default retention of object lock covers the files of mounts.
	MountRetention bool `json:"mount_retention,omitempty"`
	// Compression is "zstd", "snappy", "none", or "" where each node does as it is configured.
	Compression string `json:"compression,omitempty"`
	// Encryption: what is written in it is encrypted.
	Encryption bool `json:"encryption,omitempty"`
	// Usage is there in the answers about this one bucket, unless a part of the cluster does not tell.
	Usage *BucketUsage `json:"usage,omitempty"`
	// Unfinished comes with Usage, unless the bucket has no such data.
	Unfinished *UnfinishedUsage `json:"unfinished,omitempty"`
	// Webhook is there in the answers about this one bucket to administrators.
	Webhook *Webhook `json:"webhook,omitempty"`
	// Lifecycle is there in the answers about this one bucket to who may see it: nil does not say that there are no rules.
	Lifecycle []LifecycleRule `json:"lifecycle,omitzero"`
}

// Webhook is who is told of changes in a bucket.
type Webhook struct {
	URL string `json:"url"` // http or https; "", in a change, is none
	// Events are names of S3's (s3:ObjectCreated:Put), or the beginnings of some with a "*"; none: all.
	Events []string `json:"events,omitempty"`
	Prefix string   `json:"prefix,omitempty"` // of keys
	Suffix string   `json:"suffix,omitempty"`
	// Authorization is the value of that header, and Secret, in base64, what messages are signed with. Answers only say, by
	// Authorized and Signed, whether there are any.
	Authorization string `json:"authorization,omitempty"`
	Secret        string `json:"secret,omitempty"`
	Authorized    bool   `json:"authorized,omitempty"`
	Signed        bool   `json:"signed,omitempty"`
}

// Quota bounds what a bucket holds; 0 bounds nothing.
type Quota struct {
	Bytes int64 `json:"bytes,omitempty"` // of its files, each once, whatever the copies
	Files int64 `json:"files,omitempty"` // files and directories
	// SnapshotBytes is how much its snapshots may retain before new ones are refused.
	SnapshotBytes int64 `json:"snapshot_bytes,omitempty"`
}

// BucketUsage is what a bucket holds, in the terms of Quota.
type BucketUsage struct {
	Bytes         int64 `json:"bytes"`
	Files         int64 `json:"files"`
	SnapshotBytes int64 `json:"snapshot_bytes,omitempty"` // that only its snapshots have
}

// UnfinishedUsage is what a bucket stores besides its BucketUsage. Together that may take the quota once more.
type UnfinishedUsage struct {
	UploadBytes int64 `json:"upload_bytes"` // in the parts of multipart uploads
	Uploads     int64 `json:"uploads"`
	// These are of removed files that are still open, or not yet reclaimed.
	NamelessBytes int64 `json:"nameless_bytes"`
	NamelessFiles int64 `json:"nameless_files"`
}

// NewBucket is the body of POST /buckets.
type NewBucket struct {
	Name    Name     `json:"name"`
	Owner   string   `json:"owner,omitempty"`
	Storage *Storage `json:"storage,omitempty"` // nil: the default, three copies
	// Compression is as in BucketChange; "": the default.
	Compression string `json:"compression,omitempty"`
}

// BucketChange is the body of PATCH /buckets/BUCKET.
type BucketChange struct {
	Storage *Storage `json:"storage,omitempty"`
	Quota   *Quota   `json:"quota,omitempty"` // the zero Quota takes it away
	// Versioning has the bucket keep what is replaced or deleted, or no longer.
	Versioning *bool `json:"versioning,omitempty"`
	// MountRetention is as in Client.SetMountRetention.
	MountRetention *bool `json:"mount_retention,omitempty"`
	// Compression is that of what is written from now on: "zstd", "snappy", "none", or "default" for that of each node.
	Compression *string `json:"compression,omitempty"`
	// Encryption has what is written from now on encrypted, or no longer.
	Encryption *bool `json:"encryption,omitempty"`
	// Webhook takes the place of the one before, secrets and all.
	Webhook *Webhook `json:"webhook,omitempty"`
	// Lifecycle takes the place of all rules before; an empty list takes them away.
	Lifecycle *LifecycleRules `json:"lifecycle,omitempty"`
}

// BucketList is the answer to GET /buckets, in name order.
type BucketList struct {
	Buckets []Bucket `json:"buckets"`
}

// Share is a link to an object, good for everybody until it expires, and no longer than the access key that asked for it is there.
type Share struct {
	Path    string    `json:"path"`             // with its query, at the host that was asked
	Expires time.Time `json:"expires,omitzero"` // zero: the node asks nobody for credentials
	// Shortened means that it ends earlier than asked, with the temporary credentials that made it.
	Shortened bool `json:"shortened,omitempty"`
}

// Object is one object by its path.
type Object struct {
	Bucket      Name              `json:"bucket"`
	Key         Name              `json:"key"`
	Size        int64             `json:"size"`
	ETag        string            `json:"etag"` // without quotes
	SHA256      Digest            `json:"sha256,omitempty"`
	Modified    time.Time         `json:"modified"`
	ContentType string            `json:"content_type,omitempty"`
	Meta        map[string]string `json:"meta,omitempty"`
	Inode       ID                `json:"inode"`
	Version     uint64            `json:"version"`
	// LastModified is when the content under the key last changed. Modified is the POSIX mtime, which
	// clients can set.
	LastModified time.Time `json:"last_modified,omitzero"`
	Type         Type      `json:"type,omitempty"`   // of what is neither a file nor a directory
	Target       Name      `json:"target,omitempty"` // of a symlink, which is also its content
	// Mode has the permission bits, in List and Get only. 0 may also mean that the node does not send them.
	Mode uint32 `json:"mode,omitempty"`
}

// ObjectOf describes an inode as the object that it is under a path.
func ObjectOf(bucket, key string, n *object.Inode) Object {
	o := Object{
		Bucket: Name(bucket), Key: Name(key), Size: n.Size, ETag: n.ETag(), SHA256: n.SHA256, Modified: time.Unix(0, n.Mtime).UTC(),
		ContentType: n.ContentTypeAt(key), Meta: n.Meta, Inode: ID(n.ID), Version: n.Version,
		LastModified: time.Unix(0, n.LastModified()).UTC(), Target: Name(n.Target),
	}
	if n.Type != object.TypeRegular && !n.IsDir() {
		o.Type = Type(n.Type)
	}
	return o
}

// ObjectList is a page of a bucket's keys, in byte order. Explicit directories
// are empty objects whose keys end in "/".
type ObjectList struct {
	Objects  []Object `json:"objects"`
	Prefixes []Name   `json:"prefixes,omitempty"` // common prefixes, where a delimiter was given
	Cursor   string   `json:"cursor,omitempty"`   // asks for the next page; "" on the last
}

// Target is the body of ?rename, ?copy and ?link: where to.
type Target struct {
	Bucket Name `json:"bucket,omitempty"` // "": the same bucket
	Key    Name `json:"key"`

	NoReplace bool `json:"no_replace,omitempty"` // refuse when the target exists; a link always does
	Exchange  bool `json:"exchange,omitempty"`   // rename: swap the two

	Replace     bool              `json:"replace,omitempty"` // copy: content type and metadata from here, not from the source
	ContentType string            `json:"content_type,omitempty"`
	Meta        map[string]string `json:"meta,omitempty"`
	SourceMatch []string          `json:"source_match,omitempty"` // copy: the source's ETag is one of these
}

// Upload is a multipart upload under way.
type Upload struct {
	ID      string    `json:"upload"`
	Bucket  Name      `json:"bucket"`
	Key     Name      `json:"key"`
	Started time.Time `json:"started"`
}

// UploadList is a page of the uploads under way.
type UploadList struct {
	Uploads []Upload `json:"uploads"`
	Cursor  string   `json:"cursor,omitempty"`
}

// Part is one part of a multipart upload; numbers run from 1 to 10000.
type Part struct {
	Number   int       `json:"number"`
	Size     int64     `json:"size"`
	ETag     string    `json:"etag"`
	SHA256   Digest    `json:"sha256,omitempty"`
	Modified time.Time `json:"modified,omitzero"`
}

// PartList is a page of an upload's parts, and the body that completes it.
type PartList struct {
	Parts []Part `json:"parts"`
	Next  int    `json:"next,omitempty"` // pass as after for the next page; 0 on the last
	// Sparse takes the place of Parts for a file with holes.
	Sparse *SparseFile `json:"sparse,omitempty"`
}

// SparseFile completes an upload as a file with holes. It has its own list of parts, so that a node
// that ignores it finds none and refuses the request.
type SparseFile struct {
	Parts []Part      `json:"parts"` // they hold the ranges of Data back to back
	Size  int64       `json:"size"`
	Data  []DataRange `json:"data"` // ascending and disjoint; up to MaxDataRanges
}

// DataRange is a part of a SparseFile that is not a hole.
type DataRange struct {
	Offset int64 `json:"offset"`
	Length int64 `json:"length"`
}

// MaxDataRanges is how many ranges of a SparseFile fit into one request, beside all its parts.
const MaxDataRanges = 1 << 15

// NewNode describes an inode to be made.
type NewNode struct {
	Type   Type   `json:"type"`
	Mode   uint32 `json:"mode"` // 07777
	UID    uint32 `json:"uid,omitempty"`
	GID    uint32 `json:"gid,omitempty"`
	Rdev   uint32 `json:"rdev,omitempty"`
	Target Name   `json:"target,omitempty"` // of a symlink
	// Umasked are the permission bits that the maker's umask took from Mode. They
	// count in a directory with a default ACL, which stands in for the umask.
	Umasked uint32 `json:"umasked,omitempty"`
	// Xattrs and ETag are what a file that comes back from a backup has from the start. A directory takes neither.
	Xattrs []Xattr `json:"xattrs,omitempty"`
	ETag   string  `json:"etag,omitempty"` // of the content that comes with it; "": the server's own

	// Exclusive refuses a name that is taken; else the regular file that has it is the answer.
	Exclusive bool `json:"exclusive,omitempty"`
}

// Created is the answer to a create.
type Created struct {
	Inode   Inode `json:"attr"`
	Created bool  `json:"created"` // false: it was there already
	// Parent is the directory's record after it, as a listing shows one, where that was
	// asked for and is at hand.
	Parent Inode `json:"parent,omitzero"`
}

// Removed is the answer to a removal with ?parent.
type Removed struct {
	Parent Inode `json:"parent,omitzero"` // as in Created
}

// SetAttr changes those attributes that are present. Times are nanoseconds since 1970.
type SetAttr struct {
	Mode        *uint32           `json:"mode,omitempty"`
	UID         *uint32           `json:"uid,omitempty"`
	GID         *uint32           `json:"gid,omitempty"`
	Size        *int64            `json:"size,omitempty"`
	Atime       *int64            `json:"atime,string,omitempty"`
	Mtime       *int64            `json:"mtime,string,omitempty"`
	ContentType *string           `json:"content_type,omitempty"`
	Meta        map[string]string `json:"meta,omitempty"` // the whole new set
}

// IsZero reports whether it changes nothing.
func (a SetAttr) IsZero() bool {
	return a.Mode == nil && a.UID == nil && a.GID == nil && a.Size == nil && a.Atime == nil && a.Mtime == nil &&
		a.ContentType == nil && a.Meta == nil
}

// Written is the answer to a write: the new record, and where the bytes went or
// how many were copied.
type Written struct {
	Inode  Inode `json:"attr"`
	Offset int64 `json:"offset"`
	Length int64 `json:"length,omitempty"`
	// Previous is the version that a change of ranges replaced, if the node knows it.
	Previous uint64 `json:"previous_version,omitempty"`
}

// Place is the answer to a seek.
type Place struct {
	Offset int64 `json:"offset"`
}

// CopyRange is the body of a server-side copy of a range.
type CopyRange struct {
	Source       ID    `json:"source"`
	SourceOffset int64 `json:"source_offset"`
	Offset       int64 `json:"offset"`
	Length       int64 `json:"length"`
}

// Publish is the body of a request that has a file show its draft.
type Publish struct {
	Draft ID `json:"draft"`
	// MinSize is how long the file is afterwards at least.
	MinSize int64 `json:"min_size,omitempty"`
	// Attr are set with it. Size is where the file is cut before.
	Attr SetAttr `json:"attr"`
	// Discard ends the draft, and leaves the file as it is.
	Discard bool `json:"discard,omitempty"`
}

// DirEntry is one entry of a directory; Inode is there when it was asked for.
type DirEntry struct {
	Name Name    `json:"name"`
	ID   ID      `json:"inode"`
	Type Type    `json:"type"`
	Attr *Record `json:"attr,omitempty"`
	// Plain: it has no extended attributes. (Those of others are left out of Attr.)
	Plain bool `json:"plain,omitempty"`
}

// DirPage is a page of a directory.
type DirPage struct {
	Entries []DirEntry `json:"entries"`
	Cursor  Name       `json:"cursor,omitempty"` // asks for the next page; "" at the end
}

// TmpfileRequest describes a regular file without a name, which a session holds.
type TmpfileRequest struct {
	Session string  `json:"session"`
	Node    NewNode `json:"node"` // exclusive: it never gets a name
}

// LinkRequest names the inode that gets another name.
type LinkRequest struct {
	Inode ID `json:"inode"`
}

// RenameRequest moves the entry name of one directory.
type RenameRequest struct {
	Name      Name `json:"name"`
	NewDir    ID   `json:"new_dir"`
	NewName   Name `json:"new_name"`
	NoReplace bool `json:"no_replace,omitempty"`
	Exchange  bool `json:"exchange,omitempty"`
}

// WhiteoutRequest is a rename that leaves a whiteout, which UID and GID own, at the old name.
type WhiteoutRequest struct {
	RenameRequest
	UID uint32 `json:"uid,omitempty"`
	GID uint32 `json:"gid,omitempty"`
}

// HoldRequest names files that a session has open.
type HoldRequest struct {
	Session string `json:"session"`
	Inodes  []ID   `json:"inodes"`
	// Tickets has the tickets of those inodes that have one.
	Tickets map[ID]Ticket `json:"tickets,omitempty"`
}

// MaxAccesses is how many reads one request tells of at most.
const MaxAccesses = 1000

// Access is a read of an inode at a time, which had the atime Was before (both in
// nanoseconds since 1970).
type Access struct {
	Inode ID    `json:"inode"`
	Was   int64 `json:"was"`
	At    int64 `json:"at"`
}

// AccessedRequest tells when files were read last.
type AccessedRequest struct {
	Reads []Access `json:"reads"`
}

// Usage is the capacity of the cluster, in bytes and inodes.
type Usage struct {
	TotalBytes  uint64 `json:"total_bytes"`
	FreeBytes   uint64 `json:"free_bytes"`
	TotalInodes uint64 `json:"total_inodes"`
	FreeInodes  uint64 `json:"free_inodes"`
	Quota       bool   `json:"quota,omitempty"` // a bucket's quota leaves less than the disks have
}

// ReserveRequest says how much room a session wants to have in a bucket, in bytes and in all.
type ReserveRequest struct {
	Least int64 `json:"least"`
	Most  int64 `json:"most"`
	// LeastFiles and MostFiles are the same for files and directories.
	LeastFiles int64 `json:"least_files,omitempty"`
	MostFiles  int64 `json:"most_files,omitempty"`
}

// Reservation is the room that a session has in a bucket.
type Reservation struct {
	Bytes     int64 `json:"bytes"`               // fewer than the least that was asked for: refused
	Quota     bool  `json:"quota,omitempty"`     // of a refusal: the quota is in the way, not the disks
	Contested bool  `json:"contested,omitempty"` // of a refusal: there would be room but for other reservations
	Files     int64 `json:"files,omitempty"`     // as Bytes
	Recalling bool  `json:"recalling,omitempty"` // of a refusal: it ends once other clients return their spare
	Anywhere  bool  `json:"anywhere,omitempty"`  // it is a grant, which writes through any node spend
	Versioned bool  `json:"versioned,omitempty"` // overwrites use it up too
	Granted   bool  `json:"granted,omitempty"`   // it is a grant, even if the disks are low and it is not Anywhere
}

// Partition is one Raft group.
type Partition struct {
	ID      object.PartitionID `json:"id"`
	Leader  string             `json:"leader,omitempty"`
	Term    uint64             `json:"term"`
	Applied uint64             `json:"applied"`
	Durable uint64             `json:"durable"`
}

// Health is the answer to GET /healthz and /readyz.
type Health struct {
	Status string `json:"status"` // "ok"
	// FailedDisks counts the data disks that have failed or are missing. The node serves without them.
	FailedDisks int `json:"failed_disks,omitempty"`
	// Faults describes the faulty nodes and links elsewhere in the cluster. The node serves despite them.
	Faults string `json:"faults,omitempty"`
	// FailingMirrors counts the mirrors, from or to the cluster, whose latest attempt has failed.
	FailingMirrors int `json:"failing_mirrors,omitempty"`
}

// The kinds of events.
const (
	EventEntry     = "entry"     // a directory entry was put, replaced or dropped
	EventInode     = "inode"     // attributes or content changed
	EventGap       = "gap"       // events of the partition up to Index are lost: drop what was cached of it
	EventHeartbeat = "heartbeat" // the stream lives; the first line of a stream is one
)

// Event is one line of the event stream. Within a partition Index never falls,
// and several events of one index are one change.
type Event struct {
	Kind      string             `json:"kind"`
	Partition object.PartitionID `json:"partition"`
	Index     uint64             `json:"index,omitempty"`
	Dir       ID                 `json:"dir,omitzero"`
	Name      Name               `json:"name,omitempty"`
	Inode     ID                 `json:"inode,omitzero"`    // none: the entry is gone
	Removed   ID                 `json:"removed,omitzero"`  // what an entry led to that is gone or replaced, if it is known to have no other name
	Unlinked  ID                 `json:"unlinked,omitzero"` // in its place, where that is not known: it lives in another partition
	Version   uint64             `json:"version,omitempty"`
	Time      time.Time          `json:"time,omitzero"`
	// Behind, of a heartbeat: until one without it, changes may be told late, since the node misses a partition's leader.
	Behind bool `json:"behind,omitempty"`
}

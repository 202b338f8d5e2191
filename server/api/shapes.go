package api

import (
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Bucket describes a bucket. Rewriting, Usage, Unfinished, Webhook and Lifecycle appear only in
// responses about this one bucket.
type Bucket struct {
	Name    Name      `json:"name"`
	Owner   string    `json:"owner,omitempty"`
	Root    ID        `json:"root"` // the inode of its root directory
	Created time.Time `json:"created"`
	Storage Storage   `json:"storage"`
	// Rewriting is set while its data is being rewritten in the scheme of Storage.
	Rewriting *Rewriting `json:"rewriting,omitempty"`
	Quota     *Quota     `json:"quota,omitempty"`
	// Versioning is "enabled", "suspended", or "" if it was never enabled.
	Versioning string `json:"versioning,omitempty"`
	// ObjectLock is nil if the bucket has no object lock.
	ObjectLock *ObjectLock `json:"object_lock,omitempty"`
	// MountRetention means that the default retention of object lock covers the files of mounts.
	MountRetention bool `json:"mount_retention,omitempty"`
	// Compression is "zstd", "snappy", "none", or "" if each node uses its own setting.
	Compression string `json:"compression,omitempty"`
	// Encryption means that new data is encrypted.
	Encryption bool `json:"encryption,omitempty"`
	// Usage is nil if a partition does not respond.
	Usage *BucketUsage `json:"usage,omitempty"`
	// Unfinished comes with Usage, unless the bucket has no such data.
	Unfinished *UnfinishedUsage `json:"unfinished,omitempty"`
	// Webhook is shown only to administrators.
	Webhook *Webhook `json:"webhook,omitempty"`
	// Lifecycle is shown only to users who may read it, so nil does not mean that there are no
	// rules.
	Lifecycle []LifecycleRule `json:"lifecycle,omitzero"`
}

// Webhook is an HTTP server that is notified of the changes in a bucket.
type Webhook struct {
	URL string `json:"url"` // http or https; "" removes the webhook
	// Off means that it is sent nothing.
	Off bool `json:"off,omitempty"`
	// Events are S3 event names, such as s3:ObjectCreated:Put, or prefixes of them that end in "*".
	// An empty list means all.
	Events []string `json:"events,omitempty"`
	Prefix string   `json:"prefix,omitempty"` // of keys
	Suffix string   `json:"suffix,omitempty"`
	// Authorization is the value of that header, and Secret is the base64 key that signs messages.
	// Responses omit both; Authorized and Signed say whether they are set. In a request with
	// the URL that the webhook has already, those two keep them.
	Authorization string `json:"authorization,omitempty"`
	Secret        string `json:"secret,omitempty"`
	Authorized    bool   `json:"authorized,omitempty"`
	Signed        bool   `json:"signed,omitempty"`
}

// Quota limits what a bucket stores. A field that is 0 sets no limit.
type Quota struct {
	Bytes int64 `json:"bytes,omitempty"` // of file content, before replication
	Files int64 `json:"files,omitempty"` // files and directories
	// SnapshotBytes is how much its snapshots may retain before new ones are refused.
	SnapshotBytes int64 `json:"snapshot_bytes,omitempty"`
}

// BucketUsage is what a bucket stores, in the units of Quota.
type BucketUsage struct {
	Bytes         int64 `json:"bytes"`
	Files         int64 `json:"files"`
	SnapshotBytes int64 `json:"snapshot_bytes,omitempty"` // that only its snapshots have
}

// UnfinishedUsage is what a bucket stores besides its BucketUsage. It has a separate allowance of
// the same size as the quota.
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
	Storage *Storage `json:"storage,omitempty"` // nil means three copies
	// Compression is as in BucketChange. "" means the default.
	Compression string `json:"compression,omitempty"`
}

// BucketChange is the body of PATCH /buckets/BUCKET.
type BucketChange struct {
	Storage *Storage `json:"storage,omitempty"`
	Quota   *Quota   `json:"quota,omitempty"` // the zero Quota removes it
	// Versioning enables or suspends versioning.
	Versioning *bool `json:"versioning,omitempty"`
	// ObjectLock is as in Client.SetObjectLock.
	ObjectLock *ObjectLock `json:"object_lock,omitempty"`
	// MountRetention is as in Client.SetMountRetention.
	MountRetention *bool `json:"mount_retention,omitempty"`
	// Compression applies to new data: "zstd", "snappy", "none", or "default" for each node's own
	// setting.
	Compression *string `json:"compression,omitempty"`
	// Encryption turns the encryption of new data on or off.
	Encryption *bool `json:"encryption,omitempty"`
	// Webhook replaces the previous one, including its secrets.
	Webhook *Webhook `json:"webhook,omitempty"`
	// Lifecycle replaces all rules. An empty list removes them.
	Lifecycle *LifecycleRules `json:"lifecycle,omitempty"`
}

// BucketList is the response to GET /buckets, in name order.
type BucketList struct {
	Buckets []Bucket `json:"buckets"`
}

// Share is a link with which anyone can read an object. It is valid until it expires, or until the
// access key that created it is removed.
type Share struct {
	Path    string    `json:"path"`             // with its query, relative to the node that responded
	Expires time.Time `json:"expires,omitzero"` // zero if the node requires no credentials
	// Shortened means that it ends earlier than asked, with the temporary credentials that made it.
	Shortened bool `json:"shortened,omitempty"`
}

// Object describes an object.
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
	Type         Type      `json:"type,omitempty"`   // set unless it is a regular file or a directory
	Target       Name      `json:"target,omitempty"` // of a symlink, which is also its content
	// Mode has the permission bits, in List and Get only. 0 may also mean that the node does not send them.
	Mode uint32 `json:"mode,omitempty"`
	// HasACL comes with Mode, and says that the file has a POSIX ACL. The group's bits are then its mask.
	HasACL bool `json:"has_acl,omitempty"`
}

// ObjectOf returns the description of an inode as the object with a key.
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
	Cursor   string   `json:"cursor,omitempty"`   // requests the next page; "" on the last
}

// Target is the destination of a rename, a copy or a link.
type Target struct {
	Bucket Name `json:"bucket,omitempty"` // "" means the source's bucket
	Key    Name `json:"key"`

	NoReplace bool `json:"no_replace,omitempty"` // fail if the target exists, as a link always does
	Exchange  bool `json:"exchange,omitempty"`   // rename: swap the two

	Replace     bool              `json:"replace,omitempty"` // copy: use this content type and metadata, not the source's
	ContentType string            `json:"content_type,omitempty"`
	Meta        map[string]string `json:"meta,omitempty"`
	SourceMatch []string          `json:"source_match,omitempty"` // copy: the source must have one of these ETags
}

// Upload is an unfinished multipart upload.
type Upload struct {
	ID      string    `json:"upload"`
	Bucket  Name      `json:"bucket"`
	Key     Name      `json:"key"`
	Started time.Time `json:"started"`
}

// UploadList is a page of unfinished uploads.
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

// NewNode describes an inode to create.
type NewNode struct {
	Type   Type   `json:"type"`
	Mode   uint32 `json:"mode"` // 07777
	UID    uint32 `json:"uid,omitempty"`
	GID    uint32 `json:"gid,omitempty"`
	Rdev   uint32 `json:"rdev,omitempty"`
	Target Name   `json:"target,omitempty"` // of a symlink
	// Umasked are the permission bits that the caller's umask removed from Mode. They apply in a
	// directory with a default ACL, which replaces the umask.
	Umasked uint32 `json:"umasked,omitempty"`
	// Xattrs and ETag preserve those of a restored file. A directory accepts neither.
	Xattrs []Xattr `json:"xattrs,omitempty"`
	ETag   string  `json:"etag,omitempty"` // of the content in the same request; "" lets the node choose

	// Exclusive makes the create fail if the name is taken. Otherwise it returns the existing
	// regular file.
	Exclusive bool `json:"exclusive,omitempty"`
}

// Created is the response to a create.
type Created struct {
	Inode   Inode `json:"attr"`
	Created bool  `json:"created"` // false if the file already existed
	// Parent is the directory's updated record, as a listing has it, if that was requested and is
	// available.
	Parent Inode `json:"parent,omitzero"`
}

// Removed is the response to a removal with ?parent.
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
	Meta        map[string]string `json:"meta,omitempty"` // replaces all user metadata
}

// IsZero reports whether it changes nothing.
func (a SetAttr) IsZero() bool {
	return a.Mode == nil && a.UID == nil && a.GID == nil && a.Size == nil && a.Atime == nil && a.Mtime == nil &&
		a.ContentType == nil && a.Meta == nil
}

// Written is the response to a write. It has the new record, and the offset of the data or the
// number of bytes copied.
type Written struct {
	Inode  Inode `json:"attr"`
	Offset int64 `json:"offset"`
	Length int64 `json:"length,omitempty"`
	// Previous is the version that a change of ranges replaced, if the node knows it.
	Previous uint64 `json:"previous_version,omitempty"`
}

// Place is the response to a seek.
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

// Publish is the body of a request that applies a draft to its file.
type Publish struct {
	Draft ID `json:"draft"`
	// MinSize is the least size that the file has afterwards.
	MinSize int64 `json:"min_size,omitempty"`
	// Attr is set with the content. Its Size truncates the file before the draft is applied.
	Attr SetAttr `json:"attr"`
	// Discard deletes the draft, and leaves the file unchanged.
	Discard bool `json:"discard,omitempty"`
}

// DirEntry is one entry of a directory. It has the inode's record if that was requested.
type DirEntry struct {
	Name Name    `json:"name"`
	ID   ID      `json:"inode"`
	Type Type    `json:"type"`
	Attr *Record `json:"attr,omitempty"`
	// Plain means that the inode has no extended attributes. Attr omits them in any case.
	Plain bool `json:"plain,omitempty"`
}

// DirPage is a page of a directory.
type DirPage struct {
	Entries []DirEntry `json:"entries"`
	Cursor  Name       `json:"cursor,omitempty"` // requests the next page; "" on the last
}

// TmpfileRequest describes a regular file without a name, to which a session gets an open-file
// reference.
type TmpfileRequest struct {
	Session string  `json:"session"`
	Node    NewNode `json:"node"` // if Exclusive, the file cannot be linked
}

// LinkRequest names the inode to link.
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

// MaxAccesses is the most reads that one request reports.
const MaxAccesses = 1000

// Access is a read of an inode at a time. Was is the access time that it replaces. Both are in
// nanoseconds since 1970.
type Access struct {
	Inode ID    `json:"inode"`
	Was   int64 `json:"was"`
	At    int64 `json:"at"`
}

// AccessedRequest reports when files were last read.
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

// ReserveRequest sets how many bytes in total a session wants reserved in a bucket.
type ReserveRequest struct {
	Least int64 `json:"least"`
	Most  int64 `json:"most"`
	// LeastFiles and MostFiles are the same for files and directories.
	LeastFiles int64 `json:"least_files,omitempty"`
	MostFiles  int64 `json:"most_files,omitempty"`
	// Accepted says that the client has acknowledged Least bytes already, so that they may exceed a quota
	// that was just set. It is sent as HeaderAccepted, which nodes before 0.6.0 ignore.
	Accepted bool `json:"-"`
}

// Reservation is the space that is reserved for a session in a bucket.
type Reservation struct {
	Bytes     int64 `json:"bytes"`               // less than the requested minimum means a refusal
	Quota     bool  `json:"quota,omitempty"`     // the refusal is due to the quota, not the disks
	Contested bool  `json:"contested,omitempty"` // the refusal is due to other reservations
	Files     int64 `json:"files,omitempty"`     // as Bytes
	Recalling bool  `json:"recalling,omitempty"` // the refusal ends once other clients return their spare
	Anywhere  bool  `json:"anywhere,omitempty"`  // it is a quota grant, which writes through any node spend
	Versioned bool  `json:"versioned,omitempty"` // overwrites also consume it
	Granted   bool  `json:"granted,omitempty"`   // it is a quota grant, even if the disks are low and it is not Anywhere
}

// Partition is one Raft group.
type Partition struct {
	ID      object.PartitionID `json:"id"`
	Leader  string             `json:"leader,omitempty"`
	Term    uint64             `json:"term"`
	Applied uint64             `json:"applied"`
	Durable uint64             `json:"durable"`
}

// Health is the response to GET /healthz and /readyz.
type Health struct {
	Status string `json:"status"` // "ok"
	// Metadata is the state of this node's metadata store, unless that is sound.
	Metadata string `json:"metadata,omitempty"`
	// FailedDisks counts the data disks that have failed or are missing. The node serves without them.
	FailedDisks int `json:"failed_disks,omitempty"`
	// Faults describes the faulty nodes and links elsewhere in the cluster. The node serves despite them.
	Faults string `json:"faults,omitempty"`
	// FailingMirrors counts the mirrors, from or to the cluster, whose latest attempt has failed.
	FailingMirrors int `json:"failing_mirrors,omitempty"`
	// FailingJobs counts the background jobs that keep failing on this node.
	FailingJobs int `json:"failing_jobs,omitempty"`
	// Certificate is this node's.
	Certificate CertificateExpiry `json:"certificate,omitzero"`
	// ClockDoubt says why this node doubts the date, and what to do about it.
	ClockDoubt string `json:"clock_doubt,omitempty"`
}

// The kinds of events.
const (
	EventEntry     = "entry"     // a directory entry was created, replaced or removed
	EventInode     = "inode"     // attributes or content changed
	EventGap       = "gap"       // the partition's events up to Index are lost, so discard what is cached of it
	EventHeartbeat = "heartbeat" // the stream is alive; every stream begins with one
)

// Event is one line of the event stream. Within a partition, Index never decreases, and events with
// the same index belong to one change.
type Event struct {
	Kind      string             `json:"kind"`
	Partition object.PartitionID `json:"partition"`
	Index     uint64             `json:"index,omitempty"`
	Dir       ID                 `json:"dir,omitzero"`
	Name      Name               `json:"name,omitempty"`
	Inode     ID                 `json:"inode,omitzero"`    // absent if the entry was removed
	Removed   ID                 `json:"removed,omitzero"`  // the inode of a removed or replaced entry, if it is known to have no other name
	Unlinked  ID                 `json:"unlinked,omitzero"` // set instead of Removed if the inode is in another partition
	Version   uint64             `json:"version,omitempty"`
	Time      time.Time          `json:"time,omitzero"`
	// Behind, in a heartbeat, means that the node has lost contact with a partition's leader.
	// Changes may arrive late until a heartbeat lacks it.
	Behind bool `json:"behind,omitempty"`
}

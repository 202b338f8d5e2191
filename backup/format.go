// Package backup copies snapshots of buckets to a local directory, and restores them through any
// node's REST API. Backups are incremental, equal content is stored once, and a Key encrypts them.
//
// Use Create and Dir.Backup to write a backup, and Open, Dir.Snapshots and Dir.Restore to restore
// one. Forget expires old ones. Header, Entry and End are the lines of a snapshot, and Dir.Entries
// reads them.
package backup

import (
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// format is the newest version. Its snapshots have history, and keep their entries in segments.
	format = 2
	// flatFormat is only read. It is one file with a line for each current name.
	flatFormat = 1
)

func checkFormat(path string, version int) error {
	if version < flatFormat || version > format {
		return object.Errorf(object.KindVersion, "%s has format %d, but this bucketdb supports up to %d: use the release that wrote it, or a newer one", path, version, format)
	}
	return nil
}

// Header is the first line of a snapshot.
type Header struct {
	Format  int        `json:"format"`
	Cluster string     `json:"cluster"`
	Bucket  api.Bucket `json:"bucket"`
	Started time.Time  `json:"started"`
	// DateDoubted says that the node doubted the date, so that Started may be wrong.
	DateDoubted bool `json:"date_doubted,omitempty"`

	// History says that the entries include all versions, with their IDs and locks.
	History bool `json:"history,omitempty"`
	// Source is the cluster's snapshot that was read, or nil if the bucket was read file by file. Chosen
	// says that the run did not take it, so that it may be older than the run.
	Source *api.Snapshot `json:"source,omitempty"`
	Chosen bool          `json:"chosen,omitempty"`
	// Inconsistent says that there is no Source, and that the run lacked Options.AllowInconsistent.
	Inconsistent bool `json:"inconsistent,omitempty"`

	// Sequence numbers the runs under one bucket name, from 1. It is 0 before release 0.5.0.
	Sequence uint64 `json:"sequence,omitempty"`
	// State is the ID of the cluster's latest snapshot that is no newer than what was saved.
	State uint64 `json:"state,omitempty"`
	// Follows names the snapshots without a Sequence that are older, although their dates are later.
	Follows []string `json:"follows,omitempty"`
}

// gaps returns what a snapshot lacks because the bucket's history could not be read, but for what the
// options of a restore omit anyway. It returns nothing for format 1, which never has a history.
func (h *Header) gaps(o Options) (lacking []string) {
	if h.History || h.Format == flatFormat {
		return nil
	}
	if h.Bucket.Versioning != "" && !o.CurrentOnly {
		lacking = append(lacking, "its noncurrent versions, version IDs and locks")
	}
	if !h.Bucket.Encryption && !o.WithoutEncryption { // else a restore encrypts all files, or none
		lacking = append(lacking, "the record of which of its files are encrypted")
	}
	return lacking
}

// historyUnread follows one of the gaps in a report.
const historyUnread = ": the backup could not read the bucket's history"

// inconsistency is what a snapshot with Header.Inconsistent lacks.
const inconsistency = "any file that was renamed during the backup, which read the bucket file by file"

// Entry is one name in a bucket, or one version of it. Entries are sorted by path, so a directory
// precedes its contents, and the versions of a path from the newest to the oldest.
// A directory that could be listed only in part is repeated after its entries, with Missing.
type Entry struct {
	Path   api.Name  `json:"path"` // relative to the bucket, whose root is ""; a directory's ends in "/"
	Node   api.Inode `json:"node,omitzero"`
	Pieces []Piece   `json:"pieces,omitempty"` // of a file's content; gaps between them are holes
	// Link is the path of an earlier entry, of which this is a hard link. In format 1, only that one has
	// the Node and the Pieces.
	Link    api.Name `json:"link,omitempty"`
	Missing string   `json:"missing,omitempty"`

	// The rest is as in api.HistoryEntry, and absent in format 1.
	VersionID   string         `json:"version_id,omitempty"`
	Noncurrent  bool           `json:"noncurrent,omitempty"`
	Marker      bool           `json:"marker,omitempty"`
	Retention   *api.Retention `json:"retention,omitempty"`
	LegalHold   bool           `json:"legal_hold,omitempty"`
	Encrypted   bool           `json:"encrypted,omitempty"`
	CustomerKey bool           `json:"customer_key,omitempty"`
	Edited      bool           `json:"edited,omitempty"`
}

// IsCurrent reports whether the entry is what its path leads to: no earlier version, and no marker.
func (e *Entry) IsCurrent() bool { return !e.Noncurrent && !e.Marker }

func (e *Entry) isLocked() bool { return e.Retention != nil || e.LegalHold }

// mayHaveLinks reports whether other entries can name this one as their Link.
func (e *Entry) mayHaveLinks() bool {
	return e.IsCurrent() && e.Node.Inode != nil && !e.Node.IsDir() && e.Node.Nlink > 1+e.Node.VersionLinks
}

// label names the entry in a report.
func (e *Entry) label() string {
	if e.Noncurrent {
		return string(e.Path) + " (version " + e.VersionID + ")"
	}
	return string(e.Path)
}

// Piece is a range of a file's content. It is stored under its SHA-256.
type Piece struct {
	Offset int64      `json:"offset"`
	Size   int64      `json:"size"`
	SHA256 api.Digest `json:"sha256"`
}

// End is the last line of a snapshot. A snapshot without it is incomplete.
type End struct {
	Entries  int64      `json:"entries"`
	Missing  int64      `json:"missing"`
	Finished time.Time  `json:"finished"`
	SHA256   api.Digest `json:"sha256"` // of all lines of the file before this one
}

// line is one of the four.
type line struct {
	Header *Header `json:"backup,omitempty"`
	*Entry
	Segment *segment `json:"segment,omitempty"`
	End     *End     `json:"end,omitempty"`
}

package api

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A bucket's history is all that a copy of it needs besides its settings. History reads it, and
// PutVersion and ChangeVersion write it.

const (
	// NullVersion is the ID of a version that was stored while versioning was not enabled.
	NullVersion = "null"
	// MaxVersionHeader bounds the JSON line that precedes the content in a PutVersion, in bytes.
	MaxVersionHeader = 8 << 20
)

// HistoryEntry is a directory, the current version of a key, a noncurrent version or a delete marker.
type HistoryEntry struct {
	Key Name `json:"key"` // the root's is "", and a directory's ends in "/"
	// ID is the version ID. It is "" for a directory, and in a bucket that was never versioned.
	ID string `json:"id,omitempty"`
	// Noncurrent is set for all but the latest version of a key, which may be a marker.
	Noncurrent bool `json:"noncurrent,omitempty"`
	Marker     bool `json:"marker,omitempty"`
	// Node has all attributes, with the tags and S3's checksums among the extended ones. Its Btime orders
	// the versions of a key. The time of a marker is its Ctime.
	Node      Inode      `json:"node,omitzero"`
	Retention *Retention `json:"retention,omitempty"`
	LegalHold bool       `json:"legal_hold,omitempty"`
	// Encrypted means encrypted at rest: with the cluster's keys or, with CustomerKey, by SSE-C.
	Encrypted   bool `json:"encrypted,omitempty"`
	CustomerKey bool `json:"customer_key,omitempty"`
	// Edited means that it shares bytes with an earlier version, as after a write in place. PutVersion ignores it.
	Edited bool `json:"edited,omitempty"`

	// Gone means that a key has nothing left. It occurs only with HistoryOptions.Since, and without a Node.
	Gone bool `json:"gone,omitempty"`
	// Unreadable says why the entry has no Node: it is damaged, or the bucket's policy denies reading it.
	Unreadable string `json:"unreadable,omitempty"`
}

// Retention is the period for which a version can be neither changed nor deleted.
type Retention struct {
	Mode  string    `json:"mode"` // "governance" or "compliance"; in a VersionChange, "" removes it
	Until time.Time `json:"until,omitzero"`
}

// HistoryPage is a page of entries in key order, newest first within a key. It may be empty although
// more follow, and a key's entries may continue on the next page.
type HistoryPage struct {
	Entries []HistoryEntry `json:"entries"`
	Cursor  string         `json:"cursor,omitempty"` // requests the next page; "" on the last
}

// HistoryOptions select a page of a history.
type HistoryOptions struct {
	// Snapshot is the state to read. If it is nil, each key is read as it is when its turn comes.
	Snapshot *Snapshot
	// Since is an earlier snapshot. It leaves out most keys that have not changed since, at a cost that
	// depends on the changes alone. A key that is listed has all its entries, or one that is Gone.
	Since  *Snapshot
	Prefix string
	Cursor string
	Limit  int
}

func historyCall(op, method, bucket string) *call {
	return &call{op: op, bucket: bucket, method: method, path: "/buckets/" + EscapeKey(bucket) + "/history",
		mutation: method != "GET"}
}

// History returns a page of everything that a bucket or one of its snapshots has. It fails with KindStale
// once one of the snapshots is deleted.
func (c *Client) History(ctx context.Context, bucket string, o HistoryOptions) (page HistoryPage, err error) {
	k := historyCall("read history", "GET", bucket)
	k.query, k.slow = ListOptions{Prefix: o.Prefix, Cursor: o.Cursor, Limit: o.Limit}.query(), true
	for name, s := range map[string]*Snapshot{"snapshot": o.Snapshot, "since": o.Since} {
		if s != nil {
			k.query.Set(name, s.Name)
			k.query.Set(name+"_id", strconv.FormatUint(s.ID, 10))
		}
	}
	err = c.doJSON(ctx, k, &page)
	return page, err
}

// AtVersion returns a reader whose methods for files read the version with an ID, of the key that they are
// given. The ID "" is the current version.
func (r *SnapshotReader) AtVersion(id string) *SnapshotReader {
	at := *r
	at.version = id
	return &at
}

// VersionIDAt returns the ID of a version or a marker that was created at a time. IDs order a key's
// versions, so two of them need times that differ by a nanosecond at least.
func VersionIDAt(created time.Time, marker bool) string {
	kind := 'v'
	if marker {
		kind = 'd'
	}
	return fmt.Sprintf("%016x%c", ^uint64(created.UnixNano()), kind)
}

// NewVersion is the line of JSON that begins the body of POST /buckets/BUCKET/history. The bytes of a
// regular file follow it.
type NewVersion struct {
	// Entry is stored exactly so, but for the fields of Node that only a cluster can know: the IDs, the
	// counts of links and changes, and Ctime. It gets no default retention. The time in a version ID takes
	// the place of Node.Btime. A marker needs a Node only if its ID is NullVersion, or its time is not that
	// in its ID. A file without an ETag gets its MD5.
	Entry HistoryEntry `json:"entry"`
	// Sparse means that the body has only the ranges in Data, which ascend, and that the rest are holes.
	Sparse bool           `json:"sparse,omitempty"`
	Data   []ChangedRange `json:"data,omitempty"`
	// Replaces is the Node.Version of the key's current file, or 0 if the key must have none. A noncurrent
	// entry ignores it.
	Replaces uint64 `json:"replaces,omitempty"`
	// Precedes is the ID of a later version of the key. A noncurrent entry then stores, and counts toward a
	// quota, only the blocks in which it differs from that one. The body is the same with or without it.
	Precedes string `json:"precedes,omitempty"`
}

// PutVersion adds an entry other than a directory to a key's history, and returns it as it is stored. It
// needs the owner role. content has the bytes of a regular file, and is verified if Node has a SHA-256. A
// sparse file gets none. Only a content that can seek is sent again after a failure.
//
// Nothing is lost by it in a bucket with versioning enabled: a replaced file becomes noncurrent. So write
// a key's versions in any order, but add a latest one only if it is younger than the current file.
//
// It fails with KindExists if the key has a version with that ID, and with KindPrecondition if the current
// file is not the one to replace, or is younger. It fails with KindInvalid if the entry needs versioning or
// object lock that the bucket lacks.
func (c *Client) PutVersion(ctx context.Context, bucket string, v NewVersion, content io.Reader) (stored HistoryEntry, err error) {
	k := historyCall("put version", "POST", bucket)
	k.key, k.byKey = string(v.Entry.Key), true
	line, err := json.Marshal(v)
	if err != nil {
		return stored, k.fail(err)
	}
	line = append(line, '\n')
	if k.body, k.size = bytes.NewReader(line), int64(len(line))+v.ContentBytes(); v.ContentBytes() > 0 {
		if content == nil {
			return stored, k.fail(object.Errorf(object.KindInvalid, "the version has %d bytes, but no content was given", v.ContentBytes()))
		}
		if k.body, err = prefixed(line, content, k.size); err != nil {
			return stored, k.fail(err)
		}
	}
	err = c.doJSON(ctx, k, &stored)
	return stored, err
}

// ContentBytes returns how many bytes follow the line.
func (v *NewVersion) ContentBytes() (n int64) {
	switch node := v.Entry.Node.Inode; {
	case node == nil || v.Entry.Marker || node.Type != object.TypeRegular:
		return 0
	case !v.Sparse:
		return node.Size
	}
	for _, r := range v.Data {
		n += r.Length
	}
	return n
}

// VersionChange is the body of PATCH /buckets/BUCKET/history. It leaves what is nil as it is.
type VersionChange struct {
	Key Name   `json:"key"`
	ID  string `json:"id,omitempty"` // "" is the current version
	// Tags are NAME=VALUE&NAME=VALUE, escaped as in a URL's query. "" removes them.
	Tags      *string    `json:"tags,omitempty"`
	Retention *Retention `json:"retention,omitempty"`
	LegalHold *bool      `json:"legal_hold,omitempty"`
	// Origin is a new value of object.XattrOrigin, which is not empty. It is stored after the rest.
	Origin *string `json:"origin,omitempty"`
}

// ChangeVersion changes what can change in a version. It needs the owner role, and fails with
// KindPermission rather than shorten a retention that is in force, in either mode. Governance can become
// compliance.
func (c *Client) ChangeVersion(ctx context.Context, bucket string, change VersionChange) error {
	k, err := historyCall("change version", "PATCH", bucket).withJSON(change)
	if err != nil {
		return err
	}
	k.key = string(change.Key)
	return c.doJSON(ctx, k, nil)
}

// prefixed returns a body of a given size that has a line and then content. It can be sent again if
// content can seek.
func prefixed(line []byte, content io.Reader, size int64) (io.Reader, error) {
	all := io.MultiReader(bytes.NewReader(line), content)
	s, ok := content.(io.ReadSeeker)
	if !ok || !seekable(content) {
		return all, nil
	}
	start, err := s.Seek(0, io.SeekCurrent)
	return &prefixedBody{line: line, content: s, start: start, size: size, rest: all}, err
}

// prefixedBody seeks as far as a payload needs that: to its start, and to report its size.
type prefixedBody struct {
	line        []byte
	content     io.ReadSeeker
	start, size int64 // start is an offset in content
	rest        io.Reader
}

func (b *prefixedBody) Read(p []byte) (int, error) { return b.rest.Read(p) }

func (b *prefixedBody) Seek(_ int64, whence int) (int64, error) {
	if whence == io.SeekEnd {
		return b.size, nil
	}
	b.rest = io.MultiReader(bytes.NewReader(b.line), b.content)
	_, err := b.content.Seek(b.start, io.SeekStart)
	return 0, err
}

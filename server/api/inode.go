package api

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/unmarshal"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ID is an inode ID in JSON: 16 hexadecimal digits, or "" for none.
type ID object.InodeID

// MarshalText implements encoding.TextMarshaler.
func (i ID) MarshalText() ([]byte, error) {
	if i == 0 {
		return nil, nil
	}
	return []byte(object.InodeID(i).String()), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (i *ID) UnmarshalText(b []byte) error {
	if len(b) == 0 {
		*i = 0
		return nil
	}
	id, err := object.ParseInodeID(string(b))
	*i = ID(id)
	return err
}

// Digest is a hash, which is hexadecimal in JSON. It is empty if there is none.
type Digest []byte

// MarshalText implements encoding.TextMarshaler.
func (d Digest) MarshalText() ([]byte, error) { return []byte(hex.EncodeToString(d)), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Digest) UnmarshalText(b []byte) error {
	raw, err := hex.DecodeString(string(b))
	if err != nil {
		return object.Errorf(object.KindInvalid, "%q is not hexadecimal", b)
	}
	*d = raw
	return nil
}

// typeNames are the file types on the wire, indexed by object.FileType.
func typeNames() [8]string {
	return [8]string{"", "file", "dir", "symlink", "fifo", "socket", "char", "block"}
}

// Type is a file type in JSON: "file", "dir", "symlink", "fifo", "socket", "char" or "block".
type Type object.FileType

// MarshalText implements encoding.TextMarshaler.
func (t Type) MarshalText() ([]byte, error) {
	names := typeNames()
	if int(t) >= len(names) {
		return nil, object.Errorf(object.KindInternal, "file type %d has no name", t)
	}
	return []byte(names[t]), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (t *Type) UnmarshalText(b []byte) error {
	for i, name := range typeNames() {
		if i > 0 && name == string(b) {
			*t = Type(i)
			return nil
		}
	}
	return object.Errorf(object.KindInvalid, `%q is not a file type (file, dir, symlink, fifo, socket, char or block)`, b)
}

// Xattr is one extended attribute.
type Xattr struct {
	Name  Name   `json:"name"`
	Value []byte `json:"value"`
}

// Inode encodes an object.Inode as JSON, without the fields that only nodes use, such as its
// content ID. The zero Inode is null.
type Inode struct{ *object.Inode }

// Record is the JSON form of an Inode. Listings use it directly, because encoding/json scans the
// text of a Marshaler twice.
type Record struct {
	ID          ID                `json:"inode"`
	Type        Type              `json:"type"`
	Mode        uint32            `json:"mode"`
	UID         uint32            `json:"uid"`
	GID         uint32            `json:"gid"`
	Nlink       uint32            `json:"nlink"`
	Size        int64             `json:"size"`
	Blocks      int64             `json:"blocks,omitempty"`
	Room        *int64            `json:"room,omitempty"`
	RoomIn      ID                `json:"room_in,omitzero"`
	Keeps       bool              `json:"keeps,omitempty"`
	Atime       int64             `json:"atime,string"`
	Mtime       int64             `json:"mtime,string"`
	Ctime       int64             `json:"ctime,string"`
	Btime       int64             `json:"btime,string"`
	Modified    int64             `json:"last_modified,string,omitempty"` // if 0, Mtime is the Last-Modified time
	Version     uint64            `json:"version"`
	Change      uint64            `json:"change"`
	Inline      bool              `json:"inline,omitempty"`
	Target      Name              `json:"target,omitempty"`
	Rdev        uint32            `json:"rdev,omitempty"`
	Parent      ID                `json:"parent,omitzero"`
	Implicit    bool              `json:"implicit,omitempty"`
	ContentType string            `json:"content_type,omitempty"`
	ETag        string            `json:"etag,omitempty"` // as readers see it
	GivenETag   bool              `json:"given_etag,omitempty"`
	SHA256      Digest            `json:"sha256,omitempty"`
	Meta        map[string]string `json:"meta,omitempty"`
	Xattrs      []Xattr           `json:"xattrs,omitempty"`

	VersionLinks uint32 `json:"version_links,omitempty"` // how many of Nlink are noncurrent versions
	Ticket       Ticket `json:"ticket,omitzero"`
	Bucket       ID     `json:"bucket,omitzero"` // the root of a bucket that has it; see Client.BucketEvents

	WriteThrough bool `json:"write_through,omitempty"`
}

// MarshalJSON implements json.Marshaler.
func (i Inode) MarshalJSON() ([]byte, error) { return json.Marshal(i.Record()) }

// Record returns the JSON form of the inode, or nil for the zero Inode.
func (i Inode) Record() *Record {
	n := i.Inode
	if n == nil {
		return nil
	}
	w := &Record{
		ID: ID(n.ID), Type: Type(n.Type), Mode: n.Mode, UID: n.UID, GID: n.GID, Nlink: n.Nlink, Size: n.Size, Blocks: n.Blocks, Room: n.Room, RoomIn: ID(n.RoomIn), Keeps: n.Keeps,
		WriteThrough: n.WriteThrough,
		Atime:        n.Atime, Mtime: n.Mtime, Ctime: n.Ctime, Btime: n.Btime, Modified: n.Modified, Version: n.Version, Change: n.Change,
		Inline: n.Inline, Target: Name(n.Target), Rdev: n.Rdev, Parent: ID(n.Parent), Implicit: n.Implicit,
		ContentType: n.ContentType, GivenETag: n.ETagValue != "", SHA256: n.SHA256, Meta: n.Meta, VersionLinks: n.VersionLinks,
		Ticket: Ticket(n.Ticket),
	}
	if !n.BucketHidden {
		w.Bucket = ID(n.Bucket)
	}
	if n.Type == object.TypeRegular {
		w.ETag = n.ETag()
	}
	for name, value := range n.Xattrs {
		w.Xattrs = append(w.Xattrs, Xattr{Name(name), value})
	}
	slices.SortFunc(w.Xattrs, func(a, b Xattr) int { return cmp.Compare(a.Name, b.Name) })
	return w
}

// UnmarshalJSON implements json.Unmarshaler.
func (i *Inode) UnmarshalJSON(b []byte) error {
	var w *Record
	err := json.Unmarshal(b, &w)
	i.Inode = w.Inode()
	return unmarshal.Explain(err)
}

// Inode is the inverse of Inode.Record.
func (w *Record) Inode() *object.Inode {
	if w == nil {
		return nil
	}
	n := &object.Inode{
		ID: object.InodeID(w.ID), Type: object.FileType(w.Type), Mode: w.Mode, UID: w.UID, GID: w.GID, Nlink: w.Nlink, Size: w.Size,
		Blocks: w.Blocks, Room: w.Room, RoomIn: object.InodeID(w.RoomIn), Keeps: w.Keeps, WriteThrough: w.WriteThrough,
		Atime: w.Atime, Mtime: w.Mtime, Ctime: w.Ctime, Btime: w.Btime, Modified: w.Modified, Version: w.Version, Change: w.Change,
		Inline: w.Inline, Target: string(w.Target), Rdev: w.Rdev, Parent: object.InodeID(w.Parent), Implicit: w.Implicit,
		ContentType: w.ContentType, SHA256: w.SHA256, Meta: w.Meta, VersionLinks: w.VersionLinks, Ticket: uint64(w.Ticket),
		Bucket: object.InodeID(w.Bucket),
	}
	if w.GivenETag {
		n.ETagValue = w.ETag
	}
	if len(w.Xattrs) > 0 {
		n.Xattrs = make(map[string][]byte, len(w.Xattrs))
		for _, x := range w.Xattrs {
			n.Xattrs[string(x.Name)] = x.Value
		}
	}
	return n
}

package metacache

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// block has consecutive files of a directory. Each is encoded as its differences from the one before,
// with only the attributes that the client needs: without its ETag, a write's condition may fail, and it is sent again without one. It never leaves memory, so it has no version.
type block struct {
	first, last     string
	leastID, mostID object.InodeID
	files           int
	data            []byte
}

// packedFile is an entry without a File, and its attributes or nil.
type packedFile struct {
	*Entry
	attr *object.Inode
}

// The flags of an encoded file.
const (
	isCoverable = 1 << iota
	hasAttr
	hasKind   // its mode or owner differs from the previous file's
	hasRare   // a target, device or extended attributes
	hasTicket // Inode.Ticket
	isKept    // Inode.Keeps
	hasBucket // its bucket differs from the previous file's
)

func (b block) isEmpty() bool { return b.files == 0 }

func (b block) bytes() int64 { return int64(96 + len(b.first) + len(b.last) + cap(b.data)) }

// encode returns the block of some sorted files.
func encode(files []packedFile, withAttrs bool) block {
	b := block{first: files[0].Name, last: files[len(files)-1].Name, leastID: math.MaxUint64, files: len(files)}
	w, name, before := make([]byte, 0, 96*len(files)), "", &object.Inode{}
	put := func(values ...int64) {
		for _, v := range values {
			w = binary.AppendVarint(w, v)
		}
	}
	putText := func(s string) { w = append(binary.AppendVarint(w, int64(len(s))), s...) }
	var id object.InodeID
	for _, e := range files {
		n, flags := e.attr, flagIf(e.coverable && withAttrs, isCoverable)
		if n != nil && withAttrs {
			flags |= hasAttr | flagIf(n.Mode != before.Mode || n.UID != before.UID || n.GID != before.GID || n.VersionLinks != before.VersionLinks, hasKind) |
				flagIf(n.Target != "" || n.Rdev != 0 || len(n.Xattrs) > 0, hasRare) | flagIf(n.Ticket != 0, hasTicket) | flagIf(n.Keeps, isKept) |
				flagIf(n.Bucket != before.Bucket, hasBucket)
		}
		shared := 0
		for shared < min(len(name), len(e.Name)) && name[shared] == e.Name[shared] {
			shared++
		}
		w = append(w, flags, byte(e.Type))
		put(int64(e.ID-id), int64(shared))
		putText(e.Name[shared:])
		id, name, b.leastID, b.mostID = e.ID, e.Name, min(b.leastID, e.ID), max(b.mostID, e.ID)
		if flags&hasAttr == 0 {
			continue
		}
		// Each time is near some other, and differences wrap around.
		put(n.Size, n.Blocks-n.Size, int64(n.Version-id.Born()), int64(n.Change-n.Version),
			n.Ctime-before.Ctime, n.Btime-n.Ctime, n.Mtime-n.Ctime-(before.Mtime-before.Ctime), n.Atime-n.Btime-(before.Atime-before.Btime))
		if flags&hasKind != 0 {
			put(int64(n.Mode), int64(n.UID), int64(n.GID), int64(n.VersionLinks))
		}
		if flags&hasBucket != 0 {
			put(int64(n.Bucket))
		}
		if flags&hasTicket != 0 {
			w = binary.LittleEndian.AppendUint64(w, n.Ticket)
		}
		if flags&hasRare != 0 {
			putText(n.Target)
			put(int64(n.Rdev), int64(len(n.Xattrs)))
			for key, value := range n.Xattrs {
				putText(key)
				putText(string(value))
			}
		}
		before = n
	}
	b.data = bytes.Clone(w)
	return b
}

func flagIf(set bool, flag byte) byte {
	if set {
		return flag
	}
	return 0
}

// decode is the inverse of encode.
func (b block) decode() []packedFile {
	r, name, before := b.data, "", &object.Inode{}
	get := func() int64 {
		v, size := binary.Varint(r)
		r = r[size:]
		return v
	}
	getBytes := func(size int64) (s []byte) {
		s, r = r[:size:size], r[size:]
		return s
	}
	var id object.InodeID
	files := make([]packedFile, b.files)
	for i := range files {
		head := getBytes(2)
		id += object.InodeID(get())
		name = name[:get()]
		name += string(getBytes(get()))
		flags, e := head[0], &Entry{Name: name, ID: id, Type: object.FileType(head[1])}
		if e.coverable, files[i].Entry = flags&isCoverable != 0, e; flags&hasAttr == 0 {
			continue
		}
		n := &object.Inode{ID: id, Type: e.Type, Nlink: 1, Keeps: flags&isKept != 0, Size: get(),
			Mode: before.Mode, UID: before.UID, GID: before.GID, VersionLinks: before.VersionLinks}
		n.Blocks = n.Size + get()
		n.Version = id.Born() + uint64(get())
		n.Change = n.Version + uint64(get())
		n.Ctime = before.Ctime + get()
		n.Btime = n.Ctime + get()
		n.Mtime = n.Ctime + before.Mtime - before.Ctime + get()
		n.Atime = n.Btime + before.Atime - before.Btime + get()
		if flags&hasKind != 0 {
			n.Mode, n.UID, n.GID, n.VersionLinks = uint32(get()), uint32(get()), uint32(get()), uint32(get())
		}
		if n.Bucket = before.Bucket; flags&hasBucket != 0 {
			n.Bucket = object.InodeID(get())
		}
		if flags&hasTicket != 0 {
			n.Ticket = binary.LittleEndian.Uint64(getBytes(8))
		}
		if flags&hasRare != 0 {
			n.Target, n.Rdev = string(getBytes(get())), uint32(get())
			for count := get(); count > 0; count-- {
				if n.Xattrs == nil {
					n.Xattrs = map[string][]byte{}
				}
				key := string(getBytes(get()))
				n.Xattrs[key] = bytes.Clone(getBytes(get()))
			}
		}
		files[i].attr, before = n, n
	}
	return files
}

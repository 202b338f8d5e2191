package namespace

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A listing decodes a dentry and an inode for each key, and an entry decodes several inodes. The
// reflection in package cbor would take a third of a listing's time.
//
// The functions here decode the common records directly. They leave all
// others to the codec, including damaged records and those with a field that is not listed here.

// decodeDentry decodes a dentryRec.
func decodeDentry(b []byte) (dentryRec, error) {
	if r, ok := commonDentry(b); ok {
		return r, nil
	}
	var r dentryRec
	err := codec.dec.Unmarshal(b, &r)
	return r, err
}

// decodeInode decodes the inode in an inodeRec. The result shares no memory with b.
func decodeInode(b []byte) (*object.Inode, error) {
	n, _, _, err := decodeClaimed(b)
	return n, err
}

// decodeClaimed is decodeInode with the record's Claim and MarkedIn.
func decodeClaimed(b []byte) (_ *object.Inode, _ Claim, anchor object.InodeID, _ error) {
	var rest inodeRec
	if n := new(object.Inode); commonRecordInto(b, n, &rest) {
		return n, rest.Claim, rest.MarkedIn, nil
	}
	var r inodeRec
	if err := codec.dec.Unmarshal(b, &r); err != nil {
		return nil, Claim{}, 0, err
	}
	return &r.I, r.Claim, r.MarkedIn, nil
}

func commonDentry(b []byte) (r dentryRec, ok bool) {
	d := decoder{rest: b}
	for left, key := d.length(cborMap), uint64(0); left > 0 && !d.failed; left-- {
		switch key = d.keyAfter(key); key {
		case 1:
			r.Inode = object.InodeID(d.uint64())
		case 2:
			r.Type = object.FileType(d.uint(math.MaxUint8))
		case 5:
			r.Since = d.uint64()
		case 6:
			r.Renamed = d.uint64()
		case 7:
			r.Copied = d.uint64()
		case 120:
			r.In = object.InodeID(d.uint64())
		default:
			d.failed = true
		}
	}
	return r, d.done()
}

// decodeInodeRec decodes a whole record. The result shares no memory with b.
func decodeInodeRec(b []byte) (*inodeRec, error) {
	r := new(inodeRec)
	if commonRecordInto(b, &r.I, r) {
		r.Hints, r.SavedAs, r.Trail = slices.Clone(r.Hints), slices.Clone(r.SavedAs), slices.Clone(r.Trail)
		r.PermissionTrail = slices.Clone(r.PermissionTrail)
		return r, nil
	}
	*r = inodeRec{}
	return r, codec.dec.Unmarshal(b, r)
}

// commonRecordInto decodes a record's inode into n, and the rest into r, whose hints then point into b.
func commonRecordInto(b []byte, n *object.Inode, r *inodeRec) (ok bool) {
	d := decoder{rest: b}
	for left, key := d.length(cborMap), uint64(0); left > 0 && !d.failed; left-- {
		switch key = d.keyAfter(key); key {
		case 1:
			d.inode(n)
		case 4:
			r.Still = d.bool()
		case 5:
			r.Kept = d.uint64()
		case 6:
			r.Gone = d.uint64()
		case 7:
			r.Linkable = d.bool()
		case 8:
			r.Counted = d.bool()
		case 10:
			r.Next = object.InodeID(d.uint64())
		case 12:
			d.claim(&r.Claim)
		case 13:
			r.Since = d.uint64()
		case 14:
			r.InlineSince = d.uint64()
		case 16:
			r.MarkedIn = object.InodeID(d.uint64())
		case 17:
			r.Hints = d.span(cborBytes)
		case 18:
			r.Trail = d.span(cborBytes)
		case 60:
			r.PermissionTrail = d.span(cborBytes)
		case 130:
			r.Unlinked = d.bool()
		case 131:
			r.Uncharged = d.int64()
		case 210:
			r.LastCopy = object.InodeID(d.uint64())
		case 212:
			r.SavedAs = d.span(cborBytes)
		case 213:
			r.LockCopied = d.bool()
		case 214:
			r.Encrypted = d.bool()
		case 215:
			id := d.span(cborBytes)
			copy(r.Writer[:], id)
			d.failed = d.failed || len(id) != len(r.Writer)
		case 217:
			r.MayBeOpen = d.bool()
		case 253:
			r.ByMount = d.bool()
		default:
			d.failed = true
		}
	}
	return d.done()
}

func (d *decoder) claim(c *Claim) {
	for left, key := d.length(cborMap), uint64(0); left > 0 && !d.failed; left-- {
		switch key = d.keyAfter(key); key {
		case 1:
			id := d.span(cborBytes)
			copy(c.Holder[:], id)
			d.failed = d.failed || len(id) != len(c.Holder)
		case 2:
			c.Index = d.uint64()
		case 3:
			c.Batched = d.bool()
		case 4:
			c.Whole = d.bool()
		default:
			d.failed = true
		}
	}
}

func (d *decoder) inode(n *object.Inode) {
	for left, key := d.length(cborMap), uint64(0); left > 0 && !d.failed; left-- {
		switch key = d.keyAfter(key); key {
		case 1:
			n.ID = object.InodeID(d.uint64())
		case 2:
			n.Type = object.FileType(d.uint(math.MaxUint8))
		case 3:
			n.Mode = d.uint32()
		case 4:
			n.UID = d.uint32()
		case 5:
			n.GID = d.uint32()
		case 6:
			n.Nlink = d.uint32()
		case 7:
			n.Size = d.int64()
		case 8:
			n.Atime = d.int64()
		case 9:
			n.Mtime = d.int64()
		case 10:
			n.Ctime = d.int64()
		case 11:
			n.Btime = d.int64()
		case 12:
			n.Version = d.uint64()
		case 13:
			n.Change = d.uint64()
		case 14:
			id := d.span(cborBytes)
			copy(n.Content[:], id)
			d.failed = d.failed || len(id) != len(n.Content)
		case 15:
			n.Inline = d.bool()
		case 16:
			n.Target = d.text()
		case 17:
			n.Rdev = d.uint32()
		case 18:
			n.Parent = object.InodeID(d.uint64())
		case 19:
			n.Implicit = d.bool()
		case 20:
			n.ContentType = d.text()
		case 21:
			n.ETagValue = d.text()
		case 22:
			n.SHA256 = d.bytes()
		case 23:
			n.Meta = map[string]string{}
			for pairs := d.length(cborMap); pairs > 0 && !d.failed; pairs-- {
				name := d.text()
				n.Meta[name] = d.text()
			}
		case 24:
			n.Xattrs = map[string][]byte{}
			for pairs := d.length(cborMap); pairs > 0 && !d.failed; pairs-- {
				name := d.text()
				n.Xattrs[name] = d.bytes()
			}
		case 25:
			n.Blocks = d.int64()
		case 26:
			n.Scheme = object.Scheme(d.uint(math.MaxUint16))
		case 27:
			n.Bucket = object.InodeID(d.uint64())
		case 29:
			n.Null = d.bool()
		case 30:
			n.CopyOf = object.InodeID(d.uint64())
		case 31:
			n.CopyAt = d.uint64()
		case 34:
			n.DraftOf = object.InodeID(d.uint64())
		case 35:
			n.Modified = d.int64()
		case 36:
			n.Previous = object.InodeID(d.uint64())
		case 37:
			n.Moved = d.int64()
		case 38:
			n.VersionLinks = d.uint32()
		case 44:
			n.Imported = d.bool()
		default:
			d.failed = true
		}
	}
}

// Major types and simple values of CBOR (RFC 8949, section 3), as in an item's first byte.
const (
	cborUint  = 0 << 5
	cborBytes = 2 << 5
	cborText  = 3 << 5
	cborMap   = 5 << 5
	cborFalse = 7<<5 | 20
	cborTrue  = 7<<5 | 21
)

// decoder reads CBOR items of definite length. Once failed is set, its results mean nothing.
type decoder struct {
	rest   []byte
	failed bool
}

// done reports whether all input was decoded.
func (d *decoder) done() bool { return !d.failed && len(d.rest) == 0 }

// head reads the head of an item of one major type, and returns its argument.
func (d *decoder) head(major byte) (arg uint64) {
	b := d.rest
	if len(b) == 0 || b[0]&0xe0 != major {
		d.failed = true
		return 0
	}
	switch info := b[0] & 0x1f; {
	case info < 24:
		arg, d.rest = uint64(info), b[1:]
	case info == 24 && len(b) > 1:
		arg, d.rest = uint64(b[1]), b[2:]
	case info == 25 && len(b) > 2:
		arg, d.rest = uint64(binary.BigEndian.Uint16(b[1:])), b[3:]
	case info == 26 && len(b) > 4:
		arg, d.rest = uint64(binary.BigEndian.Uint32(b[1:])), b[5:]
	case info == 27 && len(b) > 8:
		arg, d.rest = binary.BigEndian.Uint64(b[1:]), b[9:]
	default:
		d.failed = true
	}
	return arg
}

// length reads the head of a string or map, whose length cannot exceed the remaining input.
func (d *decoder) length(major byte) int {
	n := d.head(major)
	if n > uint64(len(d.rest)) {
		d.failed = true
		return 0
	}
	return int(n)
}

// keyAfter reads a field's key. The codec writes keys in ascending order.
func (d *decoder) keyAfter(last uint64) uint64 {
	key := d.uint64()
	d.failed = d.failed || key <= last
	return key
}

func (d *decoder) uint(limit uint64) uint64 {
	n := d.uint64()
	d.failed = d.failed || n > limit
	return n
}

func (d *decoder) uint64() uint64 { return d.head(cborUint) }
func (d *decoder) uint32() uint32 { return uint32(d.uint(math.MaxUint32)) }

// int64 fails for a negative number.
func (d *decoder) int64() int64 { return int64(d.uint(math.MaxInt64)) }

func (d *decoder) bool() bool {
	if len(d.rest) == 0 || d.rest[0] != cborFalse && d.rest[0] != cborTrue {
		d.failed = true
		return false
	}
	value := d.rest[0] == cborTrue
	d.rest = d.rest[1:]
	return value
}

// span returns a string's bytes without copying them.
func (d *decoder) span(major byte) []byte {
	n := d.length(major)
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) text() string  { return string(d.span(cborText)) }
func (d *decoder) bytes() []byte { return append([]byte{}, d.span(cborBytes)...) }

package mirror

import (
	"crypto/sha256"
	"strings"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/klauspost/compress/zstd"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Two clusters exchange messages in CBOR, each compressed with zstd. Field numbers are never reused.

const (
	// wireVersion is the version of the messages.
	wireVersion = 1
	// MaxMessage bounds a message, compressed or not.
	MaxMessage = 16 << 20
)

// request is a source's message. Without an operation it asks for the target's state.
type request struct {
	Version int    `cbor:"1,keyasint"`
	Source  string `cbor:"2,keyasint"` // the source's cluster and bucket

	Attach *attachRequest `cbor:"10,keyasint,omitempty"`
	Begin  *beginRequest  `cbor:"11,keyasint,omitempty"`
	Apply  *applyRequest  `cbor:"12,keyasint,omitempty"`
	Commit *commitRequest `cbor:"13,keyasint,omitempty"`
	Verify *verifyRequest `cbor:"14,keyasint,omitempty"`
	// Has asks which of these noncurrent versions the base has.
	Has []string `cbor:"15,keyasint,omitempty"`
}

// response has the target's state after the request.
type response struct {
	// Promoted means that the bucket has been a target, and takes no more.
	Promoted   bool        `cbor:"1,keyasint,omitempty"`
	Base       object.TxID `cbor:"2,keyasint,omitzero"`
	Next       object.TxID `cbor:"3,keyasint,omitzero"`
	Done       position    `cbor:"4,keyasint,omitzero"`
	Generation uint64      `cbor:"5,keyasint,omitempty"`
	// More means that a purge or a listing has to be continued.
	More    bool           `cbor:"6,keyasint,omitempty"`
	Entries []listedEntry  `cbor:"7,keyasint,omitempty"`
	Sums    []windowResult `cbor:"8,keyasint,omitempty"`
	// Settles and History are always set. A source of 0.5.0 reads them, and a target without History is
	// below protocol 24.
	Settles bool   `cbor:"9,keyasint,omitempty"`
	History bool   `cbor:"10,keyasint,omitempty"`
	Has     []bool `cbor:"11,keyasint,omitempty"`
}

type position = namespace.MirrorPosition

// The phases of a transfer, in order.
const (
	phaseHold uint8 = iota
	phaseRemove
	phasePurge
	phaseAttach
	phaseFiles
	phaseDirs // and, before them, the noncurrent versions
	phaseFinish
)

type attachRequest struct {
	Base      object.TxID   `cbor:"1,keyasint,omitzero"`
	Every     time.Duration `cbor:"2,keyasint"`
	Encrypted bool          `cbor:"3,keyasint,omitempty"` // the target must be
}

// beginRequest starts or resumes a transfer, under a new generation.
type beginRequest struct {
	Base      object.TxID     `cbor:"1,keyasint,omitzero"`
	Point     object.TxID     `cbor:"2,keyasint"`
	Growth    namespace.Usage `cbor:"3,keyasint"` // at least
	Encrypted bool            `cbor:"4,keyasint,omitempty"`
	History   bool            `cbor:"5,keyasint,omitempty"`
}

type applyRequest struct {
	Generation uint64   `cbor:"1,keyasint"`
	Done       position `cbor:"2,keyasint"` // its phase is that of the operations
	Ops        []op     `cbor:"3,keyasint"`
}

// commitRequest completes a transfer or, if the point is the base, confirms that the source still has it.
type commitRequest struct {
	Point      object.TxID   `cbor:"1,keyasint"`
	Generation uint64        `cbor:"2,keyasint,omitempty"`
	Age        time.Duration `cbor:"3,keyasint,omitempty"` // since the source had that state
	Every      time.Duration `cbor:"4,keyasint"`
	Demoted    bool          `cbor:"5,keyasint,omitempty"`
	Encrypted  *bool         `cbor:"6,keyasint,omitempty"` // the target must be; a source that omits it is too old

	AtSource namespace.MirrorAtSource `cbor:"7,keyasint,omitzero"`
	// Settings go with a point that has history, unless its bucket was never versioned.
	Settings *historySettings `cbor:"8,keyasint,omitempty"`
}

// historySettings are a source's versioning and object lock.
type historySettings struct {
	Suspended      bool              `cbor:"1,keyasint,omitempty"`
	Locks          bool              `cbor:"2,keyasint,omitempty"`
	Default        control.Retention `cbor:"3,keyasint,omitzero"`
	MountRetention bool              `cbor:"4,keyasint,omitempty"`
}

func (s *historySettings) check() error {
	const maxYears = 100
	if d := s.Default; d.Mode > object.Compliance || min(d.Days, d.Years) != 0 || d.Days > 366*maxYears || d.Years > maxYears ||
		(d.Mode == object.NoRetention) != (d.Days+d.Years == 0) {
		return badMessage("its default retention is invalid")
	}
	return nil
}

// op is one operation. Its phase says what it does.
type op struct {
	// Key is the key in the base in the phases hold and remove, and else the new one. That of a noncurrent
	// version is its hidden key.
	Key string `cbor:"1,keyasint,omitempty"`
	// Stashed, unless 0, names an entry in the stash. It is the source's inode ID.
	Stashed object.InodeID `cbor:"2,keyasint,omitempty"`
	Attr    *attributes    `cbor:"3,keyasint,omitempty"`

	// These are for a file. An operation opens it, writes Pieces, and with Finish sets Attr.
	Open   openMode `cbor:"4,keyasint,omitempty"`
	Shared string   `cbor:"5,keyasint,omitempty"` // for openCopy a key in the base, and for openBefore one as Key is
	Pieces []piece  `cbor:"6,keyasint,omitempty"`
	Finish bool     `cbor:"7,keyasint,omitempty"`

	// Everything makes a purge empty the whole bucket. Only a target that takes offers knows it.
	Everything bool `cbor:"8,keyasint,omitempty"`
	// SharedETag is, for openBefore, the ETag of Shared.
	SharedETag string `cbor:"9,keyasint,omitempty"`
}

// openMode says where an operation finds its file. All but openAgain give it the size in Attr.
type openMode uint8

const (
	openAgain    openMode = iota // an earlier operation has opened it
	openExisting                 // the base has it under the same name
	openNew                      // a new inode, all hole
	openCopy                     // a new inode with the content of Shared
	openHeld                     // a link to the entry in the stash
	openLinked                   // the same, which is created if necessary
	openBefore                   // a new version with the content of Shared, which is its successor
)

// follows returns the key of the version that must be complete before an operation, or "".
func (o *op) follows() string {
	if o.Open == openBefore && isVersion(o.Shared) {
		return o.Shared
	}
	return ""
}

// writesFile reports whether an operation of a phase opens a file or a noncurrent version.
func (o *op) writesFile(phase uint8) bool {
	if isVersion(o.Key) {
		return phase == phaseHold || phase == phaseDirs
	}
	return phase == phaseFiles && !strings.HasSuffix(o.Key, "/")
}

// piece is a range of a file. Without Data it is a hole.
type piece struct {
	Offset int64  `cbor:"1,keyasint,omitempty"`
	Length int64  `cbor:"2,keyasint"`
	Data   []byte `cbor:"3,keyasint,omitempty"`
	SHA256 []byte `cbor:"4,keyasint,omitempty"`
	// Cipher is that of the first byte of Data, which is the ciphertext of an SSE-C object.
	Cipher *object.Cipher `cbor:"5,keyasint,omitempty"`

	hole bool // at the source, until Data is read
}

// attributes is all of an inode that arrives, but for its content and its links.
type attributes struct {
	Type        object.FileType   `cbor:"1,keyasint"`
	Mode        uint32            `cbor:"2,keyasint,omitempty"`
	UID         uint32            `cbor:"3,keyasint,omitempty"`
	GID         uint32            `cbor:"4,keyasint,omitempty"`
	Size        int64             `cbor:"5,keyasint,omitempty"`
	Atime       int64             `cbor:"6,keyasint,omitempty"`
	Mtime       int64             `cbor:"7,keyasint,omitempty"`
	Btime       int64             `cbor:"8,keyasint,omitempty"`
	Modified    int64             `cbor:"9,keyasint,omitempty"`
	Moved       int64             `cbor:"10,keyasint,omitempty"`
	Target      string            `cbor:"11,keyasint,omitempty"`
	Rdev        uint32            `cbor:"12,keyasint,omitempty"`
	Implicit    bool              `cbor:"13,keyasint,omitempty"`
	ContentType string            `cbor:"14,keyasint,omitempty"`
	ETag        string            `cbor:"15,keyasint,omitempty"`
	SHA256      []byte            `cbor:"16,keyasint,omitempty"`
	Meta        map[string]string `cbor:"17,keyasint,omitempty"`
	Xattrs      map[string][]byte `cbor:"18,keyasint,omitempty"`
	// Encrypted asks to encrypt the file, also in a bucket that does not.
	Encrypted bool `cbor:"19,keyasint,omitempty"`
	// Version is set for the files of a point with history.
	Version *versionAttributes `cbor:"20,keyasint,omitempty"`
}

// versionAttributes are what history adds to a file. With Btime, Null gives its version ID.
type versionAttributes struct {
	Null   bool              `cbor:"1,keyasint,omitempty"`
	Retain *object.Retention `cbor:"2,keyasint,omitempty"`
	// Ctime is when a version became noncurrent, and the time of a marker.
	Ctime    int64  `cbor:"3,keyasint,omitempty"`
	KeyCheck []byte `cbor:"4,keyasint,omitempty"` // of an SSE-C object
}

// version returns the Version of attributes, which may be nil.
func (a *attributes) version() *versionAttributes {
	if a == nil {
		return nil
	}
	return a.Version
}

func attributesOf(n *object.Inode) *attributes {
	a := &attributes{Type: n.Type, Mode: n.Mode, UID: n.UID, GID: n.GID, Size: n.Size, Atime: n.Atime, Mtime: n.Mtime, Btime: n.Btime,
		Modified: n.LastModified(), Moved: n.Moved, Target: n.Target, Rdev: n.Rdev, Implicit: n.Implicit, ContentType: n.ContentType,
		ETag: n.ETag(), SHA256: n.SHA256, Meta: n.Meta, Xattrs: n.Xattrs}
	if n.Parent == object.RootInode { // a bucket's owner and settings stay at their site
		a.Meta, a.Xattrs = nil, namespace.WithSettingsOf(n.Xattrs, nil)
	}
	return a
}

func (a *attributes) inode() object.Inode {
	n := object.Inode{Type: a.Type, Mode: a.Mode, UID: a.UID, GID: a.GID, Size: a.Size, Atime: a.Atime, Mtime: a.Mtime, Btime: a.Btime,
		Modified: a.Modified, Moved: a.Moved, Target: a.Target, Rdev: a.Rdev, Implicit: a.Implicit, ContentType: a.ContentType,
		ETagValue: a.ETag, SHA256: a.SHA256, Meta: a.Meta, Xattrs: a.Xattrs}
	if v := a.Version; v != nil {
		n.Imported, n.Null, n.Retain, n.Ctime = true, v.Null, v.Retain, v.Ctime
	}
	return n
}

// bytes estimates the encoded size.
func (a *attributes) bytes() int {
	if a == nil {
		return 0
	}
	return 200 + len(a.Target) + len(a.ContentType) + len(a.ETag) + object.AttributeBytes(a.Xattrs, a.Meta)
}

const (
	// maxOps bounds the operations of a request, and maxPieces the pieces of one.
	maxOps, maxPieces = 1024, 1024
	// maxTextBytes bounds a content type and an ETag together.
	maxTextBytes = 64 << 10
	maxKeyCheck  = 256
)

// check refuses an operation that no source sends in a phase. The source is another site's, and may be
// anybody's who has its credentials.
func (o *op) check(phase uint8) error {
	isDir := o.Key == "" || strings.HasSuffix(o.Key, "/")
	needsAttr := phase >= phaseDirs
	if o.writesFile(phase) {
		needsAttr = o.Open != openAgain || o.Finish
	}
	switch {
	case phase > phaseFinish || (o.Key == "") != (phase == phasePurge || phase == phaseFinish):
		return badMessage("an operation has no place in phase %d", phase)
	case isVersionKey(o.Key) && (phase != phaseRemove && !o.writesFile(phase) || o.Open == openHeld || o.Open == openLinked || o.Attr != nil && o.Attr.Version == nil):
		return badMessage("the operation on %s is none for a version", quoteKey(o.Key))
	case !isValidKey(o.Key) || !isValidKey(o.Shared) || strings.HasSuffix(o.Shared, "/") || (o.Shared != "") != (o.Open == openCopy || o.Open == openBefore):
		return badMessage("an operation has an invalid key")
	case o.Open > openBefore || o.Open == openBefore && !isVersion(o.Key) || len(o.Pieces) > maxPieces || isDir && len(o.Pieces) > 0 || phase == phaseAttach && !isDir:
		return badMessage("the operation on %q is invalid", o.Key)
	case o.Attr == nil && needsAttr, o.Attr != nil && !o.Attr.isValid(isDir):
		return badMessage("the attributes of %q are invalid", o.Key)
	}
	for _, p := range o.Pieces {
		if p.Offset < 0 || p.Length <= 0 || p.Length > object.MaxFileSize-p.Offset || len(p.Data) > 0 && (int64(len(p.Data)) != p.Length || len(p.SHA256) != sha256.Size) ||
			p.Cipher != nil && (p.Cipher.Key != "" || p.Cipher.From < 0 || p.Cipher.From > object.MaxFileSize || len(p.Data) == 0) {
			return badMessage("a range of %q is invalid", o.Key)
		}
	}
	return nil
}

func isValidKey(key string) bool { return isVisibleKey(key) || isVersionKey(key) }

// isVersionKey reports whether a key is the hidden one of a noncurrent version.
func isVersionKey(hidden string) bool {
	key, suffix, ok := snapshots.SplitVersionKey(hidden)
	born, kind, parsed := versions.ParseName(suffix)
	return ok && parsed && suffix == versions.FormatName(born, kind) && key != "" && !strings.HasSuffix(key, "/") && isVisibleKey(key)
}

func isVisibleKey(key string) bool {
	for name := range strings.SplitSeq(key, "/") {
		if len(name) > object.MaxPath {
			return false
		}
	}
	return !strings.Contains(key, "\x00")
}

func (a *attributes) isValid(isDir bool) bool {
	switch {
	case a.Type < object.TypeRegular || a.Type > object.TypeBlockDevice || isDir != (a.Type == object.TypeDirectory):
	case a.Mode > 0o7777 || a.Size < 0 || a.Size > object.MaxFileSize || a.Implicit && !isDir:
	case (a.Type == object.TypeSymlink) != (a.Target != "") || len(a.Target) > object.MaxSymlink:
	case a.Type != object.TypeRegular && a.Size != int64(len(a.Target)):
	case len(a.ContentType)+len(a.ETag) > maxTextBytes || len(a.SHA256) != 0 && len(a.SHA256) != sha256.Size:
	case object.AttributeBytes(a.Xattrs, a.Meta) > object.MaxXattrTotal:
	case a.Version != nil && (isDir || len(a.Version.KeyCheck) > maxKeyCheck || a.Version.Retain != nil && a.Version.Retain.Mode > object.Compliance):
	default:
		return true
	}
	return false
}

func badMessage(format string, args ...any) error {
	return object.Errorf(object.KindInvalid, "not a valid message of a mirror: "+format, args...)
}

// codec encodes and decodes messages. It is safe for concurrent use.
type codec struct {
	enc        cbor.EncMode
	dec        cbor.DecMode
	compress   func() (*zstd.Encoder, error)
	decompress func() (*zstd.Decoder, error)
}

func newCodec() *codec {
	c := &codec{
		compress: sync.OnceValues(func() (*zstd.Encoder, error) {
			return zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(1<<20), zstd.WithEncoderConcurrency(4))
		}),
		decompress: sync.OnceValues(func() (*zstd.Decoder, error) { return zstd.NewReader(nil, zstd.WithDecoderMaxMemory(MaxMessage)) }),
	}
	// The options are valid. Names are any bytes, and equal attributes must have equal encodings.
	c.enc, _ = cbor.EncOptions{Sort: cbor.SortBytewiseLexical}.EncMode()
	c.dec, _ = cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid, MaxArrayElements: 2 * maxOps}.DecMode()
	return c
}

type message interface {
	request | response | siteRequest | siteResponse
}

func encode[T message](c *codec, message *T) ([]byte, error) {
	plain, err := c.enc.Marshal(message)
	if err != nil {
		return nil, err
	}
	z, err := c.compress()
	if err != nil {
		return nil, err
	}
	return z.EncodeAll(plain, make([]byte, 0, z.MaxEncodedSize(len(plain)))), nil
}

func decode[T message](c *codec, b []byte) (*T, error) {
	z, err := c.decompress()
	if err != nil {
		return nil, err
	}
	message := new(T)
	if b, err = z.DecodeAll(b, nil); err == nil {
		err = c.dec.Unmarshal(b, message)
	}
	if err != nil {
		return nil, badMessage("%v", err)
	}
	return message, nil
}

package journal

import (
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Bytes is the content of a buffer of package arena.
type Bytes struct {
	Address          uint64
	Capacity, Length int
	Sum              uint32
}

func (v *Bytes) fields(c *codec) {
	number(c, &v.Address)
	number(c, &v.Capacity, &v.Length)
	number(c, &v.Sum)
}

// Token is the idempotency token of a request that may have been sent. Seq is 0 if there is none.
type Token struct {
	Session object.ClientID
	Seq     uint64
	SentAt  int64 // by the wall clock; 0 if no attempt has reached a node
}

func (v *Token) fields(c *codec) {
	if number(c, &v.Seq); v.Seq != 0 {
		idFields(&v.Session, c)
		number(c, &v.SentAt)
	}
}

// Sent returns SentAt, or the zero time.
func (v Token) Sent() time.Time {
	if v.SentAt == 0 {
		return time.Time{}
	}
	return time.Unix(0, v.SentAt)
}

// Attr has the attributes that a change sets.
type Attr struct {
	Mode, UID, GID     *uint32
	Size, Atime, Mtime *int64
}

func (v *Attr) fields(c *codec) {
	optional(c, &v.Mode, &v.UID, &v.GID)
	optional(c, &v.Size, &v.Atime, &v.Mtime)
}

// Span is the byte range [From, To).
type Span struct{ From, To int64 }

func (v *Span) fields(c *codec) { number(c, &v.From, &v.To) }

// Layer is a dirty.Layer, without its extents and holes. Those count only while it exists.
type Layer struct {
	ID                           uint64
	File                         object.InodeID
	Cut, Grow, End, Mtime, Ctime int64
	Attr                         Attr
	Since                        int64 // when the file's flush timer started
	Flushing                     bool
	Progress                     Progress
}

func (*Layer) kind() kind { return kindLayer }
func (v *Layer) fields(c *codec) {
	number(c, &v.ID, (*uint64)(&v.File))
	number(c, &v.Cut, &v.Grow, &v.End, &v.Mtime, &v.Ctime, &v.Since)
	v.Attr.fields(c)
	if c.flags(&v.Flushing); v.Flushing {
		v.Progress.fields(c)
	}
}

// Progress says what the cluster has of a Layer that is being sent.
type Progress struct {
	// It has the first Extents, and so many Bytes of the next.
	Extents, Bytes           int
	Punched, Cut, Grown, All bool

	// Token is that of a request which must not happen twice, and whose outcome is unknown. That makes the
	// cut, or completes the layer, or appends a Part of an Extent, to the file's Version.
	Token           Token
	Cuts, Completes bool
	Extent          int
	Part            Span
	Version         uint64
	Punches         bool // or it makes the last holes
}

func (v *Progress) fields(c *codec) {
	number(c, &v.Extents, &v.Bytes, &v.Extent)
	c.flags(&v.Punched, &v.Cut, &v.Grown, &v.All, &v.Cuts, &v.Completes, &v.Punches)
	v.Token.fields(c)
	v.Part.fields(c)
	number(c, &v.Version)
}

// Extent is a run of written bytes in a Layer.
type Extent struct {
	Layer    uint64
	Off      int64
	Appended bool
	Data     Bytes
}

func (*Extent) kind() kind { return kindExtent }
func (v *Extent) fields(c *codec) {
	number(c, &v.Layer)
	number(c, &v.Off)
	c.flags(&v.Appended)
	v.Data.fields(c)
}

// Breaks says where the appended Extent with an address may be divided.
type Breaks struct {
	Address uint64
	At      []int
}

func (*Breaks) kind() kind { return kindBreaks }
func (v *Breaks) fields(c *codec) {
	number(c, &v.Address)
	list(c, &v.At, func(at *int, c *codec) { number(c, at) })
}

// Overwrite says that the bytes at an address are being overwritten, so that their sum may be outdated.
type Overwrite struct{ Address uint64 }

func (*Overwrite) kind() kind        { return kindOverwrite }
func (v *Overwrite) fields(c *codec) { number(c, &v.Address) }

// Draft is a dirty.Draft, without its spans.
type Draft struct {
	File, ID object.InodeID
	Cut, End int64
}

func (*Draft) kind() kind { return kindDraft }
func (v *Draft) fields(c *codec) {
	number(c, &v.File, &v.ID)
	number(c, &v.Cut, &v.End)
}

// Spans is a part of a long list: the holes of a Layer or, without that, the spans of a File's Draft.
type Spans struct {
	Layer uint64
	File  object.InodeID
	Part  int
	Spans []Span
}

func (*Spans) kind() kind { return kindSpans }
func (v *Spans) fields(c *codec) {
	number(c, &v.Layer, (*uint64)(&v.File))
	number(c, &v.Part)
	list(c, &v.Spans, (*Span).fields)
}

// Step is a queue.Step.
type Step struct {
	Number                                 uint64
	Op, Name, NewName, Value, Holder, Path string
	Dir, NewDir, Part, Inode, Over, Source object.InodeID
	Seen, OverSeen, SourceSeen, Version    uint64
	At, Ctime, SourceOffset                int64
	Attr                                   Attr
	Ranges                                 []Span
	Content                                Bytes
	Append, Truncate, Destroys             bool
	QuotaIn                                object.InodeID

	// These describe the inode that it creates, unless Type is 0.
	Type                          object.FileType
	Mode, UID, GID, Rdev, Umasked uint32
	Target                        string
	Exclusive                     bool

	// InBatch says that a worker of 0.5.0 has queued it for a batch, which Open refuses.
	InBatch bool

	User uint32 // an op.User
	Tail *int64
}

func (*Step) kind() kind { return kindStep }
func (v *Step) fields(c *codec) {
	number(c, &v.Number, &v.Seen, &v.OverSeen, &v.SourceSeen, &v.Version)
	c.text(&v.Op, &v.Name, &v.NewName, &v.Value, &v.Holder, &v.Path)
	number(c, &v.Dir, &v.NewDir, &v.Part, &v.Inode, &v.Over, &v.Source, &v.QuotaIn)
	number(c, &v.At, &v.Ctime, &v.SourceOffset)
	v.Attr.fields(c)
	list(c, &v.Ranges, (*Span).fields)
	v.Content.fields(c)
	c.flags(&v.Append, &v.Truncate, &v.Destroys, &v.Exclusive, &v.InBatch)
	if number(c, &v.Type); v.Type != 0 {
		number(c, &v.Mode, &v.UID, &v.GID, &v.Rdev, &v.Umasked)
		c.text(&v.Target)
	}
	if !v.InBatch { // other fields follow then
		number(c, &v.User)
		optional(c, &v.Tail)
	}
}

// Log is the state of sending the Steps.
type Log struct {
	Ended  uint64 // the steps up to this number have ended
	Tokens []StepToken
}

// StepToken is the token of the Step with a number.
type StepToken struct {
	Number uint64
	Token
}

func (*Log) kind() kind { return kindLog }
func (v *Log) fields(c *codec) {
	number(c, &v.Ended)
	list(c, &v.Tokens, func(t *StepToken, c *codec) {
		number(c, &t.Number)
		t.Token.fields(c)
	})
}

// Call is a call in progress that must not take effect twice. It has taken effect with a Result, unless it
// has a Token: then the outcome of its Request is unknown.
type Call struct {
	ID, Result uint64
	Token      Token
	Request    string // as JSON
}

func (*Call) kind() kind { return kindCall }
func (v *Call) fields(c *codec) {
	number(c, &v.ID, &v.Result)
	v.Token.fields(c)
	c.text(&v.Request)
}

// Failure is the error that a call in progress must return, since a loss counts as reported by it.
type Failure struct {
	Call  uint64
	Error Error
}

func (*Failure) kind() kind { return kindFailure }
func (v *Failure) fields(c *codec) {
	number(c, &v.Call)
	v.Error.fields(c)
}

// Discarding says that the client has lost its locks, and is discarding all that is unsent.
type Discarding struct{}

func (*Discarding) kind() kind    { return kindDiscarding }
func (*Discarding) fields(*codec) {}

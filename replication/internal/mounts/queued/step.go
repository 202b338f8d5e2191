package queued

import (
	"bytes"
	"cmp"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/files"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Op is the operation of a Step.
type Op int

// The operations, which package server/api describes.
const (
	OpCreate Op = iota + 1
	OpWrite
	OpCopy
	OpSetAttr
	OpSetXattr
	OpRemoveXattr
	OpRevise
	OpLink
	OpRename
	OpUnlink
	OpRmdir
	OpReserve
)

// Step is one change that a holder has queued. Its fields are those of api.Step.
type Step struct {
	Op        Op
	Seq       uint64
	At, Ctime int64

	Dir, NewDir, Part object.InodeID
	Name, NewName     string

	Inode, Over, Source        object.InodeID
	Seen, OverSeen, SourceSeen uint64

	Node             types.NewNode
	Attr             types.SetAttr
	Value            []byte
	Ranges           []types.Range
	Append, Truncate bool
	SourceOffset     int64
	Tail             *int64
	Content          []byte
}

const (
	// MaxStepBytes bounds what one step writes or copies.
	MaxStepBytes = 8 << 20
	// maxCtimeSkew is how far from the node's clock the ctime of a step may be. A backup that selects files
	// by ctime must still find one that was queued throughout an outage.
	maxCtimeSkew = 30 * time.Second
)

// home returns the inode whose partition decides a run that begins with the step. If the step is applied
// alone, that may also be the partition of one of this inode's fragments. A retry looks in all of those.
func (s *Step) home() object.InodeID {
	switch s.Op {
	case OpCreate, OpReserve:
		return cmp.Or(s.Part, s.Dir)
	case OpLink, OpUnlink, OpRmdir:
		return s.Dir
	case OpRename:
		return s.NewDir
	}
	return s.Inode
}

// ChangesNames reports whether the step adds a name to Dir, or removes one.
func (s *Step) ChangesNames() bool {
	return s.Op == OpCreate || s.Op == OpLink || s.Op == OpRename || s.Op == OpUnlink || s.Op == OpRmdir
}

// Inodes returns all inodes that applying the step reads or changes. A step that changes no name does not use
// its Dir, except to revise or reserve.
func (s *Step) Inodes() []object.InodeID {
	switch {
	case s.Op == OpReserve && s.Part != 0:
		return []object.InodeID{s.Dir, s.Part}
	case s.Op == OpReserve:
		return []object.InodeID{s.Dir}
	case s.Op == OpCreate && s.Part != 0:
		return []object.InodeID{s.Dir, s.Part, s.Inode}
	case s.Op == OpCopy:
		return []object.InodeID{s.Source, s.Inode}
	case s.Op == OpRename && s.Over != 0:
		return []object.InodeID{s.Dir, s.NewDir, s.Inode, s.Over}
	case s.Op == OpRename:
		return []object.InodeID{s.Dir, s.NewDir, s.Inode}
	case s.ChangesNames() || s.Op == OpRevise:
		return []object.InodeID{s.Dir, s.Inode}
	}
	return []object.InodeID{s.Inode}
}

// changesContent reports whether the step changes the bytes or the size of an existing file.
func (s *Step) changesContent() bool { return len(s.Ranges) > 0 || s.Attr.Size != nil }

func invalid(format string, args ...any) error {
	return object.Errorf(object.KindInvalid, format, args...)
}

// check refuses a step that no mount would queue.
func (s *Step) check() error {
	for _, id := range s.Inodes() {
		if id.Partition() == object.Control {
			return invalid("a step lacks an inode ID, or has one of the control group")
		}
	}
	var err error
	if s.ChangesNames() || s.Op == OpRevise {
		err = paths.CheckName(s.Name)
	}
	if s.Op == OpRename {
		err = cmp.Or(err, paths.CheckName(s.NewName))
	}
	switch a := s.Attr; {
	case err != nil:
		return err
	case s.Op < OpCreate || s.Op > OpReserve:
		return invalid("a step has an unknown operation")
	case a.ContentType != nil || a.Meta != nil:
		return invalid("a step sets no content type and no metadata")
	case a.Size != nil && (s.Op != OpSetAttr && s.Op != OpWrite || len(s.Ranges) > 0):
		return invalid("only a step without ranges sets the size: truncate at the end of the range instead")
	case s.Tail != nil && (*s.Tail < 0 || s.Op == OpCreate || !s.changesContent()):
		return invalid("only a step that changes a file's content has a tail, which is an offset")
	case (s.Op == OpSetXattr || s.Op == OpRemoveXattr) && (s.Name == "" || len(s.Name) > object.MaxName):
		return invalid("an attribute name must have 1 to %d bytes", object.MaxName)
	case len(s.Value) > object.MaxXattrValue || len(s.Content) > MaxStepBytes:
		return object.Errorf(object.KindTooLarge, "a step has up to %d bytes of content, and a value of up to %d", MaxStepBytes, object.MaxXattrValue)
	case s.Op == OpWrite || s.Op == OpCopy:
		return s.checkRanges()
	case len(s.Ranges) > 0 || len(s.Content) > 0 && (s.Op != OpCreate || s.Node.Type != object.TypeRegular):
		return invalid("only a write or a copy has ranges, and only a write or a new regular file has content")
	case s.Op == OpCreate:
		return s.checkNode()
	}
	return nil
}

func (s *Step) checkNode() error {
	switch n := s.Node; {
	case n.Type < object.TypeRegular || n.Type > object.TypeBlockDevice:
		return invalid("unknown file type %d", n.Type)
	case n.Type == object.TypeSymlink && (n.Target == "" || len(n.Target) > object.MaxSymlink):
		return invalid("a symlink target must have 1 to %d bytes", object.MaxSymlink)
	case len(n.Xattrs) > 0 || n.ETag != "":
		return invalid("a step creates an inode without extended attributes and without an ETag")
	case s.Inode.Partition() != s.home().Partition():
		return invalid("the new inode %q needs an ID in its directory's partition", s.Name)
	}
	return nil
}

func (s *Step) checkRanges() error {
	var end, size int64
	for i, r := range s.Ranges {
		if r.Offset < end || r.Length < 0 || r.Length == 0 && len(s.Ranges) > 1 || r.Length > object.MaxFileSize-r.Offset {
			return invalid("range %d is empty, is out of order, or lies outside the maximum file size", i+1)
		}
		end, size = r.Offset+r.Length, size+r.Length
	}
	switch {
	case (s.Append || s.Truncate) && len(s.Ranges) != 1, s.Append && s.Truncate:
		return invalid("a step with one range may either append or truncate")
	case s.Op == OpWrite && size != int64(len(s.Content)):
		return invalid("the ranges have %d bytes, but the content has %d", size, len(s.Content))
	case s.Op == OpCopy && (len(s.Ranges) != 1 || size > MaxStepBytes || s.Append || len(s.Content) > 0):
		return invalid("a copy has one range of up to %d bytes, and no content", MaxStepBytes)
	case s.SourceOffset < 0 || s.SourceOffset > object.MaxFileSize:
		return invalid("the source's offset lies outside the maximum file size")
	}
	return nil
}

// ifNear returns a time if it may become a ctime, or else 0.
func ifNear(at int64, now time.Time) int64 {
	if at > now.Add(-maxCtimeSkew).UnixNano() && at < now.Add(maxCtimeSkew).UnixNano() {
		return at
	}
	return 0
}

// call returns the step's times, and its conditions on the inodes that it changes.
func (svc *Service) call(s *Step) *namespace.Call {
	c := &namespace.Call{At: s.At, Ctime: ifNear(s.At, svc.Cluster.Now())}
	untouched := func(bytes *[2]int64) {
		c.Untouched = append(c.Untouched, namespace.Untouched{Inode: s.Inode, Seen: s.Seen, Bytes: bytes})
	}
	switch {
	case s.Op == OpCreate, s.Op == OpRevise, s.Op == OpReserve:
	case s.Op == OpLink:
		untouched(&[2]int64{0, object.MaxFileSize})
	case s.Attr.Size != nil && (s.Op == OpWrite || s.Attr.Mode == nil && s.Attr.UID == nil && s.Attr.GID == nil):
		untouched(&[2]int64{*s.Attr.Size, object.MaxFileSize})
	case s.Op != OpWrite && s.Op != OpCopy:
		untouched(nil)
	case s.Append:
		untouched(&[2]int64{})
	case s.Truncate:
		untouched(&[2]int64{s.Ranges[0].Offset, object.MaxFileSize})
	default:
		for _, r := range s.Ranges {
			untouched(&[2]int64{r.Offset, r.Offset + r.Length})
		}
	}
	if a := s.Attr; (s.Op == OpWrite || s.Op == OpCopy) && (a.Mode != nil || a.UID != nil || a.GID != nil) && len(c.Untouched) > 0 {
		c.Untouched[0].Permissions = svc.Cluster.Uses(formats.Rules25)
	}
	if s.Tail != nil {
		untouched(&[2]int64{*s.Tail, object.MaxFileSize})
	}
	if s.Op == OpRename && s.Over != 0 {
		c.Untouched = append(c.Untouched, namespace.Untouched{Inode: s.Over, Seen: s.OverSeen})
	}
	return c
}

// sourceUntouched returns the condition on the source of a copy.
func (s *Step) sourceUntouched() namespace.Untouched {
	return namespace.Untouched{Inode: s.Source, Seen: s.SourceSeen, Bytes: &[2]int64{s.SourceOffset, s.SourceOffset + s.Ranges[0].Length}}
}

// fitsRun reports whether a run can have the step, whatever the state of its inodes.
func (s *Step) fitsRun() bool {
	return s.Op != OpCopy && len(s.Ranges) <= 1 && (s.Op != OpRename || s.Inode != s.Over)
}

// planned returns a valid step as one of a run. unbound is for namespace.DelegatedPut.
func (svc *Service) planned(s *Step, unbound namespace.HolderID) (p pipeline.Step) {
	now, a := svc.Cluster.Now(), s.Attr
	call, named := svc.call(s), &namespace.Named{Dir: s.Dir, Name: s.Name, Inode: s.Inode}
	attr := &namespace.SetAttr{Inode: s.Inode, Mode: a.Mode, UID: a.UID, GID: a.GID, Size: a.Size, Atime: a.Atime, Mtime: a.Mtime}
	switch {
	case !s.fitsRun():
		return p
	case s.Op == OpCreate:
		p = files.CreateStep(s.Dir, s.Name, s.Node, now)
		if n, at := &p.Put.Node, ifNear(cmp.Or(s.Ctime, s.At), now); at != 0 {
			n.Atime, n.Mtime, n.Ctime = at, at, at
		}
		p.Host, p.Put.Delegated = s.Part, &namespace.DelegatedPut{ID: s.Inode, Unbound: unbound, Batched: true,
			Attr: &namespace.NewAttr{Mode: a.Mode, UID: a.UID, GID: a.GID, Atime: a.Atime, Mtime: a.Mtime}}
	case s.Op == OpWrite && len(s.Ranges) == 1:
		p.Write = &namespace.Splice{Inode: s.Inode, Offset: s.Ranges[0].Offset, Append: s.Append, Truncate: s.Truncate,
			Content: types.NewContentID(), Attr: attr}
	case s.Op == OpWrite, s.Op == OpSetAttr:
		p.SetAttr = attr
	case s.Op == OpSetXattr, s.Op == OpRemoveXattr:
		p.SetXattr = &namespace.SetXattr{Inode: s.Inode, Name: s.Name, Value: s.Value, Remove: s.Op == OpRemoveXattr,
			ACL: s.Name == object.XattrACL || s.Name == object.XattrDefaultACL}
	case s.Op == OpRevise:
		p.Revise = &pipeline.Revise{Inode: s.Inode, UnlessEmpty: true, At: object.Spot{Dir: s.Dir, Name: s.Name}}
	case s.Op == OpLink:
		p.Link = &pipeline.Link{Inode: s.Inode, At: object.Spot{Dir: s.Dir, Name: s.Name}, Mount: true}
	case s.Op == OpRename:
		p.Named, p.Move = named, &namespace.Move{Dir: s.Dir, Name: s.Name, NewDir: s.NewDir, NewName: s.NewName,
			NoReplace: s.Over == 0, Over: new(s.Over), Mount: true}
	case s.Op == OpUnlink:
		p.Named, p.Unlink = named, &namespace.Unlink{Dir: s.Dir, Name: s.Name, Mount: true}
	case s.Op == OpRmdir:
		named.Name += "/"
		p.Named, p.Rmdir = named, &namespace.DropDentry{Dir: s.Dir, Name: s.Name, Inode: s.Inode, Mount: true}
	default:
		p.Pass = &namespace.Pass{}
	}
	if p.Call = call; len(s.Content) > 0 {
		p.Body = svc.Files.WriteBody(bytes.NewReader(s.Content), int64(len(s.Content)))
	}
	return p
}

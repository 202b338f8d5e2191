package namespace

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// What a webhook is to be told is noted in the entry that makes the change, and stays until its receiver has it: an outbox. The
// coordinator knows the key, and whether the bucket has a webhook, so entries about all other buckets bring nothing.
//
// A file that is written in place is told once it is quiet: it is filed as unsettled, under the name that it was opened by
// (object.Inode.At), by every entry that changes its content. See ../internal/bucket/webhooks/DESIGN.md.

// Created begins the names of events of keys that lead to something new.
const Created = "s3:ObjectCreated:"

// Deleted is the event of a removal that stores no delete marker.
const Deleted = "s3:ObjectRemoved:Delete"

// Notice is a change of an object that a webhook is to be told of.
type Notice struct {
	Bucket object.InodeID `cbor:"1,keyasint"` // its root directory
	Key    string         `cbor:"2,keyasint,omitempty"`
	Event  string         `cbor:"3,keyasint,omitempty"` // as in S3
	// Inode is the file that a Settle is about, and At the name that was looked at; or a file that gets a name, under which changes of its
	// content are told from now on. At alone is a name whose key is yet to be found; Key is what follows it.
	Inode object.InodeID `cbor:"4,keyasint,omitempty"`
	At    *object.Spot   `cbor:"6,keyasint,omitempty"`
	// Time is the proposer's clock, ns, and rises with each notice of a bucket in a partition.
	Time int64 `cbor:"5,keyasint,omitempty"`
	// In, in a Settle, is the directory or fragment that has the name, if that is in another partition than
	// the file. Since formats.SplitDelegations.
	In object.InodeID `cbor:"7,keyasint,omitempty"`
	// Links, in a Settle, has the notices for the file's other names, each with At in its fragment. Since
	// formats.LinkEvents.
	Links *[]Notice `cbor:"210,keyasint,omitempty"`
	Object
}

// Object is what a notice says of the object that the key leads to.
type Object struct {
	Size        int64  `cbor:"10,keyasint,omitempty"`
	ETag        string `cbor:"11,keyasint,omitempty"`
	ContentType string `cbor:"12,keyasint,omitempty"`
	Born        int64  `cbor:"13,keyasint,omitempty"` // which, with Null, tells the version
	Null        bool   `cbor:"14,keyasint,omitempty"`
	Tree        bool   `cbor:"15,keyasint,omitempty"` // a directory that was renamed, with all that is under it
	// Version is the ID of a version that was deleted. Since formats.VersionEdits.
	Version string `cbor:"211,keyasint,omitempty"`
	// Imported is as in object.Inode. Since formats.History.
	Imported bool `cbor:"240,keyasint,omitempty"`
}

// Created reports whether the key leads to something new.
func (n *Notice) Created() bool { return strings.HasPrefix(n.Event, Created) }

// ObjectOf is what a notice says of an inode.
func ObjectOf(i *object.Inode) Object {
	if i.IsDir() {
		return Object{}
	}
	return Object{Size: i.Size, ETag: i.ETag(), ContentType: i.ContentType, Born: i.Btime, Null: i.Null, Imported: i.Imported}
}

// NoticeID names a notice of a bucket in a partition, in their order.
type NoticeID struct {
	Index uint64 `cbor:"1,keyasint"` // of the entry that noted it
	Ord   uint16 `cbor:"2,keyasint,omitempty"`
}

// Told forgets notices that were delivered, or given up. Those that are not there are passed over.
type Told struct {
	Bucket object.InodeID `cbor:"1,keyasint"`
	IDs    []NoticeID     `cbor:"2,keyasint"`
	// Drained are backlogs of which nothing is left to wait for. Since formats.SplitDelegations.
	Drained []Backlog `cbor:"3,keyasint,omitempty"`
}

// Post has settled notices of files in another partition, each with its Inode and with its name in At.
// Those whose name still leads to the file are posted, in order with the other notices of their keys.
type Post struct {
	Files []Notice `cbor:"1,keyasint"`
}

// Watch has changes of a file's content told under a name that leads to it.
type Watch struct {
	Inode object.InodeID `cbor:"1,keyasint"`
	At    object.Spot    `cbor:"2,keyasint"`
}

// Settle notes changes of files that were unsettled, as they are now. Without an event: nobody wants to know; without a key: the file
// is not told of any more.
type Settle struct {
	Files []Notice `cbor:"1,keyasint"`
}

// outboxRec is how many notices of a bucket wait in a partition, and the Time of the last one.
type outboxRec struct {
	Count int64 `cbor:"1,keyasint,omitempty"`
	Last  int64 `cbor:"2,keyasint,omitempty"`
	// Backlogs has one for each partition from which names have moved here. Since formats.Splits.
	Backlogs []Backlog `cbor:"160,keyasint,omitempty"`
}

// Backlog is the notices of a bucket, up to a Time, that were waiting in a partition when a split moved
// names out of it. A later notice of one of their keys is delivered after them.
type Backlog struct {
	Partition object.PartitionID `cbor:"1,keyasint"`
	Through   int64              `cbor:"2,keyasint"`
}

type unsettledRec struct {
	Since int64 `cbor:"1,keyasint"` // the clock of the first change that was not told
	// Unreported means that a mount has created the file, which has had no event yet. Before
	// formats.LinkEvents, only a batch sets it.
	Unreported bool `cbor:"140,keyasint,omitempty"`
}

func outboxKey(bucket object.InodeID) []byte { return be64([]byte{keyOutbox}, uint64(bucket)) }
func unsettledKey(i object.InodeID) []byte   { return be64([]byte{keyUnsettled}, uint64(i)) }

func noticeKey(bucket object.InodeID, id NoticeID) []byte {
	return binary.BigEndian.AppendUint16(be64(be64([]byte{keyNotice}, uint64(bucket)), id.Index), id.Ord)
}

// noted files what the entry that was just applied brought.
func (s *state) noted(list []Notice, r *Result) {
	if r.Failed || r.Outcome || s.idle { // a repeated step, or a rename that changed nothing
		return
	}
	for _, n := range list {
		if n.Inode != 0 {
			if n.Inode.Partition() == s.part {
				s.watched(n.Inode, n.At)
			} else {
				s.owe(n.Inode.Partition(), &Decide{Watch: &Watch{Inode: n.Inode, At: *n.At}})
			}
			continue
		}
		if r.Inode != nil && n.Object == (Object{}) && n.Created() {
			n.Object = ObjectOf(r.Inode)
		}
		s.post(n)
	}
}

// post puts a notice at the end of its bucket's outbox.
func (s *state) post(n Notice) {
	var box outboxRec
	s.load(outboxKey(n.Bucket), &box)
	box.Count++
	box.Last = max(s.now, box.Last+1)
	n.Time = box.Last
	s.store(noticeKey(n.Bucket, NoticeID{s.index, s.posts}), &n)
	s.store(outboxKey(n.Bucket), &box)
	s.posts++
	s.posted = true
}

// awaitBacklogs records backlogs in a bucket's outbox, and dates its next notices after them.
func (s *state) awaitBacklogs(bucket object.InodeID, list []Backlog) {
	if len(list) == 0 {
		return
	}
	var box outboxRec
	s.load(outboxKey(bucket), &box)
	for _, b := range list {
		box.Last = max(box.Last, b.Through)
		if i := slices.IndexFunc(box.Backlogs, func(old Backlog) bool { return old.Partition == b.Partition }); i >= 0 {
			box.Backlogs[i].Through = max(box.Backlogs[i].Through, b.Through)
		} else if b.Partition != s.part {
			box.Backlogs = append(box.Backlogs, b)
		}
	}
	s.store(outboxKey(bucket), &box)
}

// unsettled files a file whose content this entry changes, where somebody is to be told.
func (s *state) unsettled(i *object.Inode) { s.unsettle(i, false) }

func (s *state) unsettle(i *object.Inode, unreported bool) {
	if key := unsettledKey(i.ID); i.At != nil && !s.has(key) {
		s.store(key, &unsettledRec{Since: s.now, Unreported: unreported})
		s.posted = true
	}
}

// noticesOfRename returns those to store for a file that has been renamed. The receiver has not heard of
// an unreported file's old name, and the event for its new name takes the place of the pending one.
func (s *state) noticesOfRename(id object.InodeID, planned []Notice) (notices []Notice) {
	var pending unsettledRec
	if len(planned) == 0 || !formats.LinkEvents.In(s.protocol) || !s.load(unsettledKey(id), &pending) || !pending.Unreported {
		return planned
	}
	r := s.inode(id)
	// A link's Watch may be late, and the webhook may not want a notice whose key is yet to be found.
	if r == nil || r.I.Names() > 1 || slices.ContainsFunc(planned, func(n Notice) bool { return n.Created() && n.At != nil }) {
		return planned
	}
	for _, n := range planned {
		if n.Created() {
			n.Object = ObjectOf(&r.I) // it may have been written since the plan
			s.drop(unsettledKey(id))
		}
		if n.Event != Deleted {
			notices = append(notices, n)
		}
	}
	return notices
}

func (s *state) told(c *Told) *Result {
	var box outboxRec
	if !s.load(outboxKey(c.Bucket), &box) {
		return &Result{}
	}
	for _, id := range c.IDs {
		if key := noticeKey(c.Bucket, id); s.has(key) {
			s.drop(key)
			box.Count--
		}
	}
	box.Backlogs = slices.DeleteFunc(box.Backlogs, func(b Backlog) bool { return slices.Contains(c.Drained, b) })
	s.store(outboxKey(c.Bucket), &box)
	return &Result{}
}

func (s *state) watch(c *Watch) *Result {
	if s.leads(&c.At, c.Inode) {
		s.watched(c.Inode, &c.At)
	}
	return &Result{}
}

// watched has a file's writes reported under another name, of which the receiver may have heard.
func (s *state) watched(id object.InodeID, at *object.Spot) {
	var pending unsettledRec
	if formats.LinkEvents.In(s.protocol) && s.load(unsettledKey(id), &pending) && pending.Unreported {
		s.store(unsettledKey(id), &unsettledRec{Since: pending.Since})
	}
	s.setWatchedName(id, at)
}

func (s *state) setWatchedName(id object.InodeID, at *object.Spot) {
	if r := s.inode(id); r != nil && !r.I.IsDir() {
		r.I.At = at
		s.storeInode(r)
	}
}

// leads reports whether a name leads to a file and is to stay, as far as this partition knows.
func (s *state) leads(at *object.Spot, id object.InodeID) bool {
	if at.Dir.Partition() != s.part {
		return true
	}
	e := s.dentry(at.Dir, at.Name)
	if e == nil { // unless it is in a fragment
		dir := s.inode(at.Dir)
		return dir != nil && MovedTo(dir.I.Split, at.Name) != 0
	}
	return e.Inode == id && e.Tx == nil
}

func (s *state) settle(c *Settle) *Result {
	posts := map[object.PartitionID]*Post{}
	postAtName := func(n Notice) {
		id := n.At.Dir.Partition()
		posts[id] = cmp.Or(posts[id], &Post{})
		posts[id].Files = append(posts[id].Files, n)
	}
	for _, n := range c.Files {
		key, r := unsettledKey(n.Inode), s.inode(n.Inode)
		var links []Notice
		if n.Links != nil {
			links, n.Links = *n.Links, nil
		}
		switch {
		case !s.has(key), len(posts) >= maxOwed: // settled before, or left for the next entry
			continue
		case r == nil || r.I.Nlink == 0 || r.I.At == nil:
			links = nil
		case n.At == nil || *n.At != *r.I.At || n.Key != "" && (r.Hold != nil || !s.leads(n.At, n.Inode)):
			continue // it was renamed, replaced or deleted since, or is about to be: it is looked at again
		case n.Key == "":
			if r.I.At = nil; len(links) > 0 {
				r.I.At = links[0].At
			}
			s.storeInode(r)
		case n.Event != "" && n.In != 0:
			n.Object, n.At, n.In = ObjectOf(&r.I), &object.Spot{Dir: n.In, Name: n.At.Name}, 0
			postAtName(n)
		case n.Event != "":
			n.Object, n.Inode, n.At = ObjectOf(&r.I), 0, nil
			s.post(n)
		}
		for _, link := range links {
			if link.Object = ObjectOf(&r.I); link.At.Dir.Partition() != s.part || s.postNamed(&Post{[]Notice{link}}).Failed {
				postAtName(link)
			}
		}
		s.drop(key)
	}
	for _, id := range slices.Sorted(maps.Keys(posts)) {
		s.owe(id, &Decide{Post: posts[id]})
	}
	return &Result{}
}

func (s *state) postNamed(c *Post) *Result {
	for _, n := range c.Files {
		if e := s.dentry(n.At.Dir, n.At.Name); e != nil && e.Tx != nil {
			return meet(e.Tx)
		}
	}
	for _, n := range c.Files {
		if s.leads(n.At, n.Inode) {
			n.Inode, n.At = 0, nil
			s.post(n)
		}
	}
	return &Result{}
}

// Outbox is what waits to be told of a bucket in a partition.
type Outbox struct {
	Bucket object.InodeID
	Count  int64
}

// Outboxes lists the buckets of which something waits.
func (v *View) Outboxes() (list []Outbox, err error) {
	err = v.snap.Ascend([]byte{keyOutbox}, []byte{keyOutbox + 1}, func(k, b []byte) (bool, error) {
		var r outboxRec
		if err := codec.dec.Unmarshal(b, &r); err != nil {
			return false, err
		}
		if r.Count > 0 {
			list = append(list, Outbox{object.InodeID(binary.BigEndian.Uint64(k[1:])), r.Count})
		}
		return true, nil
	})
	return list, err
}

// Backlogs returns those in other partitions that the notices of a bucket may have to wait for.
func (v *View) Backlogs(bucket object.InodeID) ([]Backlog, error) {
	var box outboxRec
	_, err := v.load(outboxKey(bucket), &box)
	return box.Backlogs, err
}

// backlogsToPassOn is Backlogs with the partition's own.
func (v *View) backlogsToPassOn(bucket object.InodeID) ([]Backlog, error) {
	var box outboxRec
	_, err := v.load(outboxKey(bucket), &box)
	if box.Count > 0 {
		return append(box.Backlogs, Backlog{v.part, box.Last}), err
	}
	return box.Backlogs, err
}

// Posted is a notice that waits.
type Posted struct {
	ID NoticeID
	Notice
}

// Notices lists the first notices of a bucket behind one that wait, in their order.
func (v *View) Notices(bucket object.InodeID, behind NoticeID, limit int) (list []Posted, err error) {
	err = v.snap.Ascend(after(noticeKey(bucket, behind)), after(be64([]byte{keyNotice}, uint64(bucket))), func(k, b []byte) (bool, error) {
		p := Posted{ID: NoticeID{binary.BigEndian.Uint64(k[9:]), binary.BigEndian.Uint16(k[17:])}}
		if err := codec.dec.Unmarshal(b, &p.Notice); err != nil {
			return false, err
		}
		list = append(list, p)
		return len(list) < limit, nil
	})
	return list, err
}

// Unsettled is a file whose content was changed in place since somebody was told.
type Unsettled struct {
	*object.Inode // nil: it is gone
	ID            object.InodeID
	Since         int64 // of the first such change, ns
}

// Unsettled lists up to limit of them behind one.
func (v *View) Unsettled(behind object.InodeID, limit int) (list []Unsettled, err error) {
	err = v.snap.Ascend(after(unsettledKey(behind)), []byte{keyUnsettled + 1}, func(k, b []byte) (bool, error) {
		var r unsettledRec
		if err := codec.dec.Unmarshal(b, &r); err != nil {
			return false, err
		}
		list = append(list, Unsettled{ID: object.InodeID(binary.BigEndian.Uint64(k[1:])), Since: r.Since})
		return len(list) < limit, nil
	})
	for i := range list {
		if err == nil {
			list[i].Inode, err = v.Inode(list[i].ID)
		}
		if object.IsKind(err, object.KindStale) {
			err = nil
		}
	}
	return list, err
}

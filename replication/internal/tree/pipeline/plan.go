package pipeline

import (
	"cmp"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/webhooks"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file decides what the settings of a bucket add to a change. It reads nothing and changes nothing.
// A new setting gets a rule here and a field in effects; settings.go reads it.

// departure is how a name loses its file, if it has one.
type departure uint8

const (
	stays    departure = iota // the name must be free, or its versions are the caller's concern
	unlinked                  // it is removed or replaced
	renamed
	exchanged
	rewritten // only its content leaves
)

// arrival is how a name gets a file.
type arrival uint8

const (
	vacated arrival = iota // it gets none
	created                // by a mount, which may go on writing it
	stored                 // as a whole object
	revised                // it is the file that is rewritten
	moved
	linked
	restored // it was a noncurrent version
)

// transition is what a step does to one name, with all that plan needs to know of it.
type transition struct {
	at       object.Spot
	location *paths.Location // may be nil if the bucket has no settings
	settings

	departure
	wasDir bool
	// file is the one that leaves, or nil. It is read only for versioning.
	file *object.Inode
	// displaces means that its rename replaces another file, and crosses that it leaves the bucket.
	displaces, crosses bool
	marks              bool // see Step
	// imported is set if a copy brings the marker or the file that arrives.
	imported *Import

	arrival
	// incoming is the inode that arrives. An existing one that was not read has only its ID and type.
	incoming *object.Inode
	event    string // of a stored object; "" is a plain PUT
	succeeds bool   // as in Revise

	history
}

// history has the noncurrent versions of a key that matter, or nil for each that does not exist.
type history struct {
	latest, null *versions.Noncurrent
	// namesake is the inode under the suffix that the leaving file would have, or 0.
	namesake object.InodeID
	// overtaken means that another change has saved the leaving file since it was read. That version is gone
	// if the file has its name again by the commit.
	overtaken bool
	// provisional is the inode of latest, if that is a copy which still equals a file that is rewritten.
	provisional *object.Inode
}

// effects are what the settings add to a transition.
type effects struct {
	// saved is the suffix under which the leaving file is kept, as a copy if copied is set.
	saved  string
	copied bool
	attrs  namespace.VersionAttrs
	// marker is the suffix of a new delete marker.
	marker string
	// superseded are versions that listings would hide, or that another takes the place of.
	superseded []*versions.Noncurrent

	// These are for the incoming file.
	birth   *namespace.Reborn
	retain  *object.Retention
	watched *object.Spot

	events []namespace.Notice
}

// rules are what plan needs besides a transition.
type rules struct {
	now      int64 // for stamps
	earliest int64 // for the end of object locks
	// movesDirectory marks the rename of a directory. Its commit edits no versions, so a file that it exchanges
	// with the directory is not saved.
	movesDirectory bool
}

func (r rules) plan(t *transition) (e effects) {
	if t.succeeds {
		return r.planSuccession(t)
	}
	if t.departure == rewritten {
		return r.planRevision(t)
	}
	if t.versioning != nil {
		r.planVersion(t, &e)
		r.planMarker(t, &e)
		r.planBirth(t, &e)
	}
	if t.webhook != nil {
		r.planEvents(t, &e)
	}
	return e
}

// temporaryFor is how soon after its last write a file's first name can be a temporary one.
const temporaryFor = 10 * time.Second

// isTemporary reports whether a rename takes a file from the name under which a program has prepared it.
// A second write would have left a version there.
func (r rules) isTemporary(t *transition) bool {
	return t.departure == renamed && !t.crosses && t.file != nil && t.latest == nil &&
		t.versioning.Enabled() && !member.IsNullVersion(t.versioning, t.file) &&
		(t.displaces || r.now-t.file.LastModified() <= int64(temporaryFor))
}

// isRecorded reports whether a departure enters the history of its key.
func (r rules) isRecorded(t *transition) bool {
	return !t.wasDir && t.departure != stays && !r.movesDirectory && !r.isTemporary(t)
}

// maxRetentionDoubt bounds what a doubted date can add to a default retention that nobody can shorten.
const maxRetentionDoubt = 2 * 365 * 24 * time.Hour

// checkRetention refuses effects that could make a version undeletable for years too long.
func (r rules) checkRetention(e *effects) error {
	isFinal := func(l *object.Retention) bool { return l != nil && l.Mode == object.Compliance }
	if r.now-r.earliest <= int64(maxRetentionDoubt) || !isFinal(e.retain) && !isFinal(e.attrs.Retain) {
		return nil
	}
	return object.Errorf(object.KindUnavailable, "the node doubts the date by years, which the bucket's compliance retention could add for good: "+
		"set the system clock, or if it is right, run 'bucketdb cluster confirm-clock'")
}

// check refuses a transition by which a file would escape the retention that it awaits.
func (r rules) check(t *transition) error {
	if t.departure == exchanged && t.versioning != nil && t.file != nil && !r.isRecorded(t) && member.AwaitsRetention(t.versioning, t.file) {
		return object.Errorf(object.KindCrossDevice, "the bucket retains the versions of this file, so it cannot be exchanged with a directory")
	}
	return r.checkSuccession(t)
}

// isLinked reports whether the version that the leaving file would become is a link of it already.
func (t *transition) isLinked() bool {
	return t.file != nil && (t.namesake == t.file.ID || t.latest != nil && t.latest.Inode == t.file.ID && (t.namesake != 0 || t.null != nil))
}

// planVersion keeps the file that loses its name. It is saved itself only if nothing else can reach it.
func (r rules) planVersion(t *transition, e *effects) {
	file := t.file
	if !r.isRecorded(t) || file == nil || file.Nlink == 0 || !member.SavesVersion(t.versioning, file) {
		return
	}
	if t.isLinked() && !t.overtaken {
		return // an unfinished change of an earlier protocol has linked it
	}
	r.save(t, e)
	// A program that still has the file open must be able to write it, although its version is locked.
	e.copied = t.departure != unlinked || file.Nlink > 1 || e.attrs.Retain != nil && !file.Retain.Holds(r.earliest, false)
}

// planRevision keeps the content of a file that is about to change in place.
func (r rules) planRevision(t *transition) (e effects) {
	file, v := t.file, t.versioning
	if v == nil || file == nil || !member.SavesVersion(v, file) || file.Type != object.TypeRegular || file.Retain.Holds(r.earliest, false) {
		return e
	}
	if earlier := t.provisional; earlier == nil {
		r.save(t, &e)
		e.copied, e.attrs.Provisional = true, true
	} else if until := v.Retain.Until(r.now); member.AwaitsRetention(v, file) && (earlier.Retain == nil || earlier.Retain.Until < until) {
		e.attrs.Retain = &object.Retention{Mode: v.Retain.Mode, Until: until} // for that copy, whose period begins only now
		if earlier.Retain != nil && earlier.Retain.Mode == object.Compliance {
			e.attrs.Retain.Mode = object.Compliance
		}
	}
	// Suspended versioning does not save the null version again. The change may never come, so that must not
	// cost the key's earlier one, or the version that the file is under another key.
	null := !v.Enabled() && file.Nlink == 1 && t.null == nil
	after := newest(t, &e)
	e.birth = &namespace.Reborn{After: after, Btime: max(r.now, after+1), Null: null}
	return e
}

// save names the version of the leaving file, and locks it. It keeps its ID, unless another version has that.
func (r rules) save(t *transition, e *effects) {
	file, v, taken := t.file, t.versioning, t.namesake != 0
	if member.IsNullVersion(v, file) && t.null != nil {
		if t.null.IsMarker() {
			e.supersede(t.null)
		} else {
			taken = true
		}
	}
	if e.saved = versions.NameOf(v, file); taken {
		e.saved = versions.FormatName(max(file.Btime, t.latest.Btime+1), versions.KindNumbered)
	}
	if t.imported == nil && t.latest != nil && t.latest.IsMarker() && t.latest.Name < e.saved {
		e.supersede(t.latest) // the file came later, by a link or with its directory, and has hidden it since
	}
	if member.AwaitsRetention(v, file) {
		e.attrs.Retain = &object.Retention{Mode: v.Retain.Mode, Until: v.Retain.Until(r.now)}
		if own := file.Retain; own != nil && own.Mode == object.Compliance && own.Until > r.earliest {
			e.attrs.Retain.Mode = object.Compliance // a clock that was ahead has dated the file after the end of its lock
			e.attrs.Retain.Until = max(e.attrs.Retain.Until, own.Until)
		}
	}
}

// planMarker dates the end of a key that has versions. Only S3's own deletion stores a marker that hides
// nothing, or that costs the null version its data.
func (r rules) planMarker(t *transition, e *effects) {
	if t.arrival != vacated || !r.isRecorded(t) || e.saved == "" && t.latest == nil && !t.marks {
		return
	}
	kind := byte(versions.KindMarker)
	if !t.versioning.Enabled() && (t.null == nil || t.null.IsMarker() || t.marks) {
		kind = versions.KindNullMarker
		e.supersede(t.null)
	}
	if e.marker = versions.FormatName(max(r.now, newest(t, e)+1), kind); t.imported != nil {
		e.marker = t.imported.Suffix
	}
}

// planBirth makes the incoming file the latest version, whatever the clocks say, and locks a stored object.
// An imported one brings both its birth time and its lock.
func (r rules) planBirth(t *transition, e *effects) {
	if t.arrival != created && t.arrival != stored && t.arrival != moved || t.incoming.IsDir() {
		return
	}
	v, after := t.versioning, newest(t, e)
	if t.imported == nil {
		e.birth = &namespace.Reborn{After: after, Btime: max(r.now, after+1), Null: !v.Enabled()}
	}
	if t.arrival != stored { // its content may be yet to come
		return
	}
	if !v.Enabled() && (t.file == nil || !member.IsNullVersion(v, t.file)) {
		e.supersede(t.null)
	}
	if own := t.incoming.Retain; t.imported == nil && v.Locks && v.Retain.Mode != object.NoRetention && (own == nil || own.Mode == object.NoRetention) {
		e.retain = &object.Retention{Mode: v.Retain.Mode, Until: v.Retain.Until(r.now), Hold: own != nil && own.Hold}
	}
}

// newest returns the latest birth time that a key has had.
func newest(t *transition, e *effects) int64 {
	saved, _, _ := versions.ParseName(e.saved)
	at := max(t.versioning.Since, saved)
	if t.latest != nil {
		at = max(at, t.latest.Btime)
	}
	if t.file != nil {
		at = max(at, t.file.Btime)
	}
	return at
}

func (e *effects) supersede(k *versions.Noncurrent) {
	if k != nil && !slices.ContainsFunc(e.superseded, func(other *versions.Noncurrent) bool { return other.Name == k.Name }) {
		e.superseded = append(e.superseded, k)
	}
}

// planEvents reports a change as S3 clients see it: a rename is a copy and a deletion. What a mount writes
// is reported once the file is quiet, under the name that is watched.
func (r rules) planEvents(t *transition, e *effects) {
	add := func(event string, isDir bool, obj namespace.Object) {
		if n, wanted := webhooks.For(t.webhook, t.location, isDir, event, obj); wanted {
			e.events = append(e.events, n)
		}
	}
	if t.arrival == vacated || t.departure == renamed {
		event := webhooks.EventDelete
		if t.versioning != nil && t.versioning.Enabled() && !t.wasDir && !r.isTemporary(t) {
			event = webhooks.EventMarker
		}
		add(event, t.wasDir, namespace.Object{Tree: t.wasDir && t.departure == renamed})
	}
	if t.arrival == vacated {
		return
	}
	isDir, name := t.incoming.IsDir(), &object.Spot{Dir: t.location.Dir, Name: t.location.Name}
	switch {
	case t.arrival == created && t.incoming.Implicit: // it is no object
	case t.arrival == created && isDir:
		add(cmp.Or(t.event, webhooks.EventPut), true, namespace.Object{})
	case t.arrival == created:
		e.watched = name
	case t.arrival == stored: // the entry describes the object
		add(cmp.Or(t.event, webhooks.EventPut), false, namespace.Object{})
		e.watched = name
	case isDir:
		add(webhooks.EventCopy, true, namespace.Object{Tree: true})
	default:
		var obj namespace.Object
		if t.incoming.Change != 0 { // it was read
			obj = namespace.ObjectOf(e.arrived(t.incoming))
		}
		add(webhooks.EventCopy, false, obj)
		e.events = append(e.events, namespace.Notice{Inode: t.incoming.ID, At: name})
	}
}

// arrived returns an existing file as it will be under its new name.
func (e *effects) arrived(file *object.Inode) *object.Inode {
	if e.birth != nil {
		file = new(*file)
		e.birth.Apply(file)
	}
	return file
}

// imprint gives a new inode what the settings ask for.
func (e *effects) imprint(node *object.Inode) {
	if node.At, node.Retain = e.watched, cmp.Or(e.retain, node.Retain); e.birth != nil {
		node.Btime, node.Null = e.birth.Btime, e.birth.Null
	}
}

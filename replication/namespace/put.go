package namespace

import (
	"cmp"
	"crypto/sha256"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// put gives a name to a new inode. It is also the deciding step of a
// transaction; ref then names it (a mark of the transaction itself is not in the way).
func (s *state) put(c *Put, ref *TxID) *Result {
	dir, bad := s.openDirFor(c.Dir, c.Name)
	if bad != nil {
		return bad
	}
	old, bad := s.target(c, ref)
	if bad != nil {
		return bad
	}
	r := s.createFile(c, dir, old)
	if r.Failed {
		return r
	}
	s.putDentry(dir, c.Name, dentryRec{Inode: r.Inode.ID, Type: r.Inode.Type, Marked: c.Delegated != nil && c.Delegated.Unfilled}, old)
	s.touchDir(dir, 0, c.Mount)
	if old != nil && c.Inode == 0 { // else the transaction's hold takes the link off
		s.unlinked(old)
	}
	return r
}

// createFile creates the inode of a Put, which replaces the entry old if that is not nil.
func (s *state) createFile(c *Put, dir *inodeRec, old *dentryRec) *Result {
	if bad := s.checkBody(&c.Body); bad != nil {
		return bad
	}
	if c.Inherit && c.Ask && old != nil && old.Type == object.TypeRegular && old.Inode.Partition() != s.part {
		return elsewhere(old.Inode)
	}

	node := c.Node
	node.ID, node.Version, node.Change, node.Nlink = s.newID(), s.index, s.index, 1
	if c.Delegated != nil {
		if bad := s.putDelegated(c, dir, &node); bad != nil {
			return bad
		}
	}
	if node.Btime == 0 {
		node.Btime = s.now
	}
	ownership := c.Ownership
	if c.Inherit && old != nil && old.Inode.Partition() == s.part {
		if was := s.inode(old.Inode); was != nil {
			ownership = ownership.Replacing(&node, &was.I)
		}
	}
	if ownership != nil {
		ownership.apply(&node, &dir.I)
	}
	if c.Parental {
		node.Inherit(&dir.I, c.Umasked)
	}
	if c.Delegated != nil {
		c.Delegated.Attr.setOnNew(&node)
	}
	node.Scheme, node.Bucket = dir.I.Scheme, s.home(dir)
	r := s.newRecord(&node, &c.Body, s.spotIn(dir, c.Name))
	r.ByMount = c.Mount && formats.Rules25.In(s.protocol)
	s.storeInode(r)
	if s.inRun {
		s.bornHeld(r, dir.I.ID)
	}
	if c.Mount && (s.inRun || !s.writer.IsZero()) {
		r.Writer = s.writer
		s.storeInode(r)
	}
	s.chainAfter(c.Origin, r)
	s.precede(r, c.Precedes)
	if c.Mount { // its content is yet to come
		s.unsettle(&node, formats.LinkEvents.In(s.protocol))
	}
	return &Result{Inode: &node, Created: old == nil}
}

// storeNew stores a new inode with its content. name is its path hint, or nil.
func (s *state) storeNew(node *object.Inode, b *Body, name *object.Spot) *inodeRec {
	r := s.newRecord(node, b, name)
	s.storeInode(r)
	return r
}

// newRecord is storeNew, but leaves it to the caller to store the record.
func (s *state) newRecord(node *object.Inode, b *Body, name *object.Spot) *inodeRec {
	s.attach(node, b)
	if !node.Content.IsZero() && (b.Mixed || b.Made != node.Scheme) {
		s.stray(node.ID)
	}
	s.describeNew(node)
	r := &inodeRec{I: *node}
	r.hint(name)
	return r
}

// tmpfile makes a file without a name.
func (s *state) tmpfile(c *Tmpfile) *Result {
	dir, bad := s.openDir(c.Dir)
	if bad != nil {
		return bad
	}
	node := c.Node
	node.ID, node.Version, node.Change, node.Nlink = s.newID(), s.index, s.index, 0
	node.Inherit(&dir.I, c.Umasked)
	node.Scheme, node.Bucket = dir.I.Scheme, s.home(dir)
	s.describeNew(&node)
	r := &inodeRec{I: node, Linkable: c.Linkable, ByMount: formats.Rules25.In(s.protocol)}
	s.labelNameless(r)
	s.storeInode(r)
	s.trashed(garbageRec{Inode: node.ID, What: garbageInode})
	return &Result{Inode: &r.I}
}

// target judges what a Put's name leads to now: nil, or the entry that it replaces.
func (s *state) target(c *Put, ref *TxID) (*dentryRec, *Result) {
	old := s.dentry(c.Dir, c.Name)
	if old != nil && old.Tx != nil && (ref == nil || old.Tx.ID != *ref) {
		return nil, meet(old.Tx)
	}
	if c.Mount {
		if d := s.dentry(c.Dir, c.Name+"/"); d != nil {
			if d.Tx != nil {
				return nil, meet(d.Tx)
			}
			return nil, failf(object.KindExists, "a directory with this name exists")
		}
	}
	if ref != nil && c.Inode != 0 && (old == nil || old.Inode != c.Inode) {
		return nil, &Result{Failed: true, Kind: object.KindConflict, Message: "the name now refers to another file", Again: true}
	}
	if old != nil && c.Free {
		return nil, &Result{Failed: true, Kind: object.KindConflict, Message: "the name was created concurrently", Again: true}
	}
	if old != nil && c.Exclusive {
		r := failf(object.KindExists, "the name already exists")
		if e := s.inode(old.Inode); e != nil {
			r.Inode = &e.I
		}
		return nil, r
	}
	if old != nil && c.Inode == 0 {
		if bad := s.lastLocked(old.Inode); bad != nil {
			return nil, bad
		}
	}
	if old != nil && old.Inode.Partition() == s.part && !c.Cond.Empty() {
		if e := s.inode(old.Inode); e != nil && e.Hold != nil {
			return nil, meet(e.Hold)
		}
	}
	if ref == nil || c.Inode == 0 {
		if bad := s.judge(&c.Cond, old); bad != nil {
			return nil, bad
		}
	}
	return old, s.checkUnused(c.Unused, c.Dir, c.Name)
}

// checkBody refuses a content whose chunks may not be committed. It changes nothing.
func (s *state) checkBody(b *Body) *Result {
	if len(b.Inline) > object.MaxInline || len(b.Extents) > MaxExtents {
		return failf(object.KindInvalid, "too much content in one entry")
	}
	if b.Staged && !s.has(stagedKey(b.Content)) {
		return s.lostBody("the staged content was discarded")
	}
	return s.checkExtents(b.Extents, b.Existing)
}

// checkExtents refuses extents whose chunks may not be referenced.
func (s *state) checkExtents(list []object.Extent, existing bool) *Result {
	var last object.UploadID
	for i := range list {
		e := &list[i]
		if e.Data != nil {
			continue
		}
		if bad := checkRef(RefOf(e)); bad != nil {
			return bad
		}
		if e.Chunk.Owner != s.part {
			continue // a foreign chunk's reference was taken by the transaction
		}
		if existing {
			if !s.has(chunkTail(keyChunk, e.Chunk)) {
				return failf(object.KindConflict, "a chunk to be shared was deleted: try again")
			}
			continue
		}
		if s.has(chunkTail(keyRelease, e.Chunk)) {
			return s.lostBody("a chunk of the upload is being deleted")
		}
		if e.Chunk.Upload != last {
			last = e.Chunk.Upload
			if s.has(refusedKey(last)) {
				return s.lostBody("the upload was aborted")
			}
		}
	}
	return nil
}

// lostBody refuses an entry whose chunks were given up, as when its node was removed during the
// upload. Since formats.Delegations the refusal is not stored for the token, so a retry can succeed.
func (s *state) lostBody(cause string) *Result {
	if !formats.Delegations.In(s.protocol) {
		return failf(object.KindConflict, "%s: send it again", cause)
	}
	return failf(object.KindUnavailable, "%s: send it again", cause)
}

// checkRef refuses a chunk that could not be found again.
func checkRef(c ChunkRef) *Result {
	if err := c.Scheme.Check(); err != nil {
		return failf(object.KindInvalid, "chunk %s: %v", c.ID, err)
	}
	if n := len(c.SHA256); n != 0 && n != sha256.Size {
		return failf(object.KindInvalid, "chunk %s has a SHA-256 of %d bytes", c.ID, n)
	}
	return nil
}

// attach gives a new inode its content.
func (s *state) attach(n *object.Inode, b *Body) {
	n.Content, n.Inline, n.Blocks = object.ContentID{}, false, 0
	if n.Type != object.TypeRegular {
		return
	}
	n.Size = b.Size
	switch {
	case len(b.Inline) > 0:
		n.Inline, n.Blocks = true, int64(len(b.Inline))
		s.storeRaw(inlineKey(n.ID), b.Inline)
	case b.Staged || len(b.Extents) > 0:
		n.Content = b.Content
		n.Blocks = s.addExtents(b.Content, b.Extents, 0, true)
		if b.Staged {
			var rec stagedRec
			if s.load(stagedKey(b.Content), &rec) {
				n.Blocks += rec.Size
			}
			s.drop(stagedKey(b.Content))
		}
	case b.Size > 0: // nothing but a hole
		n.Content = b.Content
	}
}

// unlink drops a name; as the deciding step of a transaction ref names that.
func (s *state) unlink(c *Unlink, ref *TxID) *Result {
	dir, bad := s.openDirFor(c.Dir, c.Name)
	if bad != nil {
		return bad
	}
	e := s.dentry(c.Dir, c.Name)
	if e == nil {
		if s.dentry(c.Dir, c.Name+"/") != nil {
			return failf(object.KindIsDirectory, "it is a directory")
		}
		if bad := checkCond(&c.Cond, nil); bad != nil {
			return bad
		}
		return failf(object.KindNotFound, "no such name")
	}
	if e.Tx != nil {
		return meet(e.Tx)
	}
	if c.Inode != 0 && e.Inode != c.Inode {
		return &Result{Failed: true, Kind: object.KindConflict, Message: "the name now refers to another file", Again: true}
	}
	if c.Inode == 0 {
		if bad := s.judge(&c.Cond, e); bad != nil {
			return bad
		}
	}
	if r := s.inode(e.Inode); r != nil && r.Hold != nil && (ref == nil || r.Hold.ID != *ref) {
		return meet(r.Hold)
	}
	if ref == nil {
		if bad := s.lastLocked(e.Inode); bad != nil {
			return bad
		}
	}
	s.dropDentry(dir, c.Name, e, s.unnamed(e.Inode))
	s.touchDir(dir, 0, c.Mount)
	if ref == nil { // else the transaction's hold takes the link off
		s.unlinked(e)
	} else {
		s.recordRemoval(c.Dir, c.Name)
	}
	s.cascade(dir, c.Cascade)
	return &Result{}
}

// move renames within this partition: everything but directories.
func (s *state) move(c *Move) *Result {
	from, bad := s.openDirFor(c.Dir, c.Name)
	if bad != nil {
		return bad
	}
	to := from
	if c.NewDir != c.Dir {
		if to, bad = s.openDir(c.NewDir); bad != nil {
			return bad
		}
	}
	if bad := refuseName(to, c.NewName); bad != nil {
		return bad
	}
	e := s.dentry(c.Dir, c.Name)
	if e == nil {
		return failf(object.KindNotFound, "no such name")
	}
	if e.Tx != nil {
		return meet(e.Tx)
	}
	old := s.dentry(c.NewDir, c.NewName)
	if old != nil && old.Tx != nil {
		return meet(old.Tx)
	}
	if c.Mount {
		if d := s.dentry(c.NewDir, c.NewName+"/"); d != nil {
			if d.Tx != nil {
				return meet(d.Tx)
			}
			return failf(object.KindIsDirectory, "a directory with the new name exists")
		}
	}
	if c.Exchange {
		return s.exchange(c, from, to, e, old)
	}
	if r := s.inode(e.Inode); r != nil && !c.Back && s.isLocked(r, false) {
		return lockedIn()
	}
	if c.Over != nil && (old == nil && *c.Over != 0 || old != nil && *c.Over != old.Inode) {
		return &Result{Failed: true, Kind: object.KindConflict, Message: "the new name now refers to another file", Again: true}
	}
	if old != nil && c.NoReplace {
		return failf(object.KindExists, "the new name already exists")
	}
	if old != nil && old.Inode == e.Inode {
		s.idle = true
		return &Result{} // two names of one file: rename does nothing (POSIX)
	}
	if old != nil {
		if bad := s.lastLocked(old.Inode); bad != nil {
			return bad
		}
	}
	if bad := cmp.Or(s.checkUnused(c.Unused, c.NewDir, c.NewName), s.mayCarry(e, from, to)); bad != nil {
		return bad
	}
	s.dropDentry(from, c.Name, e, Event{})
	s.putDentry(to, c.NewName, s.carry(e, to), old)
	if old != nil {
		s.unlinked(old)
	}
	s.touchDir(from, 0, c.Mount)
	if to != from {
		s.touchDir(to, 0, c.Mount)
	}
	if r := s.inode(e.Inode); r != nil {
		s.moveTo(r, to)
		r.hint(s.spotIn(to, c.NewName))
		if c.Back {
			r.SavedAs = nil
		} else {
			s.renamed(&r.I)
		}
		s.changed(r)
	} else {
		s.arrive(from.I.Home(), to)
		s.follow(e.Inode, to, &from.I.Scheme, from.I.Home())
	}
	s.cascade(from, c.Cascade)
	return &Result{Made: e.Inode}
}

func (s *state) exchange(c *Move, from, to *inodeRec, e, old *dentryRec) *Result {
	if old == nil {
		return failf(object.KindNotFound, "no such name to exchange with")
	}
	if bad := cmp.Or(s.mayCarry(e, from, to), s.mayCarry(old, to, from)); bad != nil {
		return bad
	}
	s.preserveDentry(to, c.NewName, old)
	s.preserveDentry(from, c.Name, e)
	s.putDentry(to, c.NewName, s.carry(e, to), nil)
	s.putDentry(from, c.Name, s.carry(old, from), nil)
	s.arrive(from.I.Home(), to)
	s.arrive(to.I.Home(), from)
	s.follow(e.Inode, to, &from.I.Scheme, from.I.Home())
	s.follow(old.Inode, from, &to.I.Scheme, to.I.Home())
	s.touchDir(from, 0, c.Mount)
	if to != from {
		s.touchDir(to, 0, c.Mount)
	}
	return &Result{}
}

func (s *state) linkHere(c *LinkHere) *Result {
	dir, bad := s.openDirFor(c.Dir, c.Name)
	if bad != nil {
		return bad
	}
	r := s.inode(c.Inode)
	if bad := cmp.Or(r.takesName(c.Named), orReplan(s.named(c.Witness))); bad != nil {
		return bad
	}
	if bad := s.free(c.Dir, c.Name, c.Mount); bad != nil {
		return bad
	}
	bucket := r.I.Bucket
	if s.labels().Started {
		bucket = dir.I.Home()
	}
	r.addLink(c.Version, bucket)
	if r.Linkable = false; !c.Version {
		r.hint(s.spotIn(dir, c.Name))
	}
	s.changed(r)
	s.putDentry(dir, c.Name, dentryRec{Inode: c.Inode, Type: r.I.Type, In: r.inFor(bucket)}, nil)
	s.arrive(r.I.Home(), dir)
	s.touchDir(dir, 0, c.Mount)
	return &Result{Inode: &r.I}
}

// addLink adds a link that counts in a bucket; 0 is the inode's own.
func (r *inodeRec) addLink(version bool, bucket object.InodeID) {
	r.countLink(bucket)
	if r.I.Nlink++; version {
		r.I.VersionLinks++
	}
}

// uncountVersion takes one link out of VersionLinks, which lacks those of earlier protocols. A transaction
// may have added it to a file that is a version, and stays one.
func (r *inodeRec) uncountVersion() {
	if r.I.VersionLinks -= min(r.I.VersionLinks, 1); r.I.VersionLinks == 0 {
		r.SavedAs = nil
	}
}

// IsOnlyVersion reports whether a file has lost its last name, and remains as a noncurrent version.
func IsOnlyVersion(file *object.Inode) bool { return file.Nlink > 0 && file.Names() == 0 }

// takesName refuses what cannot have one more name; nil is an inode that is gone. named is as in
// LinkHere.
func (r *inodeRec) takesName(named bool) *Result {
	switch {
	case r == nil || r.I.Nlink == 0 && !r.Linkable, named && IsOnlyVersion(&r.I):
		return failf(object.KindStale, "the file was deleted")
	case named && r.Saving != nil: // it may become a version itself, because it has only one name
		return meet(r.Saving)
	case r.I.IsDir():
		return failf(object.KindPermission, "a directory cannot be hard-linked")
	case r.I.Nlink >= object.MaxNlink:
		return failf(object.KindTooManyLinks, "the file has reached its limit of %d links", r.I.Nlink)
	}
	return nil
}

// free refuses a file's name that is taken; for a mount also by a directory.
func (s *state) free(dir object.InodeID, name string, mount bool) *Result {
	stored := []string{name}
	if mount {
		stored = append(stored, name+"/")
	}
	for _, n := range stored {
		if e := s.dentry(dir, n); e != nil {
			if e.Tx != nil {
				return meet(e.Tx)
			}
			return failf(object.KindExists, "the name already exists")
		}
	}
	return nil
}

package mirror

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file turns a transfer's changes into operations. See "A round" in DESIGN.md.

const (
	// maxSentLinks bounds the files with several names whose content is known to be on its way.
	maxSentLinks = 1 << 20
	// minShared is the size from which a file may share its content with the one that it replaces.
	minShared = 64 << 10
)

// sendPhases sends all operations from a position on.
func (t *transfer) sendPhases(ctx context.Context, generation uint64, from position) error {
	phases := [...]func(context.Context, *transmitter, position) error{
		phaseHold: t.hold, phaseRemove: t.remove, phasePurge: t.purge, phaseAttach: t.attach,
		phaseFiles: t.files, phaseDirs: t.dirs, phaseFinish: t.finish,
	}
	for ; int(from.Phase) < len(phases); from = (position{Phase: from.Phase + 1}) {
		out, ctx := newTransmitter(ctx, t, generation, from)
		if err := out.close(phases[from.Phase](ctx, out, from)); err != nil {
			return err
		}
	}
	return nil
}

func (t *transfer) hold(ctx context.Context, out *transmitter, from position) error {
	if err := t.saveFiles(ctx, out, from); err != nil {
		return err
	}
	byKey := func(a, b object.InodeID) int { return cmp.Compare(t.held[a], t.held[b]) }
	for _, id := range slices.SortedFunc(maps.Keys(t.held), byKey) {
		if key := t.held[id]; key >= from.Key {
			if err := out.add(ctx, key, item{op: op{Key: key, Stashed: id}}); err != nil {
				return err
			}
		}
	}
	return nil
}

func (t *transfer) remove(ctx context.Context, out *transmitter, from position) error {
	if !t.removes {
		return nil
	}
	if err := t.removeVersions(ctx, out, from); err != nil {
		return err
	}
	return t.each(ctx, from.Key, func(p snapshots.Pair) error {
		makesWay := p.Old != nil && p.New != nil && p.Old.ID != p.New.ID && t.crowded[p.Old.ID]
		if p.New != nil && !makesWay || p.InRemoved {
			return nil
		}
		return out.add(ctx, p.Key, item{op: op{Key: p.OldKey}})
	})
}

func (t *transfer) purge(ctx context.Context, out *transmitter, _ position) error {
	if !t.removes && !t.replaces {
		return nil
	}
	return out.add(ctx, "", item{op: op{Everything: t.replaces}})
}

func (t *transfer) attach(ctx context.Context, out *transmitter, from position) error {
	if !t.renames {
		return nil
	}
	return t.each(ctx, from.Key, func(p snapshots.Pair) error {
		if !p.Renamed {
			return nil
		}
		return out.add(ctx, p.Key, item{op: op{Key: p.Key, Stashed: p.New.ID}})
	})
}

func (t *transfer) files(ctx context.Context, out *transmitter, from position) error {
	sent := map[object.InodeID]bool{}
	return t.each(ctx, from.Key, func(p snapshots.Pair) error {
		switch n := p.New; {
		case n == nil, n.IsDir() && p.Old != nil:
			return nil
		case n.IsDir():
			return out.add(ctx, p.Key, item{op: op{Key: p.Key}})
		}
		o, base, err := t.opening(ctx, p)
		switch {
		case err != nil, sent[p.New.ID] && o.Open == openExisting:
			return err
		case sent[p.New.ID]:
			return out.add(ctx, p.Key, item{op: o})
		case p.New.Names() > 1 && len(sent) < maxSentLinks:
			sent[p.New.ID] = true
		}
		return t.resumeFile(ctx, out, o, t.inBase(base), p.New, from)
	})
}

// resumeFile is file for all that a transfer which resumes at a position has yet to send.
func (t *transfer) resumeFile(ctx context.Context, out *transmitter, o op, base model, n *object.Inode, from position) error {
	if o.Key != from.Key || from.Offset == 0 {
		return t.file(ctx, out, o, base, n, 0)
	}
	o.Open, o.Shared = openAgain, ""
	return t.file(ctx, out, o, base, n, from.Offset)
}

// newFile returns the operation that creates a file under a key.
func (t *transfer) newFile(key string, n *object.Inode) op {
	o := op{Key: key, Attr: t.attributes(key, n), Open: openNew}
	o.Attr.Encrypted = hasClusterKey(n) && !t.peer.allowUnencrypted
	return o
}

// share makes o begin with the content that the base has under a key, if that saves sending some of n. It
// then returns old, which is that file or nil.
func (t *transfer) share(ctx context.Context, o *op, key string, old, n *object.Inode) (*object.Inode, error) {
	if old == nil || min(old.Blocks, n.Blocks) < minShared || old.SSE.Customer() && (t.resendsCustomerKeys || old.ID != n.ID) || n.SSE.Customer() != old.SSE.Customer() {
		return nil, nil
	}
	if shares, err := t.haveBytesInCommon(ctx, t.inBase(old), n); !shares || err != nil {
		return nil, err
	}
	o.Open, o.Shared = openCopy, key
	return old, nil
}

// haveBytesInCommon reports whether some data of n need not be sent to a file that begins with a model.
func (t *transfer) haveBytesInCommon(ctx context.Context, m model, n *object.Inode) (bool, error) {
	differing := int64(0)
	err := t.differences(ctx, m, n, 0, func(d content.Difference) error {
		if !d.Hole {
			differing += d.Length
		}
		return nil
	})
	return differing < n.Blocks, err
}

// opening returns the operation that opens a file at the target, and the file of the base whose content
// it then has, or nil.
func (t *transfer) opening(ctx context.Context, p snapshots.Pair) (o op, base *object.Inode, _ error) {
	n := p.New
	switch o = t.newFile(p.Key, n); {
	case p.Old != nil && p.Old.ID == n.ID:
		o.Open, base = openExisting, p.Old
	case t.held[n.ID] != "":
		was, err := t.diff.OldFile(ctx, n.ID)
		if was == nil {
			return o, nil, cmp.Or[error](err, object.Errorf(object.KindCorrupt, "the last point has lost inode %s", n.ID))
		}
		o.Open, o.Stashed, base = openHeld, n.ID, was.Inode
	case n.Names() > 1:
		o.Open, o.Stashed = openLinked, n.ID
	default: // as after a copy, or a restore
		base, err := t.share(ctx, &o, p.OldKey, p.Old, n)
		return o, base, err
	}
	return o, base, nil
}

// model is the file whose content another begins with at the target, and the snapshot that has it. The zero
// value is one hole.
type model struct {
	file *object.Inode
	in   *snapshots.Tree
}

func (t *transfer) inBase(n *object.Inode) model { return model{n, t.old} }

// differences is content.EachDifference for a model, and a file of the point.
func (t *transfer) differences(ctx context.Context, m model, n *object.Inode, from int64, fn func(content.Difference) error) error {
	base := m.file
	switch {
	case n.Type != object.TypeRegular || from >= n.Size, base != nil && base.ID == n.ID && base.Version == n.Version:
		return nil
	case base == nil && n.Blocks == n.Size:
		var all content.Difference
		all.Offset, all.Length = from, n.Size-from
		return fn(all)
	}
	var old *content.Reader
	now, err := snapshots.Inodes{Tree: t.new}.OpenInode(ctx, n)
	if err == nil && base != nil {
		old, err = snapshots.Inodes{Tree: m.in}.OpenInode(ctx, base)
	}
	if err != nil {
		return err
	}
	return content.EachDifference(ctx, old, now, from, fn)
}

// file sends a file's changes from an offset on. If one operation takes them all, it shares a request
// with others. Otherwise the parts travel in parallel, after the file was opened, and before it is finished.
func (t *transfer) file(ctx context.Context, out *transmitter, first op, base model, n *object.Inode, from int64) error {
	var opened *job
	var parts []*job
	part := item{file: n, op: op{Key: first.Key}}
	flush := func() (err error) {
		if opened == nil {
			opened, err = out.send(ctx, position{Key: first.Key, Offset: from}, item{op: first})
		}
		if err == nil && len(part.Pieces) > 0 {
			var j *job
			j, err = out.send(ctx, position{Key: first.Key, Offset: part.Pieces[0].Offset}, part, opened)
			parts = append(slices.DeleteFunc(parts, (*job).succeeded), j)
		}
		part = item{file: n, op: op{Key: first.Key}}
		return err
	}
	err := t.differences(ctx, base, n, from, func(d content.Difference) error {
		for d.Length > 0 {
			if part.data == out.partBytes || len(part.Pieces) == maxPieces {
				if err := flush(); err != nil {
					return err
				}
			}
			p := piece{Offset: d.Offset, Length: d.Length, hole: d.Hole}
			if !d.Hole {
				p.Length = min(p.Length, out.partBytes-part.data)
				part.data += p.Length
			}
			part.Pieces, d.Offset, d.Length = append(part.Pieces, p), d.Offset+p.Length, d.Length-p.Length
		}
		return nil
	})
	if err != nil {
		return err
	}
	if opened == nil {
		first.Pieces, first.Finish = part.Pieces, true
		return out.addAt(ctx, position{Key: first.Key, Offset: from}, item{op: first, file: n, data: part.data})
	}
	if err := flush(); err != nil {
		return err
	}
	return out.addAt(ctx, position{Key: first.Key, Offset: n.Size}, item{op: op{Key: first.Key, Attr: first.Attr, Finish: true}}, parts...)
}

func (t *transfer) dirs(ctx context.Context, out *transmitter, from position) error {
	if err := t.sendVersions(ctx, out, from); err != nil {
		return err
	}
	return t.each(ctx, from.Key, func(p snapshots.Pair) error {
		if p.New == nil || !p.New.IsDir() {
			return nil
		}
		return out.add(ctx, p.Key, item{op: op{Key: p.Key, Attr: attributesOf(p.New)}})
	})
}

func (t *transfer) finish(ctx context.Context, out *transmitter, _ position) error {
	root, err := t.diff.Root(ctx)
	if err != nil {
		return err
	}
	return out.add(ctx, "", item{op: op{Attr: attributesOf(root.New)}})
}

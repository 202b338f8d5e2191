package mirror

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file chooses the content that a version begins with at the target, so that versions share their bytes
// there too. See "Shared bytes" in DESIGN.md.

// maxSuccessors bounds the files that a survey notes as successors. A version finds any other only under its own key.
const maxSuccessors = 1 << 16

// successor is a file or version that an earlier version may share bytes with. file may be nil.
type successor struct {
	key  string
	file *object.Inode
}

func (t *transfer) noteSuccessor(p snapshots.Pair) {
	if n := p.New; n != nil && n.Previous != 0 && t.point.History && len(t.successors) < maxSuccessors {
		t.successors[n.Previous] = successor{p.Key, n}
	}
}

// canPrecede reports whether a version can begin as a copy of a file, which may be nil. A copy of an SSE-C
// object has other ciphertext.
func canPrecede(version, file *object.Inode) bool {
	return file != nil && min(version.Blocks, file.Blocks) > 0 && !version.SSE.Customer() && !file.SSE.Customer()
}

// savesFile reports whether a new version is the one that the base has as its key's file.
func (c versionChange) savesFile() bool {
	return c.Old == nil && c.New != nil && canPrecede(c.New, c.file) && c.New.Btime == c.file.Btime
}

// saveFiles sends the versions that begin as the base's files, before any operation changes those.
func (t *transfer) saveFiles(ctx context.Context, out *transmitter, from position) error {
	if t.old == nil {
		return nil
	}
	return t.eachVersion(ctx, from.Key, func(c versionChange) error {
		if !c.savesFile() {
			return nil
		}
		o := t.newFile(c.Key, c.New)
		key, _, _ := snapshots.SplitVersionKey(c.Key)
		o.Open, o.Shared, o.SharedETag = openBefore, key, c.file.ETag()
		return t.resumeFile(ctx, out, o, t.inBase(c.file), c.New, from)
	})
}

// versionOpening makes o open a version of sendVersions, and returns what that then has.
func (t *transfer) versionOpening(ctx context.Context, o *op, c versionChange) (model, error) {
	if c.Old != nil && c.Old.ID == c.New.ID && c.Old.Size == c.New.Size {
		o.Open = openExisting
		return t.inBase(c.Old), nil
	}
	next, ok := t.successors[c.New.ID]
	if !ok || isVersion(next.key) && next.key > c.Key { // it has to be complete first
		next = c.newer
	}
	if canPrecede(c.New, next.file) && next.file.Previous != 0 {
		m := model{next.file, t.new}
		if shares, err := t.haveBytesInCommon(ctx, m, c.New); shares || err != nil {
			o.Open, o.Shared, o.SharedETag = openBefore, next.key, next.file.ETag()
			return m, err
		}
	}
	key, old := c.Key, c.Old
	if old == nil {
		key, _, _ = snapshots.SplitVersionKey(c.Key)
		old = c.file
	}
	base, err := t.share(ctx, o, key, old, c.New)
	return t.inBase(base), err
}

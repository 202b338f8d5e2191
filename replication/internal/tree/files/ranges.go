package files

import (
	"cmp"
	"context"
	"io"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A splice replaces one range. To change several in one log entry, the node splices their hull and
// includes the file's extents in the gaps, on the condition that the version it read them from is
// still current. See fs/DESIGN.md, "Scattered writes".

const (
	// maxGapData bounds the inline bytes in the gaps, which the log entry repeats.
	maxGapData = 256 << 10
	// Beyond these, repeating the gaps costs more than the two commits that a draft adds.
	cheapGapExtents = 64
	cheapGapData    = 64 << 10
)

// WriteRanges writes a body, which holds the ranges back to back, and sets attributes. It is as
// atomic as Publish. previous is the version that the write replaced, or 0 if that is unknown.
//
// These errors mean that nothing changed, and that the ranges can still be written separately:
// KindTooLarge if too much lies between them, and KindPrecondition or KindConflict if the file
// changed meanwhile or its gaps cannot be carried over. Concurrent calls on a draft must not have
// overlapping hulls.
func (svc *Service) WriteRanges(
	ctx context.Context, mut txn.Mutation, ino object.InodeID, ranges []types.Range, body io.Reader, a types.SetAttr,
) (n *object.Inode, previous uint64, err error) {
	return svc.changeRanges(ctx, mut, ino, ranges, a, func(w *rangeWrite, c *content.Cipher) (err error) {
		for _, p := range w.ranges {
			w.bytes += p.To - p.From
		}
		if err := svc.Quota.Check(ctx, mut, w.growth()); err != nil {
			return err
		}
		w.data, err = svc.Content.ReceiveRanges(ctx, ino, body, w.ranges, w.bytes, c)
		return err
	})
}

// PunchRanges makes holes of the ranges in one log entry, and keeps the size. Results and errors
// are as for WriteRanges.
func (svc *Service) PunchRanges(
	ctx context.Context, mut txn.Mutation, ino object.InodeID, ranges []types.Range,
) (n *object.Inode, previous uint64, err error) {
	return svc.changeRanges(ctx, mut, ino, ranges, types.SetAttr{}, func(*rangeWrite, *content.Cipher) error { return nil })
}

// rangeWrite is a change of several ranges of a file.
type rangeWrite struct {
	ino    object.InodeID
	ranges []namespace.Piece
	attr   types.SetAttr
	data   *content.Received // nil for holes
	bytes  int64             // of data
}

func (w *rangeWrite) hull() namespace.Piece {
	return namespace.Piece{From: w.ranges[0].From, To: w.ranges[len(w.ranges)-1].To}
}

func (w *rangeWrite) growth() quota.Growth {
	return quota.Growth{In: w.ino, Usage: namespace.Usage{Bytes: w.bytes}, Accepted: true}
}

func (w *rangeWrite) extents() []object.Extent {
	if w.data == nil {
		return nil
	}
	return w.data.Body.Extents
}

// splice returns the entry that gives ino's hull the new extents and those of the gaps.
func (w *rangeWrite) splice(ino object.InodeID, gaps []object.Extent) *namespace.Splice {
	hull, list := w.hull(), slices.Concat(w.extents(), gaps)
	slices.SortFunc(list, func(a, b object.Extent) int { return cmp.Compare(a.Offset, b.Offset) })
	for i := range list {
		list[i].Offset -= hull.From
	}
	return &namespace.Splice{Inode: ino, Offset: hull.From, Length: hull.To - hull.From, Extents: list,
		Existing: hasChunks(gaps), Grow: w.data != nil, Content: types.NewContentID()}
}

func hasChunks(list []object.Extent) bool {
	return slices.ContainsFunc(list, func(e object.Extent) bool { return e.Data == nil })
}

func inlineBytes(list []object.Extent) (sum int) {
	for i := range list {
		sum += len(list[i].Data)
	}
	return sum
}

// piecesOf validates ranges.
func piecesOf(ranges []types.Range) ([]namespace.Piece, error) {
	if len(ranges) == 0 {
		return nil, object.Errorf(object.KindInvalid, "no range is given")
	}
	pieces, end := make([]namespace.Piece, len(ranges)), int64(0)
	for i, r := range ranges {
		switch {
		case r.Offset < 0 || r.Length <= 0 || r.Length > object.MaxFileSize-r.Offset:
			return nil, object.Errorf(object.KindInvalid, "range %d is empty or lies outside the maximum file size", i+1)
		case r.Offset < end:
			return nil, object.Errorf(object.KindInvalid, "range %d starts before the end of the previous one: sort and merge them", i+1)
		}
		end = r.Offset + r.Length
		pieces[i] = namespace.Piece{From: r.Offset, To: end}
	}
	return pieces, nil
}

// changeRanges implements WriteRanges and PunchRanges. receive supplies the data.
func (svc *Service) changeRanges(
	ctx context.Context, mut txn.Mutation, ino object.InodeID, ranges []types.Range, a types.SetAttr,
	receive func(*rangeWrite, *content.Cipher) error,
) (n *object.Inode, previous uint64, err error) {
	w := &rangeWrite{ino: ino, attr: a}
	if w.ranges, err = piecesOf(ranges); err != nil {
		return nil, 0, err
	}
	c, err := svc.Encryption.ForInode(ctx, ino)
	if err == nil {
		err = receive(w, c)
	}
	if err != nil {
		n, err = txn.InodeOf(svc.Coord.Refuse(ctx, mut, err))
		return n, 0, err
	}
	if n, previous, err = svc.commitRanges(ctx, mut, w, c); err != nil { // an earlier attempt may have succeeded
		n, err = txn.InodeOf(svc.Coord.OrStoredResult(ctx, mut, err))
		return n, 0, err
	}
	if w.bytes <= content.MaxInlineRanges {
		for range w.extents() {
			svc.Content.RecordSmallWrite(n)
		}
	}
	return n, previous, nil
}

// commitRanges commits w in the cheapest way that the file allows, and ends the upload of its data.
func (svc *Service) commitRanges(
	ctx context.Context, mut txn.Mutation, w *rangeWrite, c *content.Cipher,
) (n *object.Inode, previous uint64, err error) {
	file, gaps, err := svc.readGaps(ctx, w, c)
	mixed := hasChunks(gaps) && hasChunks(w.extents())
	if file != nil && file.DraftOf == 0 && w.data != nil && len(w.extents()) <= namespace.MaxExtents {
		// An empty file gets its MD5 ETag from Publish. A queued step gets no second try if the chunks in its gaps move.
		if err != nil || mixed || mut.Call != nil && hasChunks(gaps) || file.Size == 0 || len(gaps) > cheapGapExtents || inlineBytes(gaps) > cheapGapData {
			n, err = svc.commitThroughDraft(ctx, mut, w)
			return n, 0, err
		}
	}
	if err != nil {
		svc.finishUpload(w, nil, err)
		return nil, 0, err
	}
	sp := w.splice(w.ino, gaps)
	sp.Attr = setAttr(w.ino, w.attr)
	if file.DraftOf == 0 { // a draft has one writer, whose requests run in parallel
		sp.Cond.Version = file.Version
	}
	if mixed { // an entry's chunks are either all new or all existing
		release, err := svc.Content.StageReceived(ctx, w.data)
		if err != nil {
			return nil, 0, err
		}
		defer release()
	}
	r, err := svc.commitSplice(ctx, mut, mut, w, sp)
	if !mixed {
		svc.finishUpload(w, r, err)
	}
	if err != nil {
		return nil, 0, err
	}
	if r.Recalled {
		return r.Inode, 0, nil
	}
	return r.Inode, sp.Cond.Version, nil
}

// commitSplice commits sp as mut, and charges w's data to the grant of client.
func (svc *Service) commitSplice(
	ctx context.Context, mut, client txn.Mutation, w *rangeWrite, sp *namespace.Splice,
) (*namespace.Result, error) {
	charge := &pipeline.Charge{Growth: w.growth(), Client: client}
	charge.Exempt = w.data == nil
	return svc.Pipeline.Do(ctx, mut, pipeline.Step{Change: &pipeline.Change{Inode: sp.Inode, Splice: sp, Charge: charge}})
}

func (svc *Service) finishUpload(w *rangeWrite, r *namespace.Result, err error) {
	if w.data != nil {
		svc.Content.FinishUpload(w.data, r, err)
	}
}

// commitThroughDraft writes w to a draft of its own and publishes that. Only the publication
// carries the token: nothing else can refer to the draft, so its late entries do no harm.
func (svc *Service) commitThroughDraft(ctx context.Context, mut txn.Mutation, w *rangeWrite) (n *object.Inode, err error) {
	draft, err := svc.draft(ctx, mut.Auxiliary(), w.ino, mut.Call != nil) // no grant covers the draft of a step
	if err != nil {
		svc.finishUpload(w, nil, err)
		return nil, err
	}
	r, err := svc.commitSplice(ctx, mut.Auxiliary(), mut, w, w.splice(draft.ID, nil))
	if svc.finishUpload(w, r, err); err == nil {
		n, _, err = svc.Publish(ctx, mut, w.ino, draft.ID, w.hull().To, w.attr)
	}
	if err != nil || mut.Token.Retry { // a replayed result leaves this attempt's draft behind
		_, _ = svc.Discard(ctx, mut.Auxiliary(), w.ino, draft.ID) // otherwise it expires
	}
	return n, err
}

// readGaps returns the file and its extents between w's ranges. If one splice cannot carry those
// over, it returns the file with an error.
func (svc *Service) readGaps(ctx context.Context, w *rangeWrite, c *content.Cipher) (*object.Inode, []object.Extent, error) {
	from, to := w.ranges[0].To, w.ranges[len(w.ranges)-1].From
	r, err := svc.Content.OpenForClient(ctx, w.ino, from, to)
	if err != nil {
		return nil, nil, err
	}
	defer r.Close()
	file := r.Inode()
	if file.Type != object.TypeRegular {
		return nil, nil, object.Errorf(object.KindInvalid, "it is not a regular file")
	}
	// The splice would charge a version for the gaps. Mount retention may save one right before it.
	v, oneHole := svc.Coord.Cluster.Versioning(file.Bucket), w.data == nil && len(w.ranges) == 1
	if !oneHole && (file.Previous != 0 || v != nil && v.MountRetention && file.DraftOf == 0) {
		return file, nil, object.Errorf(object.KindConflict, "the file shares data with a noncurrent version: change one range at a time")
	}
	tooMany := object.Errorf(object.KindTooLarge, "too many extents lie in and between the ranges: send fewer at a time")
	var gaps []object.Extent
	next, seen, inline := 1, 0, 0 // next is the first range that starts after the extent does
	keep := func(e object.Extent) error {
		for ; next < len(w.ranges) && w.ranges[next].From <= e.Offset; next++ {
		}
		for i := next; i < len(w.ranges) && w.ranges[i-1].To < e.End(); i++ {
			a, b := max(e.Offset, w.ranges[i-1].To), min(e.End(), w.ranges[i].From)
			if a >= b {
				continue
			}
			if e.Data == nil && e.Chunk.Owner != w.ino.Partition() || !c.Covers(&e) {
				return object.Errorf(object.KindConflict,
					"the data between the ranges is shared or awaits encryption: change one range at a time")
			}
			gaps = append(gaps, e.Piece(a, b))
			inline += len(gaps[len(gaps)-1].Data)
		}
		if seen++; seen > 2*namespace.MaxExtents || len(gaps)+len(w.extents()) > namespace.MaxExtents || inline > maxGapData {
			return tooMany
		}
		return nil
	}
	switch {
	case len(w.extents()) > namespace.MaxExtents:
		err = tooMany
	case len(r.Inline) > 0:
		err = keep(object.Extent{Length: int64(len(r.Inline)), Data: r.Inline})
	case !file.Content.IsZero():
		err = content.EachExtent(ctx, r, from, min(to, file.Size), keep)
	}
	return file, gaps, err
}

package growth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"
	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/cursors"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// retireInterval is how often the control leader looks for an unused width.
	retireInterval = 10 * time.Second
	// maxRetirePause bounds the pause after failures, which doubles from retireInterval.
	maxRetirePause = 10 * time.Minute
	// auditTimeout bounds a node's audit, which lists all its chunks.
	auditTimeout = 6 * time.Hour
	// maxReleased bounds the released chunks that are read of a partition. With more, any width counts as used.
	maxReleased = 4096
)

// use remembers where a width was last found, so that one in use costs a read or two.
type use struct {
	bucket object.InodeID
	scan
	// cursor stores scan. It is nil before the first attempt, and for a scan that no other node continues.
	cursor *cursors.Cursor
}

// scan is a position in the chunk records of all partitions. See "Retiring a width" in replication/DESIGN.md.
type scan struct {
	After object.ChunkID `cbor:"1,keyasint"` // its owner is the partition; zero: from the start
	// Since is set if the scan began after the audits of the retirement with this epoch. Only then does it
	// prove anything, because otherwise a record may have appeared behind it.
	Since uint64 `cbor:"2,keyasint,omitempty"`
	// Found means that it has stopped at a chunk of the width, perhaps for long.
	Found bool `cbor:"3,keyasint,omitempty"`
}

// RetirementTask retires unused widths.
func (svc *Service) RetirementTask() jobs.Task {
	var uses [object.MaxWidth + 1]use
	return jobs.Task{First: retireInterval, Every: retireInterval, Retry: retireInterval, MaxRetry: maxRetirePause, Leads: svc.Coord.LeadsControl,
		OnSuspend: func() { clear(uses[:]) }, // another leader may come further
		Blocked:   svc.Cluster.WhyGCPaused, Step: func(ctx context.Context) (next time.Duration, failed error) {
			next = retireInterval
			for _, l := range svc.Cluster.State().Layouts {
				if l.Width == object.DefaultScheme.Width() {
					continue
				}
				err := svc.retire(ctx, l, &uses[l.Width])
				if failed = cmp.Or(failed, err); err != nil && !errors.Is(err, errWaiting) {
					next = 0 // the attempt has read much, so back off
				}
			}
			return next, failed
		}}
}

var errWaiting = errors.New("an unused storage width cannot be retired yet")

// retire drops a width's layout if nothing uses it. A retirement that waits for a node or an upload
// reads no records.
func (svc *Service) retire(ctx context.Context, l *control.Layout, u *use) error {
	width := l.Width
	if err := svc.openCursor(ctx, l, u); err != nil {
		return err
	}
	if l.Retiring == 0 || u.bucket != 0 || u.Found {
		if used, err := svc.isUsed(ctx, width, u); used || err != nil {
			return err
		}
		if err := svc.propose(ctx, control.Retire{Width: width}); err != nil {
			return err
		}
	}
	s, err := svc.Coord.Control(ctx)
	if err != nil || s.Layout(width) == nil || s.Layout(width).Retiring == 0 {
		return err
	}
	since := s.Layout(width).Retiring
	if u.Since != since {
		if err := svc.endUploads(ctx, s, endRequest{width, since, false}); object.IsKind(err, object.KindBusy) {
			return nil // an upload is in progress
		} else if err != nil {
			return fmt.Errorf("%w: %w", errWaiting, err)
		}
		if err := svc.endUploads(ctx, s, endRequest{width, since, true}); err != nil {
			return err
		}
		u.scan = scan{Since: since}
	}
	if used, err := svc.isUsed(ctx, width, u); used || err != nil { // this one is conclusive
		return err
	}
	if err = svc.propose(ctx, control.Retire{Width: width, Since: since}); err == nil {
		simhook.Reach(simhook.WidthRetired)
		svc.Coord.Log.Info("retired an unused storage width", "width", width)
	}
	return err
}

// openCursor continues an earlier leader's scan, if this is the node's first attempt.
func (svc *Service) openCursor(ctx context.Context, l *control.Layout, u *use) error {
	var stored scan
	cursor, err := svc.Cursors.Open(ctx, fmt.Sprintf("storage-widths/%d", l.Width), &stored)
	if err != nil {
		return err
	}
	if u.cursor == nil {
		u.scan = stored
	}
	u.cursor = cursor
	if u.Since != 0 && u.Since != l.Retiring { // the width has been used since
		u.scan = scan{}
	}
	return nil
}

// UnusedWidths returns the retiring widths that no bucket and no chunk has now, and no upload of a node
// that is not gone. While garbage collection is paused, the records prove nothing.
func (svc *Service) UnusedWidths(ctx context.Context) (widths []int, _ error) {
	present := *svc.Cluster.State()
	present.Nodes = slices.DeleteFunc(slices.Clone(present.Nodes), func(n control.Node) bool { return n.Gone })
	for _, l := range present.Layouts {
		if l.Retiring == 0 || svc.Cluster.GCPaused() || svc.endUploads(ctx, &present, endRequest{l.Width, l.Retiring, false}) != nil {
			continue
		}
		if used, err := svc.isUsed(ctx, l.Width, &use{}); err != nil {
			return nil, err
		} else if !used {
			widths = append(widths, l.Width)
		}
	}
	return widths, nil
}

// isUsed reports whether a bucket or a chunk has the width. It looks at the buckets again at the end,
// because one may have got the width during the long scan of the chunks.
func (svc *Service) isUsed(ctx context.Context, width int, u *use) (bool, error) {
	hasWidth := func(s object.Scheme) bool { return s.Width() == width }
	if used, err := svc.hasBucket(ctx, hasWidth, u); used || err != nil {
		return used, err
	}
	if used, err := svc.hasChunk(ctx, width, u); used || err != nil {
		return used, err
	}
	return svc.hasBucket(ctx, hasWidth, u)
}

func (svc *Service) propose(ctx context.Context, c control.Retire) error {
	r, err := svc.Coord.ProposeControl(ctx, &control.Command{Retire: &c})
	if err != nil {
		return err
	}
	return r.Err()
}

// hasBucket reports whether a bucket's scheme matches.
func (svc *Service) hasBucket(ctx context.Context, matches func(object.Scheme) bool, u *use) (bool, error) {
	uses := func(root object.InodeID) (bool, error) {
		ino, err := svc.Coord.GetAttr(ctx, root)
		if object.IsKind(err, object.KindStale) {
			return false, nil
		}
		return err == nil && matches(ino.Scheme), err
	}
	if u.bucket != 0 {
		if used, err := uses(u.bucket); used || err != nil {
			return used, err
		}
	}
	u.bucket = 0
	if u.Found {
		return false, nil // hasChunk resumes, and so reports a use
	}
	var roots []object.InodeID
	err := svc.Coord.InView(ctx, object.Control, func(v *namespace.View) error {
		roots = nil
		return v.ReadDir(object.RootInode, "", false, false, func(_ string, e object.DirEntry, _ *namespace.TxRef) bool {
			roots = append(roots, e.Inode)
			return true
		})
	})
	for i := 0; err == nil && u.bucket == 0 && i < len(roots); i++ {
		var used bool
		if used, err = uses(roots[i]); used {
			u.bucket = roots[i]
		}
	}
	return u.bucket != 0, err
}

// hasChunk reports whether a partition records a chunk of the width, live or released. It continues
// where it was interrupted or last found one, and starts from the beginning after it has found none.
func (svc *Service) hasChunk(ctx context.Context, width int, u *use) (found bool, err error) {
	for id := range svc.Coord.PartitionIDs(max(u.After.Owner, txn.FirstData)) {
		if u.After.Owner != id {
			u.After = object.ChunkID{Owner: id}
		}
		for more := true; more; {
			if u.cursor != nil {
				u.cursor.Save(ctx, u.scan)
			}
			err := svc.Coord.InView(ctx, id, func(v *namespace.View) (err error) {
				found, more, err = scanChunks(v, width, &u.After)
				return err
			})
			if found {
				u.Since, u.Found = 0, true
			}
			if found || err != nil {
				return found, err
			}
		}
	}
	if u.cursor != nil {
		u.cursor.Drop(ctx)
	}
	found, u.scan = u.Found, scan{}
	return found, nil // if so, the next call looks at the buckets and the earlier partitions again
}

// scanChunks reads a page of live chunks and advances after past those of other widths. After the last
// page it reads the released ones, into which a live chunk may have turned meanwhile.
func scanChunks(v *namespace.View, width int, after *object.ChunkID) (found, more bool, err error) {
	from := *after
	if from == (object.ChunkID{Owner: from.Owner}) {
		from = object.ChunkID{}
	}
	page, err := v.Chunks(from, txn.ScanBatch)
	for _, c := range page {
		if c.Scheme.Width() == width {
			return true, false, nil
		}
		*after = c.ID
	}
	if err != nil || len(page) == txn.ScanBatch {
		return false, true, err
	}
	released, err := v.Released(maxReleased)
	for _, c := range released {
		found = found || c.Scheme.Width() == width
	}
	return found || len(released) == maxReleased, false, err
}

// endRequest is the request of member.MethodEndUploads. Without Audit, it succeeds if the node has
// adopted the epoch and uploads nothing of the width. With it, the node has the owners refuse each
// ended upload of which it has an unrecorded chunk.
type endRequest struct {
	Width int    `cbor:"1,keyasint"`
	Epoch uint64 `cbor:"2,keyasint"`
	Audit bool   `cbor:"3,keyasint,omitempty"`
}

// endUploads makes the request to every member.
func (svc *Service) endUploads(ctx context.Context, s *control.State, req endRequest) error {
	timeout := svc.Coord.Timeout()
	if req.Audit {
		timeout = auditTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for _, n := range s.Nodes {
		g.Go(func() (err error) {
			if string(n.ID) == svc.Cluster.NodeID {
				err = svc.endHere(ctx, req)
			} else if n.Life != control.NodeRemoved {
				_, err = member.Call[bool](ctx, svc.Cluster, string(n.ID), member.MethodEndUploads, req)
			}
			if err != nil {
				return object.Errorf(object.KindOf(err), "width %d waits for node %s: %w", req.Width, n.ID, err)
			}
			return nil
		})
	}
	return g.Wait()
}

func (svc *Service) endHere(ctx context.Context, req endRequest) error {
	if err := svc.Cluster.AwaitEpoch(ctx, req.Epoch); err != nil {
		return err
	}
	if req.Audit {
		return svc.Orphans.RefuseEnded(ctx)
	}
	if svc.Orphans.Uploads(req.Width) {
		return object.Errorf(object.KindBusy, "an upload is in progress")
	}
	return nil
}

// HandleCalls registers the handler for calls from other nodes.
func (svc *Service) HandleCalls() {
	svc.Cluster.Net.HandleCall(member.MethodEndUploads, func(ctx context.Context, _ transport.Peer, b []byte) ([]byte, error) {
		var req endRequest
		if err := cbor.Unmarshal(b, &req); err != nil {
			return nil, object.Errorf(object.KindInvalid, "a malformed request to end uploads: %w", err)
		}
		if err := svc.endHere(ctx, req); err != nil {
			return nil, err
		}
		return cbor.Marshal(true)
	})
}

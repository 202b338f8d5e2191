package mirror

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// windowBytes is the data that one request of a verification reads at each side.
const windowBytes = 32 << 20

// Verify compares the base of a source with its target's, by reading both. It calls report with each
// difference, and now and then without one. The mirror goes on meanwhile.
//
// It compares only the keys from one on; "" is the first. It stores no cursor, because its result is what
// its client has received. Instead each report has the key from which the client can continue.
func (svc *Service) Verify(ctx context.Context, bucket, from string, report func(api.MirrorCheck)) (api.MirrorCheck, error) {
	m, err := svc.open(ctx, bucket)
	switch {
	case err != nil:
	case m.State == 0:
		err = errNoMirror(m)
	case m.Remote == "" || m.State.ShowsBase():
		err = object.Errorf(object.KindInvalid, "bucket %s is not the source of its mirror: verify it at the source", bucket)
	case m.Base.ID.IsZero():
		err = object.Errorf(object.KindInvalid, "the first copy of bucket %s is not complete yet", bucket)
	}
	if err != nil {
		return api.MirrorCheck{}, err
	}
	p, err := svc.dial(ctx, m, retryFor)
	if err != nil {
		return api.MirrorCheck{}, err
	}
	defer p.close()
	v := &verifier{Service: svc, m: m, peer: p, report: report, here: map[object.InodeID]object.InodeID{}, there: map[object.InodeID]object.InodeID{}}
	v.current, v.sum.Next = from, api.Name(from)
	err = v.run(ctx, from)
	return v.sum, err
}

// verifier is the source's side of a verification.
type verifier struct {
	*Service
	m      *record
	peer   *peer
	report func(api.MirrorCheck)
	sum    api.MirrorCheck
	point  object.TxID
	tree   *snapshots.Tree

	page []listedEntry // the target's next entries
	more bool
	last string
	// current is the key that is being compared. Those before it are done, except for their windows.
	current string
	// here and there pair the files with several names, by their IDs at the source and at the target.
	here, there map[object.InodeID]object.InodeID
	windows     []window // yet to be compared
	data        int64    // in them
	mismatched  string   // the last key whose content differs
}

func (v *verifier) run(ctx context.Context, from string) error {
	if err := v.begin(ctx, from); err != nil {
		return err
	}
	err := v.eachEntry(ctx, v.m, v.tree, from, func(e listedEntry, n *object.Inode) error { return v.compare(ctx, e, n) })
	if err == nil {
		_, err = v.theirs(ctx, "\xff", true)
	}
	if err = cmp.Or(err, v.flush(ctx)); err == nil {
		v.sum.Next = ""
	}
	return err
}

// begin has both sides keep one point, and gets the target's first entries.
func (v *verifier) begin(ctx context.Context, from string) (err error) {
	for attempt := 1; ; attempt++ {
		v.point, v.sum.Snapshot = v.m.Base.ID, v.m.Base.Snapshot
		// The target's base is the newer one for a moment.
		if err = v.list(ctx, from); !errors.Is(err, errNoPoint) || attempt == 20 {
			return err
		}
		if err := cmp.Or(wait.Sleep(ctx, minPause), v.reload(ctx, v.m)); err != nil {
			return err
		}
	}
}

var errNoPoint = object.Errorf(object.KindConflict, "the two sides no longer have the point that was being compared: verify again")

func (v *verifier) call(ctx context.Context, req verifyRequest) (*response, error) {
	req.Point = v.point
	resp, err := v.peer.call(ctx, request{Verify: &req})
	if object.IsKind(err, object.KindConflict) {
		return nil, errNoPoint
	} else if err != nil {
		return nil, refusedBy(v.m.Remote, err)
	}
	return resp, nil
}

func (v *verifier) list(ctx context.Context, from string) (err error) {
	if v.tree, err = v.keep(ctx, v.m, v.point); err != nil {
		return err
	}
	resp, err := v.call(ctx, verifyRequest{From: from})
	if err == nil {
		v.page, v.more = resp.Entries, resp.More && len(resp.Entries) > 0
		v.report(v.sum)
	}
	return err
}

// theirs returns the target's entry with a key, or nil. It reports the entries before that, or with rest
// all, as surplus.
func (v *verifier) theirs(ctx context.Context, key string, rest bool) (*listedEntry, error) {
	for {
		if len(v.page) == 0 && v.more {
			if err := v.list(ctx, v.last+"\x00"); err != nil {
				return nil, err
			}
		}
		if len(v.page) == 0 || v.page[0].Key > key && !rest {
			return nil, nil
		}
		e := &v.page[0]
		if v.page, v.last = v.page[1:], e.Key; e.Key == key && !rest {
			return e, nil
		}
		if !strings.Contains(e.Key, "\x00") { // a target may have versions of its own
			v.differs(e.Key, "only the target has it")
		}
	}
}

func (v *verifier) differs(key, problem string) {
	v.sum.Differences++
	line := v.sum
	if visible, suffix, ok := snapshots.SplitVersionKey(hiddenKey(key)); ok {
		key, problem = visible, "version "+versions.ID(suffix)+": "+problem
	}
	line.Difference = &api.MirrorDifference{Key: api.Name(key), Problem: problem}
	v.report(line)
}

func (v *verifier) compare(ctx context.Context, ours listedEntry, n *object.Inode) error {
	theirs, err := v.theirs(ctx, ours.Key, false)
	if err != nil {
		return err
	}
	v.current, _, _ = strings.Cut(ours.Key, "\x00")
	if len(v.windows) == 0 {
		v.sum.Next = api.Name(v.current)
	}
	switch v.sum.Files++; {
	case theirs == nil:
		v.differs(ours.Key, "the target lacks it")
	case ours.Attributes == nil || !bytes.Equal(ours.Attributes, theirs.Attributes):
		v.differs(ours.Key, "the attributes differ")
	case ours.ID != theirs.ID:
		v.differs(ours.Key, "the version IDs differ")
	case !covers(theirs.Retain, ours.Retain, 0) || ours.Retain != nil && ours.Retain.Hold && !theirs.Retain.Holds(math.MaxInt64, false):
		v.differs(ours.Key, "the target lacks its lock")
	case ours.Linked || theirs.Linked:
		a, seen := v.here[ours.Inode]
		if b := v.there[theirs.Inode]; cmp.Or(a, theirs.Inode) != theirs.Inode || cmp.Or(b, ours.Inode) != ours.Inode {
			v.differs(ours.Key, "the hard links differ")
		} else if !seen && len(v.here) < maxSentLinks {
			v.here[ours.Inode], v.there[theirs.Inode] = theirs.Inode, ours.Inode
		}
		if !seen {
			return v.addWindows(ctx, ours.Key, n)
		}
	default:
		return v.addWindows(ctx, ours.Key, n)
	}
	return nil
}

// addWindows covers a file with windows, each of which has a bounded amount of data.
func (v *verifier) addWindows(ctx context.Context, key string, n *object.Inode) error {
	if n.Type != object.TypeRegular || n.Size == 0 {
		return nil
	}
	from := int64(0)
	add := func(to, data int64) error {
		v.windows, v.data, v.sum.Bytes, from = append(v.windows, window{key, from, to}), v.data+data, v.sum.Bytes+data, to
		if v.data < windowBytes && len(v.windows) < batchOps {
			return nil
		}
		return v.flush(ctx)
	}
	if n.Blocks <= windowBytes {
		return add(n.Size, n.Blocks)
	}
	r, err := snapshots.Inodes{Tree: v.tree}.OpenInode(ctx, n)
	if err != nil {
		return err
	}
	defer r.Close()
	data := int64(0)
	err = content.EachDifference(ctx, nil, r, 0, func(d content.Difference) (err error) {
		for data+d.Length > windowBytes && err == nil {
			taken := windowBytes - data
			d.Offset, d.Length, data = d.Offset+taken, d.Length-taken, 0
			err = add(d.Offset, windowBytes)
		}
		data += d.Length
		return err
	})
	if err != nil {
		return err
	}
	return add(n.Size, data)
}

// flush compares the windows, which both sides read at the same time.
func (v *verifier) flush(ctx context.Context) error {
	windows := v.windows
	if v.windows, v.data = nil, 0; len(windows) == 0 {
		return nil
	}
	if _, err := v.keep(ctx, v.m, v.point); err != nil {
		return err
	}
	stored := slices.Clone(windows)
	for i := range stored {
		stored[i].Key = hiddenKey(stored[i].Key)
	}
	var ours []windowResult
	var theirs *response
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() (err error) {
		ours, err = sumWindows(ctx, v.tree, stored)
		return err
	})
	g.Go(func() (err error) {
		theirs, err = v.call(ctx, verifyRequest{Windows: stored})
		return err
	})
	if err := g.Wait(); err != nil {
		return err
	}
	if len(theirs.Sums) != len(windows) {
		return badMessage("%d checksums for %d ranges", len(theirs.Sums), len(windows))
	}
	for i, w := range windows {
		problem := "the content differs"
		switch a, b := ours[i], theirs.Sums[i]; {
		case w.Key == v.mismatched:
			continue
		case a.Damage != "":
			problem = "the source cannot read it: " + a.Damage
		case b.Damage != "":
			problem = "the target cannot read it: " + b.Damage
		case bytes.Equal(a.SHA256, b.SHA256):
			continue
		}
		v.mismatched = w.Key
		v.differs(w.Key, problem)
	}
	v.sum.Next = api.Name(v.current)
	v.report(v.sum)
	return nil
}

// verifyLease is how long a point outlasts the last request that compares it.
const verifyLease = 4 * time.Minute

// keep returns the snapshot of a point that is being compared, and keeps it from being deleted.
func (svc *Service) keep(ctx context.Context, m *record, point object.TxID) (*snapshots.Tree, error) {
	if m.Verifying.ID != point || time.Duration(m.VerifyUntil-svc.now()) < verifyLease/2 {
		err := svc.update(ctx, m, func(m *record) error {
			switch {
			case point.IsZero() || m.State == 0:
				return errNoPoint
			case m.Base.ID == point:
				m.Verifying = m.Base
			case m.Verifying.ID != point || m.VerifyUntil < svc.now():
				return errNoPoint
			}
			m.VerifyUntil = svc.now() + int64(verifyLease)
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return svc.Snapshots.OpenPoint(m, m.Verifying), nil
}

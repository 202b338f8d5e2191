package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/webhook"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// quietFor is how long a file that is written in place stays unchanged before it is told: longer than mounts keep what programs
	// write (fs.DefaultWritebackDelay, and a quarter). One that never does is told every busyFor all the same.
	quietFor = 8 * time.Second
	busyFor  = time.Minute
	// settleEvery is how often such files are looked at, and placeTimeout bounds the search for the key of one.
	settleEvery  = 2 * time.Second
	placeTimeout = 2 * time.Second
	// tellBatch is how many notices, or files, are looked at together, and tellLanes of how many keys messages are under way.
	tellBatch = 128
	tellLanes = 8
	// Back-off after a failure doubles from leastTellPause to mostTellPause.
	leastTellPause = 500 * time.Millisecond
	mostTellPause  = time.Minute
	// maxOutbox bounds what waits of a bucket in a partition, and maxNoticeAge for how long. The oldest are given up.
	maxOutbox    = 100_000
	maxNoticeAge = 3 * 24 * time.Hour
	// maxGone bounds outboxes.gone, which has buckets that were deleted, too.
	maxGone = 1 << 14
	// roundFor is how long a round lasts at most: that is judged where one begins.
	roundFor = time.Minute
)

// WebhookStatus is what a node knows of webhooks: what it told, and what waits where it leads.
type WebhookStatus struct {
	Waiting   int64 // events
	Delivered int64 // since the start, as are the others
	Failed    int64 // attempts
	Dropped   int64 // events that were given up
}

// outboxes tells webhooks what partitions noted that this node leads.
type outboxes struct {
	client                     *webhook.Client
	delivered, failed, dropped atomic.Int64
	// quiet is quietFor, but for tests, and so on.
	quiet, settleEvery, roundFor, most atomic.Int64

	mu sync.Mutex
	// gone: up to it no notice waits, and none comes any more. Who looks for the first need not pass what was deleted.
	gone map[outboxOf]namespace.NoticeID
}

// outboxOf is what is noted of a bucket in a partition.
type outboxOf struct {
	partition object.PartitionID
	bucket    object.InodeID
}

func (o *outboxes) start(of outboxOf) namespace.NoticeID {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.gone[of]
}

// from notes the first notice that waits.
func (o *outboxes) from(of outboxOf, first namespace.NoticeID) {
	if first.Ord--; first.Ord == math.MaxUint16 {
		first.Index--
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.gone) >= maxGone {
		clear(o.gone)
	}
	o.gone[of] = first
}

func (o *outboxes) open() {
	o.client = webhook.New()
	o.quiet.Store(int64(quietFor))
	o.settleEvery.Store(int64(settleEvery))
	o.roundFor.Store(int64(roundFor))
	o.most.Store(maxOutbox)
	o.gone = map[outboxOf]namespace.NoticeID{}
}

// webhookStatus is part of Status.
func (n *Node) webhookStatus() WebhookStatus {
	s := WebhookStatus{Delivered: n.outboxes.delivered.Load(), Failed: n.outboxes.failed.Load(), Dropped: n.outboxes.dropped.Load()}
	if !n.tells() {
		return s
	}
	for _, p := range n.parts {
		if list, err := n.outboxesOf(p); err == nil {
			for _, o := range list {
				s.Waiting += o.Count
			}
		}
	}
	return s
}

// outboxesOf lists what waits in a partition; nothing where others lead.
func (n *Node) outboxesOf(p *partition) ([]namespace.Outbox, error) {
	r := p.led()
	if r == nil {
		return nil, nil
	}
	v, err := r.machine.Local()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return v.Outboxes()
}

// teller sees to what a partition noted, while this node leads it. Each bucket has a goroutine while something waits: a receiver that
// is away holds up no other.
func (n *Node) teller(p *partition) {
	busy, ended := map[object.InodeID]bool{}, make(chan object.InodeID)
	for {
		var next <-chan time.Time
		if n.tells() {
			list, err := n.outboxesOf(p)
			if err != nil {
				n.logged("what webhooks are to be told", err)
				next = time.After(leastTellPause)
			}
			for _, o := range list {
				if bucket := o.Bucket; !busy[bucket] {
					busy[bucket] = true
					n.goWork(func() {
						n.tellBucket(p, bucket)
						select {
						case ended <- bucket:
						case <-n.ctx.Done():
						}
					})
				}
			}
		}
		select {
		case <-n.ctx.Done():
			return
		case <-next:
		case <-p.noted:
		case bucket := <-ended: // and perhaps something was noted in the moment before
			delete(busy, bucket)
		}
	}
}

// round is a way through what a partition noted of a bucket, from the first notice to the last, or as far as it comes in roundFor.
type round struct {
	began  time.Time
	behind namespace.NoticeID // zero: it has not begun
	// held has the keys that were not taken, and until when they are left alone. It is looked at where a round begins, so that no later
	// notice of a key overtakes the one that waits.
	held map[string]time.Time
}

// tellBucket tells what a partition noted of a bucket, until nothing waits or others lead.
func (n *Node) tellBucket(p *partition, bucket object.InodeID) {
	r := round{held: map[string]time.Time{}}
	for wait := leastTellPause; n.ctx.Err() == nil && p.led() != nil; {
		left, err := n.tellSome(p, bucket, &r)
		switch {
		case err == nil && !left:
			return
		case err == nil:
			wait = leastTellPause
			continue
		case ofOne(err):
			wait = leastTellPause
		}
		n.logged("telling a webhook", err)
		if !n.rest(wait) {
			return
		}
		wait = min(2*wait, mostTellPause)
	}
}

// tellSome tells the next notices of a round; left: some may wait. It fails where it could tell of none.
func (n *Node) tellSome(p *partition, bucket object.InodeID, r *round) (left bool, err error) {
	if n.now().Sub(r.began) >= time.Duration(n.outboxes.roundFor.Load()) {
		n.begin(r)
	}
	first, behind := r.behind == namespace.NoticeID{}, r.behind
	if first {
		behind = n.outboxes.start(outboxOf{p.id, bucket})
	}
	list, count, err := n.waiting(p, bucket, behind)
	switch {
	case err != nil || len(list) == 0 && first:
		return err != nil, err
	case len(list) == 0:
		n.again(r)
		return true, nil
	}
	if first {
		n.outboxes.from(outboxOf{p.id, bucket}, list[0].ID)
	}
	known := n.state.Load()
	h := known.Webhook(bucket)
	if h == nil { // it was taken away
		if err := n.newest(n.ctx, known); err != nil {
			return true, err
		}
		return true, n.told(p, bucket, list)
	}
	if old := overdue(list, count, n.outboxes.most.Load(), n.now()); first && old > 0 {
		if err = n.told(p, bucket, list[:old]); err == nil {
			n.outboxes.dropped.Add(int64(old))
			n.log.Error("events were given up, since the bucket's webhook does not take them", "bucket", h.Name, "events", old, "waiting", count-int64(old))
		}
		return true, err
	}
	done, err := n.tellEach(p, h, list, r)
	if len(done) > 0 {
		n.logged("telling a webhook", err)
		if err = n.told(p, bucket, done); err == nil {
			n.outboxes.delivered.Add(int64(len(done)))
		}
	}
	return true, err
}

// again begins a new round, once there is something to do in it.
func (n *Node) again(r *round) {
	now, left := n.now(), 0 // keys that are left alone still
	for _, until := range r.held {
		if until.After(now) {
			left++
		}
	}
	if left > 0 && left == len(r.held) {
		n.rest(leastTellPause)
		return
	}
	n.begin(r)
}

func (n *Node) begin(r *round) {
	r.began, r.behind = n.now(), namespace.NoticeID{}
	maps.DeleteFunc(r.held, func(_ string, until time.Time) bool { return !until.After(r.began) })
}

// newest fails unless a map is still the newest: an older one may lack a webhook.
func (n *Node) newest(ctx context.Context, known *control.State) error {
	s, err := n.Control(ctx)
	if err == nil && s.Epoch != known.Epoch {
		err = object.Errorf(object.KindUnavailable, "this node does not know the newest settings yet")
	}
	return err
}

// waiting lists the first notices behind one that wait, and counts all.
func (n *Node) waiting(p *partition, bucket object.InodeID, behind namespace.NoticeID) (list []namespace.Posted, count int64, err error) {
	r := p.led()
	if r == nil {
		return nil, 0, nil
	}
	v, err := r.machine.Local()
	if err != nil {
		return nil, 0, err
	}
	defer v.Close()
	all, err := v.Outboxes()
	if err != nil {
		return nil, 0, err
	}
	for _, o := range all {
		if o.Bucket == bucket {
			count = o.Count
		}
	}
	list, err = v.Notices(bucket, behind, tellBatch)
	return list, count, err
}

// overdue is how many of the first notices are to be given up, of count that wait where most may.
func overdue(list []namespace.Posted, count, most int64, now time.Time) (old int) {
	for old < len(list) && (count-int64(old) > most || now.UnixNano()-list[old].Time > int64(maxNoticeAge)) {
		old++
	}
	return old
}

// told forgets notices.
func (n *Node) told(p *partition, bucket object.InodeID, list []namespace.Posted) error {
	ids := make([]namespace.NoticeID, len(list))
	for i := range list {
		ids[i] = list[i].ID
	}
	_, err := n.do(n.ctx, p.id, &namespace.Command{Told: &namespace.Told{Bucket: bucket, IDs: ids}})
	return err
}

// tellEach tells notices, those of one key one after the other, and returns those that the receiver has. Where it seems to be away, the
// round goes on with the first one that was not tried.
func (n *Node) tellEach(p *partition, h *Webhook, list []namespace.Posted, r *round) (done []namespace.Posted, failed error) {
	var keys []string
	of := map[string][]int{}
	for i := range list {
		key := list[i].Key
		if _, held := r.held[key]; held {
			continue
		}
		if of[key] == nil {
			keys = append(keys, key)
		}
		of[key] = append(of[key], i)
	}
	var mu sync.Mutex // of done, failed, r.held and away
	away := false
	var g errgroup.Group
	g.SetLimit(tellLanes)
	r.behind = list[len(list)-1].ID
	for _, key := range keys {
		mu.Lock()
		stop := away && len(done) == 0
		mu.Unlock()
		if first := of[key][0]; stop {
			r.behind = list[first-1].ID
			break
		}
		g.Go(func() error {
			for _, i := range of[key] {
				err := n.tellOne(p, h, &list[i])
				mu.Lock()
				if err == nil {
					done = append(done, list[i])
					mu.Unlock()
					continue
				}
				if !errors.Is(err, webhook.ErrPaused) {
					n.outboxes.failed.Add(1)
				}
				failed = fmt.Errorf("the webhook of bucket %s is not told of an event of %q: %w", h.Name, key, err)
				away = away || !ofOne(err)
				now := n.now() // the next try is after as long again
				r.held[key] = now.Add(min(max(now.Sub(time.Unix(0, list[i].Time)), leastTellPause), mostTellPause))
				mu.Unlock()
				return nil
			}
			return nil
		})
	}
	_ = g.Wait() // they say by failed what failed
	return done, failed
}

// errNoKey is of a notice whose key cannot be found yet.
var errNoKey = errors.New("its directories cannot be read")

// ofOne reports whether an error is about one event: others may be told.
func ofOne(err error) bool { return errors.Is(err, webhook.ErrRefused) || errors.Is(err, errNoKey) }

func (n *Node) tellOne(p *partition, h *Webhook, w *namespace.Posted) error {
	if w.At != nil { // who made the change could not find its key
		ctx, cancel := context.WithTimeout(n.ctx, placeTimeout)
		defer cancel()
		at, err := n.toldAt(ctx, w.At.Dir, w.At.Name)
		switch {
		case unlessStale(err) != nil:
			return fmt.Errorf("%w: %w", errNoKey, err)
		case at == nil || at.bucket != w.Bucket || !h.Wants(w.Event, at.key+w.Key): // the directory went, which is told itself
			return nil
		}
		w.Key = at.key + w.Key
	}
	to := webhook.Target{URL: h.URL, Authorization: h.Authorization, Secret: h.Secret, Epoch: n.state.Load().Epoch}
	return n.outboxes.client.Send(n.ctx, to, n.eventOf(p, h, w))
}

func (n *Node) eventOf(p *partition, h *Webhook, w *namespace.Posted) webhook.Event {
	// The time sets apart the events of a cluster that was restored from a copy and repeats log indexes.
	id := fmt.Sprintf("%s-%d-%d-%d-%x", n.ClusterID(), p.id, w.ID.Index, w.ID.Ord, w.Time)
	e := webhook.Event{ID: id, Name: w.Event, Time: time.Unix(0, w.Time), Bucket: h.Name, Key: w.Key, Tree: w.Tree}
	if w.Born != 0 {
		e.Version = n.VersionID(h.Bucket, &object.Inode{Type: object.TypeRegular, Btime: w.Born, Null: w.Null})
	}
	if w.Created() {
		file := object.Inode{Type: object.TypeRegular, ContentType: w.ContentType}
		e.Size, e.ETag, e.ContentType = &w.Size, w.ETag, file.ContentTypeAt(e.Key)
	}
	return e
}

// settler notes files of a partition that were written in place and are quiet now, while this node leads it.
func (n *Node) settler(p *partition) {
	for n.rest(time.Duration(n.outboxes.settleEvery.Load())) {
		if n.tells() {
			n.logged("files that webhooks are to be told of", n.settleFiles(p))
		}
	}
}

func (n *Node) settleFiles(p *partition) (failed error) {
	for behind := object.InodeID(0); ; {
		r := p.led()
		if r == nil {
			return failed
		}
		v, err := r.machine.Local()
		if err != nil {
			return err
		}
		files, err := v.Unsettled(behind, tellBatch)
		v.Close()
		if err != nil || len(files) == 0 {
			return cmp.Or(err, failed)
		}
		failed = cmp.Or(n.settleThose(p, files), failed)
		behind = files[len(files)-1].ID
	}
}

// settleThose passes over those that fail, and returns an error of theirs: they are looked at again.
func (n *Node) settleThose(p *partition, files []namespace.Unsettled) error {
	now, quiet := n.now().UnixNano(), n.outboxes.quiet.Load()
	looked := make([]namespace.Notice, len(files))
	var g errgroup.Group
	g.SetLimit(tellLanes)
	for i, f := range files {
		if f.Inode != nil && now-f.Ctime < quiet && now-f.Since < int64(busyFor) {
			continue
		}
		g.Go(func() (err error) {
			ctx, cancel := context.WithTimeout(n.ctx, placeTimeout)
			defer cancel()
			if looked[i], err = n.settled(ctx, &f); err != nil {
				looked[i] = namespace.Notice{}
			}
			return err
		})
	}
	failed := g.Wait()
	looked = slices.DeleteFunc(looked, func(l namespace.Notice) bool { return l.Inode == 0 })
	if len(looked) == 0 {
		return failed
	}
	_, err := n.do(n.ctx, p.id, &namespace.Command{Settle: &namespace.Settle{Files: looked}})
	return cmp.Or(err, failed)
}

// settled is what is to be noted of a file; without an inode: it is to be looked at again. Nothing, without a key, where it does not stand under its name any more, or nobody is to be told.
func (n *Node) settled(ctx context.Context, f *namespace.Unsettled) (notice namespace.Notice, err error) {
	notice.Inode = f.ID
	if f.Inode == nil || f.At == nil || f.Nlink == 0 {
		return notice, nil
	}
	notice.At = f.At
	err = n.retry(ctx, func() error {
		known := n.state.Load()
		p, err := n.toldAt(ctx, f.At.Dir, f.At.Name)
		if err != nil {
			return err
		}
		if p == nil {
			return n.newest(ctx, known)
		}
		e, err := n.oneEntry(ctx, p.dir, p.name, false, nil)
		if err != nil || e == nil || e.Inode != f.ID {
			if n.now().UnixNano()-f.Ctime < 8*n.outboxes.quiet.Load() { // a rename may owe it its new name yet
				notice = namespace.Notice{}
			}
			return err
		}
		notice.Bucket, notice.Key = p.bucket, p.key
		if h := n.Webhook(p.bucket); h != nil && h.Wants(eventPut, p.key) {
			notice.Event = eventPut
		}
		return nil
	})
	return notice, unlessStale(err)
}

package api

import (
	"context"
	"encoding/hex"
	"errors"
	"hash/maphash"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/server/internal/chunkhint"
	"github.com/skshohagmiah/bucketdb/server/internal/fragmenthint"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A request that arrives at its partition's leader needs no call between nodes. So a client of
// several endpoints asks each which partitions it leads, and sends small requests there first.
//
// A hint names no address: it describes the endpoint that returned it. Credentials therefore go
// only to endpoints that the user named, and no call waits for one that has never responded.
// Whatever a node keeps in memory for a client (open-file references, reservations, the event
// stream) stays with the current endpoint, which hints never change. So do renames: those of
// directories queue at one node, but would have to poll for each other from several.

const (
	// hintRefresh is how often a busy client asks for hints, and hintTTL how long it follows them.
	hintRefresh = 2 * time.Second
	hintTTL     = 5 * time.Second
	// hintTimeout bounds the wait for a hinted endpoint's response. The other nodes take about as
	// long to replace a leader that hangs.
	hintTimeout = 3 * time.Second
	// maxHinted is the largest body or range, in bytes, that follows a leader hint. Beyond it the
	// saved call is negligible, and the current endpoint may be nearer.
	maxHinted = 256 << 10
	// maxHintedDirs bounds the directories whose partitions a client remembers.
	maxHintedDirs = 4096

	// reservationAffinity is how long mutations stay at the current endpoint after a reservation
	// that only writes through that node draw on. It exceeds the reservation's lease.
	reservationAffinity = 30 * time.Second
	// settingsAffinity is the same after a bucket's settings changed, which other nodes learn later.
	settingsAffinity = 3 * time.Second
)

// FormatLeads returns the value of HeaderLeads for a node that leads these partitions.
func FormatLeads(partitions []object.PartitionID) string {
	bits := []byte{0}
	for _, p := range partitions {
		for int(p/8) >= len(bits) {
			bits = append(bits, 0)
		}
		bits[p/8] |= 1 << (p % 8)
	}
	return hex.EncodeToString(bits)
}

// partitionSet is a decoded HeaderLeads.
type partitionSet []byte

// parseLeads returns nil if the header is missing or malformed.
func parseLeads(header string) partitionSet {
	if header == "" || len(header) > 2*object.MaxPartitions/8 {
		return nil
	}
	bits, err := hex.DecodeString(header)
	if err != nil {
		return nil
	}
	return bits
}

func (s partitionSet) has(p object.PartitionID) bool {
	return int(p/8) < len(s) && s[p/8]&(1<<(p%8)) != 0
}

// leaders is what a client knows of where partitions are led. It is safe for concurrent use.
type leaders struct {
	now     func() time.Time // monotonic
	timeout time.Duration    // hintTimeout
	seed    maphash.Seed
	dirs    cache.LRU[uint64, dirHint] // by dirHash; a collision is only a wrong hint
	chunks  cache.LRU[fileWindow, chunkHint]

	mu            sync.Mutex // guards the fields below
	hints         []hint     // by endpoint
	refreshAt     time.Time
	affinityUntil time.Time
}

// dirHint says where the objects of a directory are.
type dirHint struct {
	partition object.PartitionID      // of the last object that was elsewhere than expected
	fragments []fragmenthint.Fragment // if it is split
	missed    bool                    // there was such an object since it was asked for those
	askAt     time.Time               // it is not asked for them again before this
}

func (d *dirHint) partitionOf(key string) object.PartitionID {
	if id, ok := fragmenthint.Find(d.fragments, key[strings.LastIndexByte(key, '/')+1:]); ok {
		return id
	}
	return d.partition
}

// hint is what one endpoint last reported.
type hint struct {
	leads    partitionSet
	tag      string // by which chunk hints name it
	received time.Time
	failures int                // since a hinted call last succeeded there
	probeAt  time.Time          // after a failure, it is not asked before this
	cancel   context.CancelFunc // of the probe in flight
}

func newLeaders(endpoints int) *leaders {
	dirs := cache.NewLRU[uint64, dirHint](maxHintedDirs)
	chunks := cache.NewLRU[fileWindow, chunkHint](maxHintedWindows)
	return &leaders{now: time.Now, timeout: hintTimeout, seed: maphash.MakeSeed(), dirs: dirs, chunks: chunks, hints: make([]hint, endpoints)}
}

// dirHash identifies the directory of a key.
func (l *leaders) dirHash(bucket, key string) uint64 {
	return maphash.Comparable(l.seed, [2]string{bucket, key[:strings.LastIndexByte(key, '/')+1]})
}

// noteObject records that the objects beside a key are in the partition of its inode. That is true
// of all files that were created in the directory, unless it is split. l may be nil.
func (l *leaders) noteObject(bucket, key string, ino object.InodeID) {
	if l == nil || ino == 0 || strings.HasSuffix(key, "/") {
		return
	}
	dir := l.dirHash(bucket, key)
	if known, ok := l.dirs.Peek(dir); !ok || known.partitionOf(key) != ino.Partition() {
		known.partition, known.missed = ino.Partition(), ok
		l.dirs.Add(dir, known)
	}
}

// noteFragments records the fragments of a key's directory, which a call has asked for.
func (l *leaders) noteFragments(k *call, resp *http.Response) {
	dir := l.dirHash(k.bucket, k.key)
	if known, ok := l.dirs.Peek(dir); ok {
		known.fragments, known.missed = fragmenthint.Parse(resp.Header.Get(fragmenthint.Header)), false
		l.dirs.Add(dir, known)
	}
}

// route returns the endpoint that most recently claimed a call's partition, or that stores the
// chunk of a large read, or -1. prefer is the hint that the call is to ask for, if any.
func (l *leaders) route(k *call) (endpoint int, prefer string) {
	partition, known := k.target.Partition(), true
	var dir dirHint
	if k.byKey {
		dir, known = l.dirs.Get(l.dirHash(k.bucket, k.key))
		partition = dir.partitionOf(k.key)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	if !now.Before(l.refreshAt) {
		prefer, l.refreshAt = PreferLeads, now.Add(hintRefresh)
	} else if dir.missed && !now.Before(dir.askAt) {
		prefer, dir.missed, dir.askAt = fragmenthint.Prefer, false, now.Add(hintRefresh)
		l.dirs.Add(l.dirHash(k.bucket, k.key), dir)
	}
	if k.isLargeRead() {
		if endpoint, known = l.storedAt(k, now); !known && prefer == "" {
			prefer = chunkhint.Prefer
		}
		return endpoint, prefer
	}
	if !known || k.mutation && now.Before(l.affinityUntil) {
		return -1, prefer
	}
	endpoint, newest := -1, now.Add(-hintTTL)
	for i := range l.hints {
		if h := &l.hints[i]; h.leads.has(partition) && h.received.After(newest) {
			endpoint, newest = i, h.received
		}
	}
	return endpoint, prefer
}

// noteAffinity keeps mutations at the current endpoint for a while, if k calls for that.
func (l *leaders) noteAffinity(k *call) {
	d := k.affinity
	if k.method == http.MethodPatch && strings.HasPrefix(k.path, "/buckets/") {
		d = settingsAffinity
	}
	if l == nil || d == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if until := l.now().Add(d); until.After(l.affinityUntil) {
		l.affinityUntil = until
	}
}

// learn records the hint in an endpoint's response, and reports whether there was one.
func (l *leaders) learn(endpoint int, resp *http.Response) bool {
	leads := parseLeads(resp.Header.Get(HeaderLeads))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hints[endpoint].leads, l.hints[endpoint].received = leads, l.now()
	if tag := resp.Header.Get(chunkhint.HeaderNode); tag != "" { // compact responses lack it
		l.hints[endpoint].tag = tag
	}
	return leads != nil
}

// succeeded records that a hinted call got its result from an endpoint.
func (l *leaders) succeeded(endpoint int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hints[endpoint].failures = 0
}

// failed drops an endpoint's hint, and backs off before asking for another. Concurrent failures
// count once. l may be nil.
func (l *leaders) failed(endpoint int) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	h := &l.hints[endpoint]
	if h.leads = nil; !l.now().Before(h.probeAt) {
		h.failures++
		h.probeAt = l.now().Add(pause(h.failures))
	}
}

// probeOthers runs probe in the background for all endpoints but one, except those that are being
// probed or backed off from.
func (l *leaders) probeOthers(except int, probe func(ctx context.Context, endpoint int) error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.hints {
		h := &l.hints[i]
		if i == except || h.cancel != nil || l.now().Before(h.probeAt) {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), l.timeout)
		h.cancel = cancel
		go func() {
			defer cancel()
			if probe(ctx, i) != nil {
				l.failed(i)
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			h.cancel = nil
		}()
	}
}

// cancelProbes ends the probes in flight. l may be nil.
func (l *leaders) cancelProbes() {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, h := range l.hints {
		if h.cancel != nil {
			h.cancel()
		}
	}
}

// hintedEndpoint returns the endpoint to try before the current one, if there is one.
func (c *Client) hintedEndpoint(k *call, p *payload) (endpoint int, ok bool) {
	repeatable := p.rewind != nil && p.size >= 0 && p.size <= maxHinted
	if c.leaders == nil || k.target == 0 && !k.byKey && !k.isLargeRead() || k.slow || !repeatable {
		return 0, false
	}
	endpoint, k.prefer = c.leaders.route(k)
	return endpoint, endpoint >= 0 && c.nodes.isAlternative(endpoint)
}

// noteHints learns from a response, whose error is err.
func (c *Client) noteHints(k *call, endpoint int, resp *http.Response, err error) {
	if c.leaders == nil || err != nil && !object.IsKind(err, object.KindNotFound) {
		return
	}
	if k.prefer == fragmenthint.Prefer {
		c.leaders.noteFragments(k, resp)
	}
	if k.byKey {
		if ino := resp.Header.Get(HeaderInode); ino != "" {
			id, _ := object.ParseInodeID(ino) // 0 is ignored
			c.leaders.noteObject(k.bucket, k.key, id)
		}
	}
	if k.prefer == chunkhint.Prefer {
		c.leaders.learnChunks(k, resp)
	}
	// Only a cluster that gives hints is probed for more.
	if k.prefer == PreferLeads && c.leaders.learn(endpoint, resp) && !k.anyState {
		c.leaders.probeOthers(endpoint, func(ctx context.Context, other int) error {
			return c.ask(ctx, other, &call{path: "/healthz", prefer: PreferLeads})
		})
	}
}

// mayBeLocal reports whether another endpoint may not have failed with err: the node could be down,
// or it or its proxy could be configured differently.
func mayBeLocal(err error) bool {
	switch object.KindOf(err) {
	case object.KindUnauthenticated, object.KindPermission, object.KindTooLarge:
		return true
	}
	return retryable(err) || errors.Is(err, errRejected)
}

// tryHinted makes one attempt at a hinted endpoint, which counts against no limit on retries.
// Unless done, the call goes on as if there had been no hint.
func (c *Client) tryHinted(ctx context.Context, k *call, p *payload, kept *Kept) (_ *http.Response, done bool, _ error) {
	k.hinted = true
	resp, _, err := c.attemptWithinRate(ctx, k, p, kept)
	k.hinted = false
	switch {
	case err == nil:
		c.leaders.succeeded(k.node)
		c.nodes.recovered(k.node)
		return resp, true, nil
	case errors.Is(ctx.Err(), context.Canceled) || ctx.Err() == nil && !mayBeLocal(err):
		return nil, true, k.fail(ended(ctx, err))
	}
	c.leaders.failed(k.node)
	if unanswered(err) {
		c.nodes.failed(k.node)
	}
	if ctx.Err() != nil || !again(ctx, p, c.opts.RetryFor) {
		return nil, true, k.fail(ended(ctx, err))
	}
	c.opts.Logger.Debug("the hinted leader failed", "op", k.op, "endpoint", c.nodes.urls[k.node].Host, "error", err)
	return nil, false, nil
}

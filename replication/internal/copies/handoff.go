package copies

import (
	"context"
	"encoding/hex"
	"net/http"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/digest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A slot's new holder copies each shard from the old one, which then deletes it. Neither step reads
// any other shard. See "Moves" in DESIGN.md.

// copyPause is how long shards are computed instead of copied after their node has failed a copy.
// Nothing hedges a copy, so a node that hangs must not be tried for each chunk.
const copyPause = time.Minute

// copyShard returns a shard with its trailer from another node of its slot, verified against the
// SHA-256 under which that node stores it. It returns nil if the shard has to be computed.
func (s *Store) copyShard(ctx context.Context, p place, c Chunk, shard int) []byte {
	for _, sp := range s.order(p.without(s.o.Self).of(shard)) {
		if s.isAbsent(sp.node) || !s.speed.givesShards(sp.node) {
			continue
		}
		data, err := s.copyShardFrom(ctx, sp.node, c, shard)
		if err == nil {
			return data
		}
		if !gone(err) && ctx.Err() == nil {
			s.speed.pauseShards(sp.node)
		}
	}
	return nil
}

func (s *Store) copyShardFrom(ctx context.Context, node string, c Chunk, shard int) (data []byte, err error) {
	var stored [32]byte
	err = s.readDescribed(ctx, node, want{c, shard, 0, c.keptLength()}, func(length int64, h http.Header) (err error) {
		if length != c.keptLength() {
			return errLength(length, c.keptLength())
		}
		data = make([]byte, 0, length+trailerSize)
		stored, err = parseSHA(h.Get(headStored)) // an older node sends none
		return err
	}, func(b []byte) error {
		data = append(data, b...)
		return nil
	})
	if err != nil {
		return nil, err
	}
	s.stats.fetched.Add(c.keptLength())
	data = trailer{scheme: c.Scheme, shard: shard, length: c.Length, whole: c.SHA256}.append(data)
	if digest.SHA256(data) != stored {
		return nil, object.Errorf(object.KindCorrupt, "the shard does not have the SHA-256 %s", hex.EncodeToString(stored[:]))
	}
	return data, nil
}

// Superseded reports whether this node's copy or shard of a chunk that has moved away adds nothing:
// every holder has the chunk, and the one that has taken this node's part has verified its own.
// That holder reads all of it only if it has not just done so for a move. False proves nothing; Survey
// then decides.
func (s *Store) Superseded(ctx context.Context, c Chunk) bool {
	if s.enter() != nil {
		return false
	}
	defer s.tasks.Done()
	p, err := s.locate(c.ID, c.Scheme)
	if err != nil || len(p.spots) < p.needNow {
		return false
	}
	arrived, errs := make([]bool, len(p.spots)), make([]error, len(p.spots))
	var all sync.WaitGroup
	for i, sp := range p.spots {
		all.Go(func() { arrived[i], errs[i] = s.presentAt(ctx, sp, c) })
	}
	all.Wait()
	for _, err := range errs {
		if err != nil {
			return false
		}
	}
	own := -1
	if c.Scheme.Coded() {
		if own, err = s.ownShard(ctx, c); err != nil {
			return false
		}
	}
	for i, sp := range p.spots {
		if sp.now && arrived[i] && (own < 0 || sp.shard == own) {
			return true
		}
	}
	for _, sp := range p.of(own) {
		if _, err := s.statAt(ctx, sp.node, want{chunk: c, shard: own}, true); err == nil && sp.now {
			return true
		}
	}
	return false
}

// ownShard returns the index in the trailer of this node's shard.
func (s *Store) ownShard(ctx context.Context, c Chunk) (int, error) {
	info, err := s.o.Local.Stat(ctx, c.ID)
	if err != nil {
		return 0, err
	}
	t, err := readTrailer(ctx, s.o.Local, c.ID, info.Ref)
	return t.shard, err
}

// presentAt returns nil if another node has a chunk by its index, and whether Options.Arrived holds there.
func (s *Store) presentAt(ctx context.Context, sp spot, c Chunk) (arrived bool, err error) {
	if sp.node == s.o.Self {
		return false, object.Errorf(object.KindConflict, "the chunk has returned to this node")
	}
	ctx, _, stop := s.watch(ctx, sp.node)
	defer stop()
	resp, err := s.ask(ctx, sp.node, http.MethodHead, want{chunk: c, shard: sp.shard}.path("")+"&index=1", nil)
	if err != nil {
		return false, err
	}
	return resp.Header.Get(headArrived) != "", resp.Body.Close()
}

// servePresence responds to presentAt. It reads a disk only before it vouches for a chunk: the header
// and the trailer show that it is the right one, and that the disk has not died since the move.
func (s *Store) servePresence(ctx context.Context, w http.ResponseWriter, ask want) error {
	if err := s.checkNotExchanging(ask.chunk.ID); err != nil {
		return err
	}
	has, err := s.o.Local.Has(ask.chunk.ID)
	if err == nil && !has {
		err = object.Errorf(object.KindNotFound, "the chunk is not on this node")
	}
	if err == nil && s.o.Arrived != nil && s.o.Arrived(ask.chunk, ask.shard) {
		if _, err = s.open(ctx, ask.chunk, ask.shard); err == nil {
			w.Header().Set(headArrived, "1")
		}
	}
	return err
}

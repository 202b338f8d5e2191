package copies

import (
	"cmp"
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// An intact copy or shard is misplaced if it is not where the map expects it: its node has another
// slot, or none. See "Misplaced shards" in DESIGN.md.

// searchStallDivisor shortens Options.Stall for a search, which reads only headers.
const searchStallDivisor = 5

// search asks the nodes of p and all other members that are not gone what they have of a chunk. It
// returns a spot for each copy or shard, and the failures of the nodes of p that could not tell.
func (s *Store) search(ctx context.Context, p place, c Chunk) (found []spot, unknown []failure) {
	ctx, cancel := context.WithTimeout(ctx, s.o.Stall/searchStallDivisor)
	defer cancel()
	asked := slices.Clone(p.spots)
	if s.o.Members != nil {
		for _, node := range s.o.Members() {
			if !slices.ContainsFunc(p.spots, isAt(node)) {
				asked = append(asked, spot{node: node})
			}
		}
	}
	type response struct {
		spot
		err error
	}
	responses, silent := make(chan response, len(asked)), slices.Clone(p.spots)
	asked = slices.DeleteFunc(asked, func(sp spot) bool { return s.isAbsent(sp.node) })
	for _, sp := range asked {
		s.background(func() { // a local disk that hangs must not hold the caller
			shard, err := s.shardAt(ctx, sp, c)
			responses <- response{spot{node: sp.node, shard: shard, rebuilding: true}, err}
		})
	}
	for range asked {
		select {
		case <-ctx.Done():
		case r := <-responses:
			if r.err == nil {
				found = append(found, r.spot)
			}
			if r.err == nil || gone(r.err) {
				silent = slices.DeleteFunc(silent, isAt(r.node))
			}
		}
	}
	for _, sp := range silent {
		unknown = append(unknown, failure{sp.node, object.Errorf(object.KindUnavailable, "the node did not say which shard it has")})
	}
	return found, unknown
}

func isAt(node string) func(spot) bool { return func(sp spot) bool { return sp.node == node } }

// shardAt returns the index of the shard that a node has. It asks for each in turn, beginning with
// the expected one, which nodes of every release understand.
func (s *Store) shardAt(ctx context.Context, sp spot, c Chunk) (shard int, err error) {
	for i := range c.Scheme.Width() {
		shard = (sp.shard + i) % c.Scheme.Width()
		if sp.node == s.o.Self {
			_, err = s.open(ctx, c, shard)
		} else {
			_, err = s.statAt(ctx, sp.node, want{chunk: c, shard: shard}, false)
		}
		if !c.Scheme.Coded() || !object.IsKind(err, object.KindCorrupt) {
			break
		}
	}
	return shard, err
}

// withMisplaced returns p corrected by what the nodes really have, and whether that differs.
func (s *Store) withMisplaced(ctx context.Context, p place, c Chunk) (_ place, differs bool) {
	found, _ := s.search(ctx, p, c)
	for _, f := range found {
		if i := slices.IndexFunc(p.spots, isAt(f.node)); i < 0 || p.spots[i].shard != f.shard {
			p = p.without(f.node)
			p.spots, differs = append(p.spots, f), true
		}
	}
	return p, differs
}

func (p place) without(node string) place {
	p.spots = slices.DeleteFunc(slices.Clone(p.spots), isAt(node))
	return p
}

// Obtainable reports whether the nodes that respond have enough of a chunk to read it, in whichever
// slots. It reads only headers.
func (s *Store) Obtainable(ctx context.Context, c Chunk) bool {
	if s.enter() != nil {
		return false
	}
	defer s.tasks.Done()
	p, err := s.locateAll(c.ID, c.Scheme)
	if err != nil {
		return false
	}
	found, _ := s.search(ctx, p, c)
	return distinctShards(found) >= c.Scheme.Data
}

func distinctShards(spots []spot) int {
	shards := map[int]bool{}
	for _, sp := range spots {
		shards[sp.shard] = true
	}
	return len(shards)
}

// plannedShards returns the shard that each holder has to store, after the move if there is one.
func (p place) plannedShards() map[string]int {
	planned := map[string]int{}
	for _, sp := range p.spots {
		if sp.next || sp.now && p.needNext == 0 {
			planned[sp.node] = sp.shard
		}
	}
	return planned
}

// planExchange decides whether this node may replace own, a shard of another slot, and returns the
// sources for the right one. Without sources or an error, the shard stays while the map does.
func (s *Store) planExchange(ctx context.Context, p place, c Chunk, own int) (sources []spot, err error) {
	planned := p.plannedShards()
	slot, stays := planned[s.o.Self]
	if !stays {
		return nil, nil
	}
	found, unknown := s.search(ctx, p.without(s.o.Self), c)
	others := place{spots: found}.without(s.o.Self)
	var settled, earlier, later []spot // the last two are due for an exchange too, before or after ours
	for i, h := range s.survey(ctx, others, c, true) {
		switch theirs, holds := planned[h.Node]; {
		case gone(h.Err):
		case h.Err != nil:
			unknown = append(unknown, failure{h.Node, h.Err})
		case !holds || theirs == h.Shard:
			settled = append(settled, others.spots[i])
		case theirs < slot:
			earlier = append(earlier, others.spots[i])
		default:
			later = append(later, others.spots[i])
		}
	}
	lasting := slices.Concat(settled, later)
	sources = slices.Concat(lasting, earlier, []spot{{node: s.o.Self, shard: own, rebuilding: true}})
	isFirst := earlier == nil && !slices.ContainsFunc(unknown, func(f failure) bool {
		theirs, holds := planned[f.node]
		return holds && theirs < slot
	})
	isDuplicate := place{spots: lasting}.of(own) != nil
	switch needed := c.Scheme.Data; {
	case distinctShards(sources) < needed:
		return nil, s.tooFew(c, distinctShards(sources), unknown)
	case isDuplicate, distinctShards(settled) >= needed, isFirst && distinctShards(lasting) >= needed:
		return sources, nil
	case len(planned) <= needed: // no shard can be spared until a move adds a holder
		return nil, nil
	}
	for node := range planned {
		if node != s.o.Self && !slices.ContainsFunc(settled, isAt(node)) {
			s.hint(hint{chunk: c, node: node})
		}
	}
	return nil, object.Errorf(object.KindUnavailable, "this node has shard %d instead of %d, and keeps it until other nodes are repaired", own, slot)
}

// vouch verifies the local copy or shard for a node that may then delete its own.
func (s *Store) vouch(ctx context.Context, id object.ChunkID) error {
	if err := s.checkNotExchanging(id); err != nil {
		return err
	}
	return s.o.Local.Verify(ctx, id)
}

func (s *Store) checkNotExchanging(id object.ChunkID) error {
	if exchanged := s.exchanged.Load(); exchanged != nil && *exchanged == id {
		return object.Errorf(object.KindUnavailable, "this node is replacing its shard: try again")
	}
	return nil
}

// exchangeShard replaces this node's shard of another slot. It stops vouching for that shard before it
// asks the others once more, so two nodes never count on each other, even under different maps.
func (s *Store) exchangeShard(ctx context.Context, p place, c Chunk, own int, data []byte) error {
	s.exchanging.Lock()
	defer s.exchanging.Unlock()
	s.exchanged.Store(&c.ID)
	defer s.exchanged.Store(nil)
	if sources, err := s.planExchange(ctx, p, c, own); sources == nil {
		return cmp.Or[error](err, object.Errorf(object.KindUnavailable, "the other nodes can no longer spare shard %d", own))
	}
	if err := s.current(c.ID, c.Scheme, p.since); err != nil {
		return err
	}
	if _, err := s.open(ctx, c, own); err == nil { // else a concurrent repair has replaced it
		if err := s.o.Local.Delete(ctx, c.ID); err != nil {
			return err
		}
	}
	_, err := s.o.Local.PutPiecesHash(context.WithoutCancel(ctx), c.ID, [][]byte{data}, nil)
	return err
}

package copies

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"

	"github.com/skshohagmiah/bucketdb/internal/digest"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Repair makes sure that this node has its copy or shard of a chunk, sound and
// durable: it reads what is here from first byte to last, and, where that is
// missing, bad or another one, gets it from the other holders, checks the chunk's
// SHA-256, asks the owner whether the chunk is still wanted, and stores it. It may be called
// at any time, again, and by several; a crash leaves what was there, or a whole copy.
// SHA256 and Length may be zero: then the other holders are asked, and must agree.
//
// nil: the copy is good, or not this node's to have, or a shard of another slot that a group
// with too few holders cannot spare. KindNotFound: the owner does
// not want the chunk (yet); KindUnavailable: too few holders could be asked;
// KindCorrupt: there are not enough good copies or shards.
func (s *Store) Repair(ctx context.Context, c Chunk) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.tasks.Done()
	p, err := s.locateAll(c.ID, c.Scheme)
	if err != nil {
		return err
	}
	shard := -1
	for _, sp := range p.spots {
		if sp.node == s.o.Self && !sp.isFormer() {
			shard = sp.shard
		}
	}
	if shard < 0 {
		return nil
	}
	search := s.o.Local.BeginSearch()
	err = s.repair(ctx, p, c, shard)
	if away := search.Incomplete(); away != nil && gone(err) && !errors.Is(err, errUnwanted) {
		err = away // the others lack it, but this node may have it
	}
	return object.WithOp(err, "chunk.repair", "", c.ID.String())
}

func (s *Store) repair(ctx context.Context, p place, c Chunk, shard int) error {
	err := s.o.Local.Verify(ctx, c.ID) // what is damaged goes to quarantine
	if err == nil && c.SHA256 != ([32]byte{}) {
		if _, err = s.open(ctx, c, shard); err == nil {
			return nil
		}
	}
	unreadable := errors.Is(err, syscall.EIO) // that may pass, so the file stays until there is another
	if err != nil && !notFoundHere(err) && !unreadable {
		return err
	}
	if c, err = s.describe(ctx, p, c); err != nil {
		return err
	}
	fetch, store := s.wholeFromOthers, func(data []byte) error { return s.overwrite(ctx, p, c, data) }
	switch own, err := s.shardAt(ctx, spot{node: s.o.Self, shard: shard}, c); {
	case unreadable || err != nil: // nothing usable is here, or it is on a missing disk
	case own == shard:
		return nil // it was only unknown what it has to be
	default:
		holders := p
		p.spots, err = s.planExchange(ctx, p, c, own)
		if p.spots == nil {
			return err
		}
		fetch, store = s.whole, func(data []byte) error { return s.exchangeShard(ctx, holders, c, own, data) }
	}
	room := c.Length
	if c.Scheme.Coded() { // all shards, a hedge, and what is stored
		room = min(c.keptLength()*int64(c.Scheme.Width()+2), codeBytes)
	}
	release, err := s.reserveForRepair(ctx, room)
	if err != nil {
		return err
	}
	defer release()
	mend := s.mends.begin(c.ID)
	defer mend.end()
	if c.Scheme.Coded() {
		if data := s.copyShard(ctx, p, c, shard); data != nil {
			return s.restore(ctx, c, mend, func() error { return store(data) })
		}
	}
	data, shards, err := fetch(ctx, p, c)
	if err != nil {
		return err
	}
	s.stats.fetched.Add(c.keptLength() * int64(c.Scheme.Data))
	if c.Scheme.Coded() {
		data = trailer{scheme: c.Scheme, shard: shard, length: c.Length, whole: c.SHA256}.append(shards[shard])
	}
	return s.restore(ctx, c, mend, func() error { return store(data) })
}

// notFoundHere reports whether the local disks that can be searched have no good copy.
func notFoundHere(err error) bool { return gone(err) || errors.Is(err, chunk.ErrDiskAway) }

// reserveForRepair takes bytes of Store.code, within the repairs' part. A repair that needs more than
// that part runs alone.
func (s *Store) reserveForRepair(ctx context.Context, bytes int64) (release func(), err error) {
	part := min(bytes, repairBytes)
	if err := s.repairs.Acquire(ctx, part); err != nil {
		return nil, err
	}
	if err := s.code.Acquire(ctx, bytes); err != nil {
		s.repairs.Release(part)
		return nil, err
	}
	return func() {
		s.code.Release(bytes)
		s.repairs.Release(part)
	}, nil
}

var errUnwanted = errors.New("the owner of the chunk does not reference it")

// wanted is errUnwanted for a chunk that its owner does not reference, or not yet.
func (s *Store) wanted(ctx context.Context, id object.ChunkID) error {
	live, err := s.o.Live(ctx, id)
	if err == nil && !live {
		return object.Errorf(object.KindNotFound, "%w", errUnwanted)
	}
	return err
}

// restore puts what was fetched in its place, unless the owner does not want it.
// A release that is logged before the owner is asked is in its answer; one that is
// logged later is sent to us after that, and marks the mend.
func (s *Store) restore(ctx context.Context, c Chunk, mend *mend, store func() error) error {
	if err := s.wanted(ctx, c.ID); err != nil {
		return err
	}
	err := store()
	if s.mends.deleted(mend) {
		return errors.Join(err, s.o.Local.Delete(ctx, c.ID))
	}
	if err == nil {
		simhook.Reach(simhook.ChunkRepaired)
		s.stats.repaired.Add(1)
	}
	return err
}

// overwrite stores a copy or shard, and quarantines a wrong or unreadable one that is in its way.
func (s *Store) overwrite(ctx context.Context, p place, c Chunk, data []byte) error {
	pieces := [][]byte{data}
	err := s.take(ctx, c.ID, c.Scheme, p.since, pieces, nil).err
	if !object.IsKind(err, object.KindConflict) && !errors.Is(err, syscall.EIO) {
		return err
	}
	if c.Scheme.Coded() && object.IsKind(err, object.KindConflict) {
		if shard, err := s.shardAt(ctx, spot{node: s.o.Self}, c); err == nil { // its disk has just returned
			return object.Errorf(object.KindUnavailable, "shard %d appeared here during the repair: try again", shard)
		}
	}
	reason := object.Errorf(object.KindCorrupt, "it does not match the owner's reference, which has SHA-256 %x: %w", c.SHA256, err)
	if err := s.o.Local.Quarantine(ctx, c.ID, reason); err != nil {
		return err
	}
	return s.take(ctx, c.ID, c.Scheme, p.since, pieces, nil).err
}

// describe fills in what is not known of a chunk. The holders that answer must agree.
func (s *Store) describe(ctx context.Context, p place, c Chunk) (Chunk, error) {
	if c.SHA256 != ([32]byte{}) && c.Length > 0 {
		if c.Length > chunk.MaxLength {
			return c, invalid("a chunk of %d bytes", c.Length)
		}
		return c, nil
	}
	found := false
	var failures []failure
	for _, h := range s.survey(ctx, p, c, false) {
		switch {
		case h.Node == s.o.Self:
		case h.Err != nil:
			failures = append(failures, failure{h.Node, h.Err})
		case found && (h.kept.whole != c.SHA256 || h.kept.size != c.Length):
			return c, object.Errorf(object.KindConflict, "the chunk's replica nodes have different contents: its extent must decide which is correct")
		default:
			found, c.SHA256, c.Length = true, h.kept.whole, h.kept.size
		}
	}
	if !found {
		return c, s.failed(c, failures)
	}
	return c, nil
}

// Push brings a chunk, of which this node has a good copy or shard without being a holder
// (it was one), to the holders that lack it: they cannot fetch it here, since they ask
// each other. Who has it compares it. nil: a quorum of the holders has the copy, or who is to
// have this shard has it; or the owner does not want it any more. Else as PutPieces, or what
// is wrong with what is here.
func (s *Store) Push(ctx context.Context, c Chunk) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.tasks.Done()
	p, err := s.locate(c.ID, c.Scheme)
	if err != nil {
		return err
	}
	if c.Scheme.Coded() {
		return object.WithOp(s.pushShard(ctx, p, c), "chunk.push", "", c.ID.String())
	}
	if c, err = s.describe(ctx, p, c); err != nil {
		return err
	}
	if live, err := s.o.Live(ctx, c.ID); err != nil || !live {
		return err
	}
	release, err := s.reserveForRepair(ctx, c.Length)
	if err != nil {
		return err
	}
	data := make([]byte, 0, c.Length)
	err = s.eachFrame(ctx, s.o.Local, c.ID, c.SHA256, 0, c.Length, func(b []byte) error {
		data = append(data, b...)
		return nil
	})
	if err == nil && digest.SHA256(data) != c.SHA256 {
		err = object.Errorf(object.KindCorrupt, "the local copy does not match the owner's reference")
	}
	if err != nil {
		release()
		return object.WithOp(err, "chunk.push", "", c.ID.String())
	}
	// It may be released meanwhile, before our bytes come to some: what they have then is the orphan
	// audit's, which knows when nothing is to be dropped (Hold).
	_, err = s.PutPieces(ctx, c.ID, c.Scheme, [][]byte{data}, release)
	return err
}

// pushShard brings the shard that is here to who is to have it. The others may be computed then.
func (s *Store) pushShard(ctx context.Context, p place, c Chunk) error {
	info, err := s.o.Local.Stat(ctx, c.ID)
	if err != nil {
		return err
	}
	t, err := readTrailer(ctx, s.o.Local, c.ID, info.Ref)
	switch {
	case err != nil:
		return err
	case t.scheme != c.Scheme || c.SHA256 != ([32]byte{}) && t.whole != c.SHA256:
		return object.Errorf(object.KindCorrupt, "the local shard does not match the owner's reference")
	}
	if live, err := s.o.Live(ctx, c.ID); err != nil || !live {
		return err
	}
	release, err := s.reserveForRepair(ctx, info.Length)
	if err != nil {
		return err
	}
	l := &load{id: c.ID, scheme: c.Scheme, contents: make([]*content, c.Scheme.Width()), release: release}
	l.refs.Store(1)
	defer l.drop()
	data, err := s.o.Local.ReadAll(ctx, c.ID, info.SHA256)
	if err != nil {
		return err
	}
	l.contents[t.shard] = newContent([][]byte{data})
	for _, sp := range p.of(t.shard) {
		if _, err := s.statAt(ctx, sp.node, want{chunk: c, shard: t.shard}, false); err == nil {
			continue
		}
		if r := s.putTo(ctx, sp, l, p.since); r.err != nil {
			return failure{sp.node, r.err}
		}
	}
	return nil
}

// Holding is one copy or shard as Survey found it.
type Holding struct {
	Node  string
	Shard int
	// Now and Next say whether it counts for today's quorum and for that of a move. A former
	// holder counts for neither.
	Now, Next bool
	Err       error // nil: it is there, read from first byte to last, and right
	kept      kept
}

// Survey has every holder read and check its copy or shard, and says what they
// found. Quorum reports whether enough of it is good for the chunk to survive as
// a put promises, at its old and at its new place. SHA256 may be zero: then what
// they have is checked against their own headers only.
func (s *Store) Survey(ctx context.Context, c Chunk) (list []Holding, quorum bool, err error) {
	return s.look(ctx, c, nil, true)
}

// Look is Survey by names and headers alone, at those holders that ask picks: whether
// they have it, and not whether what they have can be read.
func (s *Store) Look(ctx context.Context, c Chunk, ask func(node string) bool) ([]Holding, error) {
	list, _, err := s.look(ctx, c, ask, false)
	return list, err
}

func (s *Store) look(ctx context.Context, c Chunk, ask func(node string) bool, verify bool) (list []Holding, quorum bool, err error) {
	if err := s.enter(); err != nil {
		return nil, false, err
	}
	defer s.tasks.Done()
	p, err := s.locateAll(c.ID, c.Scheme)
	if err != nil {
		return nil, false, err
	}
	p.spots = slices.DeleteFunc(p.spots, func(sp spot) bool { return s.skips(sp) || ask != nil && !ask(sp.node) })
	t := newTally(p)
	list = s.survey(ctx, p, c, verify)
	for i, h := range list {
		if h.Err == nil {
			t.good(p.spots[i])
		}
	}
	return list, t.reached(), nil
}

func (s *Store) survey(ctx context.Context, p place, c Chunk, verify bool) []Holding {
	list := make([]Holding, len(p.spots))
	var all sync.WaitGroup
	for i, sp := range p.spots {
		all.Go(func() {
			h := Holding{Node: sp.node, Shard: sp.shard, Now: sp.now, Next: sp.next}
			switch w := (want{chunk: c, shard: sp.shard}); {
			case sp.node != s.o.Self:
				h.kept, h.Err = s.statAt(ctx, sp.node, w, verify)
			default:
				s.o.Local.Uncache(c.ID)
				if verify {
					h.Err = s.o.Local.Verify(ctx, c.ID)
				}
				if h.Err == nil {
					h.kept, h.Err = s.open(ctx, c, sp.shard)
				}
			}
			list[i] = h
		})
	}
	all.Wait()
	return list
}

// mends are the repairs under way, so that a delete that comes meanwhile counts.
type mends struct {
	mu sync.Mutex // guards of and the marks in it
	of map[object.ChunkID][]*mend
}

type mend struct {
	all  *mends
	id   object.ChunkID
	gone bool // it was deleted since the repair began
}

func (m *mends) begin(id object.ChunkID) *mend {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.of == nil {
		m.of = map[object.ChunkID][]*mend{}
	}
	r := &mend{all: m, id: id}
	m.of[id] = append(m.of[id], r)
	return r
}

func (r *mend) end() {
	r.all.mu.Lock()
	defer r.all.mu.Unlock()
	list := r.all.of[r.id]
	for i, other := range list {
		if other == r {
			list = append(list[:i], list[i+1:]...)
			break
		}
	}
	if r.all.of[r.id] = list; len(list) == 0 {
		delete(r.all.of, r.id)
	}
}

func (m *mends) deleted(r *mend) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return r.gone
}

// mark tells the repairs of ids that their chunk was deleted.
func (m *mends) mark(ids []object.ChunkID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, id := range ids {
		for _, r := range m.of[id] {
			r.gone = true
		}
	}
}

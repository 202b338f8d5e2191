package dirty

import (
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/arena"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Store has the layers and the draft of one file in the journal. Their changes count only at Commit, and
// then all at once. It is not safe for concurrent use, nor are two of its layers.
type Store struct {
	// Tx may take further records, which are then committed with those changes.
	Tx journal.Tx

	file       object.InodeID
	arena      *arena.Arena
	unused     []*arena.Buffer // that records still refer to
	overwrites []*piece

	draft       *Draft
	draftRecord journal.Record
	draftSpans  spanRecords

	// These are reused for each write.
	savedLayer  journal.Layer
	savedExtent journal.Extent
}

// NewStore returns the store of a file that has no changes.
func NewStore(a *arena.Arena, file object.InodeID) *Store {
	return &Store{Tx: journal.Tx{Journal: a.Journal()}, file: file, arena: a}
}

// piece is where an extent is stored.
type piece struct {
	buffer                    *arena.Buffer
	record, breaks, overwrite journal.Record
	isTorn                    bool // overwrite has a value
}

// stored is the part of Layer that concerns its Store.
type stored struct {
	store    *Store
	id       uint64
	record   journal.Record
	holes    spanRecords
	progress journal.Progress

	// changed and holesChanged say that the records are outdated.
	changed, holesChanged, flushing, forgotten bool
}

// NewLayer returns an empty layer.
func (s *Store) NewLayer() *Layer {
	return &Layer{Cut: -1, stored: stored{store: s, id: s.Tx.Journal.NewID()}}
}

// newPiece copies p into a buffer for so many bytes.
func (s *Store) newPiece(p []byte, capacity int) *piece {
	b := s.arena.Get(capacity)
	b.Append(p)
	return &piece{buffer: b}
}

// save records an extent of a layer.
func (l *Layer) save(e Extent) {
	s := l.store
	s.savedExtent = journal.Extent{Layer: l.id, Off: e.Off, Appended: e.Appended, Data: e.buffer.Saved()}
	s.Tx.Put(&e.record, &s.savedExtent)
}

// saveBreaks follows a change of an extent's breaks, or of its buffer.
func (s *Store) saveBreaks(e Extent) {
	if len(e.breaks) > 0 && s.Tx.Journal != nil {
		s.Tx.Put(&e.piece.breaks, &journal.Breaks{Address: e.buffer.Saved().Address, At: e.breaks})
	}
}

// overwrite replaces bytes of an extent in place. After a crash before Commit each is old or new.
func (s *Store) overwrite(e Extent, at int, p []byte) {
	if len(p) == 0 {
		return
	}
	if j := s.Tx.Journal; j != nil && !e.isTorn {
		j.Put(&e.overwrite, &journal.Overwrite{Address: e.buffer.Saved().Address})
		e.isTorn, s.overwrites = true, append(s.overwrites, e.piece)
	}
	e.buffer.Overwrite(at, p)
}

// move gives an extent a buffer for so many bytes.
func (s *Store) move(e Extent, capacity int) {
	s.unused = append(s.unused, e.buffer)
	e.buffer = e.buffer.Copy(capacity)
	s.saveBreaks(e)
}

// drop removes an extent's records, and then frees its bytes.
func (s *Store) drop(e Extent) {
	if s.Tx.Remove(&e.record); len(e.breaks) > 0 {
		s.Tx.Remove(&e.piece.breaks)
	}
	s.unused = append(s.unused, e.buffer)
}

// Commit records the file's changes. flushing and draft may be nil, and since is when the flush timer started.
func (s *Store) Commit(top, flushing *Layer, draft *Draft, since time.Time) {
	if top.saveChanges(false, since); flushing != nil {
		flushing.saveChanges(true, since)
	}
	if draft != s.draft {
		s.saveDraft(draft)
	}
	for _, p := range s.overwrites {
		s.Tx.Remove(&p.overwrite)
		p.isTorn = false
	}
	s.Tx.Commit()
	for _, b := range s.unused {
		b.Release()
	}
	s.unused, s.overwrites = nil, nil
}

func (l *Layer) saveChanges(flushing bool, since time.Time) {
	s := l.store
	if s.Tx.Journal == nil || l.forgotten || !l.changed && l.flushing == flushing {
		return
	}
	if l.Empty() && !flushing {
		s.Tx.Remove(&l.record)
	} else {
		l.saveHeader(flushing, since)
	}
	if l.holesChanged {
		l.holes.save(&s.Tx, journal.Spans{Layer: l.id}, l.Holes)
	}
	l.changed, l.holesChanged, l.flushing = false, false, flushing
}

func (l *Layer) saveHeader(flushing bool, since time.Time) {
	s := l.store
	s.savedLayer = journal.Layer{ID: l.id, File: s.file, Cut: l.Cut, Grow: l.Grow, End: l.End, Mtime: l.mtime, Ctime: l.Ctime,
		Attr:  journal.Attr{Mode: l.Attr.Mode, UID: l.Attr.UID, GID: l.Attr.GID, Atime: l.Attr.Atime, Mtime: l.Attr.Mtime},
		Since: since.UnixNano(), Flushing: flushing, Progress: l.progress}
	s.Tx.Put(&l.record, &s.savedLayer)
}

func (s *Store) saveDraft(d *Draft) {
	if s.draft = d; d == nil {
		s.Tx.Remove(&s.draftRecord)
		s.draftSpans.save(&s.Tx, journal.Spans{}, nil)
		return
	}
	s.Tx.Put(&s.draftRecord, &journal.Draft{File: s.file, ID: d.ID, Cut: d.Shape.Cut, End: d.Shape.End})
	s.draftSpans.save(&s.Tx, journal.Spans{File: s.file}, d.Spans)
}

// Progress returns the value of SetProgress.
func (l *Layer) Progress() journal.Progress { return l.progress }

// SetProgress records what the cluster has of a layer that is being sent.
func (l *Layer) SetProgress(p journal.Progress) { l.progress, l.changed = p, true }

// HandOn removes a layer in a change that records its content elsewhere. It may be called while another
// layer of the store is in use. Only Drop may follow.
func (l *Layer) HandOn(tx *journal.Tx) { tx.Remove(&l.record) }

// Forget has a successor ignore a layer, whose bytes stay valid until Drop.
func (l *Layer) Forget() {
	l.forgotten = true
	l.store.Tx.Remove(&l.record)
}

// Drop ends a layer. Its bytes are invalid after the next Commit.
func (l *Layer) Drop() {
	l.Forget()
	l.holes.save(&l.store.Tx, journal.Spans{}, nil)
	for _, e := range l.Extents {
		l.store.drop(e)
	}
	l.Extents = nil
}

// spansPerRecord keeps small what one more span rewrites.
const spansPerRecord = 256

// spanRecords has a list of spans in the journal.
type spanRecords []*spanRecord

type spanRecord struct {
	record journal.Record
	spans  []Span
}

// save rewrites the parts that have changed. owner says whose they are.
func (rs *spanRecords) save(tx *journal.Tx, owner journal.Spans, spans []Span) {
	if tx.Journal == nil {
		return
	}
	for part := range slices.Chunk(spans, spansPerRecord) {
		if owner.Part == len(*rs) {
			*rs = append(*rs, &spanRecord{})
		}
		if r := (*rs)[owner.Part]; !slices.Equal(r.spans, part) {
			r.spans, owner.Spans = append(r.spans[:0], part...), owner.Spans[:0]
			for _, s := range part {
				owner.Spans = append(owner.Spans, journal.Span(s))
			}
			tx.Put(&r.record, new(owner))
		}
		owner.Part++
	}
	for _, r := range (*rs)[owner.Part:] {
		tx.Remove(&r.record)
	}
	*rs = (*rs)[:owner.Part]
}

package dirty

import (
	"cmp"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/arena"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Changes are the arguments of an earlier worker's last Store.Commit.
type Changes struct {
	Store         *Store
	Top, Flushing *Layer
	Draft         *Draft
	Since         time.Time
}

// Drop removes the changes from the journal.
func (c *Changes) Drop() {
	if c.Top.Drop(); c.Flushing != nil {
		c.Flushing.Drop()
	}
	c.Store.Commit(c.Top, nil, nil, c.Since)
}

// Inherit restores the changes in an arena's journal, by file. If that is damaged, they are incomplete.
func Inherit(a *arena.Arena) map[object.InodeID]*Changes {
	j, files, layers := a.Journal(), map[object.InodeID]*Changes{}, map[uint64]*Layer{}
	changesOf := func(file object.InodeID) *Changes {
		if files[file] == nil {
			s := NewStore(a, file)
			files[file] = &Changes{Store: s, Top: s.NewLayer(), Since: time.Now()}
		}
		return files[file]
	}
	for record, v := range journal.Inherited[journal.Layer](j) {
		c := changesOf(v.File)
		l := &Layer{Cut: v.Cut, Grow: v.Grow, End: v.End, mtime: v.Mtime, Ctime: v.Ctime,
			Attr:   api.SetAttr{Mode: v.Attr.Mode, UID: v.Attr.UID, GID: v.Attr.GID, Atime: v.Attr.Atime, Mtime: v.Attr.Mtime},
			stored: stored{store: c.Store, id: v.ID, record: record, progress: v.Progress, flushing: v.Flushing}}
		if layers[v.ID] = l; v.Flushing {
			c.Flushing = l
		} else {
			c.Top = l
		}
		if age := time.Since(time.Unix(0, v.Since)); age > time.Since(c.Since) {
			c.Since = time.Now().Add(-age)
		}
	}
	for record, v := range journal.Inherited[journal.Draft](j) {
		c := changesOf(v.File)
		c.Draft = &Draft{ID: v.ID, Shape: Layer{Cut: v.Cut, End: v.End}}
		c.Store.draft, c.Store.draftRecord = c.Draft, record
	}
	inheritSpans(j, files, layers)
	inheritExtents(a, layers)
	return files
}

func inheritSpans(j *journal.Journal, files map[object.InodeID]*Changes, layers map[uint64]*Layer) {
	type part struct {
		journal.Spans
		record journal.Record
	}
	var parts []part
	for record, v := range journal.Inherited[journal.Spans](j) {
		parts = append(parts, part{v, record})
	}
	slices.SortFunc(parts, func(a, b part) int { return cmp.Compare(a.Part, b.Part) })
	for _, p := range parts {
		r, bytes := &spanRecord{record: p.record}, int64(0)
		for _, s := range p.Spans.Spans {
			r.spans, bytes = append(r.spans, Span(s)), bytes+s.To-s.From
		}
		switch l, c := layers[p.Layer], files[p.File]; {
		case l != nil:
			l.holes, l.Holes = append(l.holes, r), append(l.Holes, r.spans...)
		case c != nil && c.Draft != nil:
			c.Store.draftSpans, c.Draft.Spans = append(c.Store.draftSpans, r), append(c.Draft.Spans, r.spans...)
			c.Draft.Shape.Bytes += bytes
		default:
			j.Remove(&r.record)
		}
	}
}

func inheritExtents(a *arena.Arena, layers map[uint64]*Layer) {
	j, torn, breaks := a.Journal(), map[uint64]bool{}, map[uint64][]int{}
	var replaced []journal.Record
	for record, v := range journal.Inherited[journal.Overwrite](j) {
		torn[v.Address], replaced = true, append(replaced, record)
	}
	for record, v := range journal.Inherited[journal.Breaks](j) {
		breaks[v.Address], replaced = v.At, append(replaced, record)
	}
	tx := journal.Tx{Journal: j}
	for record, v := range journal.Inherited[journal.Extent](j) {
		var b *arena.Buffer
		if layers[v.Layer] != nil {
			b = a.Adopt(v.Data, torn[v.Data.Address])
		}
		if b == nil {
			tx.Remove(&record)
			continue
		}
		e := Extent{Off: v.Off, Data: b.Bytes(), Appended: v.Appended, breaks: breaks[v.Data.Address], piece: &piece{buffer: b, record: record}}
		if layers[v.Layer].add(e); len(e.breaks) > 0 {
			tx.Put(&e.piece.breaks, &journal.Breaks{Address: v.Data.Address, At: e.breaks})
		}
		if v.Data.Sum != b.Saved().Sum {
			tx.Put(&e.record, &journal.Extent{Layer: v.Layer, Off: v.Off, Appended: v.Appended, Data: b.Saved()})
		}
	}
	for i := range replaced {
		tx.Remove(&replaced[i])
	}
	tx.Commit()
	for _, l := range layers {
		slices.SortFunc(l.Extents, func(a, b Extent) int { return cmp.Compare(a.Off, b.Off) })
	}
}

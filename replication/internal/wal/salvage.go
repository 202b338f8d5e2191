package wal

import (
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

const opSalvage vfs.Op = "wal.salvage"

// Salvaged is what can still be read of a damaged log.
type Salvaged struct {
	Groups map[object.PartitionID]*SalvagedGroup
	Damage []Damage // in the order of the log
}

// SalvagedGroup is what can still be read of one group.
type SalvagedGroup struct {
	Entries map[uint64]raft.Log // the intact ones that were asked for, by index
	Last    uint64              // the highest index seen
	Term    uint64              // the highest term seen
	// SnapshotIndex and Snapshot are the newest snapshot record, as Group.Snapshot returns it.
	SnapshotIndex uint64
	Snapshot      []byte
	// Whole means that no entry after Last can be among the damage, because the group wrote a newer
	// one after it.
	Whole bool
}

// Damage is a part of the log that cannot be read.
type Damage struct {
	Segment string
	Offset  int64
	// After and Before are the times of the entries around it; zero if there is none.
	After, Before time.Time
}

// Salvage reads every intact record of the log in dir, and changes nothing. Of each group it keeps
// the entries after the index that from returns.
func Salvage(fsys vfs.FS, dir string, from func(object.PartitionID) uint64) (*Salvaged, error) {
	list, err := fsys.ReadDir(opSalvage, dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	s := &salvager{Salvaged: Salvaged{Groups: map[object.PartitionID]*SalvagedGroup{}}, from: from}
	next, sealed := uint64(0), false
	for _, e := range list {
		id, ok := parseSegmentName(e.Name())
		if !ok {
			continue
		}
		if next != 0 && id != next {
			s.damage(segmentName(next), 0)
		}
		b, err := readTolerantly(fsys, filepath.Join(dir, e.Name()))
		if err != nil {
			return nil, err
		}
		next, sealed = id+1, s.scan(e.Name(), b)
	}
	if next == 0 || sealed { // the last segment is missing
		s.damage(segmentName(max(next, 1)), 0)
	}
	return &s.Salvaged, nil
}

// readTolerantly returns a file's bytes, with filler for the blocks that the disk cannot read.
func readTolerantly(fsys vfs.FS, path string) ([]byte, error) {
	f, err := fsys.OpenFile(opSalvage, path, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	b := make([]byte, min(info.Size(), maxSegmentBytes))
	if _, err := f.ReadAt(b, 0); err == nil || errors.Is(err, io.EOF) {
		return b, nil
	}
	const block = 4 << 10
	off := int64(0)
	for piece := range slices.Chunk(b, block) {
		if _, err := f.ReadAt(piece, off); err != nil && !errors.Is(err, io.EOF) {
			for i := range piece {
				piece[i] = 0xff // not zero, which would pass for unused space
			}
		}
		off += block
	}
	return b, nil
}

type salvager struct {
	Salvaged
	from   func(object.PartitionID) uint64
	newest time.Time // of the entries so far
}

// scan walks a segment. After a fault it searches byte by byte for the next valid structure; the
// checksums depend on the position, so stale or foreign bytes do not match.
func (s *salvager) scan(name string, b []byte) (sealed bool) {
	if len(b) < segmentHead {
		s.damage(name, 0)
		return false
	}
	// The header's own checksum is not needed: no record is valid under a wrong salt.
	salt, size := binary.LittleEndian.Uint64(b[24:]), binary.LittleEndian.Uint64(b[32:])
	pos, batchEnd, used := int64(segmentHead), int64(0), usedLength(b)
	marked, lost := false, false
	for pos < used {
		if h, ok := parseHeader(b[pos:], salt, pos); ok {
			if h.kind == kindSeal {
				return true
			}
			marked, lost, batchEnd = h.kind == kindMark, false, pos+batchHead+int64(h.length)
			pos += batchHead
		} else if r, n, ok := plausibleRecord(b[pos:], salt, pos); ok {
			s.apply(&r)
			marked, lost = false, false
			if pos += int64(n); pos == batchEnd {
				pos += pad(pos)
			}
		} else {
			if !lost {
				s.damage(name, pos)
			}
			marked, lost = false, true
			pos++
		}
	}
	// Without a mark, the zeros may have replaced more than the mark. Only a new segment has none.
	if _, intact := formatOf(b); !marked && !lost && (pos > segmentHead || !intact || uint64(len(b)) != size) {
		s.damage(name, pos)
	}
	return false
}

// usedLength is the length of b without its trailing zeros.
func usedLength(b []byte) int64 {
	n := len(b)
	for step := 64 << 10; step > 0; step /= 16 {
		for n >= step && zero(b[n-step:n]) {
			n -= step
		}
	}
	return int64(n)
}

// plausibleRecord is decodeRecord, but spares the checksum for most bytes that begin no record.
func plausibleRecord(b []byte, salt uint64, off int64) (record, int, bool) {
	if len(b) < recordHead || b[8] == 0 || recordType(b[8]) >= recTypeEnd || raft.LogType(b[9]) > raft.LogConfiguration ||
		binary.LittleEndian.Uint16(b[10:]) >= object.MaxPartitions {
		return record{}, 0, false
	}
	return decodeRecord(b, salt, off)
}

func (s *salvager) damage(segment string, offset int64) {
	for _, g := range s.Groups {
		g.Whole = false
	}
	if n := len(s.Damage); n == 0 || !s.Damage[n-1].Before.IsZero() { // or it continues the last
		s.Damage = append(s.Damage, Damage{Segment: segment, Offset: offset, After: s.newest})
	}
}

func (s *salvager) apply(r *record) {
	g := s.Groups[r.group]
	if g == nil || r.typ == recWipe {
		g = &SalvagedGroup{Entries: map[uint64]raft.Log{}}
		s.Groups[r.group] = g
	}
	g.Term = max(g.Term, r.term, r.entry.Term)
	switch r.typ {
	case recSnapshot:
		g.Last, g.SnapshotIndex, g.Snapshot = max(g.Last, r.index), r.index, slices.Clone(r.val)
	case recDelete:
		for index := range g.Entries {
			if r.min <= index && index <= r.max {
				delete(g.Entries, index)
			}
		}
	case recEntry:
		e := r.entry
		g.Last = max(g.Last, e.Index)
		if e.Index > s.from(r.group) {
			e.Data, e.Extensions = slices.Clone(e.Data), nil
			g.Entries[e.Index] = e
		}
		// An older entry is a copy that reclaiming has moved here, and proves nothing.
		if n := len(s.Damage); n == 0 {
			g.Whole = true
		} else if last := &s.Damage[n-1]; e.AppendedAt.After(last.After) {
			if g.Whole = true; last.Before.IsZero() {
				last.Before = e.AppendedAt
			}
		}
		if e.AppendedAt.After(s.newest) {
			s.newest = e.AppendedAt
		}
	}
}

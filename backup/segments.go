package backup

import (
	"crypto/sha256"
	"encoding/json"
	"slices"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// A snapshot of format 2 is a tree, so that it shares what has not changed with the earlier ones. Its
// entries are cut into segments, which are stored as pieces. The lines that stand for those are cut
// into segments in turn, and so on. A segment ends where the hash of a path says so, and not after a
// count of lines, which one new file would shift for the whole rest of the list. So a change rewrites
// one segment of each level.

const (
	// A segment has minLines, and from there on each line is its last with a chance of 1 in endChance.
	minLines  = 8
	endChance = 16
	// maxBytes ends a segment whose paths do not.
	maxBytes = 256 << 10
)

// segment is a line that stands for the lines in a piece.
type segment struct {
	Size    int64      `json:"size"`
	SHA256  api.Digest `json:"sha256"`
	First   api.Name   `json:"first"` // the least path in it
	Last    api.Name   `json:"last"`  // the greatest
	Entries int64      `json:"entries"`
}

func (s *segment) piece() Piece { return Piece{Size: s.Size, SHA256: s.SHA256} }

// openSegment is one that is being filled.
type openSegment struct {
	segment
	lines []byte
	count int
}

// tree builds the segments of a snapshot.
type tree struct {
	dir    *Dir
	levels []openSegment // the first has entries
}

func (t *tree) addEntry(e *Entry, text []byte) error {
	return t.add(0, segment{First: e.Path, Last: e.Path, Entries: 1}, e.VersionID, text)
}

// add appends a line, which covers some entries, to the open segment of a level.
func (t *tree) add(level int, covers segment, version string, text []byte) error {
	if level == len(t.levels) {
		t.levels = append(t.levels, openSegment{})
	}
	s := &t.levels[level]
	if s.Entries == 0 {
		s.First, s.Last = covers.First, covers.Last
	}
	s.First, s.Last = min(s.First, covers.First), max(s.Last, covers.Last)
	s.Entries, s.lines = s.Entries+covers.Entries, append(s.lines, text...)
	sum := sha256.Sum256(slices.Concat([]byte{byte(level)}, []byte(covers.Last), []byte(version)))
	if s.count++; s.count < minLines || sum[0]%endChance != 0 && len(s.lines) < maxBytes {
		return nil
	}
	return t.store(level)
}

// store ends the open segment of a level.
func (t *tree) store(level int) error {
	s := t.levels[level]
	t.levels[level] = openSegment{}
	p, err := t.dir.keepBytes(s.lines)
	if err != nil {
		return err
	}
	s.Size, s.SHA256 = p.Size, p.SHA256
	text, err := json.Marshal(line{Segment: &s.segment})
	if err != nil {
		return err
	}
	return t.add(level+1, s.segment, "", append(text, '\n'))
}

// finish ends all segments, so that top is a single line.
func (t *tree) finish() error {
	for level, last := 0, len(t.levels)-1; level <= last; level++ {
		if t.levels[level].Entries > 0 {
			if err := t.store(level); err != nil {
				return err
			}
		}
	}
	return nil
}

// top returns the lines that stand for all entries so far.
func (t *tree) top() (lines []byte) {
	for _, s := range slices.Backward(t.levels) {
		lines = append(lines, s.lines...)
	}
	return lines
}

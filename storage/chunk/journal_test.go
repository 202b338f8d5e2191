package chunk

import (
	"bytes"
	"encoding/binary"
	"os"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// segmentOf returns the segment that an older build has after it was given the chunks id(0), id(1), ...
func segmentOf(t testing.TB, chunks ...[]byte) []byte {
	fixture, err := os.ReadFile("testdata/journal-1")
	must(t, err)
	s, segment := openPaged(t, Options{Compression: S2}), slices.Clone(fixture[:segmentHead])
	for n, data := range chunks {
		mustPut(t, s, id(n), data)
		padding := make([]byte, roundToBlock(int64(len(segment)))-int64(len(segment)))
		segment = slices.Concat(segment, padding, fixture[saltOffset:][:saltSize], fileOf(t, s, id(n)))
	}
	return segment
}

// The process was killed before it synced its last record, and the power fails during the next start.
func TestPowerCutInReplay(t *testing.T) {
	t.Parallel()
	chunks := [][]byte{noise(3000, 0), noise(3000, 1), noise(3000, 2)}
	synced, whole := segmentOf(t, chunks[:2]...), segmentOf(t, chunks...)
	for n, finished := 1, false; !finished; n++ {
		disk := diskWithSegment(t, "/disk", synced)
		f, err := disk.OpenFile("edit", "/disk/journal.0", os.O_WRONLY, 0)
		must(t, err)
		_, err = f.WriteAt(whole[len(synced):], int64(len(synced)))
		must(t, err)
		l := newLedger()
		for c, data := range chunks {
			l.put[c], l.acked[c] = data, c < 2
		}
		disk.CutAt(n)
		_, err = Open(Options{FS: disk, Dirs: []string{"/disk"}, Logger: quiet()})
		if finished = err == nil; !finished {
			wantCut(t, err)
		}
		eachCrash(t, disk, func(s *Store) { l.check(t, s) })
	}
}

func diskWithSegment(t *testing.T, dir string, segment []byte) *vfs.PowerCut {
	disk := vfs.NewPowerCut()
	must(t, disk.MkdirAll("edit", dir+"/chunks", 0o755))
	must(t, disk.SyncDir("edit", "/"))
	must(t, vfs.WriteBytes(disk, "edit", dir+"/journal.0", 0o644, segment))
	return disk
}

// openSegment opens a store that has nothing but one segment.
func openSegment(t *testing.T, segment []byte) (*Store, error) {
	return Open(Options{FS: diskWithSegment(t, "/disk", segment), Dirs: []string{"/disk"}, Logger: quiet()})
}

func TestDamagedRecordCostsOnlyItsChunk(t *testing.T) {
	t.Parallel()
	chunks := [][]byte{noise(500, 0), noise(500, 1), noise(500, 2)}
	sound := segmentOf(t, chunks...)
	for at := 0; at < saltSize+headerSize+entrySize+500; at += 3 {
		segment := slices.Clone(sound)
		segment[2*blockSize+at] ^= 1
		segment[at%saltOffset] ^= 1 // the header matters only for its salt
		s, err := openSegment(t, segment)
		must(t, err)
		wantChunk(t, s, id(0), chunks[0])
		wantChunk(t, s, id(2), chunks[2])
		_, err = s.Stat(ctx, id(1))
		wantKind(t, err, object.KindNotFound)
	}
}

// Without a sound salt nothing tells a record from a chunk's content that imitates one.
func TestSegmentWithDamagedSaltIsQuarantined(t *testing.T) {
	t.Parallel()
	sound := segmentOf(t, []byte("x"))
	zeroed := slices.Clone(sound)
	clear(zeroed[:blockSize+saltSize])
	damaged := [][]byte{zeroed, sound[:segmentHead-1]}
	for at := saltOffset; at < segmentHead; at++ {
		segment := slices.Clone(sound)
		segment[at] ^= 1
		damaged = append(damaged, segment)
	}
	for _, segment := range damaged {
		s, err := openSegment(t, segment)
		must(t, err)
		_, err = s.Stat(ctx, id(0))
		wantKind(t, err, object.KindNotFound)
		if kept := entries(t, s, "quarantine"); !slices.Equal(kept, []string{"journal.0.0"}) {
			t.Fatalf("the quarantine has %v", kept)
		}
	}
}

func TestNewerJournalIsRefused(t *testing.T) {
	t.Parallel()
	segment := segmentOf(t, []byte("x"))
	binary.BigEndian.PutUint16(segment[8:], journalVersion+1)
	binary.BigEndian.PutUint32(segment[12:], castagnoli(segment[:12]))
	_, err := openSegment(t, segment)
	wantKind(t, err, object.KindVersion)
}

// Never regenerate the fixture: it is what builds of this format version leave after a crash.
func TestJournalVersion1Replays(t *testing.T) {
	t.Parallel()
	segment, err := os.ReadFile("testdata/journal-1")
	must(t, err)
	s, err := openSegment(t, segment)
	must(t, err)
	wantChunk(t, s, id(0), []byte("plain"))
	wantChunk(t, s, id(1), bytes.Repeat([]byte("compressed"), 10_000))
}

func FuzzParseSegment(f *testing.F) {
	f.Add(segmentOf(f, []byte("plain"), text(300, 1)))
	f.Fuzz(func(t *testing.T, segment []byte) {
		records, _, err := parseSegment(segment)
		if err != nil && !object.IsKind(err, object.KindCorrupt) {
			wantKind(t, err, object.KindVersion)
		}
		for _, r := range records {
			if h, err := parseHeader(r.image); err != nil || h.id != r.id || h.fileSize() != int64(len(r.image)) {
				t.Fatalf("a record of %d bytes has the header %+v (%v)", len(r.image), h, err)
			}
		}
	})
}

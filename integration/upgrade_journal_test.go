package integration

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// This file has the record kind whose data is only in the chunk journals.

// writeJournaled stores an object, and pauses the nodes while its chunk has a live record in the
// journal of each. A checkpoint may come first, so it may take several objects.
func writeJournaled(t *testing.T, c *harness.Cluster, s *gateStore) *writtenRecord {
	t.Helper()
	r := &writtenRecord{kind: journalKind(), place: inWAL, bucket: "journal"}
	_, err := s.rest.CreateBucket(t.Context(), r.bucket, "")
	check(t, err)
	f := recordFixture{s, r}
	if s.archived {
		f.prepareForArchive(t)
	}
	check(t, harness.Poll(t.Context(), upgradeTimeout, func() error {
		key := fmt.Sprint(len(f.keys))
		f.keys = append(f.keys, key)
		content := f.content(key, 20_000)
		f.put(t, key, content)
		for _, n := range c.Nodes {
			check(t, n.Pause())
			check(t, harness.Poll(t.Context(), upgradeTimeout, n.Paused))
		}
		lacking := slices.IndexFunc(c.Nodes, func(n *harness.Node) bool {
			return !slices.ContainsFunc(liveJournalRecords(t, n), func(record []byte) bool { return bytes.Contains(record, content[:64]) })
		})
		if lacking < 0 {
			return nil
		}
		for _, n := range c.Nodes {
			check(t, n.Resume())
		}
		return fmt.Errorf("the journal of %s has no live record of the object", c.Nodes[lacking].ID)
	}))
	return r
}

func journalKind() recordKind {
	return recordKind{name: "journal", verify: func(t *testing.T, f recordFixture) {
		for _, key := range f.keys {
			f.wantObject(t, key, f.content(key, 20_000))
		}
	}}
}

// liveJournalRecords reads version 1 of the journal, in which the segment's salt precedes each live
// record. A record is a chunk file, followed by padding and perhaps dead records.
func liveJournalRecords(t *testing.T, n *harness.Node) (records [][]byte) {
	t.Helper()
	const headerBlock = 4096
	segments, err := filepath.Glob(filepath.Join(n.Storage(), "journal.*"))
	check(t, err)
	for _, path := range segments {
		segment, err := os.ReadFile(path)
		if check(t, err); len(segment) > headerBlock {
			records = append(records, bytes.Split(segment[headerBlock:], segment[16:32])[1:]...)
		}
	}
	return records
}

// loseJournaledFiles removes the chunk files that have a live record, as a power cut may: they were
// never synced.
func loseJournaledFiles(t *testing.T, n *harness.Node) {
	t.Helper()
	records, lost := liveJournalRecords(t, n), 0
	if len(records) == 0 { // the first release has no journal
		return
	}
	check(t, filepath.WalkDir(filepath.Join(n.Storage(), "chunks"), func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		file, err := os.ReadFile(path)
		if err != nil || !slices.ContainsFunc(records, func(record []byte) bool { return bytes.HasPrefix(record, file) }) {
			return err
		}
		lost++
		return os.Remove(path)
	}))
	t.Logf("node %s lost %d chunk files that its journal has", n.ID, lost)
}

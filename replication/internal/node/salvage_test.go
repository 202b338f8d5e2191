package node_test

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// editLog rewrites each segment of a stopped node's log.
func editLog(t *testing.T, cfg Config, edit func([]byte) []byte) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(cfg.MetadataPath, "wal", "*.wal"))
	Must(t, err)
	for _, name := range files {
		b, err := os.ReadFile(name)
		Must(t, err)
		Must(t, os.WriteFile(name, edit(b), 0o600))
	}
}

func usedOf(segment []byte) int { return len(bytes.TrimRight(segment, "\x00")) }

func loneNode(t *testing.T) *Node {
	t.Helper()
	cfg := NewConfig(t)
	cfg.Partitions = 2
	n := OpenNode(t, cfg)
	_, err := n.CreateBucket(t.Context(), "box", "me")
	Must(t, err)
	return n
}

// killed returns a copy of a running node's directories, as kill -9 leaves them.
func killed(t *testing.T, from Config) Config {
	t.Helper()
	cfg := copiesOf(t, []Config{from})[0]
	cfg.Peer, cfg.Join = "", nil
	return cfg
}

func TestCleanlyStoppedNodeStartsWithoutItsLog(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func([]byte) []byte{
		"only zeros cut": func(b []byte) []byte { return b[:len(b)/2] },
		"entries cut":    func(b []byte) []byte { return b[:usedOf(b)/2] },
		"entries zeroed": func(b []byte) []byte { clear(b[usedOf(b)*3/4:]); return b },
		"bit flipped":    func(b []byte) []byte { b[usedOf(b)/2] ^= 1; return b },
		"emptied":        func([]byte) []byte { return nil },
		"removed":        nil,
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n := loneNode(t)
				MustPut(t, n, "a/f", []byte("kept"))
				CloseAll(t, n)
				cfg := n.Config
				if edit == nil {
					Must(t, os.RemoveAll(filepath.Join(cfg.MetadataPath, "wal")))
				} else {
					editLog(t, cfg, edit)
				}
				again := OpenNode(t, cfg)
				MustPut(t, again, "a/g", []byte("new"))
				if got := MustGet(t, again, "a/f"); string(got) != "kept" {
					t.Errorf("a/f has %q", got)
				}
				if s, err := again.Settings(t.Context()); err != nil || s.Hold {
					t.Errorf("%+v, %v", s, err)
				}
			})
		})
	}
}

func flipIn(marker string) func([]byte) []byte {
	return func(b []byte) []byte {
		if i := bytes.Index(b, []byte(marker)); i >= 0 {
			b[i] ^= 1
		}
		return b
	}
}

func TestKilledNodeStartsIfTheDamageIsInAppliedEntries(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := loneNode(t)
		MustPut(t, n, "old", []byte("content of old"))
		CloseAll(t, n)
		n = OpenNode(t, n.Config)
		MustPut(t, n, "new", []byte("content of new"))
		cfg := killed(t, n.Config)
		editLog(t, cfg, flipIn("content of old"))
		again := OpenNode(t, cfg)
		for _, key := range []string{"old", "new"} {
			if got := MustGet(t, again, key); string(got) != "content of "+key {
				t.Errorf("%s has %q", key, got)
			}
		}
		if _, err := os.Stat(filepath.Join(cfg.MetadataPath, datadir.QuarantinePrefix+"1")); err != nil {
			t.Errorf("the damaged log is not kept: %v", err)
		}
	})
}

func TestSalvageKeepsAllButTheDamagedChange(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := loneNode(t)
		CloseAll(t, n) // the mark of this clean stop must not outlive the next start
		n = OpenNode(t, n.Config)
		for _, key := range []string{"a", "b", "c"} {
			MustPut(t, n, key, []byte("content of "+key))
		}
		damaged := killed(t, n.Config)
		_, err := replication.Salvage(t.Context(), damaged.Config, true)
		assert.Kind(t, err, object.KindInvalid)
		editLog(t, damaged, flipIn("content of b"))
		refused := func(cfg Config) {
			t.Helper()
			_, err := Open(t.Context(), cfg)
			if !object.IsKind(err, object.KindCorrupt) || !strings.Contains(err.Error(), "bucketdb cluster salvage") {
				t.Fatalf("the start: %v", err)
			}
		}
		salvage := func(cfg Config, force bool) {
			t.Helper()
			loss, err := replication.Salvage(t.Context(), cfg.Config, force)
			Must(t, err)
			if !slices.Equal(slices.Collect(maps.Values(loss.Entries)), []uint64{1}) || len(loss.Periods) != 1 || loss.Periods[0].Before.IsZero() {
				t.Fatalf("%+v", loss)
			}
		}
		refused(damaged)
		salvage(damaged, false)
		refused(damaged)

		for _, interrupted := range []vfs.Op{"log.aside", "salvage.write"} {
			cfg := killed(t, damaged)
			failing, faulty := cfg, vfs.NewFaulty(cfg.FS)
			failing.FS = faulty
			faulty.Set(interrupted, vfs.Rule{Skip: 1, Err: syscall.EIO}) // the first rename of a log, or the second
			if _, err := replication.Salvage(t.Context(), failing.Config, true); err == nil {
				t.Fatalf("%s did not fail", interrupted)
			}
			refused(cfg)
			salvage(cfg, true)
			again := OpenNode(t, cfg)
			MustPut(t, again, "d", []byte("content of d"))
			for _, key := range []string{"a", "c", "d"} {
				if got := MustGet(t, again, key); string(got) != "content of "+key {
					t.Errorf("%s has %q", key, got)
				}
			}
			WaitFor(t, "the recount to end", again.Parts.Cluster.Recounted)
			if attrs := AttrOf(t, again, object.RootInode).Xattrs; len(attrs) == 0 {
				t.Error("the salvage started no recount")
			}
			r, err := again.Check(t.Context())
			if s, _ := again.Settings(t.Context()); err != nil || len(r.Problems) > 0 || !s.Hold {
				t.Errorf("%+v, %v, %+v", r, err, s)
			}
		}
	})
}

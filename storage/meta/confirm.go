package meta

import (
	"context"
	"io"
	"slices"
	"sync/atomic"

	"github.com/dgraph-io/badger/v4"

	"github.com/skshohagmiah/bucketdb/internal/wait"
)

// Reads trust the tables' indexes, so a bad one can make them miss a key. This file rules that out
// afterwards, for callers that are about to do what cannot be undone.

// confirmations lets concurrent callers share one pass over the indexes.
type confirmations struct {
	running wait.Mutex    // held during a pass; guards passed
	begun   atomic.Uint64 // counts the passes
	passed  uint64        // the number of the last one that succeeded
}

// ConfirmReads returns nil if no bad index can have misled a read of the partition so far. It reads the
// indexes of all tables.
func (p *Partition) ConfirmReads(ctx context.Context) error {
	db, c := p.db, &p.db.confirmations
	before := c.begun.Load()
	c.running.Lock()
	defer c.running.Unlock()
	if db.dir != nil && c.passed <= before {
		number := c.begun.Add(1)
		if err := db.verifyTables(ctx, db.badger.Tables(), verifyIndex); err != nil {
			return err
		}
		c.passed = number
	}
	return db.Damage()
}

// verifyCompacted records bad indexes among the tables under compaction, before they are deleted.
func (db *DB) verifyCompacted() {
	ids := badgerProbe.compacting(db.badger.DB)
	tables := slices.DeleteFunc(db.badger.Tables(), func(t badger.TableInfo) bool { return !slices.Contains(ids, t.ID) })
	_ = db.verifyTables(context.Background(), tables, verifyIndex)
}

func verifyIndex(ctx context.Context, f io.ReaderAt, size int64) error {
	return verifyLast(ctx, f, size, 0)
}

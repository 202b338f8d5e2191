// Package bucketdb embeds BucketDB, an object store that is also a filesystem,
// in another Go program.
//
//	cfg := bucketdb.DefaultConfig()
//	db, err := bucketdb.NewBucketDB(cfg)
//	if err != nil { ... }
//	defer db.Close()
//	err = db.CreateBucket("assets", "admin")
//	err = db.PutObject("assets", "video.mp4", data, nil)
//	data, err = db.GetObject("assets", "video.mp4", nil)
//
// A success answer means that the data and its name are on disk, fsynced. Every
// operation on one object is one linearizable step. Embedded alone, a BucketDB
// opens no port.
//
// Each operation comes plain and with a context (PutObject, PutObjectContext).
// Errors are of type *object.Error; object.KindOf tells what went wrong.
package bucketdb

import (
	"context"
	"log/slog"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// BucketDB is one node, embedded. It is safe for concurrent use.
type BucketDB struct {
	node      *replication.Node
	expirer   *lifecycle.Expirer
	lifecycle *worker
}

// worker is a goroutine that Close has to stop.
type worker struct {
	cancel context.CancelFunc
	done   sync.WaitGroup
}

// NewBucketDB opens the store that cfg describes, creating it where there is
// none, and returns when it can serve. nil is DefaultConfig. Errors: KindInvalid
// names the field that is wrong, KindBusy another process that has the store
// open, KindVersion a store that a newer BucketDB wrote. A node that joins a cluster
// waits for it until the context of Open ends. Close it when done.
func NewBucketDB(cfg *Config) (*BucketDB, error) {
	return Open(context.Background(), cfg)
}

// Open is NewBucketDB with a context that bounds the start.
func Open(ctx context.Context, cfg *Config) (*BucketDB, error) {
	if cfg == nil {
		cfg = DefaultConfig()
	}
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	settings := cfg.withDefaults().node()
	node, err := replication.Open(ctx, settings)
	if err != nil {
		return nil, object.WithOp(err, "open", "", "")
	}
	db := &BucketDB{node: node}
	db.startLifecycle(cfg.LifecycleExpiry, settings.Logger)
	return db, nil
}

// startLifecycle applies lifecycle rules in the background, or warns of those that it finds.
func (db *BucketDB) startLifecycle(expire bool, logger *slog.Logger) {
	ctx, cancel := context.WithCancel(context.Background())
	db.expirer, db.lifecycle = lifecycle.NewExpirer(db.node, logger), &worker{cancel: cancel}
	db.lifecycle.done.Go(func() {
		if expire {
			db.expirer.Run(ctx)
			return
		}
		db.expirer.Watch(ctx, func(bucket string) {
			logger.Warn("a bucket has lifecycle rules, but this node expires nothing: set Config.LifecycleExpiry", "bucket", bucket)
		})
	})
}

// LifecycleMetrics count what Config.LifecycleExpiry deleted and failed to delete. Register them
// with the program's Prometheus registry.
func (db *BucketDB) LifecycleMetrics() []prometheus.Collector { return db.expirer.Metrics() }

// Close stops the node cleanly. What was acknowledged is on disk already.
func (db *BucketDB) Close() error {
	db.lifecycle.cancel()
	db.lifecycle.done.Wait()
	return db.node.Close()
}

// Node is the node itself, for doors such as package server that show it to others.
func (db *BucketDB) Node() *replication.Node { return db.node }

// JoinToken is the secret that other nodes need to join the cluster that this node
// founded, if this very start made it; else "". Keep it as you would a password.
func (db *BucketDB) JoinToken() string { return db.node.JoinToken() }

// IsNotFound reports whether err says that there is no such object or bucket.
func IsNotFound(err error) bool {
	return object.IsKind(err, object.KindNotFound) || object.IsKind(err, object.KindBucketNotFound)
}

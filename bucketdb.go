// Package bucketdb embeds BucketDB, an object store that is also a filesystem, in another Go
// program.
//
//	cfg := bucketdb.DefaultConfig()
//	db, err := bucketdb.NewBucketDB(cfg)
//	if err != nil { ... }
//	defer db.Close()
//	err = db.CreateBucket("assets", "admin")
//	err = db.PutObject("assets", "video.mp4", data, nil)
//	data, err = db.GetObject("assets", "video.mp4", nil)
//
// When a write returns without an error, its data and its name are synced to disk. Every operation
// on one object is linearizable. A BucketDB that is not part of a cluster opens no port.
//
// The basic operations exist with and without a context, as PutObjectContext and PutObject do.
// Errors have the type *object.Error, and object.KindOf returns their kind, such as KindNotFound.
//
// To use a cluster that runs in other processes, import package server/api instead. Package fs
// mounts a cluster, and package backup backs it up.
package bucketdb

import (
	"context"
	"log/slog"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skshohagmiah/bucketdb/internal/lifecycle/expirer"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// BucketDB is an embedded node. It is safe for concurrent use.
type BucketDB struct {
	node      *replication.Node
	expirer   *expirer.Expirer
	lifecycle *worker
}

// worker is a goroutine that Close has to stop.
type worker struct {
	cancel context.CancelFunc
	done   sync.WaitGroup
}

// NewBucketDB opens the store that cfg describes, or creates it, and returns when it is ready. A
// nil cfg means DefaultConfig. The caller must close the result.
//
// It fails with KindInvalid if a field of cfg is wrong, with KindBusy if another process has the
// store open, and with KindVersion if a newer release wrote the store, or if it has formats from before
// the previous release and its upgrade is held. A node that joins a cluster waits until that responds,
// and one with such formats until every member runs this release; use Open to bound the wait.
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
	db.expirer, db.lifecycle = expirer.New(db.node, logger), &worker{cancel: cancel}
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

// LifecycleMetrics returns the counters of what Config.LifecycleExpiry deleted and failed to
// delete. Register them with the program's Prometheus registry.
func (db *BucketDB) LifecycleMetrics() []prometheus.Collector { return db.expirer.Metrics() }

// Close stops the node cleanly. Acknowledged writes are durable even without it.
func (db *BucketDB) Close() error {
	db.lifecycle.cancel()
	db.lifecycle.done.Wait()
	return db.node.Close()
}

// Node returns the underlying node. Only its method Status is public: the others change freely.
func (db *BucketDB) Node() *replication.Node { return db.node }

// JoinToken returns the secret that other nodes need to join this node's cluster. It returns ""
// unless this call of Open generated the secret. Store it as you would a password.
func (db *BucketDB) JoinToken() string { return db.node.JoinToken() }

// IsNotFound reports whether err means that an object or a bucket does not exist.
func IsNotFound(err error) bool {
	return object.IsKind(err, object.KindNotFound) || object.IsKind(err, object.KindBucketNotFound)
}

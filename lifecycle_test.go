package bucketdb_test

import (
	"bytes"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb"
	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
)

// logWatch signals when a log record contains its text.
type logWatch struct {
	text string
	seen chan struct{}
}

func (w logWatch) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte(w.text)) {
		select {
		case w.seen <- struct{}{}:
		default:
		}
	}
	return len(p), nil
}

// The Config is a literal, so its other fields are left to their defaults.
func TestEmbeddedLifecycleExpiry(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	warning := logWatch{`Config.LifecycleExpiry" bucket=logs`, make(chan struct{}, 1)}
	with := func(expiry bool, do func(*bucketdb.BucketDB)) {
		db, err := bucketdb.NewBucketDB(&bucketdb.Config{MetadataPath: filepath.Join(dir, "m"), StoragePath: filepath.Join(dir, "c"),
			Partitions: 2, LifecycleExpiry: expiry, Logger: slog.New(slog.NewTextHandler(warning, nil))})
		check(t, err)
		defer func() { check(t, db.Close()) }()
		do(db)
	}
	with(false, func(db *bucketdb.BucketDB) {
		check(t, db.CreateBucket("logs", ""))
		check(t, db.PutObject("logs", "old", []byte("x"), nil))
		b, err := db.Node().Bucket(t.Context(), "logs")
		check(t, err)
		check(t, db.Node().SetXattr(t.Context(), b.Root, lifecycle.Attribute, []byte(`<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>
			<Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>`), false, false))
	})
	with(false, func(db *bucketdb.BucketDB) {
		select {
		case <-warning.seen:
		case <-time.After(3 * time.Minute):
			t.Fatal("no warning of rules that are not applied")
		}
		_, err := db.GetObjectMetadata("logs", "old")
		check(t, err)
	})
	with(true, func(db *bucketdb.BucketDB) {
		for deadline := time.Now().Add(3 * time.Minute); ; time.Sleep(10 * time.Millisecond) {
			_, err := db.GetObjectMetadata("logs", "old")
			if bucketdb.IsNotFound(err) {
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("the object did not expire: %v", err)
			}
		}
	})
}

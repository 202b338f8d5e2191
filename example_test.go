package bucketdb_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"strings"

	"github.com/skshohagmiah/bucketdb"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// open starts a store in a directory of its own, for the examples.
func open() (*bucketdb.BucketDB, func()) {
	dir, err := os.MkdirTemp("", "bucketdb-example-")
	if err != nil {
		log.Fatal(err)
	}
	cfg := bucketdb.DefaultConfig()
	cfg.StoragePath = filepath.Join(dir, "chunks")
	cfg.MetadataPath = filepath.Join(dir, "metadata")
	db, err := bucketdb.NewBucketDB(cfg)
	if err != nil {
		log.Fatal(err)
	}
	return db, func() {
		if err := errors.Join(db.Close(), os.RemoveAll(dir)); err != nil {
			log.Fatal(err)
		}
	}
}

func Example() {
	dir, err := os.MkdirTemp("", "bucketdb-example-")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	cfg := bucketdb.DefaultConfig()
	cfg.StoragePath = filepath.Join(dir, "chunks")
	cfg.MetadataPath = filepath.Join(dir, "metadata")
	db, err := bucketdb.NewBucketDB(cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()

	if err := db.CreateBucket("assets", "admin"); err != nil {
		log.Fatal(err)
	}
	opts := &bucketdb.PutObjectOptions{ContentType: "text/plain", Metadata: map[string]string{"version": "1.0"}}
	if err := db.PutObject("assets", "hello.txt", []byte("Hello, BucketDB!"), opts); err != nil {
		log.Fatal(err)
	}
	data, err := db.GetObject("assets", "hello.txt", nil)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", data)
	// Output: Hello, BucketDB!
}

func ExampleBucketDB_GetObject_range() {
	db, done := open()
	defer done()
	if err := db.CreateBucket("assets", "admin"); err != nil {
		log.Fatal(err)
	}
	if err := db.PutObject("assets", "digits", []byte("0123456789"), nil); err != nil {
		log.Fatal(err)
	}
	middle, err := db.GetObject("assets", "digits", &bucketdb.GetObjectOptions{RangeStart: 3, RangeEnd: 7})
	if err != nil {
		log.Fatal(err)
	}
	last, err := db.GetObject("assets", "digits", &bucketdb.GetObjectOptions{RangeStart: -2})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s %s\n", middle, last)
	// Output: 3456 89
}

func ExampleBucketDB_GetObjectAsStream() {
	db, done := open()
	defer done()
	if err := db.CreateBucket("logs", "admin"); err != nil {
		log.Fatal(err)
	}
	body := strings.NewReader(strings.Repeat("a line\n", 100_000))
	if err := db.PutObjectFromStream("logs", "today.log", body, body.Size(), nil); err != nil {
		log.Fatal(err)
	}
	r, info, err := db.GetObjectAsStream("logs", "today.log", nil)
	if err != nil {
		log.Fatal(err)
	}
	defer r.Close()
	n, err := io.Copy(io.Discard, r)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(n, n == info.Size)
	// Output: 700000 true
}

func ExampleBucketDB_AllObjects() {
	db, done := open()
	defer done()
	if err := db.CreateBucket("photos", "admin"); err != nil {
		log.Fatal(err)
	}
	for _, key := range []string{"2026/b.jpg", "2026/a.jpg", "2025/z.jpg"} {
		if err := db.PutObject("photos", key, []byte(key), nil); err != nil {
			log.Fatal(err)
		}
	}
	for obj, err := range db.AllObjects(context.Background(), "photos", "2026/") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(obj.Key, obj.Size)
	}
	// Output:
	// 2026/a.jpg 10
	// 2026/b.jpg 10
}

// Two writers want to create one object. The condition is evaluated atomically with the
// write, so exactly one of them succeeds.
func ExamplePutObjectOptions_ifNoneMatch() {
	db, done := open()
	defer done()
	if err := db.CreateBucket("locks", "admin"); err != nil {
		log.Fatal(err)
	}
	create := &bucketdb.PutObjectOptions{IfNoneMatch: "*"}
	fmt.Println(db.PutObject("locks", "leader", []byte("first"), create) == nil)
	err := db.PutObject("locks", "leader", []byte("second"), create)
	fmt.Println(object.IsKind(err, object.KindPrecondition))
	// Output:
	// true
	// true
}

// Take a snapshot, and later return the bucket to it.
func ExampleBucketDB_RestoreSnapshot() {
	db, done := open()
	defer done()
	ctx := context.Background()
	if err := errors.Join(db.CreateBucket("site", "admin"), db.PutObject("site", "index.html", []byte("good"), nil)); err != nil {
		log.Fatal(err)
	}
	if _, err := db.CreateSnapshot(ctx, "site", "before-deploy"); err != nil {
		log.Fatal(err)
	}
	if err := db.PutObject("site", "index.html", []byte("broken"), nil); err != nil {
		log.Fatal(err)
	}

	if _, err := db.RestoreSnapshot(ctx, "site", "before-deploy", nil); err != nil {
		log.Fatal(err)
	}
	page, err := db.GetObject("site", "index.html", nil)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", page)
	// Output: good
}

// Read a deleted object from a snapshot, without restoring it.
func ExampleBucketDB_OpenSnapshot() {
	db, done := open()
	defer done()
	if err := db.CreateBucket("site", "admin"); err != nil {
		log.Fatal(err)
	}
	if err := db.PutObject("site", "index.html", []byte("Hello, BucketDB!"), nil); err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	if _, err := db.CreateSnapshot(ctx, "site", "monday"); err != nil {
		log.Fatal(err)
	}
	if err := db.DeleteObject("site", "index.html"); err != nil {
		log.Fatal(err)
	}

	snapshot, err := db.OpenSnapshot(ctx, "site", "monday")
	if err != nil {
		log.Fatal(err)
	}
	r, err := snapshot.OpenObject(ctx, "index.html", nil)
	if err != nil {
		log.Fatal(err)
	}
	defer r.Close()
	if _, err := io.Copy(os.Stdout, r); err != nil {
		log.Fatal(err)
	}
	// Output: Hello, BucketDB!
}

// List what has changed since a snapshot.
func ExampleBucketDB_DiffSnapshots() {
	db, done := open()
	defer done()
	if err := db.CreateBucket("site", "admin"); err != nil {
		log.Fatal(err)
	}
	if err := db.PutObject("site", "index.html", []byte("Hello, BucketDB!"), nil); err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	if _, err := db.CreateSnapshot(ctx, "site", "monday"); err != nil {
		log.Fatal(err)
	}
	if err := db.RenameObject("site", "index.html", "site", "home.html"); err != nil {
		log.Fatal(err)
	}

	for change, err := range db.DiffSnapshots(ctx, "site", "monday", "", "") {
		if err != nil {
			log.Fatal(err)
		}
		switch {
		case change.Old == nil:
			fmt.Println("added", change.Key)
		case change.New == nil:
			fmt.Println("removed", change.Key)
		default:
			fmt.Println("modified", change.Key)
		}
	}
	// Output:
	// added home.html
	// removed index.html
}

// Unlike in S3, deleting a missing object is an error.
func ExampleBucketDB_DeleteObject() {
	db, done := open()
	defer done()
	if err := db.CreateBucket("site", "admin"); err != nil {
		log.Fatal(err)
	}
	if err := db.PutObject("site", "index.html", []byte("Hello, BucketDB!"), nil); err != nil {
		log.Fatal(err)
	}

	if err := db.DeleteObject("site", "index.html"); err != nil {
		log.Fatal(err)
	}
	err := db.DeleteObject("site", "index.html")
	fmt.Println("already deleted:", bucketdb.IsNotFound(err))
	// Output: already deleted: true
}

func ExampleBucketDB_CopyObject() {
	db, done := open()
	defer done()
	if err := db.CreateBucket("site", "admin"); err != nil {
		log.Fatal(err)
	}
	if err := db.PutObject("site", "index.html", []byte("Hello, BucketDB!"), nil); err != nil {
		log.Fatal(err)
	}

	copied, err := db.CopyObject("site", "index.html", "site", "archive/index.html")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(copied.Key, copied.Size)
	// Output: archive/index.html 16
}

// Keys that end in "/" rename a whole directory atomically.
func ExampleBucketDB_RenameObject() {
	db, done := open()
	defer done()
	if err := db.CreateBucket("site", "admin"); err != nil {
		log.Fatal(err)
	}
	if err := db.PutObject("site", "draft/index.html", []byte("Hello"), nil); err != nil {
		log.Fatal(err)
	}

	if err := db.RenameObject("site", "draft/", "site", "live/"); err != nil {
		log.Fatal(err)
	}
	page, err := db.GetObject("site", "live/index.html", nil)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", page)
	// Output: Hello
}

// The reader can seek, and reads the version that it opened even after an overwrite.
func ExampleBucketDB_OpenObject() {
	db, done := open()
	defer done()
	if err := db.CreateBucket("site", "admin"); err != nil {
		log.Fatal(err)
	}
	if err := db.PutObject("site", "index.html", []byte("Hello, BucketDB!"), nil); err != nil {
		log.Fatal(err)
	}

	r, err := db.OpenObject(context.Background(), "site", "index.html", nil)
	if err != nil {
		log.Fatal(err)
	}
	defer r.Close()
	if err := db.PutObject("site", "index.html", []byte("Goodbye"), nil); err != nil {
		log.Fatal(err)
	}
	if _, err := r.Seek(7, io.SeekStart); err != nil {
		log.Fatal(err)
	}
	if _, err := io.Copy(os.Stdout, r); err != nil {
		log.Fatal(err)
	}
	// Output: BucketDB!
}

// One node founds a cluster, and another joins it. In production each node has its own machine and
// a fixed address, such as 10.0.0.1:8080, and it takes three nodes to survive the loss of one.
func ExampleOpen_joinCluster() {
	dir, err := os.MkdirTemp("", "bucketdb-example-")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	ctx := context.Background()
	start := func(cluster bucketdb.ClusterConfig) *bucketdb.BucketDB {
		db, err := bucketdb.Open(ctx, &bucketdb.Config{
			StoragePath:  filepath.Join(dir, cluster.NodeID, "chunks"),
			MetadataPath: filepath.Join(dir, cluster.NodeID, "metadata"),
			Partitions:   2, // keeps the example small
			Cluster:      cluster,
		})
		if err != nil {
			log.Fatal(err)
		}
		return db
	}

	// Closed generates a secret, as any address other than loopback does.
	first := start(bucketdb.ClusterConfig{NodeID: "n1", HTTPAddr: "127.0.0.1:0", Closed: true})
	defer first.Close()
	if err := first.CreateBucket("assets", "admin"); err != nil {
		log.Fatal(err)
	}
	status, err := first.Node().Status(ctx) // reports which port the node got
	if err != nil {
		log.Fatal(err)
	}

	second := start(bucketdb.ClusterConfig{
		NodeID:   "n2",
		HTTPAddr: "127.0.0.1:0",
		Join:     []string{status.Nodes[0].Peer},
		Secret:   first.JoinToken(),
	})
	defer second.Close()
	buckets, err := second.ListBuckets()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(buckets[0].Name)
	// Output: assets
}

// Package examplenode gives the examples of the Go reference a real node to talk to.
package examplenode

import (
	"context"
	"errors"
	"log"
	"net/http/httptest"
	"os"
	"path/filepath"

	"github.com/skshohagmiah/bucketdb"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/s3"
)

// Start serves a new node on loopback, with an empty bucket of the given name, and returns a client
// of it. stop removes the node. Like the examples, it ends the program if anything fails.
func Start(bucket string) (client *api.Client, stop func()) {
	dir, err := os.MkdirTemp("", "bucketdb-example-")
	check(err)
	db, err := bucketdb.NewBucketDB(&bucketdb.Config{
		StoragePath: filepath.Join(dir, "chunks"), MetadataPath: filepath.Join(dir, "metadata"), Partitions: 2,
	})
	check(err)
	check(db.CreateBucket(bucket, "admin"))
	rest, err := server.New(db.Node(), server.Options{Lifecycle: s3.Lifecycle()})
	check(err)
	listener := httptest.NewServer(rest.Handler())
	client, err = api.NewClient([]string{listener.URL}, api.ClientOptions{})
	check(err)
	return client, func() {
		client.Close()
		listener.Close()
		check(errors.Join(rest.Shutdown(context.Background()), db.Close(), os.RemoveAll(dir)))
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

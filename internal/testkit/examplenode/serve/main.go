// Command serve runs the nodes of package examplenode, one at a time, until its input ends.
//
// It reads the name of a bucket, starts a node that has it, and prints the node's URL. At the next
// line it removes the node, and prints "stopped".
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"net/http/httptest"
	"os"
	"path/filepath"

	"github.com/skshohagmiah/bucketdb"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/s3"
)

func main() {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		url, stop := start(lines.Text())
		fmt.Println(url)
		lines.Scan()
		stop()
		fmt.Println("stopped")
	}
}

func start(bucket string) (url string, stop func()) {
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
	return listener.URL, func() {
		listener.Close()
		check(errors.Join(rest.Shutdown(context.Background()), db.Close(), os.RemoveAll(dir)))
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

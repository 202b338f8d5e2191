//go:build unix

package backup_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/skshohagmiah/bucketdb/backup"
	"github.com/skshohagmiah/bucketdb/internal/examplenode"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// Back up a bucket, verify the backup, and restore it as a new bucket.
func Example() {
	client, stop := examplenode.Start("photos") // a program calls api.NewClient
	defer stop()
	ctx := context.Background()
	if _, err := client.Put(ctx, "photos", "cat.jpg", strings.NewReader("meow"), api.PutOptions{}); err != nil {
		log.Fatal(err)
	}
	path, err := os.MkdirTemp("", "bucketdb-backup-")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(path)

	dir, err := backup.Create(path)
	if err != nil {
		log.Fatal(err)
	}
	defer dir.Close()
	options := backup.Options{Jobs: 4}
	// A file that cannot be read is no error, so look at each report.
	snapshot, report, err := dir.Backup(ctx, client, "photos", options)
	if err != nil || report.Missing > 0 {
		log.Fatal(err, report.Problems)
	}
	if report, err := dir.Check(ctx, options); err != nil || report.Missing > 0 {
		log.Fatal(err, report.Problems)
	}
	if report, err := dir.Restore(ctx, client, snapshot, "restored", options); err != nil || report.Missing > 0 {
		log.Fatal(err, report.Problems)
	}

	cat, err := client.Head(ctx, "restored", "cat.jpg", api.Conditions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(cat.Size, "bytes")
	// Output: 4 bytes
}

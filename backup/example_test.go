//go:build unix

package backup_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strings"

	"github.com/skshohagmiah/bucketdb/backup"
	"github.com/skshohagmiah/bucketdb/internal/testkit/examplenode"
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

// backUpVersions stores each text as notes/plan, and backs up the bucket after each. It returns the
// new backup directory.
func backUpVersions(ctx context.Context, client *api.Client, texts ...string) string {
	path, err := os.MkdirTemp("", "bucketdb-backup-")
	if err != nil {
		log.Fatal(err)
	}
	dir, err := backup.Create(path)
	if err != nil {
		log.Fatal(err)
	}
	defer dir.Close()
	for _, text := range texts {
		_, err := client.Put(ctx, "notes", "plan", strings.NewReader(text), api.PutOptions{})
		if err != nil {
			log.Fatal(err)
		}
		_, report, err := dir.Backup(ctx, client, "notes", backup.Options{})
		if err != nil || report.Missing > 0 {
			log.Fatal(err, report.Problems)
		}
	}
	return path
}

// Restore the backup before the latest one as a new bucket.
func ExampleDir_Restore() {
	client, stop := examplenode.Start("notes")
	defer stop()
	ctx := context.Background()
	path := backUpVersions(ctx, client, "the draft", "a mistake") // one backup of each
	defer os.RemoveAll(path)

	dir, err := backup.Open(path)
	if err != nil {
		log.Fatal(err)
	}
	defer dir.Close()
	snapshots, err := dir.Snapshots("notes") // oldest first
	if err != nil {
		log.Fatal(err)
	}
	previous := snapshots[len(snapshots)-2]
	report, err := dir.Restore(ctx, client, previous, "restored", backup.Options{})
	if err != nil || report.Missing > 0 {
		log.Fatal(err, report.Problems)
	}

	r, err := client.Get(ctx, "restored", "plan", api.GetOptions{})
	if err != nil {
		log.Fatal(err)
	}
	defer r.Close()
	if _, err := io.Copy(os.Stdout, r); err != nil {
		log.Fatal(err)
	}
	// Output: the draft
}

// Keep only the latest backup of each bucket. Close the Dir that wrote them first.
func ExampleForget() {
	client, stop := examplenode.Start("notes")
	defer stop()
	ctx := context.Background()
	path := backUpVersions(ctx, client, "the draft", "a mistake") // one backup of each
	defer os.RemoveAll(path)

	report, err := backup.Forget(ctx, path, backup.ForgetOptions{Keep: backup.Policy{Last: 1}})
	if err != nil {
		log.Fatal(err)
	}
	for _, decision := range report.Decisions { // oldest first
		fmt.Println(decision.Snapshot.Bucket, "expired:", len(decision.Reasons) == 0)
	}
	// Output:
	// notes expired: true
	// notes expired: false
}

package api_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/examplenode"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A client of several nodes fails over between them. "bucketdb user add" prints the credentials.
func ExampleNewClient() {
	text, err := os.ReadFile("app.credentials")
	if err != nil {
		log.Fatal(err)
	}
	credentials, err := api.ParseCredentials(string(text))
	if err != nil {
		log.Fatal(err)
	}
	endpoints := []string{"https://n1.example:9080", "https://n2.example:9080", "https://n3.example:9080"}
	client, err := api.NewClient(endpoints, api.ClientOptions{Authorize: credentials.Authorize()})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
}

// Store an object, read it and delete it.
func Example() {
	client, stop := examplenode.Start("assets") // a program calls NewClient
	defer stop()
	ctx := context.Background()

	body := strings.NewReader("Hello, BucketDB!\n")
	if _, err := client.Put(ctx, "assets", "hello.txt", body, api.PutOptions{ContentType: "text/plain"}); err != nil {
		log.Fatal(err)
	}
	r, err := client.Get(ctx, "assets", "hello.txt", api.GetOptions{})
	if err != nil {
		log.Fatal(err)
	}
	defer r.Close()
	if _, err := io.Copy(os.Stdout, r); err != nil {
		log.Fatal(err)
	}

	if err := client.Delete(ctx, "assets", "hello.txt", api.Conditions{}); err != nil {
		log.Fatal(err)
	}
	_, err = client.Head(ctx, "assets", "hello.txt", api.Conditions{})
	fmt.Println("deleted:", object.IsKind(err, object.KindNotFound))
	// Output:
	// Hello, BucketDB!
	// deleted: true
}

// Of two updates that started from the same ETag, only one succeeds.
func ExampleClient_Put_conditional() {
	client, stop := examplenode.Start("state")
	defer stop()
	ctx := context.Background()

	seen, err := client.Put(ctx, "state", "counter", strings.NewReader("1"), api.PutOptions{})
	if err != nil {
		log.Fatal(err)
	}
	unchanged := api.PutOptions{Cond: api.Conditions{IfMatch: []string{seen.ETag}}}
	for _, value := range []string{"2", "3"} {
		switch _, err := client.Put(ctx, "state", "counter", strings.NewReader(value), unchanged); {
		case err == nil:
			fmt.Println("stored", value)
		case object.IsKind(err, object.KindPrecondition):
			fmt.Println("refused", value)
		default:
			log.Fatal(err)
		}
	}
	// Output:
	// stored 2
	// refused 3
}

// Follow the cursor to list all pages.
func ExampleClient_List() {
	client, stop := examplenode.Start("photos")
	defer stop()
	ctx := context.Background()
	for _, key := range []string{"cats/b.jpg", "cats/a.jpg", "cats/c.jpg", "dogs/d.jpg"} {
		if _, err := client.Put(ctx, "photos", key, strings.NewReader("…"), api.PutOptions{}); err != nil {
			log.Fatal(err)
		}
	}

	for o := (api.ListOptions{Prefix: "cats/", Limit: 2}); ; {
		page, err := client.List(ctx, "photos", o)
		if err != nil {
			log.Fatal(err)
		}
		for _, photo := range page.Objects {
			fmt.Println(photo.Key)
		}
		if o.Cursor = page.Cursor; o.Cursor == "" {
			break
		}
	}
	// Output:
	// cats/a.jpg
	// cats/b.jpg
	// cats/c.jpg
}

// The parts of an upload can be sent in any order, and concurrently.
func ExampleClient_CreateUpload() {
	client, stop := examplenode.Start("videos")
	defer stop()
	ctx := context.Background()

	upload, err := client.CreateUpload(ctx, "videos", "talk.mp4", api.PutOptions{})
	if err != nil {
		log.Fatal(err)
	}
	parts := make([]api.Part, 2)
	for i := range parts {
		body := strings.NewReader(strings.Repeat("x", 5<<20))
		if parts[i], err = client.PutPart(ctx, "videos", "talk.mp4", upload.ID, i+1, body, body.Size()); err != nil {
			log.Fatal(err)
		}
	}
	video, err := client.CompleteUpload(ctx, "videos", "talk.mp4", upload.ID, parts, api.Conditions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(video.Size>>20, "MiB")
	// Output: 10 MiB
}

// Undo an overwrite in a versioned bucket.
func ExampleClient_Restore() {
	client, stop := examplenode.Start("notes")
	defer stop()
	ctx := context.Background()
	if _, err := client.SetVersioning(ctx, "notes", true); err != nil {
		log.Fatal(err)
	}
	for _, text := range []string{"the draft", "a mistake"} {
		if _, err := client.Put(ctx, "notes", "plan", strings.NewReader(text), api.PutOptions{}); err != nil {
			log.Fatal(err)
		}
	}

	previous, err := client.VersionBefore(ctx, "notes", "plan")
	if err != nil {
		log.Fatal(err)
	}
	if _, err := client.Restore(ctx, "notes", "plan", previous.ID); err != nil {
		log.Fatal(err)
	}
	r, err := client.Get(ctx, "notes", "plan", api.GetOptions{})
	if err != nil {
		log.Fatal(err)
	}
	defer r.Close()
	if _, err := io.Copy(os.Stdout, r); err != nil {
		log.Fatal(err)
	}
	// Output: the draft
}

// Change an existing file in place, by its inode ID.
func ExampleClient_Append() {
	client, stop := examplenode.Start("logs")
	defer stop()
	ctx := context.Background()

	file, err := client.Put(ctx, "logs", "app.log", strings.NewReader("started\n"), api.PutOptions{})
	if err != nil {
		log.Fatal(err)
	}
	inode, offset, err := client.Append(ctx, object.InodeID(file.Inode), strings.NewReader("ready\n"), api.WriteOptions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("appended at", offset, "of", inode.Size)
	// Output: appended at 8 of 14
}

// Give an application its own user, which may write to one bucket.
func ExampleClient_AddUser() {
	admin, stop := examplenode.Start("uploads")
	defer stop()
	ctx := context.Background()

	if err := admin.AddUser(ctx, "app"); err != nil {
		log.Fatal(err)
	}
	if err := admin.Grant(ctx, "app", api.Grant{Bucket: "uploads", Role: "write"}); err != nil {
		log.Fatal(err)
	}
	credentials, err := admin.AddKey(ctx, "app", "")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("has a secret:", credentials.SecretKey != "") // store credentials.Text() now
	// Output: has a secret: true
}

// Copy an object without downloading it.
func ExampleClient_Copy() {
	client, stop := examplenode.Start("notes")
	defer stop()
	ctx := context.Background()
	body := strings.NewReader("the draft")
	if _, err := client.Put(ctx, "notes", "plan", body, api.PutOptions{}); err != nil {
		log.Fatal(err)
	}

	copied, err := client.Copy(ctx, "notes", "plan", api.Target{Key: "old/plan"}, api.Conditions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(copied.Key, copied.Size)
	// Output: old/plan 9
}

// Rename an object, unless the new key is taken.
func ExampleClient_RenameObject() {
	client, stop := examplenode.Start("notes")
	defer stop()
	ctx := context.Background()
	body := strings.NewReader("the draft")
	if _, err := client.Put(ctx, "notes", "plan", body, api.PutOptions{}); err != nil {
		log.Fatal(err)
	}

	to := api.Target{Key: "done/plan", NoReplace: true}
	if err := client.RenameObject(ctx, "notes", "plan", to); err != nil {
		log.Fatal(err)
	}
	renamed, err := client.Head(ctx, "notes", "done/plan", api.Conditions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(renamed.Size, "bytes")
	// Output: 9 bytes
}

// Create a link with which anyone can download an object for an hour.
func ExampleClient_Share() {
	client, stop := examplenode.Start("notes")
	defer stop()
	ctx := context.Background()
	body := strings.NewReader("the draft")
	if _, err := client.Put(ctx, "notes", "plan", body, api.PutOptions{}); err != nil {
		log.Fatal(err)
	}

	share, err := client.Share(ctx, "notes", "plan", time.Hour)
	if err != nil {
		log.Fatal(err)
	}
	resp, err := http.Get(client.Endpoint() + share.Path)
	if err != nil {
		log.Fatal(err)
	}
	defer resp.Body.Close()
	if _, err := io.Copy(os.Stdout, resp.Body); err != nil {
		log.Fatal(err)
	}
	// Output: the draft
}

// Take a snapshot, list what has changed since, and return the bucket to it.
func ExampleClient_CreateSnapshot() {
	client, stop := examplenode.Start("notes")
	defer stop()
	ctx := context.Background()
	body := strings.NewReader("the draft")
	if _, err := client.Put(ctx, "notes", "plan", body, api.PutOptions{}); err != nil {
		log.Fatal(err)
	}
	if _, err := client.CreateSnapshot(ctx, "notes", "monday"); err != nil {
		log.Fatal(err)
	}
	if err := client.Delete(ctx, "notes", "plan", api.Conditions{}); err != nil {
		log.Fatal(err)
	}

	for o := (api.ListOptions{}); ; {
		page, err := client.DiffSnapshots(ctx, "notes", "monday", "", o)
		if err != nil {
			log.Fatal(err)
		}
		for _, change := range page.Changes {
			fmt.Println(change.Kind, change.Key)
		}
		if o.Cursor = page.Cursor; o.Cursor == "" {
			break
		}
	}

	_, err := client.RestoreSnapshot(ctx, "notes", "monday", api.RestoreOptions{}, nil)
	if err != nil {
		log.Fatal(err)
	}
	plan, err := client.Head(ctx, "notes", "plan", api.Conditions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("restored", plan.Size, "bytes")
	// Output:
	// removed plan
	// restored 9 bytes
}

// Read a deleted object from a snapshot, without restoring it.
func ExampleClient_OpenSnapshot() {
	client, stop := examplenode.Start("notes")
	defer stop()
	ctx := context.Background()
	body := strings.NewReader("the draft")
	if _, err := client.Put(ctx, "notes", "plan", body, api.PutOptions{}); err != nil {
		log.Fatal(err)
	}
	if _, err := client.CreateSnapshot(ctx, "notes", "monday"); err != nil {
		log.Fatal(err)
	}
	if err := client.Delete(ctx, "notes", "plan", api.Conditions{}); err != nil {
		log.Fatal(err)
	}

	snapshot, err := client.OpenSnapshot(ctx, "notes", "monday")
	if err != nil {
		log.Fatal(err)
	}
	r, err := snapshot.Open(ctx, "plan", 0, -1) // the whole file
	if err != nil {
		log.Fatal(err)
	}
	defer r.Close()
	if _, err := io.Copy(os.Stdout, r); err != nil {
		log.Fatal(err)
	}
	// Output: the draft
}

// Wait for a change in a bucket's root directory.
func ExampleClient_Events() {
	client, stop := examplenode.Start("notes")
	defer stop()
	ctx := context.Background()
	bucket, err := client.Bucket(ctx, "notes")
	if err != nil {
		log.Fatal(err)
	}

	events, err := client.Events(ctx, nil) // from now on
	if err != nil {
		log.Fatal(err)
	}
	defer events.Close()
	// Next must be called at least every three seconds, so other work runs concurrently.
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		body := strings.NewReader("the draft")
		if _, err := client.Put(ctx, "notes", "plan", body, api.PutOptions{}); err != nil {
			log.Fatal(err)
		}
	})
	for {
		event, err := events.Next()
		if err != nil {
			log.Fatal(err)
		}
		if event.Kind == api.EventEntry && event.Dir == bucket.Root {
			fmt.Println("changed:", event.Name)
			break
		}
	}
	// Output: changed: plan
}

func ExampleClient_SetQuota() {
	client, stop := examplenode.Start("notes")
	defer stop()
	ctx := context.Background()

	if _, err := client.SetQuota(ctx, "notes", api.Quota{Bytes: 1000}); err != nil {
		log.Fatal(err)
	}
	body := strings.NewReader(strings.Repeat("x", 2000))
	_, err := client.Put(ctx, "notes", "plan", body, api.PutOptions{})
	fmt.Println("over quota:", object.IsKind(err, object.KindQuota))
	// Output: over quota: true
}

// Delete drafts after 30 days, and abort incomplete uploads after a week.
func ExampleClient_SetLifecycle() {
	client, stop := examplenode.Start("notes")
	defer stop()
	ctx := context.Background()

	bucket, err := client.SetLifecycle(ctx, "notes", []api.LifecycleRule{
		{ID: "old-drafts", Prefix: "drafts/", Days: 30},
		{ID: "stale-uploads", UploadDays: 7},
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(len(bucket.Lifecycle), "rules")
	// Output: 2 rules
}

// Pause a background job, list the paused jobs, and resume it.
func ExampleClient_PauseJob() {
	client, stop := examplenode.Start("notes")
	defer stop()
	ctx := context.Background()

	// A node that does not confirm the change causes no error, so check Problems too.
	if result, err := client.PauseJob(ctx, "scrub", true); err != nil || len(result.Problems) > 0 {
		log.Fatal(err, result.Problems)
	}
	list, err := client.Jobs(ctx)
	if err != nil {
		log.Fatal(err)
	}
	for _, job := range list.Jobs {
		if !job.PausedSince.IsZero() {
			fmt.Println("paused:", job.Name)
		}
	}
	if result, err := client.PauseJob(ctx, "scrub", false); err != nil || len(result.Problems) > 0 {
		log.Fatal(err, result.Problems)
	}
	// Output: paused: scrub
}

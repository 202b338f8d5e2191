package fs_test

import (
	"context"
	"log"
	"os"
	"os/signal"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// Mount a bucket until Ctrl-C or umount.
func ExampleMount() {
	client, err := api.NewClient([]string{"http://127.0.0.1:9080"}, api.ClientOptions{})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	mount, err := fs.Mount(context.Background(), fs.Options{Backend: fs.NewBackend(client), Bucket: "photos", Dir: "/mnt/photos"})
	if err != nil {
		log.Fatal(err)
	}

	interrupts := make(chan os.Signal, 1)
	signal.Notify(interrupts, os.Interrupt)
	go func() {
		for range interrupts {
			if err := mount.Unmount(); err != nil {
				log.Print(err) // a mount that is in use stays mounted
			}
		}
	}()
	if err := mount.Wait(); err != nil {
		log.Fatal(err) // data could not be flushed
	}
}

// With Writeback, close can return before a file is committed. Sync makes all of them durable.
func ExampleServer_Sync() {
	ctx := context.Background()
	client, err := api.NewClient([]string{"http://127.0.0.1:9080"}, api.ClientOptions{})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	mount, err := fs.Mount(ctx, fs.Options{
		Backend: fs.NewBackend(client), Bucket: "site", Dir: "/mnt/site", Writeback: true,
	})
	if err != nil {
		log.Fatal(err)
	}
	defer func() {
		if err := mount.Unmount(); err != nil {
			log.Print(err)
		}
	}()

	if err := os.CopyFS("/mnt/site/v2", os.DirFS("public")); err != nil {
		log.Print(err) // log.Fatal would skip the unmount
		return
	}
	if err := mount.Sync(ctx); err != nil {
		log.Print(err) // some files may be lost, although CopyFS succeeded
		return
	}
	log.Print("the copy is durable")
}

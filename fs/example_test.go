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

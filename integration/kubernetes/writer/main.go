// Command writer stores records in a volume, and notes elsewhere which of them were acknowledged:
//
//	writer DIR JOURNAL
//
// A record is a file that repeats its own name, and a line with that name in DIR/log, which all writers
// share. Once both are synced, JOURNAL gets the line "stored NAME". At the first error it gets "failed
// ERROR", and the writer exits, so that Kubernetes restarts its container.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: writer DIR JOURNAL")
	}
	journal, err := os.OpenFile(os.Args[2], os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := write(ctx, os.Args[1], journal); err != nil {
		fmt.Fprintln(journal, "failed", strings.ReplaceAll(err.Error(), "\n", "; "))
		log.Fatal(err)
	}
}

func write(ctx context.Context, dir string, journal *os.File) error {
	shared, err := os.OpenFile(filepath.Join(dir, "log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer shared.Close()
	for pace := time.Tick(300 * time.Millisecond); ctx.Err() == nil; <-pace {
		name := rand.Text()
		f, err := os.Create(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		if err := errors.Join(store(f, strings.Repeat(name, 1000)), f.Close()); err != nil {
			return err
		}
		if err := store(shared, name+"\n"); err != nil {
			return err
		}
		if _, err := fmt.Fprintln(journal, "stored", name); err != nil {
			return err
		}
	}
	return nil
}

func store(f *os.File, text string) error {
	if _, err := f.WriteString(text); err != nil {
		return err
	}
	return f.Sync()
}

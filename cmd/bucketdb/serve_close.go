package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// closeProbeInterval is how often a node that is closing checks its metadata disk.
const closeProbeInterval = time.Second

// closeNode closes a node, but stops waiting for that if its metadata disk is dead. Badger retries
// its last flush for ever there, so the operator who wants to replace the disk would wait until the
// service manager kills the process. The caller must exit, which is as safe as a crash.
func closeNode(node io.Closer, metadata string) error {
	closed := make(chan error, 1)
	go func() { closed <- node.Close() }()
	probes := time.NewTicker(closeProbeInterval)
	defer probes.Stop()
	for {
		select {
		case err := <-closed:
			return err
		case <-probes.C:
			if err := checkMetadataDisk(metadata); err != nil {
				return fmt.Errorf("the metadata disk has failed, so the node stops without closing its store: %w", err)
			}
		}
	}
}

// checkMetadataDisk returns an error if a node's metadata directory is dead, read-only or no longer
// mounted. It changes nothing there.
func checkMetadataDisk(dir string) error {
	f, err := os.OpenFile(filepath.Join(dir, "STORE.json"), os.O_WRONLY, 0)
	if err == nil {
		_ = f.Close() // nothing was written
	}
	if errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EROFS) || errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

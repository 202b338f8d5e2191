//go:build linux

package main

import (
	"context"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// workerFiles are the flags whose files each worker reads when it starts.
var workerFiles = []string{"credentials-file", "token-file", "ca-file"}

// maxStream bounds what is read from a pipe, in bytes.
const maxStream = 16 << 20

// retainStreams replaces each pipe among a mount's settings by a copy in memory. The first worker would
// otherwise drain it, and no other could start. Workers of every release inherit the copy's descriptor.
func retainStreams(ctx context.Context, settings map[string][]string) error {
	for _, flag := range workerFiles {
		values := settings[flag]
		if len(values) == 0 || !isStream(values[0]) {
			continue
		}
		done := make(chan error, 1)
		go func() { done <- retainStream(flag, &values[0]) }()
		select {
		case <-ctx.Done(): // the writer may be waiting for a passphrase
			return errInterrupted
		case err := <-done:
			if err != nil {
				return fmt.Errorf("--%s %s: %w", flag, values[0], err)
			}
		}
	}
	return nil
}

func retainStream(flag string, path *string) error {
	stream, err := os.Open(*path)
	if err != nil {
		return err
	}
	defer stream.Close()
	text, err := io.ReadAll(io.LimitReader(stream, maxStream+1))
	switch {
	case err != nil:
		return err
	case len(text) > maxStream:
		return fmt.Errorf("it has more than %d MiB", maxStream>>20)
	case flag == "credentials-file": // a worker would accept the copy of a login, and fail to renew it
		if _, err := api.ParseCredentials(string(text)); err != nil {
			return err
		}
	}
	fd, err := unix.MemfdCreate(flag, 0)
	if err != nil {
		return os.NewSyscallError("memfd_create", err)
	}
	*path = fmt.Sprint("/proc/self/fd/", fd)
	return os.WriteFile(*path, text, 0o600)
}

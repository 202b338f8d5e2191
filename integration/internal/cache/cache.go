// Package cache keeps what the tests build or download once, in the user's cache directory.
package cache

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

func path(name string) (string, error) {
	root, err := os.UserCacheDir()
	return filepath.Join(root, "bucketdb-tests", name), err
}

// Has reports whether Dir would find the directory filled.
func Has(name string) bool {
	dir, err := path(name)
	if err == nil {
		_, err = os.Stat(dir)
	}
	return err == nil
}

// Dir returns a directory in the cache, and has fill populate it if it is missing. One caller fills
// it while those of all processes wait. It appears by one rename, so an interrupted fill leaves none.
func Dir(name string, fill func(dir string) error) (string, error) {
	dir, err := path(name)
	if err != nil || Has(name) {
		return dir, err
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return "", err
	}
	lock, err := os.Create(dir + ".lock")
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", lock.Name(), err)
	}
	if Has(name) {
		return dir, nil
	}
	partial, err := os.MkdirTemp(filepath.Dir(dir), filepath.Base(dir)+".partial-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(partial)
	if err := fill(partial); err != nil {
		return "", err
	}
	return dir, os.Rename(partial, dir)
}

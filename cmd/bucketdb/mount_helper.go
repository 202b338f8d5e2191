//go:build linux

package main

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
)

// The kernel tells a FUSE filesystem nothing of an unmount until it is done. This file makes sure that
// umount(8) runs its helper instead, which is this program.

const (
	// umountHelper is the name under which umount(8) looks for this program.
	umountHelper = "umount.fuse.bucketdb"
	// utabPath is libmount's table of the mounts that have options outside the kernel.
	utabPath = "/run/mount/utab"
	// utabWait bounds the wait for its lock.
	utabWait = 2 * time.Second
)

func hasUmountHelper() bool {
	return slices.ContainsFunc([]string{"/sbin", "/sbin/fs.d", "/sbin/fs"}, func(dir string) bool { // as libmount searches
		return unix.Access(filepath.Join(dir, umountHelper), unix.X_OK) == nil
	})
}

// warnWithoutHelper warns if umount(8) would not wait for queued calls.
func (a *app) warnWithoutHelper() {
	if hasUmountHelper() {
		return
	}
	program, err := os.Executable()
	if err != nil {
		program = "/usr/local/bin/bucketdb"
	}
	fmt.Fprintf(a.io.err, "bucketdb: warning: with --writeback, umount and systemd do not wait for the last changes unless their helper is installed; "+
		"unmount with 'bucketdb umount', or run this as root before mounting: ln -s '%s' /sbin/%s\n",
		cli.OneLine(strings.ReplaceAll(program, "'", `'\''`)), umountHelper)
}

// announceHelper lists a mount in libmount's table until withdraw is called. Given an absolute path
// that is not listed there, root's umount(8) asks only statfs for the type, gets "fuse", and so misses
// the helper. dir must have no symbolic links.
func announceHelper(dir string, log *slog.Logger) (withdraw func()) {
	if os.Geteuid() != 0 || !hasUmountHelper() {
		return func() {}
	}
	// The source is not the mount's, so that mount(8) still records its own options.
	entry := "SRC=" + umountHelper + " TARGET=" + strings.NewReplacer(" ", `\040`, "\t", `\011`, "\n", `\012`, `\`, `\134`).Replace(dir) + " "
	line := fmt.Sprintf("%sROOT=/ OPTS=x-bucketdb.pid=%d\n", entry, os.Getpid())
	if err := editUtab(entry, line); err != nil {
		log.Warn("umount with an absolute path will miss its helper; use 'bucketdb umount'", "error", err)
		return func() {}
	}
	return func() { _ = editUtab(line, "") } // a line that stays is harmless, and the next mount replaces it
}

// editUtab removes the lines with a prefix from libmount's table, and adds some text.
func editUtab(remove, add string) error {
	if err := os.MkdirAll(filepath.Dir(utabPath), 0o755); err != nil {
		return err
	}
	lock, err := os.OpenFile(utabPath+".lock", os.O_RDONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer lock.Close()
	for start := time.Now(); unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil; time.Sleep(utabWait / 200) {
		if time.Since(start) > utabWait {
			return fmt.Errorf("another program has locked %s", utabPath)
		}
	}
	text, err := os.ReadFile(utabPath)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	kept := slices.DeleteFunc(slices.Collect(strings.Lines(string(text))), func(line string) bool { return strings.HasPrefix(line, remove) })
	next := utabPath + ".bucketdb"
	if err := errors.Join(os.WriteFile(next, []byte(strings.Join(kept, "")+add), 0o644), os.Chmod(next, 0o644)); err != nil {
		return err
	}
	return os.Rename(next, utabPath)
}

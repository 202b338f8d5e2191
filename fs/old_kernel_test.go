package fs_test

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The tests in this file mask features of the kernel, so that any kernel takes the ways of an old one.

const nobody = 65534

func TestMountLogsWhatTheKernelLacks(t *testing.T) {
	log, err := os.Create(t.TempDir() + "/log")
	ok(t, err)
	t.Cleanup(func() { log.Close() })
	mount(t, func(o *fs.Options) {
		fs.Without(kernel.MapDirect)(o)
		o.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	})
	text, err := os.ReadFile(log.Name())
	if ok(t, err); strings.Count(string(text), "DIRECT_IO_ALLOW_MMAP") != 1 {
		t.Errorf("the warnings are %q", text)
	}
}

// inThreadOfNobody runs do in a thread that has no privileges and no other group than nobody's.
func inThreadOfNobody(do func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // for good, so that the thread ends with the goroutine
		done <- func() error {
			if err := errors.Join(unix.Setgroups(nil), unix.Setfsgid(nobody), unix.Setfsuid(nobody)); err != nil {
				return err
			}
			return do()
		}()
	}()
	return <-done
}

func TestUnprivilegedChangesClearSetuidAndSetgid(t *testing.T) {
	opened := func(flags int, do func(fd int) error) func(string) error {
		return func(path string) error {
			fd, err := unix.Open(path, flags|unix.O_CLOEXEC, 0)
			if err != nil {
				return err
			}
			return errors.Join(do(fd), unix.Close(fd))
		}
	}
	write := func(fd int) error { _, err := unix.Write(fd, []byte("new")); return err }
	changes := map[string]func(path string) error{
		"write":     opened(unix.O_WRONLY, write),
		"append":    opened(unix.O_WRONLY|unix.O_APPEND, write),
		"O_TRUNC":   opened(unix.O_WRONLY|unix.O_TRUNC, func(int) error { return nil }),
		"ftruncate": opened(unix.O_WRONLY, func(fd int) error { return unix.Ftruncate(fd, 1) }),
		"fallocate": opened(unix.O_WRONLY, func(fd int) error { return unix.Fallocate(fd, 0, 0, 9000) }),
		"truncate":  func(path string) error { return unix.Truncate(path, 1) },
		"chown":     func(path string) error { return unix.Chown(path, nobody, -1) },
	}
	for name, masked := range map[string]kernel.Features{"this kernel": 0, "an old kernel": kernel.KillSuid | kernel.KillSetgidForACL | kernel.IDMap} {
		t.Run(name, func(t *testing.T) {
			dir, cluster := sharedMount(t, fs.Without(masked))
			files := 0
			// check changes a file of nobody, as that user or as root.
			check := func(what string, change func(string) error, asRoot bool, gid, mode, want uint32) {
				t.Helper()
				files++
				name := fmt.Sprint("f", files)
				ino := cluster.PutRaw(root(t, cluster), name, []byte("old"))
				_, err := cluster.SetAttr(t.Context(), ino, api.SetAttr{UID: new(uint32(nobody)), GID: &gid, Mode: &mode})
				ok(t, err)
				if path := dir + "/" + name; asRoot {
					ok(t, change(path))
				} else {
					ok(t, inThreadOfNobody(func() error { return change(path) }))
				}
				var cached unix.Statx_t
				ok(t, unix.Statx(unix.AT_FDCWD, dir+"/"+name, 0, unix.STATX_MODE, &cached))
				stored, err := cluster.Lookup(t.Context(), root(t, cluster), name)
				if ok(t, err); stored.Mode != want || uint32(cached.Mode&0o7777) != want {
					t.Errorf("%s (root: %v) of mode %o and group %d: stored %o, in the kernel %o, want %o", what, asRoot, mode, gid, stored.Mode, cached.Mode&0o7777, want)
				}
			}
			for what, change := range changes {
				check(what, change, false, 5, 0o6777, 0o777)
				check(what, change, false, 5, 0o6666, 0o666)
				check(what, change, false, 5, 0o2666, 0o666)
				check(what, change, false, nobody, 0o6666, 0o2666)
				if what != "chown" {
					check(what, change, true, 5, 0o6777, 0o6777)
				}
			}
			acl := object.ACL{{Tag: object.ACLUserObj, Perm: 7}, {Tag: object.ACLUser, ID: 9, Perm: 5}, {Tag: object.ACLGroupObj, Perm: 5},
				{Tag: object.ACLMask, Perm: 5}, {Tag: object.ACLOther, Perm: 5}}
			setACL := func(path string) error { return unix.Setxattr(path, object.XattrACL, acl.Encode(), 0) }
			check("an ACL", setACL, false, 5, 0o2755, 0o755)
			check("an ACL", setACL, false, nobody, 0o2755, 0o2755)
			check("an ACL", setACL, true, 5, 0o2755, 0o2755)
		})
	}
}

// An append has no final offset until it is sent, so a follower must not get it from the mount's buffer,
// nor from pages that the write has filled.
func TestFollowerReadsWhatTheLogEndsUpHolding(t *testing.T) {
	page := os.Getpagesize()
	for name, c := range map[string]struct {
		masked         kernel.Features
		writer, reader int
		record         int
	}{
		"this kernel":               {0, os.O_WRONLY, unix.O_RDONLY, 3},
		"an old kernel":             {kernel.MapDirect, os.O_WRONLY, unix.O_RDONLY, 3},
		"a follower that can write": {kernel.MapDirect, os.O_WRONLY, unix.O_RDWR, 3},
		"a writer that can read":    {kernel.MapDirect, os.O_RDWR, unix.O_RDONLY, 3},
		"whole pages":               {kernel.MapDirect, os.O_RDWR, unix.O_RDONLY, 2 * page},
		"parts of pages":            {kernel.MapDirect, os.O_RDWR, unix.O_RDONLY, 2*page + 100},
	} {
		t.Run(name, func(t *testing.T) {
			dir, cluster, _ := mount(t, func(o *fs.Options) { slowWriteback(o); fs.Without(c.masked)(o) })
			own, ino := openLog(t, dir, cluster, nil, os.O_APPEND|c.writer)
			follower := openBare(t, dir+"/log", c.reader)
			var seen []byte
			follow := func(most int) {
				buf := make([]byte, most)
				n, err := unix.Read(follower, buf)
				ok(t, err)
				seen = append(seen, buf[:n]...)
			}
			for i := range 3 {
				line(t, own, strings.Repeat(string(rune('a'+i)), c.record))
				follow(c.record)
				appendElsewhere(t, cluster, ino, strings.Repeat(string(rune('A'+i)), c.record))
				ok(t, own.Sync())
				held := content(t, cluster, "log")
				eventually(t, "the follower catches up", func() bool { follow(len(held)); return len(seen) >= len(held) })
				if string(seen) != held {
					t.Fatalf("the follower read %q, the log holds %q", slices.Compact(seen), slices.Compact([]byte(held)))
				}
			}
			mapped, err := unix.Mmap(openBare(t, dir+"/log", unix.O_RDONLY), 0, 1, unix.PROT_READ, unix.MAP_SHARED)
			ok(t, err)
			ok(t, unix.Munmap(mapped))
		})
	}
}

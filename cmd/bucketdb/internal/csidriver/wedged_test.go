//go:build linux

package csidriver

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/keeper"
	"github.com/skshohagmiah/bucketdb/internal/wait"
)

// wedging is a filesystem whose every name is one file. It invalidates the page that a read has locked.
type wedging struct {
	fuse.RawFileSystem
	server *fuse.Server
}

func (w *wedging) Init(s *fuse.Server) { w.server = s }

func (w *wedging) Lookup(_ <-chan struct{}, _ *fuse.InHeader, _ string, out *fuse.EntryOut) fuse.Status {
	*out = fuse.EntryOut{NodeId: 2, AttrValid: 3600, Attr: fuse.Attr{Mode: unix.S_IFREG | 0o644, Size: 1 << 20, Nlink: 1}}
	return fuse.OK
}

func (w *wedging) Open(<-chan struct{}, *fuse.OpenIn, *fuse.OpenOut) fuse.Status { return fuse.OK }

func (w *wedging) Read(_ <-chan struct{}, in *fuse.ReadIn, _ []byte) (fuse.ReadResult, fuse.Status) {
	return nil, w.server.InodeNotify(in.NodeId, 0, 0)
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for !holds() {
		if wait.Sleep(ctx, 5*time.Millisecond) != nil {
			t.Fatal("never: " + what)
		}
	}
}

// isBlocked reports whether a thread of a process is in a wait that cannot be interrupted.
func isBlocked(pid int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
	return slices.ContainsFunc(threads, func(path string) bool {
		status, _ := os.ReadFile(path)
		return strings.Contains(string(status), "State:\tD")
	})
}

func TestKilledMountFailsInsteadOfHanging(t *testing.T) {
	if flag.NArg() > 0 { // this is the mount
		s, err := fuse.NewServer(&wedging{RawFileSystem: fuse.NewDefaultRawFileSystem()}, flag.Arg(flag.NArg()-1), &fuse.MountOptions{DirectMountStrict: true, Name: "bucketdb"})
		if err != nil {
			t.Fatal(err)
		}
		device, _ := deviceOf(unix.AT_FDCWD, flag.Arg(flag.NArg()-1))
		if _, err := unix.MemfdCreate(fmt.Sprint("bucketdb-fuse-connection-", unix.Minor(device)), 0); err != nil { // as every mount has
			t.Fatal(err)
		}
		slog.New(slog.NewJSONHandler(os.Stderr, nil)).Info(mountedMessage)
		s.Serve()
		return
	}
	need.Root(t)
	need.FUSE(t)
	for name, kill := range map[string]func(*mountProcess) error{
		"by the kernel":  func(p *mountProcess) error { return p.cmd.Process.Kill() },
		"by the mounter": (*mountProcess).kill,
	} {
		command := []string{os.Args[0], "-test.run=^" + t.Name() + "$", "--"}
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			p, err := startMount(t.Context(), command, publication{dir: dir}, nil, slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = unix.Unmount(dir, unix.MNT_FORCE|unix.MNT_DETACH) }()
			reader := exec.Command("cat", dir+"/f")
			if err := reader.Start(); err != nil {
				t.Fatal(err)
			}
			seen := 0 // in a row: a moment in that state has other reasons
			eventually(t, "the mount waits for the page", func() bool {
				if seen++; !isBlocked(p.cmd.Process.Pid) {
					seen = 0
				}
				return seen > 10
			})
			if keeper.IsDying(fmt.Sprint(p.cmd.Process.Pid)) {
				t.Error("a mount that lives counts as dying")
			}
			if err := kill(p); err != nil {
				t.Fatal(err)
			}
			eventually(t, "the mount exits", func() bool {
				select {
				case <-p.exited:
					return true
				default:
					return false
				}
			})
			if reader.Wait() == nil {
				t.Error("the reader got no error")
			}
			if !isDead(dir) {
				t.Error("the directory is bare")
			}
		})
	}
}

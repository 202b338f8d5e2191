//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/keeper"
	"github.com/skshohagmiah/bucketdb/internal/wait"
)

func (a *app) umountCommand() *cobra.Command {
	var lazy, force bool
	var limit time.Duration
	c := &cobra.Command{
		Use:     "umount DIR",
		Aliases: []string{"unmount"},
		Short:   "Unmount",
		Long: `Wait until everything that was written through the mount on DIR is stored, then unmount.
If something cannot be stored, fail and leave it mounted; --lazy unmounts in any case.
A mount that has died, or failed after a crash, is unmounted, and the exit code 1 reports its loss.
--force asks the mount nothing, and so reports no loss.`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			switch {
			case limit <= 0 || c.Flags().Changed("wait") && (force || !lazy):
				return cli.Usagef("--wait takes a positive duration, and needs --lazy without --force")
			case force:
				return forceUnmount(args[0], lazy)
			}
			return unmountWhenIdle(c.Context(), args[0], lazy, limit)
		},
	}
	c.Flags().BoolVar(&lazy, "lazy", false, "detach the mount now, and end it once it is no longer in use")
	c.Flags().DurationVar(&limit, "wait", 30*time.Second, "with --lazy, how long to wait for data to be stored before failing")
	c.Flags().BoolVar(&force, "force", false, "abort a hung mount without waiting for its data, which may be lost (root only)")
	return c
}

// fromUmount translates the command line "DIR [-flnrv] [-t TYPE] [-N NAMESPACE]" with which
// umount(8), and so systemd, runs this program where it is linked as /sbin/umount.fuse.bucketdb.
// Under any other name it returns the arguments unchanged.
func fromUmount(argv []string) []string {
	args := argv[1:]
	if !strings.HasPrefix(filepath.Base(argv[0]), "umount.") || len(args) == 0 {
		return args
	}
	line := []string{"umount"}
	for _, arg := range args[1:] {
		switch arg {
		case "-l":
			line = append(line, "--lazy")
		case "-f":
			line = append(line, "--force")
		}
	}
	return append(line, "--", args[0])
}

// forceUnmount aborts the mount's connection, which releases programs that hang in it, and unmounts.
// It asks the mount nothing.
func forceUnmount(dir string, lazy bool) error {
	flags := unix.MNT_FORCE
	if lazy {
		flags |= unix.MNT_DETACH
	}
	err := unix.Unmount(dir, flags)
	if errors.Is(err, unix.EPERM) {
		return cli.Advise(fmt.Errorf("unmount %s: %w", dir, err), "Only root can force an unmount. Run as root, or use --lazy alone.")
	}
	return explainUnmount(dir, err)
}

// longestBusyPause limits the pauses between attempts to unmount, which double.
const longestBusyPause = 400 * time.Millisecond

// errMountBusy marks an unmount that the kernel refused. A failed flush never has it, because a second
// flush would not report the loss.
var errMountBusy = errors.New("device or resource busy")

// errMountDied reports the removal of a mount whose processes had ended.
var errMountDied = errors.New("the mount had died")

// unmountWhenIdle is flushAndUnmount, tried again for a moment while the mount is busy. Programs that
// walk all mounts keep one busy for that long, and so may the mount's own replay for --notify.
func unmountWhenIdle(ctx context.Context, dir string, lazy bool, limit time.Duration) error {
	for pauses := wait.Doubling(20*time.Millisecond, 2*longestBusyPause, 0); ; {
		err, pause := flushAndUnmount(ctx, dir, lazy, limit), pauses.NextBackOff()
		if !errors.Is(err, errMountBusy) || pause > longestBusyPause || wait.Sleep(ctx, pause) != nil {
			return err
		}
	}
}

// flushAndUnmount returns nil only if dir is unmounted and all data written through it is stored.
// limit bounds the flush of a lazy unmount.
func flushAndUnmount(ctx context.Context, dir string, lazy bool, limit time.Duration) error {
	root, err := holdRoot(dir)
	if errors.Is(err, unix.EACCES) {
		if uid, gid, ok := fs.MountedBy(dir); ok && os.Geteuid() == 0 && (uid != 0 || int(gid) != os.Getgid()) {
			return unmountAsOwner(ctx, &syscall.Credential{Uid: uid, Gid: gid}, dir, lazy, limit)
		}
	}
	if root == nil {
		return explainUnmount(dir, unmount(ctx, dir, lazy))
	}
	defer root.Close()
	if lazy {
		if err := unmount(ctx, dir, true); err != nil {
			return explainUnmount(dir, err)
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	err = flushMount(ctx, root)
	if path := procPath(root); errors.Is(err, unix.EIO) && keeper.HasFailed(path) {
		users := keeper.UsersOf(path)
		root.Close() // it would keep the mount busy
		return unmountFailed(ctx, dir, lazy, users)
	}
	died := errors.Is(err, unix.ENOTCONN)
	if died {
		err = nil
	}
	if !lazy {
		if err != nil && !errors.Is(err, errCannotAsk) {
			return cli.Advise(fmt.Errorf("unmount %s: not all of its data is stored: %w", dir, err),
				"It is still mounted, and its log names the files. If it started before the cluster's upgrade to %s was finished, "+
					"return a node to that release. Try again, or use --lazy to unmount and lose that data.", formats.PreviousRelease)
		}
		root.Close() // it would keep the mount busy
		if err := unmount(ctx, dir, false); err != nil {
			return explainUnmount(dir, err)
		}
	}
	if died {
		return cli.Advise(fmt.Errorf("%s is unmounted, but its data may not all be stored: %w", dir, errMountDied),
			"What programs had not closed, or with --writeback not synced, is lost. Mount again, and check the files that they wrote last.")
	}
	if err != nil {
		return cli.Advise(fmt.Errorf("%s is unmounted, but its data may not all be stored: %w", dir, err), "The mount's log names any file that was lost.")
	}
	return nil
}

// unmountAsOwner runs this command as the user who has made the mount. Without allow_other, the kernel lets
// nobody else ask the mount for a flush, not even root.
func unmountAsOwner(ctx context.Context, owner *syscall.Credential, dir string, lazy bool, limit time.Duration) error {
	args := []string{"bucketdb", "umount"}
	if lazy {
		args = append(args, "--lazy", "--wait", limit.String())
	}
	cmd := exec.CommandContext(ctx, "/proc/self/exe")
	cmd.Args = append(args, "--", dir)
	// The user can trace that process, so it gets neither root's environment nor its terminal.
	cmd.Env = []string{"PATH=/usr/local/bin:/usr/bin:/bin"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: owner, Setsid: true}
	out, err := cmd.CombinedOutput()
	if err == nil {
		return nil
	}
	cause, advice, _ := strings.Cut(strings.TrimPrefix(strings.TrimSpace(string(out)), "bucketdb: "), "\n")
	return cli.Advise(fmt.Errorf("as user %d, who has made the mount: %s", owner.Uid, cmp.Or(cause, err.Error())),
		"%s", cmp.Or(advice, "--force unmounts without waiting for the data."))
}

// unmountFailed unmounts a failed mount, unless it is detached already, and reports its loss.
func unmountFailed(ctx context.Context, dir string, detached bool, users keeper.Users) error {
	advice := "Its log names the files."
	if len(users) > 0 {
		advice += fmt.Sprintf(" Stop these processes, which would find outdated files on a new mount: %s.", users)
	}
	if !detached {
		if err := unmount(ctx, dir, false); err != nil {
			return cli.Advise(fmt.Errorf("unmount %s: %w after a crash, and stays mounted: %w", dir, keeper.ErrMountFailed, err), "%s", advice)
		}
	}
	return cli.Advise(fmt.Errorf("%s is unmounted, but not all of its data is stored: %w after a crash", dir, keeper.ErrMountFailed), "%s", advice)
}

func procPath(f *os.File) string { return fmt.Sprint("/proc/self/fd/", f.Fd()) }

// holdRoot opens the root of a mount with O_PATH, which asks the mount nothing and survives a lazy
// unmount. It returns nil if dir is no mount of ours, and EACCES for one that is closed to this user.
func holdRoot(dir string) (*os.File, error) {
	if top, _ := fs.MountedAt(dir); top != "fuse.bucketdb" {
		return nil, nil
	}
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE, new(unix.Statx_t)); err == unix.EACCES {
		unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), dir), nil
}

var errCannotAsk = errors.New("cannot reach the mount")

// flushMount has a mount store everything, by an fsync of its root.
func flushMount(ctx context.Context, root *os.File) error {
	path, done := procPath(root), make(chan error, 1)
	go func() {
		d, err := os.OpenFile(path, os.O_RDONLY|fs.OpenToUnmount, 0)
		if err == nil {
			err = errors.Unwrap(d.Sync()) // without the name under /proc
			d.Close()
		} else {
			err = fmt.Errorf("%w: %w", errCannotAsk, errors.Unwrap(err))
		}
		if errors.Is(err, errCannotAsk) && errors.Is(err, unix.ESTALE) {
			err = nil // its directory is gone: there is nothing left to store
		}
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return errors.New("the mount did not finish within --wait; it keeps trying while its process runs")
		}
		return errors.New("interrupted while waiting for it")
	}
}

// explainUnmount adds advice to an error of unmount; nil stays nil.
func explainUnmount(dir string, err error) error {
	if err == nil || errors.Is(err, exec.ErrNotFound) {
		return cli.Advise(err, "Install fuse3 (apt-get install fuse3), or run as root.")
	}
	if top, tableErr := fs.MountedAt(dir); tableErr == nil && top == "" {
		return cli.Advise(fmt.Errorf("unmount %s: nothing is mounted there", dir), "'findmnt -t fuse.bucketdb' lists the mounts of this machine.")
	}
	return cli.Advise(fmt.Errorf("unmount %s: %w", dir, err),
		"If it is in use, close the programs that use it ('fuser -vm %s' lists them), or use --lazy.", dir)
}

// unmount takes a mount away; root needs no help for that.
func unmount(ctx context.Context, dir string, lazy bool) error {
	if os.Geteuid() == 0 {
		flags := 0
		if lazy {
			flags = unix.MNT_DETACH
		}
		if err := unix.Unmount(dir, flags); err != unix.EBUSY {
			return err
		}
		return errMountBusy
	}
	args := []string{"-u", "--", dir}
	if lazy {
		args = []string{"-u", "-z", "--", dir}
	}
	out, err := exec.CommandContext(ctx, "fusermount3", args...).CombinedOutput()
	if err != nil && strings.Contains(strings.ToLower(string(out)), errMountBusy.Error()) {
		return errMountBusy
	}
	if err != nil && len(out) > 0 {
		return errors.New(strings.TrimPrefix(strings.TrimSpace(string(out)), "fusermount3: "))
	}
	return err
}

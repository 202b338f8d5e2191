package isolate

import (
	"fmt"
	"maps"
	"os"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// fuseMounts returns the BucketDB mounts that this thread sees: the device of each mount point.
func fuseMounts() map[string]string {
	table, _ := os.ReadFile("/proc/thread-self/mountinfo") // without /proc none is known
	devices := map[string]string{}
	for line := range strings.Lines(string(table)) {
		if strings.Contains(line, " - fuse.bucketdb ") {
			fields := strings.Fields(line)
			devices[strings.ReplaceAll(fields[4], `\040`, " ")] = fields[2]
		}
	}
	return devices
}

// unmountAll removes mounts, as far as it can.
func unmountAll(mounts map[string]string, flags int) {
	for dir := range mounts {
		_ = unix.Unmount(dir, flags) // its owner may have removed it by now
	}
}

// abortMounts aborts the FUSE connections of the mounts that only another mount namespace has. That
// ends the calls which wait for them, and which no signal ends.
func abortMounts(namespace *os.File) error {
	shared := slices.Collect(maps.Values(fuseMounts()))
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // and never unlocked: the thread ends with the goroutine
		err := unix.Unshare(unix.CLONE_FS)
		if err == nil {
			err = unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNS)
		}
		if err != nil {
			done <- fmt.Errorf("enter the test's mount namespace: %w", err)
			return
		}
		own := fuseMounts()
		maps.DeleteFunc(own, func(_, device string) bool { return slices.Contains(shared, device) })
		unmountAll(own, unix.MNT_FORCE|unix.MNT_DETACH)
		done <- nil
	}()
	return <-done
}

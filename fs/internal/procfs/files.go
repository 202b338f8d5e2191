package procfs

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ReadSharedMappings adds the inode numbers of the shared mappings in a proc_pid_maps(5) file to a
// set, and reports whether it could read the file. It ignores the device: a match on another
// filesystem only costs cached pages.
func ReadSharedMappings(path string, into map[object.InodeID]bool) bool {
	return readMappings(path, "s", into)
}

// MappedInodes returns the inode numbers that any visible process maps, on any filesystem.
func MappedInodes() map[object.InodeID]bool {
	mapped := map[object.InodeID]bool{}
	paths, _ := filepath.Glob("/proc/[0-9]*/maps")
	for _, path := range paths {
		readMappings(path, "", mapped)
	}
	return mapped
}

// readMappings reads the mappings whose permissions end in suffix.
func readMappings(path, suffix string, into map[object.InodeID]bool) bool {
	const permissionsAt, inodeAt = 1, 4
	text, err := os.ReadFile(path)
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > inodeAt && strings.HasSuffix(fields[permissionsAt], suffix) {
			ino, _ := strconv.ParseUint(fields[inodeAt], 10, 64)
			into[object.InodeID(ino)] = true
		}
	}
	return err == nil && len(text) > 0
}

// markName is the name of the file by which a process shows that it serves a FUSE connection.
func markName(connection uint32) string { return fmt.Sprint("bucketdb-fuse-connection-", connection) }

// MarkServing shows ServedByKilled that this process serves a FUSE connection, until the result is
// closed. The kernel itself shows that only from Linux 6.16. The mark is an open file, so it lasts
// exactly as long as the device does in a process that cannot exit.
func MarkServing(connection uint32) (*os.File, error) {
	fd, err := unix.MemfdCreate(markName(connection), unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	return os.NewFile(uintptr(fd), markName(connection)), nil
}

// ServedByKilled reports whether a killed thread still has the device of a FUSE connection open,
// which the user owner has mounted, and no living process has, such as a keeper.
func ServedByKilled(connection, owner uint32) bool {
	servedBy := func(pattern string, killed bool) bool {
		threads, _ := filepath.Glob(pattern)
		return slices.ContainsFunc(threads, func(thread string) bool {
			id, _ := strconv.ParseUint(filepath.Base(thread), 10, 32)
			_, is := PendingSignals(uint32(id))
			return is == killed && serves(uint32(id), connection, owner)
		})
	}
	return servedBy("/proc/[0-9]*/task/*", true) && !servedBy("/proc/[0-9]*", false)
}

// serves reports whether a thread has a connection's device or its mark open. Anyone can make a mark,
// so only the owner's counts.
func serves(thread, connection, owner uint32) bool {
	ids, visible := IDsOf(thread)
	dir := fmt.Sprintf("/proc/%d/task/%[1]d/", thread)
	files, _ := os.ReadDir(dir + "fd")
	return slices.ContainsFunc(files, func(file os.DirEntry) bool {
		if target, _ := os.Readlink(dir + "fd/" + file.Name()); target == "/memfd:"+markName(connection)+" (deleted)" {
			return visible && ids.UID == owner
		}
		info, _ := os.ReadFile(dir + "fdinfo/" + file.Name())
		return strings.Contains(string(info), fmt.Sprintf("fuse_connection:\t%d\n", connection))
	})
}

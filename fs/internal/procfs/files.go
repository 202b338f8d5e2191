package procfs

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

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

// ServedByKilled reports whether a killed thread still has a FUSE connection's device open. It
// needs Linux 6.16.
func ServedByKilled(connection uint32) bool {
	threads, _ := filepath.Glob("/proc/[0-9]*/task/*")
	for _, thread := range threads {
		id, _ := strconv.ParseUint(filepath.Base(thread), 10, 32)
		if _, killed := PendingSignals(uint32(id)); !killed {
			continue
		}
		files, _ := filepath.Glob(thread + "/fdinfo/*")
		for _, file := range files {
			if info, _ := os.ReadFile(file); strings.Contains(string(info), fmt.Sprintf("fuse_connection:\t%d\n", connection)) {
				return true
			}
		}
	}
	return false
}

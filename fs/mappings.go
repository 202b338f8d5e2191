package fs

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// possiblyMapped removes the handles of files that no process has a shared mapping of. FUSE is not
// told about mmap, so this asks /proc. A handle stays if its opener cannot be inspected.
func possiblyMapped(handles []*handle) []*handle {
	if len(handles) == 0 {
		return nil
	}
	mapped, inspected := map[object.InodeID]bool{}, map[uint32]bool{}
	for _, h := range handles {
		if _, tried := inspected[h.opener]; !tried {
			inspected[h.opener] = readSharedMappings(fmt.Sprintf("/proc/%d/maps", h.opener), mapped)
		}
	}
	others, _ := filepath.Glob("/proc/[0-9]*/maps") // they may have inherited a descriptor
	for _, path := range others {
		readSharedMappings(path, mapped)
	}
	return slices.DeleteFunc(handles, func(h *handle) bool { return inspected[h.opener] && !mapped[h.f.ino] })
}

// readSharedMappings adds the inode numbers of the shared mappings in a proc_pid_maps(5) file to a
// set, and reports whether it could read the file. It ignores the device: a match on another
// filesystem only costs cached pages.
func readSharedMappings(path string, into map[object.InodeID]bool) bool {
	const permissionsAt, inodeAt = 1, 4
	text, err := os.ReadFile(path)
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > inodeAt && strings.HasSuffix(fields[permissionsAt], "s") {
			ino, _ := strconv.ParseUint(fields[inodeAt], 10, 64)
			into[object.InodeID(ino)] = true
		}
	}
	return err == nil && len(text) > 0
}

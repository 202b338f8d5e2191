package fs

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// possiblyMapped removes the handles of files that no process has a shared mapping of. FUSE is not
// told about mmap, so this asks /proc. A handle stays if its opener cannot be inspected. A mapping
// is missed if an uninspectable process inherited the descriptor from an inspectable one.
func possiblyMapped(handles []*handle) []*handle {
	if len(handles) == 0 {
		return nil
	}
	mapped, inspected := map[object.InodeID]bool{}, map[uint32]bool{}
	for _, h := range handles {
		if _, tried := inspected[h.opener]; !tried {
			inspected[h.opener] = procfs.ReadSharedMappings(fmt.Sprintf("/proc/%d/maps", h.opener), mapped)
		}
	}
	others, _ := filepath.Glob("/proc/[0-9]*/maps") // they may have inherited a descriptor
	for _, path := range others {
		procfs.ReadSharedMappings(path, mapped)
	}
	return slices.DeleteFunc(handles, func(h *handle) bool { return inspected[h.opener] && !mapped[h.file.ino] })
}

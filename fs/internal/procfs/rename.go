package procfs

import (
	"bytes"
	"fmt"
	"os"
	"path"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Not every architecture has the older calls that rename.
const amd64Rename, amd64Renameat, arm64Renameat = 82, 264, 38

// IsRenaming reports whether a thread is known to be in a rename, of which one path ends with a name. That
// needs the right to trace the thread.
func IsRenaming(thread uint32, name string) bool {
	addresses := CurrentCall(thread).renamedPaths()
	if addresses == nil {
		return false
	}
	memory, err := os.Open(fmt.Sprintf("/proc/%d/mem", thread))
	if err != nil {
		return false
	}
	defer memory.Close()
	return slices.ContainsFunc(addresses, func(text string) bool {
		address, _ := strconv.ParseInt(text, 0, 64) // nothing is mapped at 0
		given, _, ended := bytes.Cut(readUntilNull(memory, address), []byte{0})
		return ended && path.Base(string(given)) == name
	})
}

// renamedPaths returns the addresses of a rename's two paths, or nil for another call.
func (c Call) renamedPaths() []string {
	fields := strings.Fields(string(c))
	switch number := c.number(); {
	case len(fields) < 5:
		return nil
	case number == amd64Rename && runtime.GOARCH == "amd64":
		return []string{fields[1], fields[2]}
	case number == unix.SYS_RENAMEAT2, number == amd64Renameat && runtime.GOARCH == "amd64", number == arm64Renameat && runtime.GOARCH == "arm64":
		return []string{fields[2], fields[4]}
	}
	return nil
}

// readUntilNull reads a path, and no page after its last. Such a page could be one that the mount has to supply.
func readUntilNull(memory *os.File, address int64) (text []byte) {
	pageSize := int64(os.Getpagesize())
	for len(text) < unix.PathMax && bytes.IndexByte(text, 0) < 0 {
		page := make([]byte, pageSize-address%pageSize)
		if _, err := memory.ReadAt(page, address); err != nil {
			break
		}
		text, address = append(text, page...), address+int64(len(page))
	}
	return text
}

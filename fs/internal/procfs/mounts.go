package procfs

import (
	"fmt"
	"os"
	"slices"

	"github.com/moby/sys/mountinfo"
)

// HasMountsWithin reports whether a thread sees a mount inside a filesystem of some type, or its mount
// table cannot be read.
func HasMountsWithin(thread uint32, fsType string) bool {
	f, err := os.Open(fmt.Sprintf("/proc/%d/mountinfo", thread))
	if err != nil {
		return true
	}
	defer f.Close()
	mounts, err := mountinfo.GetMountsFromReader(f, nil)
	outer := map[int]string{} // their mount points, by ID
	for _, m := range mounts {
		if m.FSType == fsType {
			outer[m.ID] = m.Mountpoint
		}
	}
	return err != nil || slices.ContainsFunc(mounts, func(m *mountinfo.Info) bool {
		dir, ok := outer[m.Parent]
		return ok && dir != m.Mountpoint
	})
}

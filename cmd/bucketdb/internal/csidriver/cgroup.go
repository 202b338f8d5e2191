//go:build linux

package csidriver

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"

	"github.com/skshohagmiah/bucketdb/internal/wait"
)

// groupKillPoll is how often the setting is cleared. The kubelet sets it again when it resizes a container.
const groupKillPoll = 10 * time.Second

// preventGroupKills keeps memory.oom.group clear for as long as the Mounter runs. With that setting
// the kernel would kill the workers of all mounts together.
func (m *Mounter) preventGroupKills() {
	dir, err := ownCgroup()
	for err == nil {
		if err = clearOOMGroup(dir); err == nil && wait.Sleep(m.lifetime, groupKillPoll) != nil {
			return
		}
	}
	if !errors.Is(err, os.ErrNotExist) { // cgroups v1 have no such setting
		m.Logger.Warn("a lack of memory may end all mounts of this machine; give the kubelet singleProcessOOMKill", "error", err)
	}
}

func clearOOMGroup(cgroup string) error {
	file := filepath.Join(cgroup, "memory.oom.group")
	if value, err := os.ReadFile(file); err != nil || string(value) == "0\n" {
		return err
	}
	return os.WriteFile(file, []byte("0"), 0)
}

// ownCgroup returns the directory of this process in the hierarchy of cgroups v2.
func ownCgroup() (string, error) {
	groups, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", err
	}
	mounts, err := mountinfo.GetMounts(mountinfo.FSTypeFilter("cgroup2"))
	if err != nil {
		return "", err
	}
	_, own, _ := strings.Cut("\n"+strings.TrimSpace(string(groups)), "\n0::") // which is the last line
	for _, m := range mounts {
		// The root of a mount from outside the cgroup namespace begins with "/..".
		if below, err := filepath.Rel(m.Root, own); err == nil && filepath.IsLocal(below) && !strings.HasPrefix(m.Root, "/..") {
			return filepath.Join(m.Mountpoint, below), nil
		}
	}
	return "", os.ErrNotExist
}

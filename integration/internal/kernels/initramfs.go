package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// bootModules are loaded before /usr is there. The kernel loads others on demand.
const bootModules = "virtio_pci virtio_blk virtio_net 9pnet_virtio 9p overlay crc32c_generic ext4 fuse"

// writeInitramfs assembles a guest's root directory in root, and archives it as root.cpio.
func (m machine) writeInitramfs(ctx context.Context, root string, p plan) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	depends, err := output(exec.CommandContext(ctx, "/sbin/modprobe",
		append([]string{"--config=/dev/null", "--show-depends", "-d", m.kernel, "-S", m.version, "-a"}, strings.Fields(bootModules)...)...))
	if err != nil {
		return err
	}
	copies := [][2]string{{self, "init"}, {m.packages + "/etc", "."}, {m.packages + "/var", "."}}
	for _, module := range submatches(`(?m)^insmod (.*\.ko)`, depends) {
		if name := filepath.Base(module); !slices.Contains(p.Modules, name) {
			p.Modules, copies = append(p.Modules, name), append(copies, [2]string{module, "modules"})
		}
	}
	for _, name := range []string{"alternatives", "ld.so.cache", "netconfig", "os-release"} {
		if path, err := filepath.EvalSymlinks("/etc/" + name); err == nil {
			copies = append(copies, [2]string{path, "etc"})
		}
	}
	if err := errors.Join(os.MkdirAll(root+"/modules", 0o755), mergeUsr(root)); err != nil {
		return err
	}
	for _, c := range copies {
		if err := run(ctx, "cp", "-a", c[0], filepath.Join(root, c[1])); err != nil {
			return err
		}
	}
	encoded, err := json.Marshal(p)
	for name, text := range map[string]string{
		planFile: string(encoded),
		"/etc/passwd": "root:x:0:0::/root:/bin/bash\nuser:x:1000:1000::/tmp:/bin/bash\n_rpc:x:101:65534::/:\n" +
			"statd:x:102:65534::/:\nnobody:x:65534:65534::/:\n",
		"/etc/group":   "root:x:0:\nuser:x:1000:\nnogroup:x:65534:\n",
		"/etc/hosts":   "127.0.0.1 localhost guest\n",
		"/etc/exports": "",
	} {
		err = errors.Join(err, os.WriteFile(root+name, []byte(text), 0o644), os.Chmod(root+name, 0o644))
	}
	if err != nil {
		return err
	}
	archive, err := cpio(root)
	if err != nil {
		return err
	}
	return os.WriteFile(root+".cpio", archive, 0o600)
}

// cpio archives a tree in the "newc" format, with root as the owner of everything.
func cpio(root string) ([]byte, error) {
	var archive bytes.Buffer
	pad := func() { archive.Write(make([]byte, -archive.Len()&3)) }
	add := func(name string, mode uint32, data []byte) {
		// The fields are inode, mode, user, group, links, time, size, four of devices, the name's size and a checksum.
		archive.WriteString("070701")
		for _, field := range []int{0, int(mode), 0, 0, 1, 0, len(data), 0, 0, 0, 0, len(name) + 1, 0} {
			fmt.Fprintf(&archive, "%08x", field)
		}
		archive.WriteString(name + "\x00")
		pad()
		archive.Write(data)
		pad()
	}
	err := filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		mode, data := info.Sys().(*syscall.Stat_t).Mode, []byte(nil)
		switch {
		case info.IsDir():
			mode |= 0o755 // whatever the umask
		case info.Mode().IsRegular():
			data, err = os.ReadFile(path)
		default:
			var target string
			target, err = os.Readlink(path)
			data = []byte(target)
		}
		add("."+strings.TrimPrefix(path, root), mode, data)
		return err
	})
	add("TRAILER!!!", 0, nil)
	return archive.Bytes(), err
}

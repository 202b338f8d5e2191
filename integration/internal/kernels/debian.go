package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/integration/internal/cache"
)

// guestPackages are unpacked for the guests, with those of their dependencies that the host lacks.
// Installing them would start their servers on the host.
const guestPackages = "nfs-common nfs-kernel-server rpcbind netbase systemd procps"

// kernelFiles are what a guest gets of a kernel's package. Most of the rest is drivers.
const kernelFiles = "./boot/vmlinuz-* */modules.* */kernel/fs/* */kernel/net/* */kernel/crypto/* */kernel/lib/* " +
	"*/drivers/virtio/* */virtio_blk.ko* */virtio_net.ko* */net_failover.ko* */veth.ko* */loop.ko*"

// suiteOf returns the release of Debian that has a series of kernels, or "".
func suiteOf(series string) string {
	return map[string]string{"5.10": "bullseye", "6.1": "bookworm", "6.12": "trixie"}[series]
}

// cached returns a directory of the cache, which is filled anew whenever contents changes.
func cached(name, contents string, fill func(dir string) error) (string, error) {
	return cache.Dir(fmt.Sprintf("kernels/%s-%.4x", name, sha256.Sum256([]byte(contents))), func(dir string) error {
		fmt.Printf("Downloading %s for the guests. This happens once.\n", name)
		if err := fill(dir); err != nil {
			return fmt.Errorf("download %s: %w", name, err)
		}
		return nil
	})
}

// fetchKernel returns a tree with boot/vmlinuz-VERSION and usr/lib/modules/VERSION.
func fetchKernel(ctx context.Context, series string) (dir, version string, err error) {
	dir, err = cached("linux-"+series, kernelFiles, func(dir string) error {
		err := unpack(ctx, dir, suiteOf(series), strings.Fields(kernelFiles), func(apt aptFunc) ([]string, error) {
			out, err := apt("apt-cache", "-o", "Dir::State::Status=/dev/null", "depends", "linux-image-amd64")
			return submatches(`Depends: (linux-image-\d\S+)`, out), err
		})
		if err != nil {
			return err
		}
		version, err := kernelVersion(dir, series)
		if err != nil {
			return err
		}
		if err := run(ctx, "find", dir, "-name", "*.ko.xz", "-exec", "xz", "-d", "{}", "+"); err != nil {
			return err
		}
		return run(ctx, "/sbin/depmod", "-b", dir, version)
	})
	if err == nil {
		version, err = kernelVersion(dir, series)
	}
	return dir, version, err
}

func kernelVersion(dir, series string) (string, error) {
	images, err := filepath.Glob(dir + "/boot/vmlinuz-" + series + ".*")
	if err != nil || len(images) != 1 {
		return "", fmt.Errorf("%s/boot has %d images of Linux %s", dir, len(images), series)
	}
	return strings.TrimPrefix(filepath.Base(images[0]), "vmlinuz-"), nil
}

// fetchPackages returns a tree with guestPackages, from the host's release of Debian.
func fetchPackages(ctx context.Context) (string, error) {
	release, err := os.ReadFile("/etc/os-release")
	if err != nil {
		return "", err
	}
	suite := submatches(`(?m)^VERSION_CODENAME=(\w+)`, string(release))
	if len(suite) != 1 || !slices.Contains(strings.Fields(string(release)), "ID=debian") {
		return "", errors.New("the guests mix the host's programs with Debian's, so the host must run Debian; a container will do")
	}
	return cached("packages-"+suite[0], guestPackages, func(dir string) error {
		return unpack(ctx, dir, suite[0], nil, func(apt aptFunc) ([]string, error) {
			wanted := strings.Fields(guestPackages)
			out, err := apt("apt-get", append([]string{"install", "--simulate", "--no-install-recommends"}, wanted...)...)
			return append(wanted, submatches(`(?m)^Inst (\S+) \(`, out)...), err
		})
	})
}

// aptFunc runs apt-get or apt-cache on the lists of one suite.
type aptFunc func(program string, args ...string) (string, error)

// unpack downloads the packages that choose names, and extracts the files that match patterns, or
// all, into dir. It leaves the state of the host's apt alone, and needs no root.
func unpack(ctx context.Context, dir, suite string, patterns []string, choose func(aptFunc) ([]string, error)) error {
	state, err := os.MkdirTemp("", "bucketdb-apt-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(state)
	apt := func(program string, args ...string) (string, error) {
		var flags []string
		for _, option := range []string{"Dir::Etc::SourceList=" + state + "/sources.list", "Dir::Etc::SourceParts=/dev/null", "Dir::State::Lists=" + state + "/lists",
			"Dir::Cache=" + state, "Acquire::Languages=none", "Acquire::Retries=5", "APT::Update::Error-Mode=any"} {
			flags = append(flags, "-o", option)
		}
		cmd := exec.CommandContext(ctx, program, append(flags, args...)...)
		cmd.Dir, cmd.Env = state, append(os.Environ(), "LC_ALL=C")
		return output(cmd)
	}
	mirror := cmp.Or(os.Getenv("BUCKETDB_DEBIAN_MIRROR"), "http://deb.debian.org/debian")
	source := fmt.Sprintf("deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] %s %s main\n", mirror, suite)
	if err := errors.Join(os.WriteFile(state+"/sources.list", []byte(source), 0o644), os.MkdirAll(state+"/lists/partial", 0o755), mergeUsr(dir)); err != nil {
		return err
	}
	if _, err := apt("apt-get", "update"); err != nil {
		return err
	}
	packages, err := choose(apt)
	if err != nil {
		return err
	}
	download := []string{"download"}
	for _, name := range packages {
		download = append(download, name+"/"+suite) // the host may have a later version, which the suite lacks
	}
	if _, err := apt("apt-get", download...); err != nil {
		return err
	}
	debs, err := filepath.Glob(state + "/*.deb")
	for _, deb := range debs {
		const extract = `dpkg-deb --fsys-tarfile "$1" | tar -x --keep-directory-symlink --wildcards -C "${@:2}"`
		if err := run(ctx, "bash", append([]string{"-o", "pipefail", "-c", extract, "bash", deb, dir}, patterns...)...); err != nil {
			return err
		}
	}
	return err
}

// mergeUsr makes bin, sbin, lib and lib64 in root links into usr.
func mergeUsr(root string) (err error) {
	for _, name := range []string{"bin", "sbin", "lib", "lib64"} {
		err = errors.Join(err, os.MkdirAll(root+"/usr/"+name, 0o755), os.Symlink("usr/"+name, root+"/"+name))
	}
	return err
}

// submatches returns what the one group of pattern matches in text.
func submatches(pattern, text string) (found []string) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, match[1])
	}
	return found
}

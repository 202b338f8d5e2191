//go:build linux

package main

import (
	"fmt"
	"math"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/fs"
)

// mountPrefix stands before a bucket in the mount table, and so in /etc/fstab: "mount -a" knows
// by it what is mounted already. "bucketdb" alone is all buckets.
const mountPrefix = "bucketdb"

// setHomeForMountHelper sets HOME, if it is missing and this program runs as /sbin/mount.fuse.bucketdb.
// systemd gives a mount no HOME, and mount.fuse3(8) sets one. So a line of /etc/fstab that relies on
// root's ~/.config/bucketdb works through either helper.
func setHomeForMountHelper(program string) {
	if !strings.HasPrefix(filepath.Base(program), "mount.") || os.Getenv("HOME") != "" {
		return
	}
	if me, err := user.Current(); err == nil {
		_ = os.Setenv("HOME", me.HomeDir) // it fails only for an invalid name
	}
}

// fromMount turns the command line of a mount helper into ours. "mount -t fuse.bucketdb SOURCE DIR -o OPTIONS",
// a line of /etc/fstab and a mount unit of systemd reach this program as "bucketdb SOURCE DIR -o OPTIONS" (by
// mount.fuse3(8)), or with more flags where it is linked as /sbin/mount.fuse.bucketdb. Any other line stays.
func fromMount(root *cobra.Command, args []string) []string {
	if len(args) < 4 || strings.HasPrefix(args[0], "-") || child(root, args[0]) != nil || !filepath.IsAbs(args[1]) {
		return args
	}
	line, options := []string{"mount", "--background"}, false
	for i := 2; i < len(args); i++ {
		switch args[i] {
		case "-o":
			if i++; i == len(args) {
				return args
			}
			line, options = append(line, "-o", args[i]), true
		case "-t", "-N": // the type, which is ours; a namespace that mount(8) has entered
			i++
		case "-n", "-s", "-v": // no mtab; sloppy; verbose
		default:
			return args
		}
	}
	if !options {
		return args
	}
	line = append(line, "--")
	if bucket, ours := strings.CutPrefix(args[0], mountPrefix+":"); ours || args[0] != mountPrefix {
		line = append(line, bucket)
	}
	return append(line, args[1])
}

// others are the options of /etc/fstab that are not for the filesystem, those that are as they are in every mount of ours, and dev
// and suid, which mount.fuse3 adds unasked.
var others = []string{"defaults", "auto", "noauto", "user", "nouser", "users", "nousers", "owner", "noowner", "group", "nogroup", "-netdev", "nofail", "comment",
	"dev", "suid", "norelatime", "lazytime", "nolazytime", "dirsync", "iversion", "noiversion", "mand", "nomand", "silent", "loud",
	"acl", "user-xattr", "default-permissions", "user-id", "group-id", "max-read", "nonempty"}

// fstabNames are those of our flags that mount(8) calls otherwise.
var fstabNames = map[string]string{"ro": "read-only", "noexec": "no-exec", "nosuid": "no-suid", "nodev": "no-dev", "noatime": "no-atime", "nodiratime": "no-dir-atime",
	"strictatime": "strict-atime", "nosymfollow": "no-symfollow"}

// opposites are the options that take back an earlier flag of the same command line. They leave
// the settings file alone, because mount(8) adds "rw" unasked.
var opposites = map[string]string{"rw": "read-only", "exec": "no-exec", "async": "sync", "atime": "no-atime", "diratime": "no-dir-atime",
	"relatime": "strict-atime", "nostrictatime": "strict-atime", "symfollow": "no-symfollow"}

// optionsFlag is "mount -o": the long flags of the command as mount(8) writes options, allow_other for --allow-other.
type optionsFlag struct{ c *cobra.Command }

func (o optionsFlag) String() string { return "" }
func (o optionsFlag) Type() string   { return "OPTIONS" }

func (o optionsFlag) Set(list string) error {
	for option := range strings.SplitSeq(list, ",") {
		name, value, valued := strings.Cut(option, "=")
		name = strings.ReplaceAll(name, "_", "-")
		if name == "" || strings.HasPrefix(strings.ToLower(name), "x-") || slices.Contains(others, name) {
			continue
		}
		if flag, ok := opposites[name]; ok {
			if !o.c.Flags().Changed(flag) {
				continue
			}
			name, value, valued = flag, "false", true
		}
		if ours, ok := fstabNames[name]; ok {
			name = ours
		}
		f := o.c.Flags().Lookup(name)
		switch {
		case f == nil || name == "options" || name == "help":
			return fmt.Errorf("there is no option %q; options are the long flags of 'bucketdb mount', such as endpoint=URL and allow_other, and the generic ones of mount(8)", option)
		case !valued && f.NoOptDefVal == "":
			return fmt.Errorf("option %q needs a value: %s=VALUE", option, option)
		case !valued:
			value = f.NoOptDefVal
		}
		if err := o.c.Flags().Set(name, value); err != nil {
			return fmt.Errorf("option %q: %w", option, err)
		}
	}
	return nil
}

// idMap reads ranges LOCAL:STORED[:COUNT], as --uid-map and --gid-map have them.
func idMap(flag string, ranges []string) (fs.IDMap, error) {
	var m fs.IDMap
	for _, text := range ranges {
		parts := strings.Split(text, ":")
		n := [3]uint32{2: 1}
		for i, part := range parts {
			v, err := strconv.ParseUint(part, 10, 32)
			if err != nil || len(parts) < 2 || len(parts) > 3 {
				return nil, cli.Usagef("--%s is %q; write LOCAL:STORED or LOCAL:STORED:COUNT, ids from 0 to %d", flag, text, uint32(math.MaxUint32))
			}
			n[i] = uint32(v)
		}
		m = append(m, fs.IDRange{Local: n[0], Stored: n[1], Count: n[2]})
	}
	return m, nil
}

// ownerID reads the value of --uid or --gid, an id or a name; nil if it is not given.
func ownerID(flag, value string) (*uint32, error) {
	if value == "" {
		return nil, nil
	}
	digits := value
	if strings.Trim(value, "0123456789") != "" {
		if u, err := user.Lookup(value); flag == "uid" && err == nil {
			digits = u.Uid
		} else if g, err := user.LookupGroup(value); flag == "gid" && err == nil {
			digits = g.Gid
		}
	}
	id, err := strconv.ParseUint(digits, 10, 32)
	if err != nil || id == math.MaxUint32 {
		return nil, cli.Usagef("--%s is %q, which is neither a known name nor a numeric ID", flag, value)
	}
	return new(uint32(id)), nil
}

func isLoopbackAddress(address string) bool {
	host, _, err := net.SplitHostPort(address)
	return err == nil && (host == "localhost" || net.ParseIP(host).IsLoopback())
}

package service

import (
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
)

// The sandbox of the units hides the first two sets of directories, and makes the third read-only.
func homeDirs() []string {
	return []string{"/home", "/root", "/run/user", resolve("/home"), resolve("/root")}
}
func tempDirs() []string   { return []string{"/tmp", "/var/tmp"} }
func systemDirs() []string { return []string{"/usr", "/boot", "/efi", "/etc"} }

// checkProgram returns an error if the service could not run program.
func checkProgram(program string) error {
	if err := checkPath(program); err != nil {
		return err
	}
	resolved, hidden := resolve(program), slices.Concat(homeDirs(), tempDirs())
	var problem string
	switch {
	case strings.ContainsAny(program, `"'\`):
		problem = "systemd allows no quotes or backslashes in the path of a program"
	case within(program, hidden...) || within(resolved, hidden...):
		problem = "its sandbox hides home directories and temporary ones"
	case closedParent(program) != "" || denies(resolved):
		problem = "the user " + userName + " has no permission for that"
	default:
		return nil
	}
	return cli.Advise(fmt.Errorf("the service cannot run %s: %s", cli.Quote(program), problem),
		"Run 'install bucketdb /usr/local/bin/', and repeat the command with %s.", releasedProgram)
}

// checkParents returns an error if the service's user could not reach dir.
func checkParents(dir string) error {
	closed := closedParent(dir)
	if closed == "" {
		return nil
	}
	return cli.Advise(fmt.Errorf("the user %s cannot reach %s, because it may not enter %s", userName, cli.Quote(dir), cli.Quote(closed)),
		"Allow that with 'chmod o+x %s', or mount the disk elsewhere, such as under /srv.", cli.Quote(closed))
}

// closedParent returns a directory above name that the service's user may not enter, or "".
func closedParent(name string) string {
	for _, dir := range []string{path.Clean(name), resolve(name)} {
		for dir != "/" {
			dir = path.Dir(dir)
			if denies(dir) {
				return dir
			}
		}
	}
	return ""
}

// denies reports whether the mode of a file keeps the service's user from running or entering it.
// That user may not exist yet. A file that cannot be examined denies nothing: it is yet to be
// created, or on a dead disk.
func denies(name string) bool {
	info, err := os.Stat(name)
	if err != nil {
		return false
	}
	var execute fs.FileMode = 0o001
	if account, err := user.Lookup(userName); err == nil {
		groups, _ := account.GroupIds() // without them, the bit for others decides
		uid, gid := ownerOf(info)
		switch {
		case uid == account.Uid:
			execute = 0o100
		case slices.Contains(groups, gid):
			execute = 0o010
		}
	}
	return info.Mode()&execute == 0
}

// resolve follows the symbolic links in as much of an absolute path as exists.
func resolve(name string) string {
	name = path.Clean(name)
	if resolved, err := filepath.EvalSymlinks(name); err == nil {
		return filepath.ToSlash(resolved)
	}
	if name == "/" {
		return name
	}
	return path.Join(resolve(path.Dir(name)), path.Base(name))
}

// within reports whether name is one of dirs, or lies below one.
func within(name string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasPrefix(path.Clean(name)+"/", dir+"/") })
}

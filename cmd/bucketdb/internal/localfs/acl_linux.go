package localfs

import (
	"errors"
	"io/fs"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ACLsOf returns the ACLs of the local file that info describes. Only files and directories have any.
func ACLsOf(path string, info fs.FileInfo) (a ACLs, err error) {
	if info.Mode().IsRegular() || info.IsDir() {
		a.Access, err = getACL(path, object.XattrACL)
	}
	if err == nil && info.IsDir() {
		a.Default, err = getACL(path, object.XattrDefaultACL)
	}
	if errors.Is(err, errors.ErrUnsupported) {
		return ACLs{Unsupported: true}, nil
	}
	return a, err
}

func getACL(path, name string) (string, error) {
	const usualSize = 256
	for value := make([]byte, usualSize); ; value = make([]byte, 2*len(value)) {
		switch n, err := unix.Getxattr(path, name, value); err {
		case nil:
			return string(value[:n]), nil
		case unix.ENODATA:
			return "", nil
		case unix.ERANGE, unix.EINTR:
		default:
			return "", &fs.PathError{Op: "read the ACL of", Path: path, Err: err}
		}
	}
}

// setACL removes the ACL if value is nil.
func setACL(path, name string, value []byte) (err error) {
	if value == nil {
		err = unix.Removexattr(path, name)
	} else {
		err = unix.Setxattr(path, name, value, 0)
	}
	if err != nil {
		return &fs.PathError{Op: "set the ACL of", Path: path, Err: err}
	}
	return nil
}

package localfs

import (
	"errors"
	"path/filepath"
)

// IsWithin reports whether dir is parent, or lies below it.
func IsWithin(dir, parent string) bool {
	dir, err1 := filepath.Abs(dir)
	parent, err2 := filepath.Abs(parent)
	below, err3 := filepath.Rel(parent, dir)
	return errors.Join(err1, err2, err3) == nil && filepath.IsLocal(below)
}

package locks

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// LocksRange reports whether a program holds a write lock on a part of a file.
func (m *Manager) LocksRange(cf *content.File) bool {
	fl := m.fileOf(cf, false)
	if fl == nil {
		return false
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return slices.ContainsFunc(fl.held, func(l object.Lock) bool { return l.Exclusive && (l.First > 0 || l.Last < object.LastByte) })
}

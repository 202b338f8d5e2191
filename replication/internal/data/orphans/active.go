package orphans

import (
	"maps"
	"slices"
)

// WatchUploads returns a function that reports whether all the uploads have ended that this process
// has in progress now.
func (au *Auditor) WatchUploads() (ended func() bool) {
	au.active.mu.Lock()
	defer au.active.mu.Unlock()
	uploads := slices.Collect(maps.Keys(au.active.widths))
	return func() bool { return !slices.ContainsFunc(uploads, au.active.has) }
}

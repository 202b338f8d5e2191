package content

// The cluster tests of package replication reach private state through these functions.

// DropPin releases a reader's pin without its knowledge, as if its node had been cut off.
func DropPin(r *Reader) {
	r.pin.Release()
	r.hasPin = false
}

// PrefetchedExtents returns how many extents a reader fetched with the inode.
func PrefetchedExtents(r *Reader) int { return len(r.prefetched.list) }

// BuffersAreFree reports whether no body holds any of the buffer budget.
func BuffersAreFree(store *Store) bool {
	uploads, _ := store.uploads.Usage()
	downloads, _ := store.downloads.Usage()
	return uploads+downloads == 0
}

package content

// FailHandles fails all further use of the file's open handles, because another file's locks guarded it and
// are lost.
func (fl *File) FailHandles() {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	for _, h := range fl.handles {
		h.lost.Store(true)
		h.save()
	}
}

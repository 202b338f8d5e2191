package diskcache

// Holds reports whether the cache has the intact bytes of a range that lies within the content.
// They count as used, but not as a hit or miss. It overwrites scratch, whose length is that of
// the range.
func (c *Cache) Holds(of Content, off int64, scratch []byte) bool {
	return c.readPrefix(of, off, scratch) == len(scratch)
}

// HasBegun reports whether the cache has some of the content's first block. It verifies nothing.
func (c *Cache) HasBegun(of Content) bool {
	var missing error
	return c.call(func(d *directory) error {
		_, missing = d.root.Lstat(of.block(0).name)
		return nil
	}) && missing == nil
}

// Capacity returns how many bytes of the most recently used blocks survive a sweep. It is 0 while
// the directory cannot be used.
func (c *Cache) Capacity() (int64, error) {
	var limit int64
	if !c.call(func(d *directory) (err error) {
		limit, err = d.room(d.usage.get())
		return err
	}) {
		return 0, nil
	}
	return sweepTo(limit), nil
}

// Footprint returns the bytes that a whole content of this size takes in a cache.
func Footprint(size int64) int64 { return roundUp(size) + (size+blockSize-1)/blockSize*headSize }

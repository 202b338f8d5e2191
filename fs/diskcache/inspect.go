package diskcache

// Holds reports whether the cache has the intact bytes of a range that lies within the content.
// They count as used, but not as a hit or miss. It overwrites scratch, whose length is that of
// the range.
func (c *Cache) Holds(of Content, off int64, scratch []byte) bool {
	return c.readPrefix(of, off, scratch) == len(scratch)
}

// HasBegun reports whether the cache has some of the content's first block. It verifies nothing.
func (c *Cache) HasBegun(of Content) bool {
	_, err := c.root.Lstat(of.block(0).name)
	return err == nil
}

// Capacity returns how many bytes of the most recently used blocks survive a sweep.
func (c *Cache) Capacity() (int64, error) {
	limit, err := c.room(c.usage.get())
	return sweepTo(limit), err
}

// Footprint returns the bytes that a whole content of this size takes in a cache.
func Footprint(size int64) int64 { return roundUp(size) + (size+blockSize-1)/blockSize*headSize }

package model

import (
	"fmt"
	"sync"
)

// Counter is the size of a file to which clients only append. That never falls, so its calls can be
// checked as they return, however many have an unknown outcome. It is safe for concurrent use.
type Counter struct {
	mu          sync.Mutex
	least, most int64
}

// Begin starts a call that appends some bytes, or none. If that succeeds, check takes the size afterwards.
func (c *Counter) Begin(appends int64) (check func(size int64) error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.most += appends
	least := c.least + appends
	return func(size int64) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.least = max(c.least, size); size < least || size > c.most {
			return fmt.Errorf("after appending %d bytes the size is %d, want %d to %d", appends, size, least, c.most)
		}
		return nil
	}
}

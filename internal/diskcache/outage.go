package diskcache

import (
	"errors"
	"os"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// maxCalls bounds the calls on the disk, and so the threads and buffers that a hung one can hold.
	maxCalls = 16
	// probeInterval is how often the directory is tried during an outage.
	probeInterval = time.Second
	// quietTime follows an outage. A disk that keeps failing again within it is not worth more lines.
	quietTime = time.Minute
)

var errHung = errors.New("its disk does not respond")

// outage lasts from a failure until a probe succeeds. Nothing is written meanwhile.
type outage struct {
	cause  error
	hung   bool         // nothing is read either
	warned *atomic.Bool // shared with the outage that this one has worsened
}

// call runs do in a goroutine, and reports whether it succeeded in time. Otherwise do may still be
// running, so its results must not be touched.
func (c *Cache) call(do func(*directory) error) bool {
	d := c.begin()
	return d != nil && c.finish(d, do)
}

// begin admits a call, which must then be passed to finish. It returns nil to bypass the cache.
func (c *Cache) begin() *directory {
	d := c.dir.Load()
	if o := c.outage.Load(); o != nil && (o.hung || d == nil) {
		c.warn()
		return nil
	} else if d == nil {
		return nil // it is closed
	}
	select {
	case c.calls <- struct{}{}:
		return d
	default: // starting a timer can wake another thread
	}
	select {
	case c.calls <- struct{}{}:
		return d
	case <-time.After(c.opts.Timeout):
		return nil // the calls ahead decide whether it is hung
	}
}

func (c *Cache) finish(d *directory, do func(*directory) error) bool {
	result := make(chan error, 1)
	go func() {
		defer func() { <-c.calls }()
		result <- do(d)
	}()
	timeout := time.NewTimer(c.opts.Timeout)
	defer timeout.Stop()
	err := errHung
	select {
	case err = <-result:
	case <-timeout.C:
	}
	if err != nil {
		d.wake.Notify() // a sweep may make room
		c.fail(d, err)
		c.warn()
	}
	return err == nil
}

// fail begins an outage, unless the directory has been replaced since.
func (c *Cache) fail(d *directory, err error) {
	if c.dir.Load() == d && !errors.Is(err, os.ErrClosed) {
		c.beginOutage(err)
	}
}

func (c *Cache) beginOutage(cause error) {
	for {
		old, o := c.outage.Load(), &outage{cause, cause == errHung, new(atomic.Bool)}
		if old != nil && (old.hung || !o.hung) {
			return
		} else if old != nil {
			o.warned = old.warned
		}
		if c.outage.CompareAndSwap(old, o) {
			c.failure.Notify()
			return
		}
	}
}

// warn logs the outage, if there is one, once. That waits for the first call or probe, because a
// mount in the background has no log yet when it opens its cache.
func (c *Cache) warn() {
	if o := c.outage.Load(); o != nil && !c.isQuiet() && !o.warned.Swap(true) {
		c.opts.Logger.Warn("cannot use the cache directory; reading from the cluster until it works again", "dir", c.opts.Dir, "error", o.cause)
	}
}

func (c *Cache) isQuiet() bool {
	at := c.recovered.Load()
	return at != nil && time.Since(*at) < quietTime
}

// supervise opens the directory, ends outages, and closes it. It may hang with the disk.
func (c *Cache) supervise(opened chan<- error) {
	defer func() {
		var err error
		if d := c.dir.Swap(nil); d != nil {
			err = d.close()
		}
		if c.covered != nil {
			err = errors.Join(err, c.covered.Close())
		}
		c.closed <- err
	}()
	opened <- c.reopen()
	for {
		var due <-chan time.Time
		if c.outage.Load() != nil {
			due = time.After(probeInterval)
		}
		select {
		case <-c.quit:
			return
		case <-c.failure:
		case <-due:
			c.tryAgain()
		}
	}
}

// tryAgain ends the outage if the directory works.
func (c *Cache) tryAgain() {
	o := c.outage.Load()
	if c.warn(); o.hung && len(c.calls) > 0 {
		return
	}
	err := errRemoved
	if d := c.dir.Load(); d != nil {
		err = d.probe()
	}
	if err != nil && err != errFull && !errors.Is(err, syscall.ENOSPC) { // its path may lead to a new one
		if err = c.reopen(); err == nil {
			err = c.dir.Load().probe()
		}
	}
	if err != nil {
		return
	}
	if c.recovered.Store(new(time.Now())); c.outage.CompareAndSwap(o, nil) && o.warned.Load() {
		c.opts.Logger.Info("the cache directory works again", "dir", c.opts.Dir)
	}
}

// reopen replaces the directory by what its path leads to now.
func (c *Cache) reopen() error {
	d, err := c.openDirectory()
	if err != nil {
		return err
	}
	old := c.dir.Swap(d)
	go d.run()
	if old != nil {
		_ = old.close() // it has failed already
	}
	return nil
}

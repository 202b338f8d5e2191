package disks

import (
	"fmt"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/chunk"
)

// A disk that hangs maxHangs times within hangWindow takes no more writes, since each hang stalls the
// node for seconds.
const (
	maxHangs   = 3
	hangWindow = time.Hour
)

// pastHang is a hang from which a disk has returned.
type pastHang struct {
	hang  *chunk.Hang
	ended time.Time
}

// stillHangs reports whether calls that the chunk store has abandoned are still in progress.
func (set *Set) stillHangs(dir string) bool {
	h := set.store.Hang(dir)
	if h == nil {
		return false
	}
	select {
	case <-h.Ended():
		return false
	default:
		return true
	}
}

// noteReturn counts a disk's last hang, and returns why it must be attached read-only, or nil.
func (set *Set) noteReturn(id, dir string) error {
	h := set.store.Hang(dir)
	if h == nil || set.lastAt[dir] != id { // a replacement does not inherit the hang
		return set.distrusted[id]
	}
	past := slices.DeleteFunc(set.hangs[id], func(p pastHang) bool { return p.hang == h || time.Since(p.ended) > hangWindow })
	set.hangs[id] = append(past, pastHang{h, time.Now()})
	switch {
	case set.distrusted[id] != nil:
	case h.Fault() != nil:
		set.distrusted[id] = h.Fault()
	case len(set.hangs[id]) >= maxHangs:
		set.distrusted[id] = fmt.Errorf("it has hung %d times within an hour", maxHangs)
	}
	return set.distrusted[id]
}

// unlock releases a disk's lock, as soon as no abandoned call can change the disk any more.
func (set *Set) unlock(a *attachment) error {
	if a.lock == nil {
		return nil
	}
	if h := set.store.Hang(a.dir); h != nil && set.stillHangs(a.dir) {
		go func() {
			<-h.Ended()
			_ = a.lock.Close() // nothing was written
		}()
		return nil
	}
	return a.lock.Close()
}

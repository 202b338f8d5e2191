package fs_test

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// nearItsQuota is a cluster with little room, whose node can die with the reservation that it
// keeps.
type nearItsQuota struct {
	nodeClient
	in object.InodeID

	mu     sync.Mutex
	room   int64
	lost   bool // writes are refused: the dead node's reservation is in their way
	missed bool // and one was. No renewal comes before it
}

func (c *nearItsQuota) GetRoom(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	n, err := c.nodeClient.GetRoom(ctx, ino)
	if err == nil {
		n.RoomIn = c.in
	}
	return n, err
}

func (c *nearItsQuota) Reserve(_ context.Context, _ object.InodeID, least, most int64) (api.Reservation, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if least > c.room {
		return api.Reservation{Quota: true}, nil
	}
	c.lost = c.lost && !c.missed
	return api.Reservation{Bytes: min(most, c.room)}, nil
}

func (c *nearItsQuota) Write(ctx context.Context, ino object.InodeID, off int64, body io.Reader, o api.WriteOptions) (*object.Inode, int64, error) {
	c.mu.Lock()
	lost := c.lost
	c.missed = lost
	c.mu.Unlock()
	if lost {
		return nil, 0, &object.Error{Kind: object.KindQuota}
	}
	return c.nodeClient.Write(ctx, ino, off, body, o)
}

func (c *nearItsQuota) loseNode() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lost = true
}

// nearQuota opens a file of 100 dots where so many bytes are left.
func nearQuota(t *testing.T, room int64) (*nearItsQuota, *fs.Server, *os.File) {
	cluster := newCluster(t)
	c := &nearItsQuota{nodeClient: cluster, in: root(t, cluster), room: room}
	dir, s := mountOn(t, c, slowWriteback)
	f, _ := openLog(t, dir, cluster, []byte(strings.Repeat(".", 100)), 0)
	return c, s, f
}

// Losing a reservation with its node does not publish half of a change.
func TestDraftOutlivesItsReservation(t *testing.T) {
	c, s, f := nearQuota(t, 100)
	writeAt(t, f, 0, "first")
	fs.Spill(s)
	writeAt(t, f, 50, "second")
	c.loseNode()
	fs.Spill(s)
	if got := content(t, c.nodeClient, "log"); got != strings.Repeat(".", 100) {
		t.Errorf("before the close: %q", got)
	}
	ok(t, f.Close())
	if got := strings.ReplaceAll(content(t, c.nodeClient, "log"), ".", ""); got != "firstsecond" {
		t.Errorf("after it: %q", got)
	}
}

// Accepted writes are stored after a failover, even if the overwrites exceed the free space.
func TestGrowthOutlivesItsReservation(t *testing.T) {
	c, _, f := nearQuota(t, 15)
	writeAt(t, f, 100, "0123456789")
	writeAt(t, f, 50, strings.Repeat("x", 50))
	c.loseNode()
	ok(t, f.Close())
	if got := content(t, c.nodeClient, "log"); !strings.HasSuffix(got, "x0123456789") {
		t.Errorf("%q", got)
	}
}

// failingQuota is a cluster with a full quota, whose first requests for a reservation fail.
type failingQuota struct {
	nodeClient
	in       object.InodeID
	room     *int64 // set if the disks are low
	failure  object.Kind
	failures atomic.Int32
}

func (c *failingQuota) GetRoom(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	n, err := c.nodeClient.GetRoom(ctx, ino)
	if err == nil {
		n.Room, n.RoomIn = c.room, c.in
	}
	return n, err
}

func (c *failingQuota) Reserve(context.Context, object.InodeID, int64, int64) (api.Reservation, error) {
	if c.failures.Add(-1) >= 0 {
		return api.Reservation{}, &object.Error{Kind: c.failure}
	}
	return api.Reservation{Quota: true, Granted: true, Anywhere: c.room == nil}, nil
}

func TestWriteUnderAQuotaOutwaitsAFailedReservation(t *testing.T) {
	for name, c := range map[string]*failingQuota{
		"overload":  {failure: object.KindOverload},
		"low disks": {failure: object.KindUnavailable, room: new(int64(1 << 20))},
	} {
		t.Run(name, func(t *testing.T) {
			c.nodeClient = newCluster(t)
			c.in = root(t, c.nodeClient)
			dir, _ := mountOn(t, c, slowWriteback)
			f, _ := openLog(t, dir, c.nodeClient, []byte("."), 0)
			for i := range 2 { // before and after the first response
				c.failures.Store(1)
				if _, err := f.WriteAt([]byte("more"), 1); !errors.Is(err, syscall.EDQUOT) {
					t.Fatalf("write %d: %v", i, err)
				}
			}
		})
	}
}

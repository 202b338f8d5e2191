package datadir

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math/bits"
	"path/filepath"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/steward"
)

// ResponseTimeout is how long Within waits for a data disk.
const ResponseTimeout = 30 * time.Second

// ErrNoResponse is the error for a disk for which Within has waited in vain.
var ErrNoResponse = fmt.Errorf("it does not respond: %w", syscall.ETIMEDOUT)

// Within runs do, and reports whether it ended within ResponseTimeout. It runs nothing while an
// earlier call for the same path hangs. A pause of the process counts as one second.
func (d *Dir) Within(ctx context.Context, path string, do func()) bool {
	if abs, err := filepath.Abs(path); err == nil {
		path = abs
	}
	if _, busy := d.busy.LoadOrStore(path, true); busy {
		return false
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer d.busy.Delete(path)
		do()
	}()
	for range ResponseTimeout / time.Second {
		select {
		case <-done:
			return true
		case <-ctx.Done():
			return false
		case <-time.After(time.Second):
		}
	}
	return false
}

// ReadDiskIdentity is ReadIdentity for a storage path, whose disk may hang.
func (d *Dir) ReadDiskIdentity(dir string) (*Identity, error) {
	var ident *Identity
	var err error
	if !d.Within(context.Background(), dir, func() { ident, err = ReadIdentity(d.FS, dir) }) {
		return nil, ErrNoResponse
	}
	return ident, err
}

// DiskIdentity returns the identity of one of a store's disks.
func DiskIdentity(store, disk string) *Identity {
	return &Identity{Version: formatFirst, Store: store, Disk: disk}
}

// RepairFlippedBit rewrites the identity of a storage path if it differs in one bit from that of one
// of the given disks. IDs are random, so no other disk comes that close. Anything else is left for
// Validate, as is a store whose own two records of its ID disagree.
func (d *Dir) RepairFlippedBit(dir string, disks []string) error {
	store, _ := ReadIdentity(d.FS, d.MetadataPath)
	member, _ := steward.LoadIdentity(d.FS, d.MetadataPath)
	if store == nil || member == nil || store.Store != hex.EncodeToString(member.Store[:]) {
		return nil
	}
	found, err := ReadPrefix(d.FS, OpRead, filepath.Join(dir, identityFile), 64<<10)
	if err != nil {
		return err
	}
	for _, disk := range disks {
		ident := DiskIdentity(store.Store, disk)
		want, _ := json.MarshalIndent(ident, "", "  ") // it has only strings and numbers
		if !OneBitApart(found, append(want, '\n')) {
			continue
		}
		lock, err := d.LockDisk(dir)
		if err != nil {
			return err
		}
		defer lock.Close()
		d.Log.Warn("a disk's identity is damaged, and is written again", "disk", disk, "path", dir)
		return WriteIdentity(d.FS, dir, ident)
	}
	return nil
}

// OneBitApart reports whether flipping exactly one bit of a gives b.
func OneBitApart(a, b []byte) bool {
	if len(a) != len(b) {
		return false
	}
	flipped := 0
	for i := range a {
		flipped += bits.OnesCount8(a[i] ^ b[i])
	}
	return flipped == 1
}

package quota

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"math/bits"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A tenant is a user with roles in only some buckets. It shares the disks with users whose activity it
// must not see, and whom it must not lock out. See DESIGN.md, "Tenants".

const (
	// tenantFloor is how much of the last free space one tenant may reserve in full, so that it can
	// fill the disks with writes of the usual sizes.
	tenantFloor = 8 << 20
	// shownBits is how many significant bits of the free space a tenant sees while that is not low.
	shownBits = 4
)

// tenantID identifies a tenant among reservations. 0 stands for all other users.
type tenantID uint64

func tenantOf(user string) tenantID {
	if user == "" {
		return 0
	}
	sum := sha256.Sum256([]byte(user))
	return tenantID(binary.BigEndian.Uint64(sum[:]) | 1)
}

// ofTenant limits a headroom for a tenant whose reservations and requests sum to reserved. It may have
// half of what the others leave.
func (h headroom) ofTenant(reserved int64) headroom {
	allowed := func(free int64) int64 { return max(free/2, min(free, tenantFloor)) }
	return headroom{left: allowed(h.left), available: min(h.available, allowed(h.available+reserved)-reserved)}
}

// TenantUsageAt is UsageAt without what the disks reveal of other users. The free space is rounded down,
// and the used space is that of the bucket's quota, or none.
func (enf *Enforcer) TenantUsageAt(ctx context.Context, ino object.InodeID) (types.Usage, error) {
	disks, quota, err := enf.capacitiesAt(ctx, ino)
	if disks.FreeBytes >= lowSpace { // below that, reservations show it anyway
		disks.FreeBytes = roundDown(disks.FreeBytes)
	}
	var u types.Usage
	within := func(onDisks, limit, left uint64) (total, free uint64) {
		if limit == 0 {
			return onDisks, onDisks
		}
		u.Quota = u.Quota || left < onDisks
		free = min(left, onDisks)
		return limit - min(left, limit) + free, free
	}
	u.TotalBytes, u.FreeBytes = within(disks.FreeBytes, quota.TotalBytes, quota.FreeBytes)
	u.TotalInodes, u.FreeInodes = within(roundDown(disks.FreeInodes), quota.TotalInodes, quota.FreeInodes)
	return u, err
}

// roundDown keeps shownBits significant bits of n, and so lowers it by less than an eighth.
func roundDown(n uint64) uint64 {
	hidden := max(0, bits.Len64(n)-shownBits)
	return n >> hidden << hidden
}

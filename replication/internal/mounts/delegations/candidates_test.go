package delegations

import (
	"bytes"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// grantTo delegates testDir to the holder with a number.
func (b *bench) grantTo(i int) bool {
	req := &Request{Holder: namespace.HolderID{2, byte(i), byte(i >> 8)}, Seq: 1, Dir: testDir}
	return b.grant(req, &window{term: b.term}, &Page{Dir: &object.Inode{ID: testDir, Bucket: testBucket}}, nil, time.Now()) != nil
}

func TestUnrelatedChangeVisitsNoHolder(t *testing.T) {
	onBench(t, func(b *bench) {
		for i := range 1000 {
			b.grantTo(i)
		}
		b.mustAcquire()
		p, own := b.partition(1), b.holders[mount].shares[1]
		for _, c := range []struct {
			by   *share
			ino  object.InodeID
			want int
		}{{nil, testBucket, 0}, {own, testFile, 0}, {nil, testFile, 1001}, {own, testDir, 1001}} {
			if got := len(p.candidates(c.by, []object.InodeID{c.ino})); got != c.want {
				b.Errorf("a change of %s visits %d holders, want %d", c.ino, got, c.want)
			}
		}
		time.Sleep(2 * holderIdle)
		if b.sweep(); len(p.covered) > 0 {
			b.Errorf("counts outlive their holders: %v", p.covered)
		}
	})
}

func TestFullTableIsLogged(t *testing.T) {
	onBench(t, func(b *bench) {
		for i := range maxHolders {
			if !b.grantTo(i) || len(b.logged.Bytes()) > 0 {
				b.Fatalf("holder %d: %s", i, b.logged.Bytes())
			}
		}
		if b.grantTo(maxHolders) || !bytes.Contains(b.logged.Bytes(), []byte("max_mounts=16384")) {
			b.Errorf("one holder too many: %q", b.logged.Bytes())
		}
	})
}

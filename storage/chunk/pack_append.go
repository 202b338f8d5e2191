package chunk

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// activePack is the pack that takes a disk's appends.
type activePack struct {
	packFile
	identity vfs.Identity
	direct   vfs.File // the same file, past the page cache; may be nil
	end      int64    // the offset of the next record; guarded by packSet.appending
	appends  sync.WaitGroup
	lost     atomic.Bool // its name does not lead to it any more

	mu        sync.Mutex // guards unsettled
	unsettled []int64    // the offsets of the appends in progress, ascending
}

// newRecord is a chunk that is to be appended. Its image is head, then body.
type newRecord struct {
	id    object.ChunkID
	old   location // the record that it replaces, if any
	paged bool
	size  int64
	head  func() []byte // called after the body is written, so that hashing overlaps with that
	body  [][]byte
}

// placedAt returns the record's location if it starts at an offset of a pack.
func (r newRecord) placedAt(pack uint32, start int64) location {
	if r.paged {
		return location{pack, uint32(start + blockSize), uint32(r.size)}
	}
	return location{pack, uint32(start + markerSize), uint32(r.size)}
}

func (p *encoded) record(id object.ChunkID, old location, sum func() [32]byte) newRecord {
	return newRecord{id: id, old: old, paged: p.paged, size: p.fileSize(), body: p.parts, head: func() []byte {
		p.id, p.sha = id, sum()
		return appendHeader(nil, p.header, p.checksums)
	}}
}

// append makes records durable with one sync, which concurrent calls share. It then erases those that
// they replace, which must be in one pack. stored reports that the index has the new ones, even
// after an error.
func (ps *packSet) append(records ...newRecord) (stored bool, err error) {
	x, err := ps.beginChange()
	if err != nil {
		return false, err
	}
	defer ps.endChange()
	var replaced []location
	for _, r := range records {
		if r.old.exists() {
			replaced = append(replaced, r.old)
		}
	}
	var old packFile
	if len(replaced) > 0 { // opened first, because a failure after the append costs the disk
		if old, err = x.openPack(OpErase, replaced[0].pack, os.O_RDWR); errors.Is(err, fs.ErrNotExist) {
			x.suspect(replaced[0].pack, err)
			replaced, err = nil, nil
		} else if err != nil {
			return false, err
		} else {
			defer old.Close()
		}
	}
	if err = ps.write(x, records); errors.Is(err, vfs.ErrRemoved) {
		err = ps.write(x, records) // to a new pack
	}
	if err != nil {
		return false, err
	}
	if len(replaced) > 0 {
		if _, err = ps.erase(old, replaced, discard); err != nil {
			ps.disk.fail(err) // or a deletion would leave the old record live
		}
	}
	return true, err
}

func (ps *packSet) write(x *index, records []newRecord) error {
	a, markers, err := ps.reserve(x, records)
	if err != nil {
		return err
	}
	defer a.settle(markers[0].start())
	for i, r := range records {
		if err := a.writeRecord(r, markers[i]); err != nil {
			x.addPack(a.name, markers[i].end()) // dead space
			ps.abandon(a, markers[:i+1])
			return err
		}
	}
	// Not cancelable: the file must stay open until the sync has ended.
	if err := ps.syncs.sync(context.Background(), a.Name(), func() error { return a.Sync(OpPackSync) }); err != nil {
		return err
	}
	if err := a.identity.Check(OpPackCheck); err != nil {
		x.addPack(a.name, markers[len(markers)-1].end())
		x.suspect(a.name.number, err) // it has these records, should it come back
		if x.setMissing(a.name.number, true); !a.lost.Swap(true) {
			ps.disk.reportLoss()
		}
		return err
	}
	for i, r := range records {
		x.set(markers[i].entry, r.old)
	}
	return nil
}

// reserve allots consecutive places in the active pack. Unless it fails, the caller must call settle.
func (ps *packSet) reserve(x *index, records []newRecord) (*activePack, []marker, error) {
	ps.appending.Lock()
	defer ps.appending.Unlock()
	if ps.active != nil && (ps.active.end >= ps.limits.packBytes || ps.active.lost.Load()) {
		ps.sealLocked()
	}
	if ps.active == nil {
		if err := ps.create(x); err != nil {
			return nil, nil, err
		}
	}
	a := ps.active
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := ps.disk.failure(); err != nil { // no marker may vouch for an append whose sync failed
		return nil, nil, err
	}
	a.appends.Add(1)
	a.unsettled = append(a.unsettled, a.end)
	markers := make([]marker, len(records))
	for i, r := range records {
		markers[i] = marker{entry{r.id, r.placedAt(a.name.number, a.end)}, uint32(a.unsettled[0])}
		a.end = markers[i].end()
	}
	return a, markers, nil
}

func (a *activePack) settle(start int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.unsettled = slices.DeleteFunc(a.unsettled, func(at int64) bool { return at == start })
	a.appends.Done()
}

// create starts a pack. The caller holds ps.appending.
func (ps *packSet) create(x *index) error {
	d, name := ps.disk, packName{ps.next, newSalt()}
	if err := d.failure(); err != nil { // only the last pack may have torn records
		return err
	}
	if !ps.hasDirs {
		err := errors.Join(d.fs.MkdirAll(OpMkdir, d.packsDir(), privateDir), d.fs.MkdirAll(OpMkdir, d.indexDir(), privateDir))
		if err == nil {
			err = d.sync(context.Background(), d.dir)
		}
		if err != nil {
			return err
		}
		ps.hasDirs = true
	}
	ps.next++
	x.addPack(name, 0) // so that Compact removes what a failure leaves
	f, err := d.fs.OpenFile(OpPack, d.packPath(name), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	identity, err := vfs.Identify(d.fs, f)
	if err == nil {
		err = d.sync(context.Background(), d.packsDir())
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	pack := packFile{f, name}
	ps.active = &activePack{packFile: pack, identity: identity, direct: d.openDirect(pack)}
	return nil
}

func newSalt() uint64 {
	var b [8]byte
	rand.Read(b[:]) // never fails
	return binary.BigEndian.Uint64(b[:])
}

// anyPack makes seal close whichever pack is active.
const anyPack = 0

// seal returns once a pack has no appends in progress, and takes no more.
func (ps *packSet) seal(number uint32) {
	ps.appending.Lock()
	defer ps.appending.Unlock()
	if ps.active != nil && (number == anyPack || number == ps.active.name.number) {
		ps.sealLocked()
	}
}

func (ps *packSet) sealLocked() {
	ps.active.appends.Wait()
	_ = ps.active.Close() // every acknowledged record was synced
	if ps.active.direct != nil {
		_ = ps.active.direct.Close()
	}
	ps.active = nil
}

// writeRecord writes the marker last, so that a failed write of the body leaves no live record.
func (a *activePack) writeRecord(r newRecord, m marker) error {
	at := int64(m.offset) + r.size
	for _, part := range r.body {
		at -= int64(len(part))
	}
	begin, to, parts := at, a.File, r.body
	if pages := wholePages(r.body); r.paged && a.direct != nil && len(pages) > 0 {
		to, parts = a.direct, pages
	}
	written := writeParts(to, parts, at) // the loop writes the rest, and so meets any lasting error
	for _, part := range r.body {
		skip := min(written, int64(len(part)))
		if written -= skip; skip < int64(len(part)) {
			if _, err := a.WriteAt(part[skip:], at+skip); err != nil {
				return err
			}
		}
		at += int64(len(part))
	}
	if r.paged { // its body shares no page with its head
		beginWriteout(a.File, begin, at-begin)
	}
	b := make([]byte, int64(m.offset)-m.start(), begin-m.start())
	m.append(b[:0], a.name.salt)
	_, err := a.WriteAt(append(b, r.head()...), m.start())
	return err
}

// abandon makes sure that a failed append leaves no live record.
func (ps *packSet) abandon(a *activePack, markers []marker) {
	var written []location
	for _, m := range markers {
		live, err := a.isLive(m.entry)
		if live || err != nil {
			written = append(written, m.location)
		} else {
			punchHole(a.File, m.start(), m.span())
		}
	}
	if len(written) == 0 {
		return
	}
	// With a descriptor of its own: a sync of the shared one could consume the error of another append.
	f, err := ps.index.Load().openPack(OpErase, a.name.number, os.O_RDWR)
	if err == nil {
		_, err = ps.erase(f, written, discard)
		closeWith(f, &err)
	}
	if err != nil {
		ps.disk.fail(err)
	}
}

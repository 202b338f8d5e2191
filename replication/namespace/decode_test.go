package namespace

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func encoded(t testing.TB, record any) []byte {
	t.Helper()
	b, err := codec.enc.Marshal(record)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// commonRecord has a distinct value in every field that commonRecordInto decodes.
func commonRecord() inodeRec {
	return inodeRec{Still: true, Kept: 1, Gone: 2, Linkable: true, Counted: true, Next: 3, Since: 4, InlineSince: 5, MarkedIn: 6,
		Hints: hints{7}, Trail: trail{11}, PermissionTrail: trail{12},
		Unlinked: true, Uncharged: 8, LastCopy: 9, SavedAs: hints{10}, LockCopied: true, I: object.Inode{
			ID: 1 << 60, Type: object.TypeSymlink, Mode: 0o644, UID: 1 << 31, GID: 24, Nlink: 23, Size: 1 << 40,
			Atime: 1<<62 + 1, Mtime: 1<<62 + 2, Ctime: 1<<62 + 3, Btime: 1<<62 + 4, Version: 256, Change: 65536,
			Content: object.ContentID{1, 15: 2}, Inline: true, Target: "\xff", Rdev: 5, Parent: 6, Implicit: true,
			ContentType: "text/plain", ETagValue: "tag", SHA256: []byte{7}, Meta: map[string]string{"a": "b", "c": ""},
			Xattrs: map[string][]byte{"d": {8}, "e": {}}, Blocks: 9, Scheme: 10, Bucket: 11, Null: true, CopyOf: 12,
			CopyAt: 13, DraftOf: 14, Modified: 15, Previous: 16, Moved: 17, VersionLinks: 18,
		}}
}

func TestCommonRecordsSkipTheCodec(t *testing.T) {
	t.Parallel()
	rec := commonRecord()
	b := encoded(t, rec)
	n := new(object.Inode)
	ok := commonRecordInto(b, n, new(inodeRec))
	whole, _ := decodeInodeRec(b)
	clear(b) // the store reuses it
	if !ok || !reflect.DeepEqual(*whole, rec) || !reflect.DeepEqual(*n, rec.I) {
		t.Errorf("decoded %v:\n got %+v\nwant %+v", ok, *whole, rec)
	}
	dentry := dentryRec{Inode: 1 << 60, Type: object.TypeDirectory, Renamed: 1 << 50, Copied: 6}
	if got, ok := commonDentry(encoded(t, dentry)); !ok || got != dentry {
		t.Errorf("decoded %v: got %+v, want %+v", ok, got, dentry)
	}
}

// FuzzDecodeRecords checks that the decoders accept what the codec does, with the same result.
func FuzzDecodeRecords(f *testing.F) {
	for _, record := range []any{
		inodeRec{}, inodeRec{Dead: &TxRef{}}, inodeRec{I: object.Inode{Mtime: -1}},
		inodeRec{I: object.Inode{At: &object.Spot{Name: "a"}, SSE: &object.SSE{}, Retain: &object.Retention{}}},
		inodeRec{I: object.Inode{Xattrs: map[string][]byte{"nil": nil}}},
		dentryRec{Inode: 1, Type: 2}, dentryRec{Inode: 1, Tx: &TxRef{Decider: 3}},
	} {
		f.Add(encoded(f, record))
	}
	f.Add([]byte{cborMap | 2, 1, 1, 1, 2})    // a key twice
	f.Add([]byte{cborMap | 1, 2, 25, 1, 0})   // a type out of range
	f.Add([]byte{cborMap | 1, 1, 1, cborMap}) // trailing data
	common := encoded(f, commonRecord())
	for end := len(common); end >= 0; end -= 7 {
		f.Add(common[:end])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var inode inodeRec
		want := codec.dec.Unmarshal(b, &inode)
		if n, err := decodeInode(b); (err == nil) != (want == nil) || err == nil && !reflect.DeepEqual(*n, inode.I) {
			t.Errorf("inode %+v, %v; the codec returns %+v, %v", n, err, inode.I, want)
		}
		if r, err := decodeInodeRec(b); (err == nil) != (want == nil) || err == nil && !reflect.DeepEqual(*r, inode) {
			t.Errorf("record %+v, %v; the codec returns %+v, %v", r, err, inode, want)
		}
		var dentry dentryRec
		want = codec.dec.Unmarshal(b, &dentry)
		if r, err := decodeDentry(b); (err == nil) != (want == nil) || !reflect.DeepEqual(r, dentry) {
			t.Errorf("dentry %+v, %v; the codec returns %+v, %v", r, err, dentry, want)
		}
	})
}

// countedSnapshot counts lookups and scans, and the records that scans visit.
type countedSnapshot struct {
	*meta.Snapshot
	reads, visited int
}

func (s *countedSnapshot) Get(key []byte) ([]byte, bool, error) {
	s.reads++
	return s.Snapshot.Get(key)
}

func (s *countedSnapshot) Ascend(start, end []byte, fn func(key, value []byte) (bool, error)) error {
	s.reads++
	return s.Snapshot.Ascend(start, end, func(key, value []byte) (bool, error) {
		s.visited++
		return fn(key, value)
	})
}

func TestFillAttrsScansNeighbors(t *testing.T) {
	t.Parallel()
	const part, deleted = 1, 12
	id := func(born uint64) object.InodeID { return object.NewInodeID(part, born, 0) }
	store := openStore(t, t.TempDir()).Partition(part)
	txn := store.Begin()
	for born := uint64(1); born <= 500; born++ {
		if born != deleted {
			if err := txn.Set(inodeKey(id(born)), encoded(t, inodeRec{I: object.Inode{ID: id(born)}})); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := txn.Commit(1); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		born           []uint64
		reads, visited int
	}{
		{[]uint64{3, 1, 5, 2, 4}, 1, 5},
		{[]uint64{7, 7}, 1, 1}, // hard links
		{[]uint64{10, deleted, 14}, 1, 4},
		{[]uint64{11, deleted}, 1, 1},
		{[]uint64{deleted, 100, 499}, 3, 0},
		{[]uint64{400, 20, 401, 21}, 2, 4},
	} {
		t.Run(fmt.Sprint(tc.born), func(t *testing.T) {
			entries := []object.DirEntry{{Dentry: object.Dentry{Inode: object.NewInodeID(part+1, 1, 0)}}}
			for _, born := range tc.born {
				entries = append(entries, object.DirEntry{Dentry: object.Dentry{Inode: id(born)}})
			}
			snap := &countedSnapshot{Snapshot: store.View()}
			v := Over(part, snap)
			defer v.Close()
			if err := v.FillAttrs(entries); err != nil {
				t.Fatal(err)
			}
			seen := map[*object.Inode]bool{}
			for _, e := range entries {
				exists := e.Inode.Partition() == part && e.Inode != id(deleted)
				if exists != (e.Attr != nil) || exists && (e.Attr.ID != e.Inode || seen[e.Attr]) {
					t.Errorf("inode %s has the record %+v", e.Inode, e.Attr)
				}
				seen[e.Attr] = true
			}
			if snap.reads != tc.reads || snap.visited != tc.visited {
				t.Errorf("%d reads visited %d records, want %d and %d", snap.reads, snap.visited, tc.reads, tc.visited)
			}
		})
	}
}

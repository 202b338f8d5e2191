package namespace

import "github.com/skshohagmiah/bucketdb/storage/object"

// This file lists the nameless files that count in a bucket. See "Nameless files" in
// ../internal/bucket/quota/DESIGN.md. Since formats.UnfinishedUsage.

// NamelessFile is a file that counts in Holdings.Nameless.
type NamelessFile struct {
	Inode object.InodeID `cbor:"1,keyasint"`
	Bytes int64          `cbor:"2,keyasint,omitempty"`
	Kept  uint64         `cbor:"3,keyasint,omitempty"` // the index of its last Keep
}

// Dismiss stops counting nameless files that are not open, except those that were kept again since
// they were listed.
type Dismiss struct {
	Files []NamelessFile `cbor:"1,keyasint"`
}

func namelessPrefix(bucket object.InodeID) []byte { return be64([]byte{keyNameless}, uint64(bucket)) }

func namelessKey(bucket, file object.InodeID) []byte {
	return be64(namelessPrefix(bucket), uint64(file))
}

// listNameless brings the list in line with what a file is about to count for.
func (s *state) listNameless(r *inodeRec, now charge) {
	if was := r.was.nameless.bucket; was != 0 && was != now.bucket {
		s.drop(namelessKey(was, r.I.ID))
	}
	if now.bucket != 0 && (now != r.was.nameless || r.Kept == s.index) {
		s.store(namelessKey(now.bucket, r.I.ID), &NamelessFile{r.I.ID, now.Bytes, r.Kept})
	}
}

func (s *state) dismiss(c *Dismiss) *Result {
	for _, f := range c.Files {
		if r := s.inode(f.Inode); r != nil && r.MayBeOpen && r.Kept == f.Kept {
			r.MayBeOpen = false
			s.storeInode(r)
		}
	}
	return &Result{}
}

// NamelessFiles returns up to limit of a bucket's nameless files with IDs above the given one, in order.
func (v *View) NamelessFiles(bucket, above object.InodeID, limit int) (list []NamelessFile, err error) {
	err = eachRecordIn(v.snap, namelessKey(bucket, above+1), after(namelessPrefix(bucket)), func(_ []byte, f *NamelessFile) bool {
		list = append(list, *f)
		return len(list) < limit
	})
	return list, err
}

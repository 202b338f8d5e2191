package journal

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/fs/internal/shm"
)

// load finds the records and the blocks that the last worker has left, and ends its last commit.
func (j *Journal) load() {
	var digest uint32
	for _, r := range j.verify(j.scan()) {
		if label := j.label(r).Load(); label != 0 {
			digest += j.trailer(r).sum()
			j.inherited[kind(label>>lengthBits)] = append(j.inherited[kind(label>>lengthBits)], r)
		}
	}
	j.word(wordDigest).Store(digest)
}

// scan lists the blocks and the free cells, and returns the other cells.
func (j *Journal) scan() (records []Record) {
	size := len(j.memory.Segments) * shm.SegmentBytes
	for at, empty := headerBytes, 0; at < size; {
		r := Record(at / unit)
		bytes, left := j.size(r), len(j.cell(r))
		if empty++; bytes != 0 || left != shm.SegmentBytes {
			empty = 0
		} else if empty == blockSegments {
			j.unmarked, empty = append(j.unmarked, at/shm.SegmentBytes+1-blockSegments), 0
		}
		switch class, rounded := classOf(bytes); {
		case bytes == 0:
			at += left
			continue
		case bytes == blockMark && left == shm.SegmentBytes && at+blockSegments*shm.SegmentBytes <= size:
			j.addBlock(at / shm.SegmentBytes)
			at += blockSegments * shm.SegmentBytes
			continue
		case bytes != rounded || bytes > left || cellHeader+j.length(r) > bytes:
			j.NoteDamage()
			at += left
			j.end = at
			continue
		case j.label(r).Load() == 0:
			j.free[class] = append(j.free[class], r)
		default:
			records = append(records, r)
		}
		at += bytes
		j.end, j.bytes = at, j.bytes+int64(bytes)
	}
	return records
}

// verify drops the damaged records, and those that the last commit has removed or has not come to add.
func (j *Journal) verify(records []Record) []Record {
	var sums [removing + 1]uint32
	records = slices.DeleteFunc(records, func(r Record) bool {
		if j.hasTrailer(r) {
			if t := j.trailer(r); *t.state() <= removing && t.sum() == checksum(r, j.label(r).Load(), j.value(r)) {
				sums[*t.state()] += t.sum()
				return false
			}
		}
		j.NoteDamage()
		j.release(r)
		return true
	})
	dropped := byte(adding)
	switch j.word(wordDigest).Load() {
	case sums[kept] + sums[removing]:
	case sums[kept] + sums[adding]:
		dropped = removing
	default:
		j.NoteDamage()
	}
	return slices.DeleteFunc(records, func(r Record) bool { return !j.settle(r, dropped) })
}

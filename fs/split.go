package fs

import (
	"math/bits"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// minRequest is the body size below which a 413 is final.
const minRequest = 16 << 10

// inParts sends an extent in as many requests as the limit on bodies takes, in order. A proxy or a
// node may have a limit below pieceSize: after a 413 the parts are halved, and the first size that
// passes is the mount's limit from then on. It returns how many bytes were sent.
//
// send reports whether a part that failed may be sent again in smaller ones.
func (f *filesystem) inParts(e extent, send func(part extent, last bool) (repeatable bool, err error)) (sent int, err error) {
	for limit, lowered := int(f.bodyLimit.Load()), false; ; {
		end := e.partEnd(sent, limit)
		size := end - sent
		repeatable, err := send(extent{off: e.off + int64(sent), data: e.data[sent:end], tail: e.tail}, end == len(e.data))
		switch {
		case repeatable && object.IsKind(err, object.KindTooLarge) && size > minRequest:
			limit, lowered = 1<<(bits.Len(uint(size-1))-1), true // the next power of two below
			continue
		case err != nil:
			return sent, err
		}
		if old := f.bodyLimit.Load(); lowered && int64(limit) < old && f.bodyLimit.CompareAndSwap(old, int64(limit)) {
			f.log.Warn("a proxy or the node refuses large requests, so writes are split and slower; raise its limit to 4 MiB and mount again", "bytes", limit)
		}
		if sent = end; sent == len(e.data) {
			return sent, nil
		}
	}
}

// partEnd is where a part of at most limit bytes ends that begins at index from of the data.
// Appended bytes are cut between two write(2) calls where possible, since another mount's append
// may land between the parts.
func (e extent) partEnd(from, limit int) int {
	end := from + limit
	if end >= len(e.data) {
		return len(e.data)
	}
	if i, _ := slices.BinarySearch(e.breaks, end+1); i > 0 && e.breaks[i-1] > from {
		return e.breaks[i-1]
	}
	return end
}

// rest is a copy of the extent without its first n bytes.
func (e extent) rest(n int) extent {
	rest := e.part(e.off+int64(n), e.end())
	for _, at := range e.breaks {
		if at > n {
			rest.breaks = append(rest.breaks, at-n)
		}
	}
	return rest
}

// noteBreak is called before a write of n bytes is appended to e. It keeps just enough boundaries
// that each run between two of them is a single write or fits into minRequest.
func (e *extent) noteBreak(n int) {
	last := 0
	if len(e.breaks) > 0 {
		last = e.breaks[len(e.breaks)-1]
	}
	if len(e.data)+n-last > minRequest {
		e.breaks = append(e.breaks, len(e.data))
	}
}

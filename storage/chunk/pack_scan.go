package chunk

import (
	"bytes"
	"encoding/binary"
	"io"
)

// maxBadBlocks is how many unreadable blocks a scan passes before it gives up.
const maxBadBlocks = 256

// scanned is what a scan has found in a pack.
type scanned struct {
	markers    []marker
	unmarked   int   // records that are not erased, but whose marker is not sound
	unreadable error // why parts of the pack may have been missed
}

// settled is the offset below which no record can be torn.
func (s scanned) settled() (offset int64) {
	for _, m := range s.markers {
		offset = max(offset, int64(m.settled))
	}
	return offset
}

// scan looks for markers from an offset on. Where it finds none it tries the next block, so damage
// hides only the records that it hits. The only error is KindVersion.
func (f packFile) scan(from int64) (scanned, error) { return f.scanEach(from, func(marker) {}) }

// scanEach is scan that calls visit with each marker before it reads on.
func (f packFile) scanEach(from int64, visit func(marker)) (found scanned, _ error) {
	const probe = markerSize + headerSize
	buf := make([]byte, 16*blockSize)
	var ahead []byte // what has been read from at on
	var dead deadSpace
	for at, want, bad := from, probe, 0; ; {
		if len(ahead) == 0 {
			n, err := f.ReadAt(buf[:want], at)
			switch failed := err != nil && err != io.EOF; {
			case failed && want > probe:
				want = probe
				continue
			case failed:
				if found.unreadable, bad = err, bad+1; bad > maxBadBlocks || !IsDiskFault(err) {
					return found, nil
				}
				at += blockSize
				continue
			case n == 0:
				return found, nil
			}
			ahead = buf[:n]
		}
		m, ok, err := parseMarker(ahead, f.name, at)
		if err != nil {
			return scanned{}, err
		}
		step := int64(blockSize)
		if want = len(buf); ok { // dead space is read in bulk, live records are skipped
			found.markers, step, want, dead = append(found.markers, m), m.span(), probe, deadSpace{}
			visit(m)
		} else if dead.hasUnmarked(ahead, at, f.name.salt) {
			found.unmarked++
		}
		at, ahead = at+step, ahead[min(step, int64(len(ahead))):]
	}
}

// deadSpace tells the remains of erased records from records whose marker is damaged.
type deadSpace struct {
	imageEnd   int64 // what precedes it is a chunk's content, which may look like anything
	afterBytes bool  // the previous block did not start with zeros
}

// hasUnmarked is given the start of each block without a marker, in order.
func (d *deadSpace) hasUnmarked(b []byte, at int64, salt uint64) bool {
	if at < d.imageEnd || len(b) < markerSize {
		return false
	}
	afterBytes := d.afterBytes
	d.afterBytes = !isErased(b)
	if size, ok := imageSize(b); ok { // a paged one, whose marker was in the previous block
		*d = deadSpace{imageEnd: at + size}
		return afterBytes
	}
	if size, ok := imageSize(b[markerSize:]); ok {
		*d = deadSpace{imageEnd: at + markerSize + size}
		return !isErased(b)
	}
	return binary.BigEndian.Uint64(b) == salt
}

func isErased(marker []byte) bool { return len(bytes.TrimLeft(marker[:markerSize], "\x00")) == 0 }

// imageSize returns the size of the chunk file whose header b starts with.
func imageSize(b []byte) (int64, bool) {
	if !bytes.HasPrefix(b, []byte(magic)) {
		return 0, false
	}
	h, err := parseHeader(b)
	return h.fileSize(), err == nil && h.fileSize() <= maxImage
}

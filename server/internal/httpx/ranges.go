package httpx

import (
	"math"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxRanges is how many ranges one request may ask for; more are ignored as a
// whole, as RFC 9110 section 14.2 permits against abuse.
const maxRanges = 64

// Span is a resolved range: length > 0 bytes from offset.
type Span struct{ Offset, Length int64 }

func (s Span) End() int64 { return s.Offset + s.Length }

// ParseRange reads a Range header (RFC 9110 section 14). ok is false when the
// header must be ignored: another unit, a mistake in it, or too many ranges.
func ParseRange(header string) (ranges []object.Range, ok bool) {
	unit, set, found := strings.Cut(header, "=")
	if !found || !strings.EqualFold(strings.TrimSpace(unit), "bytes") || strings.Count(set, ",") >= maxRanges {
		return nil, false
	}
	for _, spec := range strings.Split(set, ",") {
		spec = strings.Trim(spec, " \t")
		if spec == "" {
			continue // a list may have empty elements
		}
		r, ok := parseRangeSpec(spec)
		if !ok {
			return nil, false
		}
		ranges = append(ranges, r)
	}
	return ranges, len(ranges) > 0
}

// FirstRange is where a read will begin, as far as its Range says before the size is known:
// [from, to), all of the file where there is none.
func FirstRange(header string) (from, to int64) {
	ranges, ok := ParseRange(header)
	switch {
	case !ok:
		return 0, math.MaxInt64
	case ranges[0].Start < 0: // so many bytes from the end
		return 0, 0
	case ranges[0].End < 0 || ranges[0].End == math.MaxInt64:
		return ranges[0].Start, math.MaxInt64
	}
	return ranges[0].Start, ranges[0].End + 1
}

func parseRangeSpec(spec string) (object.Range, bool) {
	first, last, found := strings.Cut(spec, "-")
	if !found {
		return object.Range{}, false
	}
	end := int64(-1)
	if last != "" {
		var ok bool
		if end, ok = digits(last); !ok {
			return object.Range{}, false
		}
	}
	if first == "" {
		return object.Range{Start: -1, End: end}, last != ""
	}
	start, ok := digits(first)
	if !ok || (last != "" && end < start) {
		return object.Range{}, false
	}
	return object.Range{Start: start, End: end}, true
}

// digits reads a number as HTTP writes one: digits and nothing else. What is
// too large for us is behind the end of every object.
func digits(s string) (int64, bool) {
	for i := 0; i < len(s); i++ {
		if s[i] < '0' || s[i] > '9' {
			return 0, false
		}
	}
	v, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return 1<<63 - 1, s != ""
	}
	return v, true
}

// ResolveRanges cuts ranges to a content of size bytes and drops those of which
// nothing exists; none left means 416. Ranges that overlap or nearly touch are
// joined where more than one is asked for, so that an answer is never longer
// than the content and its framing.
func ResolveRanges(ranges []object.Range, size int64) []Span {
	var spans []Span
	for _, r := range ranges {
		if off, n, ok := r.Resolve(size); ok {
			spans = append(spans, Span{off, n})
		}
	}
	if len(spans) < 2 {
		return spans
	}
	return joinSpans(spans)
}

// joinGap is the gap between two ranges below which sending it is cheaper than
// another part's header.
const joinGap = 80

// joinSpans keeps the order of what was asked; each span takes in later ones
// that touch it, until nothing changes.
func joinSpans(spans []Span) []Span {
	for changed := true; changed; {
		changed = false
		var out []Span
	next:
		for _, s := range spans {
			for i, o := range out {
				if s.Offset <= o.End()+joinGap && o.Offset <= s.End()+joinGap {
					lo, hi := min(s.Offset, o.Offset), max(s.End(), o.End())
					out[i], changed = Span{lo, hi - lo}, true
					continue next
				}
			}
			out = append(out, s)
		}
		spans = out
	}
	return spans
}

// ParseContentRange reads the header of a range write: "bytes FIRST-LAST/*".
func ParseContentRange(header string) (Span, error) {
	bad := func() (Span, error) {
		return Span{}, object.Errorf(object.KindInvalid, `Content-Range %q is malformed; write "bytes FIRST-LAST/*"`, header)
	}
	unit, rest, found := strings.Cut(header, " ")
	if !found || !strings.EqualFold(unit, "bytes") {
		return bad()
	}
	rng, total, found := strings.Cut(rest, "/")
	first, last, dash := strings.Cut(rng, "-")
	if !found || !dash || total != "*" {
		return bad()
	}
	start, ok1 := digits(first)
	end, ok2 := digits(last)
	if !ok1 || !ok2 || end < start {
		return bad()
	}
	if end >= object.MaxFileSize {
		return Span{}, object.Errorf(object.KindTooLarge, "the range ends beyond the maximum file size, %d bytes", int64(object.MaxFileSize))
	}
	return Span{start, end - start + 1}, nil
}

// OneRange resolves a Range header that asks for one range of size bytes. It is to be ignored where asked is false;
// length 0 says that no byte of it exists.
func OneRange(header string, size int64) (offset, length int64, asked bool) {
	ranges, ok := ParseRange(header)
	if !ok || len(ranges) != 1 || size == 0 && ranges[0].Start < 0 && ranges[0].End > 0 {
		return 0, 0, false
	}
	if offset, length, ok = ranges[0].Resolve(size); !ok {
		length = 0
	}
	return offset, length, true
}

package httpx

import (
	"math"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxRanges limits a Range header. A longer one is ignored, as RFC 9110 section 14.2 permits.
const maxRanges = 64

// Span is a resolved, non-empty range.
type Span struct{ Offset, Length int64 }

func (s Span) End() int64 { return s.Offset + s.Length }

// ParseRange parses a Range header (RFC 9110 section 14). If ok is false, the header must be
// ignored: it is malformed, or has another unit or too many ranges.
func ParseRange(header string) (ranges []object.Range, ok bool) {
	unit, set, found := strings.Cut(header, "=")
	if !found || !strings.EqualFold(strings.TrimSpace(unit), "bytes") || strings.Count(set, ",") >= maxRanges {
		return nil, false
	}
	for spec := range strings.SplitSeq(set, ",") {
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

// FirstRange returns the first range [from, to) as far as it is known without the object's size.
// Without a valid header it returns the whole file.
func FirstRange(header string) (from, to int64) {
	ranges, ok := ParseRange(header)
	switch {
	case !ok:
		return 0, math.MaxInt64
	case ranges[0].Start < 0: // a suffix range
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
		if end, ok = parseDigits(last); !ok {
			return object.Range{}, false
		}
	}
	if first == "" {
		return object.Range{Start: -1, End: end}, last != ""
	}
	start, ok := parseDigits(first)
	if !ok || (last != "" && end < start) {
		return object.Range{}, false
	}
	return object.Range{Start: start, End: end}, true
}

// parseDigits parses an unsigned decimal. Overflow yields MaxInt64, which is past every object's
// end.
func parseDigits(s string) (int64, bool) {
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

// ResolveRanges clips ranges to size and drops the empty ones; no result means 416. It merges
// ranges that overlap or nearly touch, so that a response never exceeds the content plus framing.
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

// joinGap is the largest gap that is cheaper to send than another part header.
const joinGap = 80

// joinSpans merges later spans into earlier ones that they touch, preserving the requested order.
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

// ParseContentRange parses the header of a range write: "bytes FIRST-LAST/*".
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
	start, ok1 := parseDigits(first)
	end, ok2 := parseDigits(last)
	if !ok1 || !ok2 || end < start {
		return bad()
	}
	if end >= object.MaxFileSize {
		return Span{}, object.Errorf(object.KindTooLarge, "the range ends beyond the maximum file size, %d bytes", int64(object.MaxFileSize))
	}
	return Span{start, end - start + 1}, nil
}

// OneRange resolves a single-range header against size. If ok is false, the header must be ignored;
// length 0 means that the range is not satisfiable.
func OneRange(header string, size int64) (offset, length int64, ok bool) {
	ranges, ok := ParseRange(header)
	if !ok || len(ranges) != 1 || size == 0 && ranges[0].Start < 0 && ranges[0].End > 0 {
		return 0, 0, false
	}
	if offset, length, ok = ranges[0].Resolve(size); !ok {
		length = 0
	}
	return offset, length, true
}

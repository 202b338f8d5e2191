package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// MaxRanges is the most ranges in one request.
	MaxRanges = 128
	// MaxRangeBytes is the most data in one WriteRanges.
	MaxRangeBytes = 4 << 20
	// HeaderSteps lists the intermediate versions of a publication that took several steps.
	HeaderSteps = "Bucketdb-Steps"
)

// Range is the bytes [Offset, Offset+Length) of a file.
type Range struct{ Offset, Length int64 }

// formatRanges returns the value of the query parameter "ranges".
func formatRanges(ranges []Range) string {
	parts := make([]string, len(ranges))
	for i, r := range ranges {
		parts[i] = strconv.FormatInt(r.Offset, 10) + "-" + strconv.FormatInt(r.Offset+r.Length-1, 10)
	}
	return strings.Join(parts, ",")
}

// ParseRanges parses the query parameter "ranges": FIRST-LAST pairs, separated by commas.
func ParseRanges(text string) (ranges []Range, err error) {
	for part := range strings.SplitSeq(text, ",") {
		if len(ranges) == MaxRanges {
			return nil, object.Errorf(object.KindInvalid, "a request takes up to %d ranges", MaxRanges)
		}
		a, b, _ := strings.Cut(part, "-")
		first, errFirst := strconv.ParseUint(a, 10, 63)
		last, errLast := strconv.ParseUint(b, 10, 63)
		if errFirst != nil || errLast != nil || last < first || last >= object.MaxFileSize {
			return nil, object.Errorf(object.KindInvalid,
				"%q is not a range: give the offsets of its first and last byte, as in ranges=0-4095,8192-12287", part)
		}
		ranges = append(ranges, Range{Offset: int64(first), Length: int64(last-first) + 1})
	}
	return ranges, nil
}

// WriteRanges writes ascending, disjoint ranges, which data holds back to back, and sets
// attributes other than the size. It is as atomic as Publish. previous is the version that the
// write replaced, or 0 if the node does not know it.
//
// After KindTooLarge, KindPrecondition or KindConflict the ranges can still be written separately.
// Concurrent calls on a draft must
// not interleave their ranges.
func (c *Client) WriteRanges(ctx context.Context, ino object.InodeID, ranges []Range, data []byte, a SetAttr) (n *object.Inode, previous uint64, err error) {
	k := inodeCall("write ranges", "PATCH", ino, "/content", url.Values{"ranges": {formatRanges(ranges)}})
	if err := (WriteOptions{Size: int64(len(data)), Attr: a}).stamp(k, newBytes(data)); err != nil {
		return nil, 0, err
	}
	return c.changeRanges(ctx, k)
}

// PunchRanges makes holes of ascending, disjoint ranges in one step, and keeps the size. Results
// and errors are as for WriteRanges.
func (c *Client) PunchRanges(ctx context.Context, ino object.InodeID, ranges []Range) (n *object.Inode, previous uint64, err error) {
	return c.changeRanges(ctx, inodeCall("punch ranges", "PATCH", ino, "/content", url.Values{"ranges": {formatRanges(ranges)}, "holes": {""}}))
}

func (c *Client) changeRanges(ctx context.Context, k *call) (*object.Inode, uint64, error) {
	var out Written
	err := c.doJSON(ctx, k, &out)
	return out.Inode.Inode, out.Previous, k.whole(err, out.Inode.Inode)
}

type stepsKey struct{}

// WithSteps returns a context in which Publish calls step, before it returns, with each
// intermediate version that the node reports.
func WithSteps(ctx context.Context, step func(version uint64)) context.Context {
	return context.WithValue(ctx, stepsKey{}, step)
}

// reportSteps passes the versions in a response's HeaderSteps to the function of WithSteps.
func reportSteps(ctx context.Context, h http.Header) {
	step, _ := ctx.Value(stepsKey{}).(func(uint64))
	for text := range strings.SplitSeq(h.Get(HeaderSteps), ",") {
		if version, err := strconv.ParseUint(text, 10, 64); err == nil && step != nil {
			step(version)
		}
	}
}

package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These headers belong to the mount's private protocol. "Late writes" in fs/DESIGN.md describes it. They have no
// prefix, so nodes that lack it ignore them.
const (
	// HeaderMount names the mount that sends a change, by a nonzero random number in hexadecimal.
	HeaderMount = "Mount-Id"
	// HeaderFlush has a Flush, in the form of a query.
	HeaderFlush = "Flush-If"
)

// Flush is a condition on the change of a file. The change fails with KindOvertaken if, after the Change
// Seen, another client has removed the file, changed a byte of Ranges or, with Permissions, set its mode or owner.
type Flush struct {
	Seen        uint64
	Ranges      []Range // up to MaxRanges
	Permissions bool
}

func (f Flush) String() string {
	text := "seen=" + strconv.FormatUint(f.Seen, 10)
	if len(f.Ranges) > 0 {
		text += "&ranges=" + formatRanges(f.Ranges)
	}
	if f.Permissions {
		text += "&permissions"
	}
	return text
}

// ParseFlush is the inverse of Flush.String.
func ParseFlush(text string) (f Flush, _ error) {
	q, err := url.ParseQuery(text)
	if err == nil {
		f.Seen, err = strconv.ParseUint(q.Get("seen"), 10, 64)
	}
	if err == nil && q.Has("ranges") {
		f.Ranges, err = ParseRanges(q.Get("ranges"))
	}
	if err != nil {
		return Flush{}, object.Errorf(object.KindInvalid, "the header %s is malformed: %v", HeaderFlush, err)
	}
	f.Permissions = q.Has("permissions")
	return f, nil
}

type (
	mountKey struct{}
	flushKey struct{}
)

type flushOf struct {
	file   object.InodeID
	header string
}

// WithMount makes the changes with ctx those of one mount. They never fail its own conditions.
func WithMount(ctx context.Context, mount uint64) context.Context {
	return context.WithValue(ctx, mountKey{}, strconv.FormatUint(mount, 16))
}

// WithFlush puts a condition on the changes of a file with ctx.
func WithFlush(ctx context.Context, file object.InodeID, f Flush) context.Context {
	return context.WithValue(ctx, flushKey{}, flushOf{file, f.String()})
}

func (k *call) setMount(ctx context.Context, h http.Header) {
	if k.method == http.MethodGet {
		return
	}
	if mount, ok := ctx.Value(mountKey{}).(string); ok {
		h.Set(HeaderMount, mount)
	}
	if f, ok := ctx.Value(flushKey{}).(flushOf); ok && f.file == k.target {
		h.Set(HeaderFlush, f.header)
	}
}

// Package chunkhint encodes which other nodes store the parts of a file that the responding node
// lacks. A hint names nodes by opaque tags, never by address; each endpoint reports its own tag.
package chunkhint

import (
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"
)

const (
	// Prefer is the preference (RFC 7240) with which a range read asks for Header.
	Prefer = "bucketdb-chunks"
	// Header lists the runs in the window of the range's first byte, as FROM-TO=TAG.TAG,... in
	// hexadecimal. A node that has that byte omits it.
	Header = "Bucketdb-Chunks"
	// HeaderNode is the responding node's tag. It accompanies the leader hint.
	HeaderNode = "Bucketdb-Node"

	// Window is the size, in bytes, of the aligned part of a file that one hint covers.
	Window = 64 << 20
	// MaxRuns and maxTags bound a hint, since proxies limit the size of headers.
	MaxRuns = 32
	maxTags = 3
)

// Tag returns the tag of a node's ID. A collision is only a wrong hint.
func Tag(node string) string { return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(node))) }

// Run is the bytes [From, To) of a window, and the nodes that store them, the best first.
type Run struct {
	From, To int64
	Tags     []string
}

// Format returns the value of Header.
func Format(runs []Run) string {
	var texts []string
	for _, r := range runs[:min(len(runs), MaxRuns)] {
		texts = append(texts, fmt.Sprintf("%x-%x=%s", r.From, r.To, strings.Join(r.Tags[:min(len(r.Tags), maxTags)], ".")))
	}
	return strings.Join(texts, ",")
}

// Parse returns nil if the header is malformed.
func Parse(header string) (runs []Run) {
	if len(header) > 64*MaxRuns || strings.Count(header, ",") >= MaxRuns {
		return nil
	}
	for text := range strings.SplitSeq(strings.Clone(header), ",") {
		span, tags, _ := strings.Cut(text, "=")
		first, end, _ := strings.Cut(span, "-")
		from, err1 := strconv.ParseUint(first, 16, 32)
		to, err2 := strconv.ParseUint(end, 16, 32)
		if err1 != nil || err2 != nil || from >= to || to > Window || tags == "" || strings.Count(tags, ".") >= maxTags {
			return nil
		}
		runs = append(runs, Run{int64(from), int64(to), strings.Split(tags, ".")})
	}
	return runs
}

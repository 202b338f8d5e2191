package model

import (
	"maps"
	"slices"
	"strings"
)

// A page of a listing has the keys of one instant. Each size is one that the key, or its file of that instant,
// had at some instant of the request, as docs/reference/known-limitations.md says.

// listedSize is a size on a page. In state.hadSize it is true with either a file or a key that has had the
// size, and false with both if one of them must have it.
type listedSize struct {
	page  *Call
	file  id
	key   string
	bytes int64
}

// withScanWindows adds a step at the start of each scan, and one at its end. Without them, all sizes must
// be those of the keys' instant, which is usual and much quicker to check.
func withScanWindows(steps []*step) []*step {
	all := slices.Clone(steps)
	for _, s := range steps {
		if s.Op == Scan {
			start, end := *s, *s
			start.part, start.deadline, end.part = firstPart, s.Start, secondPart
			all = append(all, &start, &end)
		}
	}
	return all
}

// scan checks one page of a listing, without its directories.
func (t *state) scan(s *step) Result {
	switch s.part {
	case firstPart:
		t.held = with(t.held, s.Call, "")
		for i := range t.nodes {
			t.noteSize(i)
		}
		return Succeeded
	case secondPart:
		return t.endScan(s.Call)
	}
	files := t.paths()
	maps.DeleteFunc(files, func(key string, i id) bool {
		return t.nodes[i].Type == Directory || !strings.HasPrefix(key, s.Key) || key <= s.ToKey
	})
	keys := slices.Sorted(maps.Keys(files))
	if s.More {
		keys = keys[:min(len(keys), len(s.Sizes))]
	}
	if !slices.EqualFunc(keys, s.Sizes, func(key string, listed Size) bool { return key == listed.Key }) {
		return never
	}
	_, inWindow := t.held[s.Call] // an order with this step outside the two others is only stricter
	for _, listed := range s.Sizes {
		switch size := (listedSize{s.Call, files[listed.Key], listed.Key, listed.Bytes}); {
		case inWindow:
			t.hadSize = with(t.hadSize, size, false)
		case size.bytes != int64(len(t.nodes[size.file].Data)):
			return never
		}
	}
	return Succeeded
}

// noteSize records a file's size for each scan in progress that lists such a size.
func (t *state) noteSize(i id) {
	bytes := int64(len(t.nodes[i].Data))
	for c := range t.held {
		if slices.ContainsFunc(c.Sizes, func(listed Size) bool { return listed.Bytes == bytes }) {
			t.hadSize = with(t.hadSize, listedSize{page: c, file: i, bytes: bytes}, true)
		}
	}
}

// noteKeys records which keys have the size that a scan in progress lists.
func (t *state) noteKeys() {
	for c := range t.held {
		if len(c.Sizes) == 0 {
			continue
		}
		files := t.paths()
		for _, listed := range c.Sizes {
			size := listedSize{page: c, key: listed.Key, bytes: listed.Bytes}
			if i, ok := files[listed.Key]; ok && !t.hadSize[size] && int64(len(t.nodes[i].Data)) == listed.Bytes {
				t.hadSize = with(t.hadSize, size, true)
			}
		}
	}
}

// endScan requires that each key of a page, or its file, has had its size by now.
func (t *state) endScan(page *Call) Result {
	_, fits := t.held[page]
	had := t.hadSize
	t.held, t.hadSize = without(t.held, page), maps.Clone(had)
	for size := range had {
		if size.page == page {
			ofFile, ofKey := size, size
			ofFile.key, ofKey.file = "", 0
			fits = fits && (had[ofFile] || had[ofKey])
			delete(t.hadSize, size)
		}
	}
	return successIf(fits)
}

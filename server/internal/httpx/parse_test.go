package httpx

import (
	"fmt"
	"math"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestFirstRange(t *testing.T) {
	t.Parallel()
	for header, want := range map[string][2]int64{
		"": {0, math.MaxInt64}, "lines=1-2": {0, math.MaxInt64}, "bytes=5-9": {5, 10}, "bytes=5-": {5, math.MaxInt64}, "bytes=-5": {0, 0},
		"bytes=7-8,1-2": {7, 9}, "bytes=0-9223372036854775807": {0, math.MaxInt64},
	} {
		if from, to := FirstRange(header); [2]int64{from, to} != want {
			t.Errorf("%q: %d to %d, want %v", header, from, to, want)
		}
	}
}

func TestRanges(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		header string
		size   int64
		want   string // "ignored", or the spans
	}{
		{"bytes=0-9", 100, "[{0 10}]"},
		{"bytes=90-", 100, "[{90 10}]"},
		{"bytes=-5", 100, "[{95 5}]"},
		{"bytes=-500", 100, "[{0 100}]"},
		{"bytes=0-0, 50-59 ,", 1000, "[{0 60}]"},
		{"bytes=0-0,500-509", 1000, "[{0 1} {500 10}]"},
		{"bytes=500-509,0-0", 1000, "[{500 10} {0 1}]"},
		{"bytes=0-100,50-200", 1000, "[{0 201}]"},
		{"bytes=0-0,900-909,0-900", 1000, "[{0 910}]"},
		{"BYTES=1-2", 100, "[{1 2}]"},
		{"bytes=100-", 100, "[]"},
		{"bytes=-0", 100, "[]"},
		{"bytes=0-", 0, "[]"},
		{"bytes=99999999999999999999-", 100, "[]"},
		{"bytes=0-99999999999999999999", 100, "[{0 100}]"},
		{"bytes=5-4", 100, "ignored"},
		{"bytes=", 100, "ignored"},
		{"bytes=-", 100, "ignored"},
		{"bytes=+1-2", 100, "ignored"},
		{"bytes=a-b", 100, "ignored"},
		{"lines=1-2", 100, "ignored"},
		{"1-2", 100, "ignored"},
		{"bytes=" + strings.Repeat("0-1,", 70), 100, "ignored"},
	} {
		got := "ignored"
		if ranges, ok := ParseRange(tc.header); ok {
			got = strings.ReplaceAll(fmt.Sprint(ResolveRanges(ranges, tc.size)), "[]", "[]")
		}
		if got != tc.want {
			t.Errorf("%q of %d: %s, want %s", tc.header, tc.size, got, tc.want)
		}
	}
}

func FuzzRange(f *testing.F) {
	for _, s := range []string{"bytes=0-9", "bytes=-5", "bytes=5-", "bytes=1-2,4-5,9-9", "bytes=", "x", "bytes=0-0,-1,,", "bytes=9223372036854775807-"} {
		f.Add(s, int64(100))
	}
	f.Fuzz(func(t *testing.T, header string, size int64) {
		if size < 0 {
			size = -(size + 1)
		}
		ranges, ok := ParseRange(header)
		if !ok {
			return
		}
		var total int64
		spans := ResolveRanges(ranges, size)
		for i, s := range spans {
			if s.Length <= 0 || s.Offset < 0 || s.End() > size || s.End() < s.Offset {
				t.Fatalf("%q of %d: span %+v", header, size, s)
			}
			for _, o := range spans[:i] {
				if s.Offset < o.End() && o.Offset < s.End() {
					t.Fatalf("%q of %d: %+v and %+v overlap", header, size, o, s)
				}
			}
			total += s.Length
		}
		if total > size {
			t.Fatalf("%q of %d: %d bytes", header, size, total)
		}
	})
}

func FuzzContentRange(f *testing.F) {
	for _, s := range []string{"bytes 0-9/*", "bytes 5-4/*", "bytes */*", "bytes 0-9/10", "bytes 0-99999999999999999999/*", "", "bytes", "bytes -/*"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, header string) {
		s, err := ParseContentRange(header)
		if err != nil {
			if k := object.KindOf(err); k != object.KindInvalid && k != object.KindTooLarge {
				t.Fatalf("%q: %v", header, err)
			}
			return
		}
		if s.Offset < 0 || s.Length <= 0 || s.End() > object.MaxFileSize {
			t.Fatalf("%q: %+v", header, s)
		}
	})
}

func FuzzDecodeKey(f *testing.F) {
	for _, s := range []string{"/a/b", "/%2Fa", "//a", "/a%2F%2Fb", "/.", "/../x", "/a/", "/%ff", "/%00", "/%zz", "", "/a+b", "/%252F"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, escaped string) {
		key, err := DecodeKey(escaped)
		if err != nil {
			if k := object.KindOf(err); k != object.KindInvalid && k != object.KindNameTooLong {
				t.Fatalf("%q: %v", escaped, err)
			}
			return
		}
		again, err := DecodeKey("/" + api.EscapeKey(key))
		if err != nil || again != key {
			t.Fatalf("%q is %q, then %q (%v)", escaped, key, again, err)
		}
	})
}

func FuzzETags(f *testing.F) {
	for _, s := range []string{`"a"`, `*`, `"a", W/"b"`, `W/"b"`, `"a`, `a`, ``, `,`, `"a" "b"`, `"a,b","c"`} {
		f.Add(s, true)
	}
	f.Fuzz(func(t *testing.T, header string, weak bool) {
		tags, err := ParseETags(header, weak)
		if err == nil && len(tags) == 0 {
			t.Fatalf("%q is no condition at all", header)
		}
	})
}

func FuzzContentDigest(f *testing.F) {
	for _, s := range []string{"sha-256=:AA==:", "sha-512=:x:, md5=:y:", "sha-256=", "a=b", "", ",,", "sha-256=:"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, header string) {
		_, err := DeclaredDigests(http.Header{"Content-Digest": {header}})
		if err != nil && !object.IsKind(err, object.KindInvalid) {
			t.Fatalf("%q: %v", header, err)
		}
	})
}

func TestReadConditions(t *testing.T) {
	t.Parallel()
	at := time.Date(2026, 11, 23, 10, 0, 0, 500, time.UTC)
	n := &object.Inode{ID: 9, Type: object.TypeRegular, Version: 4, Mtime: at.UnixNano(), ETagValue: "tag"}
	date := func(d time.Duration) string { return at.Add(d).Format(api.TimeFormat) }
	for _, tc := range []struct {
		header string
		want   object.Kind // KindInternal: holds
	}{
		{`If-Match: "tag"`, 0}, {`If-Match: "x", "tag"`, 0}, {`If-Match: *`, 0}, {`If-Match: W/"tag"`, object.KindPrecondition}, {`If-Match: "x"`, object.KindPrecondition},
		{`If-None-Match: "tag"`, object.KindNotModified}, {`If-None-Match: W/"tag"`, object.KindNotModified}, {`If-None-Match: *`, object.KindNotModified}, {`If-None-Match: "x"`, 0},
		{`If-Modified-Since: ` + date(0), object.KindNotModified}, {`If-Modified-Since: ` + date(-time.Second), 0}, {`If-Modified-Since: garbage`, 0},
		{`If-Unmodified-Since: ` + date(0), 0}, {`If-Unmodified-Since: ` + date(-time.Second), object.KindPrecondition},
		{"If-Match: \"tag\"\nIf-Unmodified-Since: " + date(-time.Hour), 0},
		{"If-None-Match: \"x\"\nIf-Modified-Since: " + date(time.Hour), 0},
		{`If-Match: tag`, object.KindInvalid},
	} {
		h := http.Header{}
		for line := range strings.SplitSeq(tc.header, "\n") {
			name, value, _ := strings.Cut(line, ": ")
			h.Add(name, value)
		}
		cond, err := ParseConditions(h)
		if err == nil {
			err = EvaluateRead(cond, n)
		}
		if (err == nil) != (tc.want == 0) || (err != nil && object.KindOf(err) != tc.want) {
			t.Errorf("%s: %v", tc.header, err)
		}
	}
	for header, want := range map[string]bool{"": true, `"tag"`: true, `W/"tag"`: false, `"x"`: false, date(0): true, date(time.Second): false, "x": false} {
		if got := IfRangeHolds(header, n); got != want {
			t.Errorf("If-Range %q: %v", header, got)
		}
	}
}

func FuzzIntParam(f *testing.F) {
	f.Add("5")
	f.Add("-1")
	f.Fuzz(func(t *testing.T, s string) {
		v, err := IntParam(url.Values{"n": {s}}, "n", 3, 1, 10)
		if err == nil && (v < 1 || v > 10) {
			t.Fatalf("%q: %d", s, v)
		}
	})
}

// Package diagnose buffers the end of a log, and redacts secrets
// from text that leaves the cluster.
//
// This package is an implementation detail of BucketDB and is not meant to be used as an API.
package diagnose

import (
	"bytes"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync"
)

// Log keeps what was written last. A Write is a line, as slog writes them. Safe for concurrent use.
type Log struct {
	limit int

	mu    sync.Mutex // guards what follows
	lines [][]byte
	size  int
}

// NewLog keeps up to limit bytes.
func NewLog(limit int) *Log { return &Log{limit: limit} }

// Write implements io.Writer; it never fails.
func (l *Log) Write(line []byte) (int, error) {
	kept := bytes.Clone(line[:min(len(line), l.limit)])
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines, l.size = append(l.lines, kept), l.size+len(kept)
	for l.size > l.limit {
		l.size -= len(l.lines[0])
		l.lines[0] = nil // append moves the rest to a new array now and then, and this one is not to wait for it
		l.lines = l.lines[1:]
	}
	return len(line), nil
}

// Bytes are the lines that it has.
func (l *Log) Bytes() []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	return bytes.Join(l.lines, nil)
}

// removed stands where a secret was.
const removed = "[removed]"

// shapes are what secrets look like wherever they are; a group is kept.
var shapes = regexp.MustCompile(`(?i)` + strings.Join([]string{
	`\bbdb1-[a-z2-7]+`, `\bbdt1\.[^\s"'&;,]+`, // of clusters, and tokens
	`(\b(?:basic|bearer) )[a-z0-9+/=._~-]{8,}`,                                                           // in headers
	`(\b(?:password|secret|token|signature|credential|x-amz-[a-z-]+)["']?(?:=|%3d|: ?)["']?)[^\s"'&;,]+`, // in queries and texts
	`(://)[^\s/"'@]+@`, // in URLs
	`(-----BEGIN [A-Z ]*PRIVATE KEY-----)(?s:.*?)-----END`,
}, "|"))

// generated are secret keys as BucketDB makes them: 40 characters of base32, no other text that it writes.
var generated = regexp.MustCompile(`\b[A-Z2-7]{40}\b`)

// Cleaner takes secrets out of texts: those that it knows, however they are escaped, and what looks like one.
type Cleaner struct{ known *strings.Replacer }

// NewCleaner knows these secrets; "" is none.
func NewCleaner(secrets ...string) Cleaner {
	var pairs []string
	for _, s := range secrets {
		if s == "" {
			continue
		}
		quoted := strconv.Quote(s)
		for _, as := range []string{s, quoted[1 : len(quoted)-1], url.QueryEscape(s), url.PathEscape(s)} {
			pairs = append(pairs, as, removed)
		}
	}
	return Cleaner{strings.NewReplacer(pairs...)}
}

// Clean returns the text without them.
func (c Cleaner) Clean(text string) string {
	text = generated.ReplaceAllString(c.known.Replace(text), removed)
	return shapes.ReplaceAllString(text, "$1$2$3$4"+removed)
}

package api

import (
	"net/http"
	"time"

	"github.com/skshohagmiah/bucketdb/server/internal/chunkhint"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A node that lacks a chunk relays its bytes. So a large ReadRange goes first to an endpoint that
// stores the chunk, under the rules of leaders.go. A small one stays with the leader: either node
// needs at most one call to the other.

const (
	// chunkHintTTL is how long a client follows a hint, whatever happens to the file.
	chunkHintTTL = 30 * time.Second
	// maxHintedWindows bounds the windows that a client remembers.
	maxHintedWindows = 512
)

// fileWindow identifies what one hint covers.
type fileWindow struct {
	inode object.InodeID
	index int64
}

// chunkHint has the runs of a window that the responding endpoint lacked.
type chunkHint struct {
	runs     []chunkhint.Run
	received time.Time
}

// isLargeRead reports whether a call follows chunk hints.
func (k *call) isLargeRead() bool { return k.read != nil && k.read.Length > maxHinted }

func (k *call) window() fileWindow {
	return fileWindow{k.read.Inode, k.read.Offset / chunkhint.Window}
}

// storedAt returns an endpoint that stores at least half of a large read, or -1. known is false if
// there is no hint for its window. The caller holds l.mu.
func (l *leaders) storedAt(k *call, now time.Time) (endpoint int, known bool) {
	hint, ok := l.chunks.Get(k.window())
	if !ok || now.Sub(hint.received) >= chunkHintTTL {
		return -1, false
	}
	from := k.read.Offset % chunkhint.Window
	for _, run := range hint.runs {
		if 2*(min(run.To, from+k.read.Length)-max(run.From, from)) < k.read.Length {
			continue
		}
		for _, tag := range run.Tags {
			for i := range l.hints {
				if h := &l.hints[i]; h.leads != nil && h.tag == tag && now.Sub(h.received) < hintTTL {
					return i, true
				}
			}
		}
	}
	return -1, true
}

// learnChunks records the hint in the response to a large read, if there is one.
func (l *leaders) learnChunks(k *call, resp *http.Response) {
	if header := resp.Header[chunkhint.Header]; len(header) > 0 {
		l.chunks.Add(k.window(), chunkHint{chunkhint.Parse(header[0]), l.now()})
	}
}

// fileRange is a range of a file's content.
type fileRange struct {
	Inode          object.InodeID
	Offset, Length int64
}

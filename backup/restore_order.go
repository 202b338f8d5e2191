package backup

import "github.com/skshohagmiah/bucketdb/server/api"

// restoreOrder says which earlier entry each one has to wait for. All else is restored in parallel.
//
//   - A hard link waits for the first name of its file.
//   - A version that shares the bytes of a later one waits for that.
//   - Any other waits for the latest of its key. That may be older than the version, or have the same ID, as
//     after the rename of a directory. If it came second, it would get another ID, or be refused.
type restoreOrder struct {
	firsts map[api.Name]chan struct{} // the done of each file that has several names, by its first
	latest turn                       // of the last key
	newer  turn                       // the last of that key that has a content, if any
}

// turn is an entry's place in that order.
type turn struct {
	entry    *Entry
	precedes string        // the ID of the later version whose bytes it shares, or ""
	after    chan struct{} // the done that it waits for, or nil
	done     chan struct{} // closed when it is restored, or has failed
}

// add returns the turn of the next entry.
func (o *restoreOrder) add(e *Entry) turn {
	t := turn{entry: e, done: make(chan struct{})}
	switch {
	case o.latest.entry == nil || o.latest.entry.Path != e.Path:
		t.after = o.firsts[e.Link]
		o.latest, o.newer = t, turn{}
	case o.newer.entry != nil && o.newer.entry.Edited:
		t.precedes, t.after = o.newer.entry.VersionID, o.newer.done
	default:
		t.after = o.latest.done
	}
	if e.Link == "" && e.mayHaveLinks() {
		o.firsts[e.Path] = t.done
	}
	if e.Pieces != nil {
		o.newer = t
	}
	return t
}

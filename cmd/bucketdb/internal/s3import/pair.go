package s3import

import (
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// This file decides which of a key's entries here is the copy of which version at the source. It makes no request.

// pairing is the comparison of one key. Its lists are newest first.
type pairing struct {
	key    string
	theirs []version
	copies []*api.HistoryEntry // by the index in theirs; nil if there is none
	born   []int64             // by the same index: the time that orders the copy, or will
	top    *api.HistoryEntry   // the latest entry here, or nil
	// stale are copies whose versions the source no longer has, or that better copies replace. foreign were written here.
	stale, foreign []*api.HistoryEntry
}

func (im *importer) pair(key string, theirs []version, ours []api.HistoryEntry) *pairing {
	p := &pairing{key: key, theirs: theirs, copies: make([]*api.HistoryEntry, len(theirs)), born: make([]int64, len(theirs))}
	if len(ours) > 1 && im.isImplied(ours[0], ours[1]) {
		ours = ours[1:]
	}
	if len(ours) > 0 {
		p.top = &ours[0]
	}
	// A copy has the Last-Modified of its version. Those with the same are paired from the oldest on.
	byTime := map[int64][]int{}
	for i, v := range slices.Backward(theirs) {
		byTime[v.modified.UnixMilli()] = append(byTime[v.modified.UnixMilli()], i)
	}
	paired := map[*api.HistoryEntry]bool{}
	for _, markers := range []bool{false, true} { // the files give the markers their places
		for j := range slices.Backward(ours) {
			e := &ours[j]
			if e.Node.Inode == nil || e.Marker != markers {
				continue
			}
			candidates := byTime[timeOf(e).UnixMilli()]
			at := slices.IndexFunc(candidates, func(i int) bool {
				return p.copies[i] == nil && isCopy(e, theirs[i]) && (!markers || p.keepsOrder(e, i, candidates))
			})
			if at >= 0 {
				p.copies[candidates[at]], paired[e] = e, true
			}
		}
	}
	for j := range ours {
		switch e := &ours[j]; {
		case paired[e]:
		case e.Node.Inode == nil:
			p.foreign = append(p.foreign, e)
		case im.stored(e), originOf(e.Node.Inode) == origin{} &&
			slices.ContainsFunc(byTime[timeOf(e).UnixMilli()], func(i int) bool { return hasContent(e, theirs[i]) }):
			p.stale = append(p.stale, e) // the second kind is from a release that recorded no origin
		default:
			p.foreign = append(p.foreign, e)
		}
	}
	// IDs order the versions here, so equal times are set a nanosecond apart, and the source's order wins over its clock.
	var previous int64
	for i, v := range slices.Backward(theirs) {
		born, keeps := timeInID(v)
		switch {
		case p.copies[i] != nil:
			born = p.copies[i].Node.Btime
		case !keeps:
			born = max(v.modified.UnixNano(), previous+1)
		}
		p.born[i], previous = born, born
	}
	return p
}

// keepsOrder reports whether a marker here has the place of the ith version among those with its Last-Modified, which
// peers lists from the oldest on. Its copy records no ID of the source, unless it has that ID.
func (p *pairing) keepsOrder(marker *api.HistoryEntry, i int, peers []int) bool {
	if marker.ID == p.theirs[i].id && !isNull(marker) {
		return true
	}
	var previous int64
	for _, k := range peers {
		switch c := p.copies[k]; {
		case k > i && c != nil:
			previous = c.Node.Btime
		case k > i:
			previous = max(p.theirs[k].modified.UnixNano(), previous+1)
		case k < i && c != nil && c.Node.Btime < marker.Node.Btime:
			return false
		}
	}
	return previous < marker.Node.Btime
}

// isImplied reports whether a key's first entry is a marker that the nodes only show, because its newest version is a
// noncurrent one.
func (im *importer) isImplied(first, second api.HistoryEntry) bool {
	return first.Marker && !second.Marker && second.Node.Inode != nil &&
		first.ID == api.VersionIDAt(time.Unix(0, second.Node.Btime+1), true) && (first.Node.Inode == nil || !im.stored(&first))
}

// stored reports whether an import from this source has stored an entry.
func (im *importer) stored(e *api.HistoryEntry) bool {
	if e.Marker {
		return e.Node.Ctime == im.from.markerTime(string(e.Key), timeOf(e))
	}
	return im.from.gave(string(e.Key), e.Node.Inode) && !e.Node.Implicit
}

// timeOf returns the Last-Modified of an entry that has a Node.
func timeOf(e *api.HistoryEntry) time.Time {
	if e.Marker {
		return time.Unix(0, e.Node.Ctime)
	}
	return time.Unix(0, e.Node.LastModified())
}

func isNull(e *api.HistoryEntry) bool { return e.ID == "" || e.ID == api.NullVersion }

func hasContent(e *api.HistoryEntry, v version) bool {
	return !e.Marker && !v.marker && e.Node.Size == v.size && (v.etag == "" || e.Node.ETag() == v.plainETag())
}

// isCopy reports whether an entry is the copy of a version with the same Last-Modified.
func isCopy(e *api.HistoryEntry, v version) bool {
	if e.Marker {
		_, keeps := timeInID(v)
		return v.marker && isNull(e) == v.isNull() && (!keeps || e.ID == v.id)
	}
	from := originOf(e.Node.Inode).Version
	// Equal IDs also mean that the source's address leads to this very bucket, as it may after the switch.
	return hasContent(e, v) && (from == v.id || from == "" && v.isNull() || e.ID == v.id)
}

var ownID = regexp.MustCompile(`^[0-9a-f]{16}[vd]$`)

// timeInID returns the time in the ID of another BucketDB's version. Only such an ID can be kept, besides the null one.
func timeInID(v version) (born int64, keeps bool) {
	if !ownID.MatchString(v.id) {
		return 0, false
	}
	inverted, _ := strconv.ParseUint(v.id[:16], 16, 64) // it has matched
	born = int64(^inverted)
	return born, born > 0 && api.VersionIDAt(time.Unix(0, born), v.marker) == v.id
}

// idOf returns the ID that the copy of the ith version has, or gets.
func (p *pairing) idOf(i int) string {
	switch v := p.theirs[i]; {
	case p.copies[i] != nil && !isNull(p.copies[i]):
		return p.copies[i].ID
	case v.isNull():
		return api.NullVersion
	default:
		return api.VersionIDAt(time.Unix(0, p.born[i]), v.marker)
	}
}

// isWrittenHere reports whether the key's latest entry is no copy.
func (p *pairing) isWrittenHere() bool { return len(p.foreign) > 0 && p.foreign[0] == p.top }

// current returns the key's file, or nil.
func (p *pairing) current() *api.HistoryEntry {
	if p.top == nil || p.top.Marker || p.top.Noncurrent {
		return nil
	}
	return p.top
}

// isBelowTop reports whether the copy of the ith version would be older than the key's latest entry.
func (p *pairing) isBelowTop(i int) bool {
	return p.top != nil && p.top.Node.Inode != nil && p.born[i] <= p.top.Node.Btime
}

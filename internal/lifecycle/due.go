package lifecycle

import (
	"iter"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (c *Criteria) fit(key string, size int64, tags url.Values) bool {
	return strings.HasPrefix(key, c.KeyPrefix()) && (c.Above == nil || size > *c.Above) && (c.Below == nil || size < *c.Below) &&
		!slices.ContainsFunc(c.Tags, func(t Tag) bool { return !tags.Has(t.Key) || tags.Get(t.Key) != t.Value })
}

const day = 24 * time.Hour

// Midnight returns the start of a time's day, in UTC.
func Midnight(t time.Time) time.Time { return t.UTC().Truncate(day) }

// Due is when something ends that has so many days: with the first midnight after them, as Amazon has it.
func Due(since time.Time, days int32) time.Time {
	end := since.UTC().AddDate(0, 0, int(days)) // a Duration ends after 292 years
	if m := Midnight(end); m.Equal(end) {
		return m
	}
	return Midnight(end).Add(day)
}

// ContentSince is when an object got its content and its key, or later. It goes by the times that no
// client can set: the object's last change, and the last move of a directory above it, which a read by
// key reports as Moved.
func ContentSince(n *object.Inode) time.Time {
	if n.Modified != 0 { // Ctime covers its changes, and Mtime is whatever a client chose
		return time.Unix(0, max(n.Btime, n.Ctime, n.Moved))
	}
	return time.Unix(0, max(n.Mtime, n.Btime, n.Ctime, n.Moved))
}

// IsExpired reports whether an object has come to its end.
func (l *Configuration) IsExpired(key string, n *object.Inode, now time.Time) bool {
	end, _ := l.Expiry(key, n)
	return !end.IsZero() && !now.Before(end)
}

// Expiry is when an object comes to its end, and the rule that says so; zero: none does.
func (l *Configuration) Expiry(key string, n *object.Inode) (end time.Time, rule string) {
	since := ContentSince(n)
	for r := range l.about(key, n, func(r *Rule) bool {
		return r.Expiration != nil && (r.Expiration.Days != nil || r.Expiration.Date != nil)
	}) {
		at := r.Expiration.Date
		if at == nil {
			days := Due(since, *r.Expiration.Days)
			at = &days
		}
		if end.IsZero() || at.Before(end) {
			end, rule = *at, r.ID
		}
	}
	return end, rule
}

// IsOutdated reports whether a version that was replaced or deleted has come to its end; newer is how many of its key were so after it. That
// it was is the last change of its inode, or there was a later one.
func (l *Configuration) IsOutdated(key string, n *object.Inode, replaced int64, newer int, now time.Time) bool {
	since := ContentSince(n)
	if at := time.Unix(0, replaced); at.After(since) { // when the version after it was made
		since = at
	}
	return l.ends(key, n, func(r *Rule) bool {
		v := r.Noncurrent
		return v != nil && (v.Newer == nil || newer >= int(*v.Newer)) && !now.Before(Due(since, v.Days))
	})
}

// DeletesMarker reports whether a delete marker goes behind which there is no version any more.
func (l *Configuration) DeletesMarker(key string, n *object.Inode) bool {
	return l.ends(key, n, func(r *Rule) bool {
		return r.Expiration != nil && r.Expiration.Markers != nil && *r.Expiration.Markers
	})
}

// ends reports whether one of the rules that are due is about an object.
func (l *Configuration) ends(key string, n *object.Inode, isDue func(*Rule) bool) bool {
	for range l.about(key, n, isDue) {
		return true
	}
	return false
}

// about are the rules that act so and are about an object.
func (l *Configuration) about(key string, n *object.Inode, acts func(*Rule) bool) iter.Seq[*Rule] {
	return func(yield func(*Rule) bool) {
		var tags url.Values
		var size int64
		if n.Type == object.TypeRegular {
			size = n.Size
		}
		for i := range l.Rules {
			r := &l.Rules[i]
			if r.Status != Enabled || !acts(r) {
				continue
			}
			c := r.Selection()
			if len(c.Tags) > 0 && tags == nil {
				var err error
				if tags, err = url.ParseQuery(string(n.Xattrs[object.XattrTags])); err != nil { // written by a person, perhaps: it has none
					tags = url.Values{}
				}
			}
			if c.fit(key, size, tags) && !yield(r) {
				return
			}
		}
	}
}

// IsAbandoned reports whether an upload has come to its end.
func (l *Configuration) IsAbandoned(key string, started, now time.Time) bool {
	end, _ := l.AbortDate(key, started)
	return !end.IsZero() && !now.Before(end)
}

// AbortDate is when an upload comes to its end, and the rule that says so; zero: none does.
func (l *Configuration) AbortDate(key string, started time.Time) (end time.Time, rule string) {
	for i := range l.Rules {
		r := &l.Rules[i]
		c := r.Selection()
		if r.Status != Enabled || r.Abort == nil || !strings.HasPrefix(key, c.KeyPrefix()) {
			continue
		}
		if at := Due(started, r.Abort.Days); end.IsZero() || at.Before(end) {
			end, rule = at, r.ID
		}
	}
	return end, rule
}

// PrefixOf is the prefix that all keys have that rules with some action speak of; none: there are no such rules.
func (l *Configuration) PrefixOf(acts func(*Rule) bool) (prefix string, some bool) {
	for i := range l.Rules {
		r := &l.Rules[i]
		if r.Status != Enabled || !acts(r) {
			continue
		}
		c := r.Selection()
		p := c.KeyPrefix()
		if !some {
			prefix, some = p, true
		}
		for !strings.HasPrefix(p, prefix) {
			prefix = prefix[:len(prefix)-1]
		}
	}
	return strings.ToValidUTF8(prefix, ""), some
}

// DecidesMarkers reports whether a rule says if a key's lone delete marker is to end. Otherwise the marker
// ends with the last version, or each file that a mount has ever removed would leave one.
func (l *Configuration) DecidesMarkers(key string, n *object.Inode) bool {
	return l.ends(key, n, func(r *Rule) bool { return r.Expiration != nil && r.Expiration.Markers != nil })
}

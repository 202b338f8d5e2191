package s3import

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// This file refuses a source and a target that do not belong together, before either a setting or a key is changed.

// id tells the source's bucket from those with another name or host.
func (s *Source) id() string { return fmt.Sprintf("%x", digest(s.host, s.bucket)) }

// checkTarget fails if a bucket that only has the source's name would show the copies to others.
func (s *settingsImport) checkTarget() error {
	isGroup := func(g bucketsettings.ACLGrant) bool { return g.To == policy.Everybody || g.To == policy.KnownUsers }
	var why string
	switch _, imported := s.note.Sources[s.from.id()]; {
	case !s.unnamed || imported:
		return nil
	case s.caller.Required && s.ours.Owner != "" && s.ours.Owner != s.caller.User:
		why = fmt.Sprintf("belongs to %q", s.ours.Owner)
	case policy.Kept([]byte(s.ours.Policy)).AllowsEveryone() || slices.ContainsFunc(s.ours.ACL, isGroup):
		why = "is public"
	default:
		return nil
	}
	return fmt.Errorf("%s exists here and %s, so nothing is copied into it. Import it with '--history %[1]s OTHER-NAME', "+
		"or run '--history %[1]s' once if this is the right bucket", s.target, why)
}

// checkSource fails unless the source's bucket shows that it is the one that the copy was made from: by its creation
// date or, without that, by a version that both still have. It notes the date for the next run.
func (s *settingsImport) checkSource(ctx context.Context) error {
	dates, err := s.from.buckets(ctx, &s.from.bucket)
	was, is := s.note.Sources[s.from.id()], dates[s.from.bucket]
	switch {
	case err != nil && endsAll(ctx, err):
		return err
	case is == s.created.UTC().Truncate(time.Millisecond).Format(time.RFC3339Nano):
		return nil // the source's address leads to this very bucket, as it may after the switch
	case s.TrustSource:
		was = ""
	case err != nil && was != "" && statusOf(err) != http.StatusForbidden: // a key need not be allowed to list buckets
		return err
	case was != "" && is != "" && was != is:
		return s.errOtherSource(fmt.Sprintf("was created at %s, but %s is the copy of one that was created at %s", is, s.target, was))
	default:
		if empties, err := s.wouldEmpty(ctx); err != nil {
			return err
		} else if empties {
			return s.errOtherSource(fmt.Sprintf("lists nothing, so following it would delete its copies in %s", s.target))
		}
		if was == "" || is == "" {
			if err := s.checkSharedVersion(ctx); err != nil {
				return err
			}
		}
	}
	s.note.Sources[s.from.id()] = cmp.Or(is, was)
	return s.saveNote(ctx)
}

// errOtherSource has its advice in the text, because a run over all buckets joins the errors of several.
func (im *importer) errOtherSource(why string) error {
	return fmt.Errorf("%s at the source %s. The copy stays as it is. To keep it, import the source with '--history %[1]s OTHER-NAME'. "+
		"To delete what the source lacks, run '--history %[1]s %[3]s --trust-source' once", im.from.bucket, why, im.target)
}

// wouldEmpty reports whether the source lists no key, while the target has copies from it.
func (im *importer) wouldEmpty(ctx context.Context) (bool, error) {
	here, lists := im.readHistory(im.Prefix, 0), false
	if first, err := here.peek(ctx); err != nil || first == nil {
		return false, err
	}
	err := im.from.eachKey(ctx, im.Prefix, im.versioned, func([]version) bool {
		lists = true
		return false
	})
	if err != nil || lists {
		return false, err
	}
	for {
		ours, err := here.nextKey(ctx, "")
		if err != nil || ours == nil {
			return false, err
		}
		if len(im.pair(string(ours[0].Key), nil, ours).stale) > 0 {
			return true, nil
		}
	}
}

// evidence is how much a copy says about the source's bucket, if that still has its version.
type evidence int

const (
	noEvidence evidence = iota // it is no copy
	directory                  // its time may change at the source while it stays
	unchecked                  // a run without history has made it, and those take any bucket of that name
	checked
)

func (im *importer) evidenceOf(e *api.HistoryEntry) evidence {
	switch {
	case e.Node.Inode == nil || !im.stored(e):
		return noEvidence
	case e.Node.IsDir() && originOf(e.Node.Inode).Modified == 0: // a killed run has left it
		return noEvidence
	case e.Node.IsDir():
		return directory
	case !e.Marker && originOf(e.Node.Inode).Version == "":
		return unchecked
	}
	return checked
}

// checkSharedVersion fails if the target has copies, and the source has the version of none of the best kind. It also
// looks outside the prefix, or the copies of this run would vouch for a new bucket in the next.
func (im *importer) checkSharedVersion(ctx context.Context) error {
	best := noEvidence
	for here := im.readHistory("", 0); best < checked; {
		ours, err := here.nextKey(ctx, "")
		if err != nil {
			return err
		} else if ours == nil {
			break
		}
		for i := range ours {
			best = max(best, im.evidenceOf(&ours[i]))
		}
	}
	if best == noEvidence {
		return nil
	}
	for _, prefix := range slices.Compact([]string{im.Prefix, ""}) {
		var shares bool
		var readErr error
		err := im.from.eachKey(ctx, prefix, im.versioned, func(theirs []version) bool {
			var ours []api.HistoryEntry
			ours, readErr = im.entriesOf(ctx, theirs[0].key)
			ours = slices.DeleteFunc(ours, func(e api.HistoryEntry) bool { return im.evidenceOf(&e) != best })
			shares = sharesVersion(theirs, ours)
			return readErr == nil && !shares
		})
		if prefix != im.Prefix && statusOf(err) == http.StatusForbidden { // a key may be limited to its prefix
			break
		}
		if err = errors.Join(err, readErr); err != nil || shares {
			return err
		}
	}
	return im.errOtherSource(fmt.Sprintf("may have been made again: it shows none of the versions that were copied to %s, "+
		"and there is no creation date to compare", im.target))
}

// sharesVersion reports whether one of a key's copies has the Last-Modified and the content of one of its versions.
func sharesVersion(theirs []version, copies []api.HistoryEntry) bool {
	if len(copies) > 0 && copies[0].Node.IsDir() {
		at := originOf(copies[0].Node.Inode).Modified
		return slices.ContainsFunc(theirs, func(v version) bool { return v.modified.UnixMilli() == at })
	}
	byTime := map[int64][]api.HistoryEntry{}
	for _, e := range copies {
		at := timeOf(&e).UnixMilli()
		byTime[at] = append(byTime[at], e)
	}
	return slices.ContainsFunc(theirs, func(v version) bool {
		return slices.ContainsFunc(byTime[v.modified.UnixMilli()], func(e api.HistoryEntry) bool { return hasContent(&e, v) || e.Marker && v.marker })
	})
}

package s3import

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/server/auth/policy"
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

// checkSource fails if the source's bucket may be another than the one that the copy was made from. Otherwise it notes
// the bucket's creation date for the next run.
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

package s3import

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// runHistory imports a bucket with its versions and settings.
func (im *importer) runHistory(ctx context.Context) error {
	theirs, err := im.from.readSettings(ctx, im.skips)
	if err == nil && theirs.unread["versioning"] != nil {
		err = fmt.Errorf("reading the versioning of %s at the source: %w", im.from.bucket, theirs.unread["versioning"])
	}
	if err != nil {
		return err
	}
	im.versioned, im.queryLocks = theirs.Versioning != "", theirs.ObjectLock != nil || theirs.unread["object_lock"] != nil
	im.queryACLs, im.bucketOwner = theirs.mayHaveObjectACLs() && !im.skips(skipObjectACL), theirs.owner
	s, err := im.openSettings(ctx, theirs)
	if err == nil {
		err = s.checkTarget()
	}
	if err == nil {
		err = s.checkSource(ctx)
	}
	if err == nil {
		err = s.applyBeforeData(ctx)
	}
	if err == nil {
		err = im.resumeDirs(ctx)
	}
	if err == nil {
		err = im.walk(ctx)
	}
	if err == nil {
		err = im.previewQuota()
	}
	if err == nil {
		err = s.applyAfterData(ctx)
	}
	if n := im.result.renumbered; n > 0 && err == nil {
		im.printAboutBucket("warning", "%d versions have other IDs here than at the source: --version-map lists them", n)
	}
	return err
}

// walk lists both sides together, and imports each key that either has.
//
// The source need not list in order. A key that comes late was first taken for a deleted one, which has cost a request
// and no more, since each deletion is confirmed. Its entries here are then read by themselves.
func (im *importer) walk(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(max(1, im.Jobs))
	start := func(key string, theirs []version, ours []api.HistoryEntry, known bool) {
		g.Go(func() error {
			return im.importKey(ctx, key, func(again bool, out *outcome) (err error) {
				if again {
					theirs, err = im.from.versionsOf(ctx, key, im.versioned)
				}
				if err == nil && (again || !known) {
					ours, err = im.entriesOf(ctx, key)
				}
				if err != nil {
					return err
				}
				return im.syncKey(ctx, key, theirs, ours, out)
			})
		})
	}
	here := im.readHistory(im.Prefix, 0)
	// skipTo returns the entries of a key, or of none for "", and starts on those before it that an import has stored.
	skipTo := func(key string) ([]api.HistoryEntry, error) {
		for {
			ours, err := here.nextKey(ctx, key)
			if err != nil || ours == nil || string(ours[0].Key) == key {
				return ours, err
			}
			if only := string(ours[0].Key); len(im.pair(only, nil, ours).stale) > 0 {
				start(only, nil, ours, true)
			}
		}
	}
	var highest string
	var readErr error
	listErr := im.from.eachKey(ctx, im.Prefix, im.versioned, func(theirs []version) bool {
		key := theirs[0].key
		var ours []api.HistoryEntry
		inOrder := key > highest
		if inOrder {
			highest = key
			ours, readErr = skipTo(key)
		}
		if readErr == nil {
			start(key, theirs, ours, inOrder)
		}
		return readErr == nil
	})
	if listErr == nil && readErr == nil {
		_, readErr = skipTo("")
	}
	if err := g.Wait(); err != nil {
		return cli.AdviseResume(err)
	}
	if listErr == nil && highest == "" && im.Prefix != "" && im.result.Deleted == 0 {
		listErr = im.errNoKey()
	}
	return errors.Join(listErr, readErr)
}

// historyReader reads the target's history key by key.
type historyReader struct {
	im      *importer
	options api.HistoryOptions
	page    []api.HistoryEntry
	ended   bool
}

func (im *importer) readHistory(prefix string, limit int) *historyReader {
	return &historyReader{im: im, options: api.HistoryOptions{Prefix: prefix, Limit: limit}, ended: !im.exists}
}

// peek returns the next entry that has a key under the prefix, or nil at the end.
func (r *historyReader) peek(ctx context.Context) (*api.HistoryEntry, error) {
	for {
		switch {
		case len(r.page) > 0 && r.page[0].Key != "" && string(r.page[0].Key) >= r.options.Prefix && !r.page[0].Gone:
			return &r.page[0], nil
		case len(r.page) > 0:
			r.page = r.page[1:]
			continue
		case r.ended:
			return nil, nil
		}
		page, err := r.im.to.History(ctx, r.im.target, r.options)
		if err != nil {
			return nil, err
		}
		r.page, r.options.Cursor, r.ended = page.Entries, page.Cursor, page.Cursor == ""
	}
}

// nextKey returns the entries of the next key, but at most maxVersions+1. It returns nil if that comes after last,
// unless last is "".
func (r *historyReader) nextKey(ctx context.Context, last string) (entries []api.HistoryEntry, err error) {
	for {
		e, err := r.peek(ctx)
		if err != nil || e == nil || last != "" && string(e.Key) > last || entries != nil && e.Key != entries[0].Key {
			return entries, err
		}
		if r.page = r.page[1:]; len(entries) <= maxVersions {
			entries = append(entries, *e)
		}
	}
}

// entriesOf reads what one key has here.
func (im *importer) entriesOf(ctx context.Context, key string) ([]api.HistoryEntry, error) {
	const fewEntries = 64 // the rest of a page is read for nothing
	return im.readHistory(key, fewEntries).nextKey(ctx, key)
}

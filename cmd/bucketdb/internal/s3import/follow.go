package s3import

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// This file compares a version with a copy that it has already.

// revisitVersion gives the copy of the ith version what has changed at the source.
func (im *importer) revisitVersion(ctx context.Context, p *pairing, i int, out *outcome) (err error) {
	v, e := p.theirs[i], p.copies[i]
	if v.marker {
		out.Present++
		return nil
	}
	came := originOf(e.Node.Inode)
	var d description
	if came.Version != "" && !came.Partial {
		d.changeable, err = im.readChangeable(ctx, v, &s3.GetObjectOutput{})
		came.Seal = im.from.seal(v) // the source may have another address by now
	} else if d, err = im.describeByHead(ctx, v); err == nil { // it may be from an import without history
		needsKey := d.encrypted && !e.Encrypted && !im.skips("encryption")
		if (needsKey || d.record.Checksum != recordOf(e).Checksum || lacksParts(e, d)) && im.replacesNull(p, i) && !isChangedHere(e) {
			return im.add(ctx, p, i, out)
		}
		if needsKey {
			d.lacks.add("encryption", "it is encrypted at the source, but its earlier copy is not: delete the version %s here, and import again", e.ID)
		}
		came = im.originFor(v, d, e.Encrypted, came)
	}
	if err != nil {
		return err
	}
	before := out.Updated
	if err := im.follow(ctx, v, *e, d.changeable, came, out); err != nil {
		return err
	}
	if out.lack(v, d.lacks.reasons...); out.Updated == before {
		out.Present++
	}
	return nil
}

func (im *importer) describeByHead(ctx context.Context, v version) (description, error) {
	got, err := im.from.head(ctx, v)
	if err != nil {
		return description{}, err
	}
	return im.describe(ctx, v, got)
}

func lacksParts(e *api.HistoryEntry, theirs description) bool {
	return theirs.record.Parts != "" && theirs.record.Parts != recordOf(e).Parts
}

func recordOf(e *api.HistoryEntry) (r s3Record) {
	if json.Unmarshal(e.Node.Xattrs[attrRecord], &r) != nil {
		return s3Record{}
	}
	return r
}

// follow gives a copy the source's tags unless they were changed here, and its lock as far as that is stronger. came is
// the origin that the copy is to have, with the digest of the tags that it has had so far.
func (im *importer) follow(ctx context.Context, v version, e api.HistoryEntry, theirs changeable, came origin, out *outcome) error {
	change := api.VersionChange{Key: api.Name(v.key), ID: e.ID}
	switch compareTags(e.Node.Inode, theirs.tags) {
	case tagsConflict:
		out.lack(v, tagsConflictReason)
	case tagsFollow:
		change.Tags = theirs.tags
		fallthrough
	default:
		if theirs.tags != nil {
			came.Tags = textDigest(*theirs.tags)
		}
	}
	if !im.NoLocks && !slices.Contains(theirs.lacks.kinds, "lock") {
		var stronger bool
		if change.Retention, stronger = mergeRetention(e.Retention, theirs.retention); stronger || e.LegalHold && !theirs.hold {
			out.warn(v, "its lock is stronger here than at the source, and stays")
		}
		if theirs.hold && !e.LegalHold {
			change.LegalHold = &theirs.hold
		}
	}
	visible := change.Tags != nil || change.Retention != nil || change.LegalHold != nil
	if came != originOf(e.Node.Inode) {
		change.Origin = new(came.String())
	}
	if !im.DryRun && (visible || change.Origin != nil) {
		if err := im.to.ChangeVersion(ctx, im.target, change); err != nil {
			return err
		}
	}
	if visible {
		out.Updated++
	}
	return nil
}

// mergeRetention returns the retention that is no weaker than either, or nil if ours is that already. It also reports
// whether that is stronger than theirs.
func mergeRetention(ours, theirs *api.Retention) (change *api.Retention, stronger bool) {
	now := time.Now()
	inForce := ours != nil && ours.Until.After(now)
	switch {
	case theirs == nil || !theirs.Until.After(now):
		return nil, inForce
	case !inForce:
		return theirs, false
	}
	merged := *theirs
	if ours.Mode == "compliance" {
		merged.Mode = ours.Mode
	}
	// A header has the end in seconds or milliseconds, and a document may have more digits.
	if ours.Until.After(theirs.Until) {
		merged.Until = ours.Until
	}
	stronger = merged.Mode != theirs.Mode || merged.Until.Sub(theirs.Until) >= time.Second
	if merged.Mode == ours.Mode && merged.Until.Sub(ours.Until) < time.Second {
		return nil, stronger
	}
	return &merged, stronger
}

// verify reads a key again, and compares the order, the content and the attributes of its copies with the source's.
func (im *importer) verify(ctx context.Context, key string, theirs []version, out *outcome) error {
	ours, err := im.entriesOf(ctx, key)
	if err != nil {
		return err
	}
	p, complete := im.pair(key, theirs, ours), len(out.lacks) == 0 && !im.DryRun
	if complete && len(theirs) > 0 && !p.isWrittenHere() && (p.top == nil || p.top != p.copies[0] || p.top.Noncurrent && !p.top.Marker) {
		out.lack(version{}, "its latest version here is not the source's")
	}
	for i, v := range theirs {
		switch e := p.copies[i]; {
		case e == nil && complete:
			err = errors.New("its copy is no longer here")
		case e == nil:
			continue
		case i > 1 && p.copies[i-1] != nil && p.born[i-1] < p.born[i]:
			err = errors.New("its copy is younger than that of the next version")
		case !v.marker:
			err = im.compare(ctx, v, e, out)
		default:
			err = nil
		}
		switch {
		case err == nil:
			out.Verified++
		case endsBucket(ctx, err):
			return err
		default:
			out.fail(v, err)
		}
	}
	return nil
}

// compare reads a version and its copy.
func (im *importer) compare(ctx context.Context, v version, e *api.HistoryEntry, out *outcome) error {
	got, err := im.from.get(ctx, v, 0, v.size)
	if err != nil {
		return err
	}
	defer got.Body.Close()
	theirs, ours := sha256.New(), sha256.New()
	if _, err := io.Copy(theirs, im.verified(v, got)); err != nil {
		return err
	}
	copied, err := im.to.Get(ctx, im.target, v.key, api.GetOptions{Version: e.ID})
	if err != nil {
		return err
	}
	defer copied.Close()
	if _, err := io.Copy(ours, copied); err != nil {
		return err
	}
	var d description
	if err := im.from.addChecksums(ctx, v, got, &d); err != nil {
		return err
	}
	d.warnOfParts(v, out)
	var differs string
	switch {
	case !bytes.Equal(theirs.Sum(nil), ours.Sum(nil)):
		differs = "content"
	case got.ContentType != nil && *got.ContentType != e.Node.ContentType, !maps.Equal(got.Metadata, e.Node.Meta), !maps.Equal(headersOf(got), recordOf(e).Headers):
		differs = "metadata"
	case lacksParts(e, d):
		differs = "division into parts"
	default:
		return nil
	}
	return fmt.Errorf("the %s of its copy differs: delete the copy, and import again", differs)
}

package s3import

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// syncDir imports a key that ends in "/". have is the directory here, or nil. A directory gets its
// attributes in several requests, so every run queries the source and adds what is missing. What is
// here already is replaced only if the source's key is newer.
func (im *importer) syncDir(ctx context.Context, v version, have *object.Inode, out *outcome) error {
	if v.size > 0 {
		return fmt.Errorf("it has %d bytes, but a key that ends in / is a directory here", v.size)
	}
	d, err := im.describeDir(ctx, v)
	if err != nil {
		return err
	}
	isNew, tags := have == nil || have.Implicit, d.tags
	changed := isNew
	if im.History {
		d.tags = nil // they follow as a version's do
	}
	isOwn := im.History && !isNew && im.from.gave(v.key, have) && hasOwnAttributes(have)
	if isOwn && statesAttributes(d.meta, true) && needsPut(v, d, have) {
		return errWrittenHere
	}
	pending := im.History && isNew && !im.DryRun
	if pending {
		if err := im.to.SetXattr(ctx, im.root, im.attrPending(v.key), []byte(v.key), false, false); err != nil {
			return err
		}
	}
	if !im.DryRun {
		have, changed, err = im.writeDir(ctx, v, d, have)
	} else if isNew {
		err = im.previewPut(ctx, v.key)
	}
	if err != nil {
		return err
	}
	if im.History && have != nil {
		came := originOf(have)
		if isNew {
			came = origin{Seal: im.from.seal(v)}
		}
		if came.Seal == im.from.seal(v) {
			came.Modified = v.modified.UnixMilli()
			if !isOwn {
				came.Attributes = attributeDigest(have) // a directory inherits some from its parent
			}
		}
		if err := im.follow(ctx, v, api.HistoryEntry{Node: api.Inode{Inode: have}}, changeable{tags: tags}, came, out); err != nil {
			return err
		}
	}
	if pending {
		if err := im.clearPending(ctx, v.key); err != nil {
			return err
		}
	}
	if out.lack(v, d.lacks.reasons...); changed {
		out.Copied, out.Updated = out.Copied+1, 0
	} else if out.Updated == 0 {
		out.Present++
	}
	return nil
}

// pendingPrefix begins the names of the attributes in which the target's root has the keys of the directories that are
// being made. No request makes a directory together with its origin.
const pendingPrefix = "user.bucketdb.import-directory."

func (im *importer) attrPending(key string) string {
	return pendingPrefix + im.from.seal(version{key: key})
}

func (im *importer) clearPending(ctx context.Context, key string) error {
	err := im.to.RemoveXattr(ctx, im.root, im.attrPending(key))
	if object.IsKind(err, object.KindNoAttr) {
		return nil // another run has cleared it
	}
	return err
}

// resumeDirs gives their origin to the directories that an earlier run was making when it ended.
func (im *importer) resumeDirs(ctx context.Context) error {
	if im.DryRun {
		return nil
	}
	root, err := im.to.GetAttr(ctx, im.root)
	if err != nil {
		return err
	}
	for name, value := range root.Xattrs {
		key := string(value)
		if !strings.HasSuffix(key, "/") || name != im.attrPending(key) {
			continue
		}
		have, err := im.to.Attributes(ctx, im.target, key)
		if err == nil && !have.Implicit && !im.from.gave(key, have) {
			came := origin{Seal: im.from.seal(version{key: key})}
			err = im.to.ChangeVersion(ctx, im.target, api.VersionChange{Key: api.Name(key), Origin: new(came.String())})
		}
		if err == nil || object.IsKind(err, object.KindNotFound) {
			err = im.clearPending(ctx, key)
		}
		if err != nil {
			return fmt.Errorf("completing the directory %q of an earlier run: %w", key, err)
		}
	}
	return nil
}

func isOutdated(v version, have *object.Inode) bool {
	return have == nil || have.Implicit || have.LastModified() < v.modified.UnixNano()
}

// needsPut reports whether a directory gets the source's user metadata, and with that any mode and owner in it.
func needsPut(v version, d description, have *object.Inode) bool {
	return isOutdated(v, have) || len(have.Meta) == 0 && len(d.meta) > 0
}

func (im *importer) writeDir(ctx context.Context, v version, d description, have *object.Inode) (_ *object.Inode, changed bool, err error) {
	replace := isOutdated(v, have)
	if needsPut(v, d, have) {
		if _, err := im.to.Put(ctx, im.target, v.key, nil, api.PutOptions{Meta: d.meta}); err != nil {
			return nil, false, err
		}
		if have, err = im.to.Attributes(ctx, im.target, v.key); err != nil {
			return nil, false, err
		}
		changed = true
	}
	if d.contentType != "" && (replace || have.ContentType == "") {
		if _, err := im.to.SetAttr(ctx, have.ID, api.SetAttr{ContentType: &d.contentType}); err != nil {
			return nil, false, err
		}
		changed = true
	}
	for _, x := range d.xattrs() {
		if _, has := have.Xattrs[string(x.Name)]; replace || !has {
			if err := im.to.SetXattr(ctx, have.ID, string(x.Name), x.Value, false, false); err != nil {
				return nil, false, err
			}
			changed = true
		}
	}
	return have, changed, nil
}

// describeDir is describe for a key that ends in "/".
func (im *importer) describeDir(ctx context.Context, v version) (d description, err error) {
	got, err := im.from.head(ctx, v)
	switch {
	case errors.Is(err, errSourceDown) || ctx.Err() != nil:
		return d, errors.Join(err, ctx.Err())
	case statusOf(err) == http.StatusNotFound: // some stores list directories that are not objects
		return d, nil
	case err != nil:
		d.lacks.add("metadata", "its metadata, if it has any: %v", err)
		return d, nil
	}
	return im.describe(ctx, v, got)
}

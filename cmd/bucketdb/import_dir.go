package main

import (
	"context"
	"errors"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// syncDir imports a key that ends in "/". have is the directory here, or nil. A directory gets its
// attributes in several requests, so every run asks the source and adds what is missing. What is
// here already is replaced only if the source's key is newer.
func (im *importer) syncDir(ctx context.Context, there types.Object, have *object.Inode) (imported, error) {
	o, lacks, err := im.describeDir(ctx, there)
	if err != nil {
		return imported{}, err
	}
	done := imported{lacks: lacks.reasons}
	replace := have == nil || have.Implicit || have.LastModified() < aws.ToTime(there.LastModified).UnixNano()
	if replace || len(have.Meta) == 0 && len(o.Meta) > 0 {
		if _, err := im.to.Put(ctx, im.target, *there.Key, nil, api.PutOptions{Meta: o.Meta}); err != nil {
			return done, err
		}
		if have, err = im.to.Attributes(ctx, im.target, *there.Key); err != nil {
			return done, err
		}
		done.copied = true
	}
	if o.ContentType != "" && (replace || have.ContentType == "") {
		if _, err := im.to.SetAttr(ctx, have.ID, api.SetAttr{ContentType: &o.ContentType}); err != nil {
			return done, err
		}
		done.copied = true
	}
	for _, x := range o.Xattrs {
		if _, has := have.Xattrs[string(x.Name)]; replace || !has {
			if err := im.to.SetXattr(ctx, have.ID, string(x.Name), x.Value, false, false); err != nil {
				return done, err
			}
			done.copied = true
		}
	}
	return done, nil
}

// describeDir is describe for a key that ends in "/".
func (im *importer) describeDir(ctx context.Context, there types.Object) (o api.PutOptions, lacks omissions, err error) {
	h, err := request(ctx, im.from, im.from.client.HeadObject, &s3.HeadObjectInput{Bucket: &im.from.bucket, Key: there.Key})
	switch {
	case errors.Is(err, errSourceDown) || ctx.Err() != nil:
		return o, lacks, errors.Join(err, ctx.Err())
	case statusOf(err) == http.StatusNotFound: // some stores list directories that are not objects
		return o, lacks, nil
	case err != nil:
		lacks.add("metadata", "its metadata, if it has any: %v", err)
		return o, lacks, nil
	}
	return im.describe(ctx, there, &s3.GetObjectOutput{
		ContentType: h.ContentType, Metadata: h.Metadata, MissingMeta: h.MissingMeta, TagCount: h.TagCount,
		CacheControl: h.CacheControl, ContentDisposition: h.ContentDisposition, ContentEncoding: h.ContentEncoding,
		ContentLanguage: h.ContentLanguage, ExpiresString: h.ExpiresString, WebsiteRedirectLocation: h.WebsiteRedirectLocation,
		ObjectLockRetainUntilDate: h.ObjectLockRetainUntilDate, ObjectLockLegalHoldStatus: h.ObjectLockLegalHoldStatus,
	})
}

package search

import (
	"context"
	"io"
	"strings"

	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// restStore is the bucket through REST, with a client that retries.
type restStore struct{ *api.Client }

func (c condition) rest() (cond api.Conditions) {
	if c.absent {
		cond.IfNoneMatch = []string{"*"}
	}
	if c.etag != "" {
		cond.IfMatch = []string{c.etag}
	}
	return cond
}

func (r restStore) get(ctx context.Context, key string, offset, length int64) (fetched, error) {
	var o api.GetOptions
	if length > 0 {
		o.Range = &object.Range{Start: offset, End: offset + length - 1}
	}
	return r.fetch(ctx, bucket, key, o)
}

func (r restStore) fetch(ctx context.Context, bucket, key string, o api.GetOptions) (fetched, error) {
	body, err := r.Get(ctx, bucket, key, o)
	if err != nil {
		return fetched{}, err
	}
	defer body.Close()
	data, err := io.ReadAll(body)
	return fetched{string(data), body.ETag, model.Number(body.Inode)}, err
}

func (r restStore) put(ctx context.Context, key, data string, c condition) (model.Number, error) {
	o, err := r.Put(ctx, bucket, key, strings.NewReader(data), api.PutOptions{Cond: c.rest()})
	return model.Number(o.Inode), err
}

func (r restStore) upload(ctx context.Context, key, data string) (complete func(condition) error, abort func() error, _ error) {
	u, err := r.CreateUpload(ctx, bucket, key, api.PutOptions{})
	var parts []api.Part
	for i, piece := range []string{data[:len(data)/3], data[len(data)/3:]} {
		if err != nil {
			break
		}
		var part api.Part
		part, err = r.PutPart(ctx, bucket, key, u.ID, i+1, strings.NewReader(piece), int64(len(piece)))
		parts = append(parts, part)
	}
	return func(c condition) error {
		_, err := r.CompleteUpload(ctx, bucket, key, u.ID, parts, c.rest())
		return err
	}, func() error { return r.AbortUpload(ctx, bucket, key, u.ID) }, err
}

func (r restStore) copy(ctx context.Context, from, to string) error {
	_, err := r.Copy(ctx, bucket, from, api.Target{Key: api.Name(to)}, api.Conditions{})
	return err
}

func (r restStore) remove(ctx context.Context, key string) error {
	return r.Delete(ctx, bucket, key, api.Conditions{})
}

func (r restStore) scan(ctx context.Context, prefix, after string, limit int) (page []model.Size, more bool, _ error) {
	list, err := r.List(ctx, bucket, api.ListOptions{Prefix: prefix, After: after, Limit: limit})
	for _, o := range list.Objects {
		page = append(page, model.Size{Key: string(o.Key), Bytes: o.Size})
	}
	return page, list.Cursor != "", err
}

package api

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The types of Storage.
const (
	StorageReplicated = "replicated"
	StorageRS         = "rs"
)

// Storage is a bucket's storage scheme: copies on separate nodes, or Reed-Solomon data and parity
// shards, of which any Data restore the content.
type Storage struct {
	Type   string `json:"type"`             // StorageReplicated or StorageRS
	Copies int    `json:"copies,omitempty"` // of StorageReplicated: 1 to 64
	Data   int    `json:"data,omitempty"`   // of StorageRS: at least 2
	Parity int    `json:"parity,omitempty"` // of StorageRS: at least 1, and at most 64 together with Data
}

// Rewriting is the progress of rewriting a bucket's existing data after a change of its Storage.
type Rewriting struct {
	Started time.Time `json:"started"`
	Pass    int       `json:"pass"`   // over the bucket's names; the last one finds nothing to change
	Seen    uint64    `json:"seen"`   // names that this pass has seen
	Walked  bool      `json:"walked"` // all passes are complete
	Left    uint64    `json:"left"`   // then an estimate of the files in the whole cluster that remain to be rewritten
}

// StorageOf converts a scheme to its JSON form.
func StorageOf(s object.Scheme) Storage {
	data, parity := s.Split()
	if data == 1 {
		return Storage{Type: StorageReplicated, Copies: 1 + parity}
	}
	return Storage{Type: StorageRS, Data: data, Parity: parity}
}

// Scheme is the inverse of StorageOf. It fails with KindInvalid if s is invalid.
func (s Storage) Scheme() (object.Scheme, error) {
	switch {
	case s.Type != StorageReplicated && s.Type != StorageRS:
		return 0, object.Errorf(object.KindInvalid, `unknown storage type %q: use {"type":"replicated","copies":3} or {"type":"rs","data":4,"parity":2}`, s.Type)
	case s.Type == StorageReplicated && (s.Data != 0 || s.Parity != 0):
		return 0, object.Errorf(object.KindInvalid, `replicated storage has no shards: give "copies", or the type "rs"`)
	case s.Type == StorageReplicated && (s.Copies < 1 || s.Copies > object.MaxWidth):
		return 0, object.Errorf(object.KindInvalid, `cannot store %d copies: give "copies" from 1 to %d`, s.Copies, object.MaxWidth)
	case s.Type == StorageReplicated:
		return object.NewScheme(1, s.Copies-1)
	case s.Copies != 0:
		return 0, object.Errorf(object.KindInvalid, `Reed-Solomon storage has no copies: give "data" and "parity", or the type "replicated"`)
	case s.Data < 2 || s.Parity < 1 || s.Data > object.MaxWidth || s.Parity > object.MaxWidth || s.Data+s.Parity > object.MaxWidth:
		return 0, object.Errorf(object.KindInvalid, `cannot store %d data and %d parity shards: give at least 2 "data", at least 1 "parity", and at most %d in total`, s.Data, s.Parity, object.MaxWidth)
	}
	return object.NewScheme(s.Data, s.Parity)
}

// SetStorage changes a bucket's storage scheme. New writes use it at once, and existing data is
// rewritten in the background; see Bucket.Rewriting. It fails with KindInvalid if the scheme is
// invalid or needs more nodes than the cluster has.
func (c *Client) SetStorage(ctx context.Context, bucket string, s Storage) (b Bucket, err error) {
	return c.changeBucket(ctx, "set storage", bucket, BucketChange{Storage: &s})
}

// SetQuota sets a bucket's quota. Writes that would exceed it fail with KindQuota. The zero Quota
// removes it.
func (c *Client) SetQuota(ctx context.Context, bucket string, q Quota) (Bucket, error) {
	return c.changeBucket(ctx, "set quota", bucket, BucketChange{Quota: &q})
}

// SetCompression sets the compression of a bucket's new data: "zstd", "snappy", "none" or
// "default". Any other name is KindInvalid.
func (c *Client) SetCompression(ctx context.Context, bucket, name string) (Bucket, error) {
	return c.changeBucket(ctx, "set compression", bucket, BucketChange{Compression: &name})
}

// SetEncryption turns the encryption of a bucket's new data on or off. It fails with
// KindNotSupported if the node has no master keys.
func (c *Client) SetEncryption(ctx context.Context, bucket string, on bool) (Bucket, error) {
	return c.changeBucket(ctx, "set encryption", bucket, BucketChange{Encryption: &on})
}

// SetWebhook sets or replaces a bucket's webhook, or removes it if h has no URL. Only
// administrators may call it, because the nodes send requests to that URL.
func (c *Client) SetWebhook(ctx context.Context, bucket string, h Webhook) (Bucket, error) {
	return c.changeBucket(ctx, "set webhook", bucket, BucketChange{Webhook: &h})
}

func (c *Client) changeBucket(ctx context.Context, op, bucket string, change BucketChange) (b Bucket, err error) {
	k, err := (&call{op: op, bucket: bucket, method: "PATCH", path: "/buckets/" + EscapeKey(bucket), mutation: true}).withJSON(change)
	if err != nil {
		return b, err
	}
	k.slow = true // mounts send their queues first
	return b, c.doJSON(ctx, k, &b)
}

package api

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"errors"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/unmarshal"
)

// LifecycleRule deletes expired data in the background. It applies to the objects that match all of
// Prefix, Tags, Above and Below, and needs at least one of the other fields, which say what
// expires. A period of days is rounded up to the next midnight UTC.
type LifecycleRule struct {
	ID     string            `json:"id,omitempty"`
	Off    bool              `json:"off,omitempty"` // disables the rule
	Prefix string            `json:"prefix,omitempty"`
	Tags   map[string]string `json:"tags,omitempty"`
	Above  *int64            `json:"above,omitempty"` // bytes
	Below  *int64            `json:"below,omitempty"`

	// An object expires Days after its last change, or on Date, which is a midnight UTC. In a
	// versioned bucket it becomes a noncurrent version.
	Days int32     `json:"days,omitempty"`
	Date time.Time `json:"date,omitzero"`
	// A version expires VersionDays after it became noncurrent, unless it is among the KeepVersions
	// newest of its key.
	VersionDays  int32 `json:"version_days,omitempty"`
	KeepVersions int32 `json:"keep_versions,omitempty"`
	// Markers deletes the delete markers of keys that have no versions left.
	Markers *bool `json:"markers,omitempty"`
	// An incomplete multipart upload is aborted UploadDays after its start.
	UploadDays int32 `json:"upload_days,omitempty"`
}

// LifecycleRules are the rules in a request. They are decoded strictly, because ignoring a
// misspelled, null or duplicate field could make a rule delete more than was intended.
type LifecycleRules []LifecycleRule

// UnmarshalJSON reads a list of rules, or Amazon's form {"Rules": [...]}, which
// 'aws s3api get-bucket-lifecycle-configuration' prints. It refuses unknown, null and duplicate fields.
func (l *LifecycleRules) UnmarshalJSON(raw []byte) error {
	for d := jsontext.NewDecoder(bytes.NewReader(raw)); ; {
		if token, err := d.ReadToken(); err != nil {
			break // the decoder below reports any error but the end
		} else if token.Kind() == 'n' {
			return &unmarshal.Error{Place: d.StackPointer(), Err: errors.New("null is not allowed here: omit the field")}
		}
	}
	if jsontext.Value(raw).Kind() == '{' {
		return l.readAmazonForm(raw)
	}
	return unmarshal.JSON(raw, (*[]LifecycleRule)(l))
}

// SetLifecycle replaces all lifecycle rules of a bucket. It fails with KindInvalid if a rule is
// invalid.
func (c *Client) SetLifecycle(ctx context.Context, bucket string, rules []LifecycleRule) (Bucket, error) {
	if rules == nil {
		rules = []LifecycleRule{} // null would be no change
	}
	return c.changeBucket(ctx, "set lifecycle", bucket, BucketChange{Lifecycle: (*LifecycleRules)(&rules)})
}

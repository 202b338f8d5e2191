package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/strictjson"
)

// LifecycleRule ends what a bucket has no use for any more, in the background. It is for the objects that all of Prefix, Tags, Above and
// Below fit, and needs at least one of the other fields, which say what ends. Days are over with the first midnight (UTC) after them.
type LifecycleRule struct {
	ID     string            `json:"id,omitempty"`
	Off    bool              `json:"off,omitempty"` // the rule is kept, and does nothing
	Prefix string            `json:"prefix,omitempty"`
	Tags   map[string]string `json:"tags,omitempty"`
	Above  *int64            `json:"above,omitempty"` // bytes
	Below  *int64            `json:"below,omitempty"`

	// Days after its last change, or on Date (a midnight, UTC), an object is deleted. Where the bucket keeps versions it becomes one.
	Days int32     `json:"days,omitempty"`
	Date time.Time `json:"date,omitzero"`
	// VersionDays after it was replaced or deleted a version ends, unless it is one of the KeepVersions latest of its key.
	VersionDays  int32 `json:"version_days,omitempty"`
	KeepVersions int32 `json:"keep_versions,omitempty"`
	// Markers ends delete markers behind which there is no version any more.
	Markers *bool `json:"markers,omitempty"`
	// UploadDays after its start a multipart upload ends that nobody completed.
	UploadDays int32 `json:"upload_days,omitempty"`
}

// LifecycleRules are rules that somebody sets. From JSON they come only if all that stands there is understood: a rule would end more than it says
// without a field that is misspelt, null, or there twice.
type LifecycleRules []LifecycleRule

// UnmarshalJSON refuses what is not understood.
func (l *LifecycleRules) UnmarshalJSON(raw []byte) error {
	if err := strictjson.Unmarshal(raw, (*[]LifecycleRule)(l)); err != nil {
		return err
	}
	for d := json.NewDecoder(bytes.NewReader(raw)); ; {
		token, err := d.Token()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		} else if token == nil {
			return errors.New("null is not allowed here: omit the field")
		}
	}
}

// SetLifecycle has a bucket go by these rules from now on, and by none of before. KindInvalid says what is wrong with one.
func (c *Client) SetLifecycle(ctx context.Context, bucket string, rules []LifecycleRule) (Bucket, error) {
	if rules == nil {
		rules = []LifecycleRule{} // null would be no change
	}
	return c.changeBucket(ctx, "set lifecycle", bucket, BucketChange{Lifecycle: (*LifecycleRules)(&rules)})
}

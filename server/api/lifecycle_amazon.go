package api

import (
	"cmp"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/unmarshal"
)

// amazonRule is a lifecycle rule in the JSON of Amazon's tools.
type amazonRule struct {
	ID, Status string
	Prefix     *string // where a Filter stands now
	Filter     *struct {
		amazonCriteria
		Tag *amazonTag
		And *struct {
			amazonCriteria
			Tags []amazonTag
		}
	}
	Expiration *struct {
		Days                      *int32
		Date                      time.Time
		ExpiredObjectDeleteMarker *bool
	}
	NoncurrentVersionExpiration *struct {
		NoncurrentDays          int32
		NewerNoncurrentVersions int32
	}
	AbortIncompleteMultipartUpload            *struct{ DaysAfterInitiation int32 }
	Transitions, NoncurrentVersionTransitions []jsontext.Value
}

type amazonCriteria struct {
	Prefix                                    string
	ObjectSizeGreaterThan, ObjectSizeLessThan *int64
}

type amazonTag struct{ Key, Value string }

func (l *LifecycleRules) readAmazonForm(raw []byte) error {
	var in struct {
		Rules []amazonRule
		// It concerns only transitions, which are refused, and S3 reports it for every bucket.
		TransitionDefaultMinimumObjectSize string
	}
	if err := unmarshal.JSON(raw, &in); err != nil {
		return err
	}
	if in.Rules == nil {
		return errors.New(`expected a list of rules, or {"Rules": [...]}`)
	}
	rules := make(LifecycleRules, len(in.Rules))
	for i, r := range in.Rules {
		if err := cmp.Or(r.readActions(&rules[i]), r.readFilter(&rules[i])); err != nil {
			return &unmarshal.Error{Place: jsontext.Pointer(fmt.Sprint("/Rules/", i)), Err: err}
		}
	}
	*l = rules
	return nil
}

// readActions refuses a period of 0 days, which in a LifecycleRule would mean that the action is absent.
func (r *amazonRule) readActions(out *LifecycleRule) error {
	switch {
	case len(r.Transitions) > 0:
		return errors.New("remove Transitions: there is only one storage class")
	case len(r.NoncurrentVersionTransitions) > 0:
		return errors.New("remove NoncurrentVersionTransitions: there is only one storage class")
	case r.Status != "Enabled" && r.Status != "Disabled":
		return fmt.Errorf("the Status is %q; it must be Enabled or Disabled", r.Status)
	}
	out.ID, out.Off = r.ID, r.Status == "Disabled"
	if e := r.Expiration; e != nil {
		if out.Date, out.Markers = e.Date.UTC(), e.ExpiredObjectDeleteMarker; e.Days != nil {
			out.Days = *e.Days
		}
		if out.Days < 1 && (e.Days != nil || e.Date.IsZero() && out.Markers == nil) {
			return errors.New("an Expiration needs positive Days, a Date or ExpiredObjectDeleteMarker")
		}
	}
	if e := r.NoncurrentVersionExpiration; e != nil {
		if out.VersionDays, out.KeepVersions = e.NoncurrentDays, e.NewerNoncurrentVersions; out.VersionDays < 1 {
			return errors.New("a NoncurrentVersionExpiration needs positive NoncurrentDays")
		}
	}
	if e := r.AbortIncompleteMultipartUpload; e != nil {
		if out.UploadDays = e.DaysAfterInitiation; out.UploadDays < 1 {
			return errors.New("an AbortIncompleteMultipartUpload needs positive DaysAfterInitiation")
		}
	}
	return nil
}

func (r *amazonRule) readFilter(out *LifecycleRule) error {
	f := r.Filter
	if (f == nil) == (r.Prefix == nil) {
		return errors.New("a rule needs either a Filter or a Prefix; an empty Filter matches all objects")
	}
	if f == nil {
		out.Prefix = *r.Prefix
		return nil
	}
	criteria, tags := f.amazonCriteria, []amazonTag(nil)
	switch {
	case f.And != nil && (f.Tag != nil || criteria != amazonCriteria{}):
		return errors.New("a Filter with And can have no other criterion: move it into And")
	case f.And != nil && len(f.And.Tags) == 0 && f.And.amazonCriteria == amazonCriteria{}:
		return errors.New("the And has no criteria; an empty Filter matches all objects")
	case f.And != nil:
		criteria, tags = f.And.amazonCriteria, f.And.Tags
	case f.Tag != nil:
		tags = []amazonTag{*f.Tag}
	}
	out.Prefix, out.Above, out.Below = criteria.Prefix, criteria.ObjectSizeGreaterThan, criteria.ObjectSizeLessThan
	if len(tags) > 0 {
		out.Tags = map[string]string{}
	}
	for _, tag := range tags {
		if _, repeated := out.Tags[tag.Key]; repeated {
			return fmt.Errorf("the tag %q is given twice: remove one", tag.Key)
		}
		out.Tags[tag.Key] = tag.Value
	}
	return nil
}

// Package lifecycle reads the lifecycle rules of buckets and says what they make due. Rules are
// stored as S3's XML document, whichever API set them.
package lifecycle

import (
	"encoding/xml"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/unmarshal"
)

// Attribute is the extended attribute of a bucket's root directory that holds its rules.
const Attribute = "trusted.bucketdb.lifecycle"

// The values of Rule.Status.
const (
	Enabled  = "Enabled"
	Disabled = "Disabled"
)

const (
	maxRules  = 1000
	maxRuleID = 255
)

// Name is the document's root element.
func Name() xml.Name {
	return xml.Name{Space: "http://s3.amazonaws.com/doc/2006-03-01/", Local: "LifecycleConfiguration"}
}

// Tag is an object tag that a rule requires.
type Tag struct{ Key, Value string }

// Configuration says when a bucket's objects, and uploads that nobody completes, come to their end.
type Configuration struct {
	XMLName xml.Name
	Unknown unknown `xml:",any"`
	Rules   []Rule  `xml:"Rule"`
}

// Rule is one rule of a configuration.
type Rule struct {
	ID         string  `xml:",omitempty"`
	Prefix     *string // where a Filter stands now
	Filter     *Filter // of objects
	Status     string
	Expiration *Expiration
	Noncurrent *Noncurrent `xml:"NoncurrentVersionExpiration"`
	Abort      *Abort      `xml:"AbortIncompleteMultipartUpload"`
	Unknown    unknown     `xml:",any"`
}

// Filter has one criterion, or several in And.
type Filter struct {
	Criteria
	And *Criteria
}

// Criteria select objects; all that are given must match.
type Criteria struct {
	Prefix  *string
	Tags    []Tag   `xml:"Tag"`
	Above   *int64  `xml:"ObjectSizeGreaterThan"`
	Below   *int64  `xml:"ObjectSizeLessThan"`
	Text    string  `xml:",chardata"` // of nobody who means something by it
	Unknown unknown `xml:",any"`
}

// Expiration deletes current objects.
type Expiration struct {
	Days    *int32
	Date    *time.Time
	Markers *bool   `xml:"ExpiredObjectDeleteMarker"` // delete markers behind which there is no version any more
	Unknown unknown `xml:",any"`
}

// Noncurrent ends versions that were replaced or deleted.
type Noncurrent struct {
	Days    int32   `xml:"NoncurrentDays"`
	Newer   *int32  `xml:"NewerNoncurrentVersions"` // so many of each key stay
	Unknown unknown `xml:",any"`
}

// Abort ends incomplete multipart uploads.
type Abort struct {
	Days    int32   `xml:"DaysAfterInitiation"`
	Unknown unknown `xml:",any"`
}

// Parse reads and validates a configuration. Its errors wrap an *Error.
func Parse(raw []byte) (l Configuration, err error) {
	if err := unmarshal.XML(raw, &l); err != nil {
		return l, fail(codeMalformedXML, "%v", err)
	}
	if l.XMLName.Local != Name().Local {
		return l, fail(codeMalformedXML, "the document is a %q, not a %s", l.XMLName.Local, Name().Local)
	}
	l.XMLName = Name()
	if err := l.Unknown.refuse(); err != nil {
		return l, err
	}
	if err := once(raw, "Rule", "Tag"); err != nil {
		return l, err
	}
	if len(l.Rules) == 0 || len(l.Rules) > maxRules {
		return l, fail(codeMalformedXML, "%d rules; 1 to %d are allowed", len(l.Rules), maxRules)
	}
	ids := map[string]bool{}
	for _, r := range l.Rules {
		if ids[r.ID] && r.ID != "" {
			return l, argument("ID", r.ID, "Rule ID must be unique. Found same ID for more than one rule")
		}
		ids[r.ID] = true
		if err := r.Check(); err != nil {
			return l, err
		}
	}
	return l, nil
}

// Check validates one rule, and drops what has no meaning in it.
func (r *Rule) Check() error {
	for _, u := range r.Unknown {
		if name := u.XMLName.Local; strings.Contains(name, "Transition") {
			return fail(codeNotImplemented, "%s is not implemented: there is only one storage class", name)
		}
	}
	if err := r.Unknown.refuse(); err != nil {
		return err
	}
	switch {
	case len(r.ID) > maxRuleID:
		return argument("ID", r.ID, "ID length should not exceed allowed limit of %d", maxRuleID)
	case r.Status != Enabled && r.Status != Disabled:
		return fail(codeMalformedXML, "the Status is %q; it must be %s or %s", r.Status, Enabled, Disabled)
	case (r.Prefix == nil) == (r.Filter == nil):
		return fail(codeMalformedXML, "a rule needs a Filter; an empty one matches all objects")
	case r.Expiration == nil && r.Noncurrent == nil && r.Abort == nil:
		return fail(codeInvalidRequest, "At least one action needs to be specified in a rule")
	case r.Abort != nil && r.Abort.Days < 1:
		return argument("DaysAfterInitiation", "", "'DaysAfterInitiation' for AbortIncompleteMultipartUpload action must be a positive integer")
	}
	if r.Filter != nil {
		if err := r.Filter.check(); err != nil {
			return err
		}
	}
	if r.Abort != nil {
		if err := r.Abort.Unknown.refuse(); err != nil {
			return err
		}
		if c := r.Selection(); len(c.Tags) > 0 || c.Above != nil || c.Below != nil {
			return fail(codeInvalidRequest, "AbortIncompleteMultipartUpload cannot be specified with Tags or sizes: an upload has none yet")
		}
	}
	if r.Noncurrent != nil {
		if err := r.Noncurrent.check(); err != nil {
			return err
		}
	}
	if r.Expiration == nil {
		return nil
	}
	// Clients send false beside an age to mean "not set". It is not stored, since 0.4.0 could not read the rule.
	if e := r.Expiration; e.Markers != nil && !*e.Markers && (e.Days != nil || e.Date != nil) {
		e.Markers = nil
	}
	if c := r.Selection(); r.Expiration.Markers != nil && (len(c.Tags) > 0 || c.Above != nil || c.Below != nil) {
		return fail(codeInvalidRequest, "ExpiredObjectDeleteMarker cannot be specified with Tags or sizes: a delete marker has none")
	}
	return r.Expiration.check()
}

func (n *Noncurrent) check() error {
	switch {
	case n.Days < 1:
		return argument("NoncurrentDays", "", "'NoncurrentDays' for NoncurrentVersionExpiration action must be a positive integer")
	case n.Newer != nil && (*n.Newer < 1 || *n.Newer > 100):
		return argument("NewerNoncurrentVersions", "", "'NewerNoncurrentVersions' must be between 1 and 100")
	}
	return n.Unknown.refuse()
}

func (f *Filter) check() error {
	c := &f.Criteria
	if err := c.refuse(); err != nil {
		return err
	}
	if n := c.Count(); n > 1 || n == 1 && f.And != nil {
		return fail(codeMalformedXML, "a Filter can have only one criterion: combine several with And")
	}
	if f.And != nil {
		if c = f.And; c.Count() == 0 {
			return fail(codeMalformedXML, "And has no criteria; an empty Filter matches all objects")
		}
		if err := c.refuse(); err != nil {
			return err
		}
	}
	if (c.Above != nil && *c.Above < 0) || (c.Below != nil && *c.Below < 1) || c.Above != nil && c.Below != nil && *c.Above >= *c.Below-1 {
		return fail(codeInvalidRequest, "no object is larger than ObjectSizeGreaterThan and smaller than ObjectSizeLessThan")
	}
	return checkTags(c.Tags)
}

// refuse refuses what is not understood: left out, it would have the rule end more than it says.
func (c *Criteria) refuse() error {
	if text := strings.TrimSpace(c.Text); text != "" {
		return fail(codeMalformedXML, "the text %q appears where only elements are allowed: write <Prefix>%s</Prefix>", text, text)
	}
	c.Text = ""
	return c.Unknown.refuse()
}

// Count is the number of criteria that are given.
func (c *Criteria) Count() int {
	n := len(c.Tags)
	for _, there := range []bool{c.Prefix != nil, c.Above != nil, c.Below != nil} {
		if there {
			n++
		}
	}
	return n
}

func (e *Expiration) check() error {
	if err := e.Unknown.refuse(); err != nil {
		return err
	}
	switch {
	case e.Markers != nil && e.Days == nil && e.Date == nil:
	case (e.Days == nil) == (e.Date == nil) || e.Markers != nil:
		return fail(codeMalformedXML, "an Expiration must have either Days or a Date, or ExpiredObjectDeleteMarker alone")
	case e.Days != nil && *e.Days < 1:
		return argument("Days", "", "'Days' for Expiration action must be a positive integer")
	case e.Date != nil && !e.Date.Equal(Midnight(*e.Date)):
		return argument("Date", e.Date.Format(time.RFC3339), "'Date' must be at midnight GMT")
	}
	return nil
}

// Selection returns the criteria of the rule, wherever the document has them.
func (r *Rule) Selection() Criteria {
	switch {
	case r.Filter == nil:
		return Criteria{Prefix: r.Prefix}
	case r.Filter.And != nil:
		return *r.Filter.And
	}
	return r.Filter.Criteria
}

// KeyPrefix is the prefix, or "" without one.
func (c *Criteria) KeyPrefix() string {
	if c.Prefix == nil {
		return ""
	}
	return *c.Prefix
}

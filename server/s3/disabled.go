package s3

import (
	"encoding/xml"
	"net/http"
)

// These S3 features are always disabled. They read as disabled, disabling them succeeds, and
// enabling them returns NotImplemented.

// requireBucket fails if the request's bucket does not exist.
func (x *call) requireBucket() error {
	_, err := x.node.Bucket(x.ctx, x.bucket)
	return err
}

// getAbsent reports that a configuration does not exist.
func getAbsent(c code) func(*call) error {
	return func(x *call) error {
		if err := x.requireBucket(); err != nil {
			return err
		}
		return fail(c, "")
	}
}

// deleteAbsent accepts the deletion of a configuration that does not exist.
func deleteAbsent(x *call) error {
	if err := x.requireBucket(); err != nil {
		return err
	}
	return x.empty(http.StatusNoContent)
}

// getFixed responds with an XML document that has fixed, possibly empty, content.
func getFixed(name, content string) func(*call) error {
	return func(x *call) error {
		if err := x.requireBucket(); err != nil {
			return err
		}
		return x.xml(struct {
			XMLName xml.Name
			Content string `xml:",innerxml"`
		}{xml.Name{Space: spaceS3, Local: name}, content})
	}
}

// putDisabled accepts only a document that is empty or disables the feature, so that no setting is
// silently dropped.
func putDisabled(name, setting, off, advice string) func(*call) error {
	return func(x *call) error {
		raw, err := x.text(maxXML)
		if err == nil {
			err = x.requireBucket()
		}
		if err != nil {
			return err
		}
		var in struct {
			Settings []struct {
				XMLName xml.Name
				Value   string `xml:",chardata"`
			} `xml:",any"`
		}
		if err := decode(raw, name, &in); err != nil {
			return err
		}
		for _, s := range in.Settings {
			if s.XMLName.Local != setting || s.Value != off {
				return fail(codeNotImplemented, "%s: %s", s.XMLName.Local, advice)
			}
		}
		return x.empty(http.StatusOK)
	}
}

// listEmpty serves a kind of configuration that is addressed by ID; no bucket has any.
func listEmpty(list string) func(*call) error {
	return func(x *call) error {
		if x.query.Has("id") || x.Request.Method != http.MethodGet {
			return getAbsent(codeNoConfiguration)(x)
		}
		return getFixed(list, "<IsTruncated>false</IsTruncated>")(x)
	}
}

// restore rejects RestoreObject, because no object is ever archived.
func (x bucketCall) restore() error {
	if _, err := x.look(); err != nil {
		return err
	}
	return fail(codeObjectState, "Restore is not allowed for the object's current storage class")
}

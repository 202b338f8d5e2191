package s3

import (
	"encoding/xml"
	"net/http"
)

// Features of Amazon's that are off for every bucket, as nothing here does what they ask for: they read as switched off, and can be switched
// off once more. To switch one on is NotImplemented.

// exists refuses a request about a bucket that there is not.
func (x *call) exists() error {
	_, err := x.node.Bucket(x.ctx, x.bucket)
	return err
}

// absent answers for a configuration that no bucket has, as nothing sets it.
func absent(c code) func(*call) error {
	return func(x *call) error {
		if err := x.exists(); err != nil {
			return err
		}
		return fail(c, "")
	}
}

// gone answers to whoever removes a configuration that there is not.
func gone(x *call) error {
	if err := x.exists(); err != nil {
		return err
	}
	return x.empty(http.StatusNoContent)
}

// state answers with a document that has the content, in XML; "": nothing is set.
func state(name, content string) func(*call) error {
	return func(x *call) error {
		if err := x.exists(); err != nil {
			return err
		}
		return x.xml(struct {
			XMLName xml.Name
			Content string `xml:",innerxml"`
		}{xml.Name{Space: spaceS3, Local: name}, content})
	}
}

// switchOff takes a document that has no settings, or the one that says off; any other would be forgotten silently.
func switchOff(name, what, off, instead string) func(*call) error {
	return func(x *call) error {
		raw, err := x.text(maxXML)
		if err == nil {
			err = x.exists()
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
			if s.XMLName.Local != what || s.Value != off {
				return fail(codeNotImplemented, "%s: %s", s.XMLName.Local, instead)
			}
		}
		return x.empty(http.StatusOK)
	}
}

// configurations answers for those that a bucket could have several of, by id, and has none.
func configurations(list string) func(*call) error {
	return func(x *call) error {
		if x.query.Has("id") || x.Request.Method != http.MethodGet {
			return absent(codeNoConfiguration)(x)
		}
		return state(list, "<IsTruncated>false</IsTruncated>")(x)
	}
}

// restore would bring an object back from an archive: all are at hand.
func (x bucketCall) restore() error {
	if _, err := x.look(); err != nil {
		return err
	}
	return fail(codeObjectState, "Restore is not allowed for the object's current storage class")
}

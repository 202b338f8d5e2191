package lifecycle

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Error says why a configuration is invalid, in S3's terms.
type Error struct {
	Code            string // S3's error code
	Message         string
	Argument, Value string // of InvalidArgument
	Element         string // the unknown element, if that is the cause
}

func (e *Error) Error() string { return e.Message }

const (
	codeBadRequest      = "BadRequest"
	codeInvalidArgument = "InvalidArgument"
	codeInvalidRequest  = "InvalidRequest"
	codeInvalidTag      = "InvalidTag"
	codeMalformedXML    = "MalformedXML"
	codeNotImplemented  = "NotImplemented"
)

func invalid(e Error) error { return &object.Error{Kind: object.KindInvalid, Err: &e} }

func fail(code, format string, args ...any) error {
	return invalid(Error{Code: code, Message: fmt.Sprintf(format, args...)})
}

func argument(name, value, format string, args ...any) error {
	return invalid(Error{Code: codeInvalidArgument, Message: fmt.Sprintf(format, args...), Argument: name, Value: value})
}

// unknown collects the elements that have no field. Ignoring one could widen a rule.
type unknown []struct{ XMLName xml.Name }

func (u unknown) refuse() error {
	if len(u) == 0 {
		return nil
	}
	name := u[0].XMLName.Local
	return invalid(Error{Code: codeMalformedXML, Message: fmt.Sprintf("unknown element %q", name), Element: name})
}

func checkTags(tags []Tag) error {
	if len(tags) > object.MaxTags {
		return fail(codeBadRequest, "Object tags cannot be greater than %d", object.MaxTags)
	}
	for i, t := range tags {
		switch {
		case slices.ContainsFunc(tags[:i], func(o Tag) bool { return o.Key == t.Key }):
			return fail(codeInvalidTag, "Cannot provide multiple Tags with the same key")
		case strings.HasPrefix(t.Key, "aws:") || !object.FitTagName(t.Key):
			return fail(codeInvalidTag, "The TagKey you have provided is invalid")
		case !object.FitTagValue(t.Value):
			return fail(codeInvalidTag, "The TagValue you have provided is invalid")
		}
	}
	return nil
}

// once refuses an element that stands twice in another one, unless there may be many: only the last would count.
func once(raw []byte, many ...string) error {
	d := xml.NewDecoder(bytes.NewReader(raw))
	for seen := []map[string]bool{{}}; ; {
		t, err := d.Token()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return fail(codeMalformedXML, "%v", err)
		}
		switch t := t.(type) {
		case xml.StartElement:
			name, in := t.Name.Local, seen[len(seen)-1]
			if in[name] && !slices.Contains(many, name) {
				return fail(codeMalformedXML, "%s is given twice: remove one", name)
			}
			in[name] = true
			seen = append(seen, map[string]bool{})
		case xml.EndElement:
			seen = seen[:len(seen)-1]
		}
	}
}

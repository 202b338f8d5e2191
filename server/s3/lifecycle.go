package s3

import (
	"crypto/rand"
	"encoding/xml"
	"errors"
	"net/http"

	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
)

const (
	attrLifecycle = lifecycle.Attribute
	maxLifecycle  = 32 << 10

	enabled = "Enabled"
)

func lifecycleDocument() document {
	return document{attr: attrLifecycle, contentType: typeXML, most: maxLifecycle, absent: codeNoLifecycle, done: http.StatusOK,
		check: func(_ *call, raw []byte) ([]byte, error) { return checkLifecycle(raw) }}
}

func checkLifecycle(raw []byte) ([]byte, error) {
	l, err := parseLifecycle(raw)
	if err == nil { // also inside tags and values, where the rules have no place for unknown elements
		err = decode(raw, "", new(lifecycle.Configuration))
	}
	if err != nil {
		return nil, err
	}
	for i := range l.Rules {
		if l.Rules[i].ID == "" { // clients know a rule by it
			l.Rules[i].ID = rand.Text()
		}
	}
	return xml.Marshal(l)
}

func parseLifecycle(raw []byte) (lifecycle.Configuration, error) {
	l, err := lifecycle.Parse(raw)
	return l, lifecycleError(err)
}

// lifecycleError converts a validation error of package lifecycle to an S3 error.
func lifecycleError(err error) error {
	e, ok := errors.AsType[*lifecycle.Error](err)
	switch {
	case !ok:
		return err
	case e.Element != "":
		return unknownElement(e.Element)
	case e.Argument != "":
		return argument(e.Argument, e.Value, "%s", e.Message)
	}
	return fail(code(e.Code), "%s", e.Message)
}

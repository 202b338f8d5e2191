// Package httpx parses and evaluates the parts of HTTP requests that do not depend on a route:
// conditions, ranges, digests, keys and query parameters.
package httpx

import (
	"net/url"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// DecodeKey unescapes an object key from the rest of a URL path. It removes only the leading '/'.
func DecodeKey(escaped string) (string, error) {
	key, err := url.PathUnescape(strings.TrimPrefix(escaped, "/"))
	if err != nil {
		return "", object.Errorf(object.KindInvalid, "the key has invalid percent-encoding: %w", err)
	}
	return key, CheckKey(key)
}

// CheckKey rejects a key that no file can have. The engine is stricter for new objects.
func CheckKey(key string) error {
	switch {
	case key == "":
		return object.Errorf(object.KindInvalid, "the key is empty; write /objects/BUCKET/KEY")
	case len(key) > object.MaxPath:
		return object.Errorf(object.KindNameTooLong, "the key has %d bytes; up to %d are allowed", len(key), object.MaxKey)
	case strings.IndexByte(key, 0) >= 0:
		return object.Errorf(object.KindInvalid, "the key contains a NUL byte")
	}
	return nil
}

// DecodeName unescapes a single-component path parameter.
func DecodeName(what, escaped string) (string, error) {
	name, err := url.PathUnescape(escaped)
	if err != nil {
		return "", object.Errorf(object.KindInvalid, "the %s has invalid percent-encoding: %w", what, err)
	}
	if name == "" || strings.IndexByte(name, 0) >= 0 {
		return "", object.Errorf(object.KindInvalid, "the %s is empty or contains a NUL byte", what)
	}
	return name, nil
}

// CheckEntryName checks the name parameter of the /fs routes. The engine checks it further.
func CheckEntryName(name string) error {
	switch {
	case name == "":
		return object.Errorf(object.KindInvalid, "the query needs name=NAME")
	case len(name) > object.MaxKey:
		return object.Errorf(object.KindNameTooLong, "the name has %d bytes", len(name))
	case strings.ContainsAny(name, "/\x00"):
		return object.Errorf(object.KindInvalid, "a name cannot contain '/' or a NUL byte")
	}
	return nil
}

// BoolParam parses a Boolean parameter, which is false if absent and true if it has no value.
func BoolParam(q url.Values, name string) (bool, error) {
	switch q.Get(name) {
	case "":
		return q.Has(name), nil
	case "true", "1":
		return true, nil
	case "false", "0":
		return false, nil
	}
	return false, object.Errorf(object.KindInvalid, "%s=%q is neither true nor false", name, q.Get(name))
}

// IntParam parses an integer parameter from lo to hi. It returns def if the parameter is absent.
func IntParam(q url.Values, name string, def, lo, hi int64) (int64, error) {
	if !q.Has(name) {
		return def, nil
	}
	v, err := strconv.ParseInt(q.Get(name), 10, 64)
	if err != nil || v < lo || v > hi {
		return 0, object.Errorf(object.KindInvalid, "%s=%q is not a number from %d to %d", name, q.Get(name), lo, hi)
	}
	return v, nil
}

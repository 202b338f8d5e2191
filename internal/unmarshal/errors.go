package unmarshal

import (
	"encoding"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"strings"
	"time"
)

// Error is a mistake at one place of a JSON document. If a type's UnmarshalJSON returns one, JSON
// completes the place.
type Error struct {
	Place jsontext.Pointer
	Err   error
}

var plainName = regexp.MustCompile(`^[\w-]+$`)

// Error begins with the place, written as in rules[0].days.
func (e *Error) Error() string {
	var place strings.Builder
	for name := range e.Place.Tokens() {
		switch {
		case !plainName.MatchString(name):
			fmt.Fprintf(&place, "[%.80q]", name)
		case strings.Trim(name, "0123456789") == "":
			fmt.Fprintf(&place, "[%.80s]", name)
		default:
			fmt.Fprintf(&place, ".%.80s", name)
		}
	}
	if e.Place == "" {
		return e.Err.Error()
	}
	return strings.TrimPrefix(place.String(), ".") + ": " + e.Err.Error()
}

func (e *Error) Unwrap() error { return e.Err }

// Explain rewords an error of either version of encoding/json that would show a Go type. Any other error,
// and nil, stays as it is.
func Explain(err error) error {
	switch e := err.(type) {
	case *jsontext.SyntacticError:
		if errors.Is(e, jsontext.ErrDuplicateName) {
			return &Error{e.JSONPointer, errors.New("the name is given twice: remove one")}
		}
	case *json.SemanticError:
		if inner, ok := e.Err.(*Error); ok {
			return &Error{e.JSONPointer + inner.Place, inner.Err}
		}
		return &Error{e.JSONPointer, mismatch(e.GoType, kinds[e.JSONKind], e.Err)}
	case *jsonv1.UnmarshalTypeError:
		var place jsontext.Pointer
		for name := range strings.FieldsFuncSeq(e.Field, func(r rune) bool { return r == '.' }) {
			place = place.AppendToken(name)
		}
		kind, number, _ := strings.Cut(e.Value, " ")
		if number != "" && e.Err == nil {
			return &Error{place, mismatch(e.Type, kinds['0'], e)}
		}
		return &Error{place, mismatch(e.Type, kinds[legacyKinds[kind]], e.Err)}
	case *time.ParseError:
		return errors.New("expected " + aTime)
	}
	return err
}

var (
	kinds       = map[jsontext.Kind]string{'n': "null", 't': "true or false", 'f': "true or false", '"': "a string", '0': "a number", '{': "an object", '[': "a list"}
	legacyKinds = map[string]jsontext.Kind{"null": 'n', "bool": 't', "string": '"', "number": '0', "object": '{', "array": '['}
)

const aTime = "a time such as 2030-01-02T00:00:00Z"

// mismatch says why a value of the kind that was found is no t. cause is the decoder's reason, or nil.
func mismatch(t reflect.Type, found string, cause error) error {
	if errors.Is(cause, json.ErrUnknownName) {
		return errors.New("unknown field")
	}
	if t == nil {
		return errors.New("the value is not valid here")
	}
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	isText := reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
	decodesItself := reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]()) || isText && found == kinds['"']
	zero, want := reflect.Zero(t), kinds['{']
	switch {
	case t == reflect.TypeFor[time.Time]():
		return errors.New("expected " + aTime)
	case decodesItself && cause != nil:
		return cause
	case isText, t.Kind() == reflect.String:
		want = kinds['"']
	case t.Kind() == reflect.Bool:
		want = kinds['t']
	case zero.CanFloat():
		want = kinds['0']
	case (zero.CanInt() || zero.CanUint()) && found != kinds['0']:
		want = "a whole number"
	case (zero.CanInt() || zero.CanUint()) && cause == nil: // the field has the option "string"
		want = "a whole number in quotes"
	case zero.CanInt():
		return fmt.Errorf("expected a whole number from %d to %d", int64(math.MinInt64)>>(64-t.Bits()), int64(math.MaxInt64)>>(64-t.Bits()))
	case zero.CanUint():
		return fmt.Errorf("expected a whole number from 0 to %d", uint64(math.MaxUint64)>>(64-t.Bits()))
	case t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return errors.New("expected a string in base64")
	case t.Kind() == reflect.Slice, t.Kind() == reflect.Array:
		want = kinds['[']
	}
	if found == "" || found == want {
		return errors.New("expected " + want)
	}
	return fmt.Errorf("expected %s, not %s", want, found)
}

package s3

import (
	"bytes"
	"encoding"
	"encoding/xml"
	"io"
	"reflect"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/unmarshal"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxXML bounds a document that a client sends: 10,000 parts with their checksums, or 1,000 keys.
const maxXML = 4 << 20

// maxElements bounds a document's elements, 10,000 parts with all their checksums: one takes far more memory than it has bytes.
const maxElements = 10 * maxParts

// maxToken bounds a tag with its attributes, and a text.
const maxToken = 64 << 10

// elements passes the tokens of a document on, up to a number of elements.
type elements struct {
	*xml.Decoder
	raw   io.Reader
	left  int
	token int // bytes read for this one
}

func (e *elements) Read(p []byte) (int, error) {
	if e.token > maxToken {
		return 0, object.Errorf(object.KindInvalid, "a tag or text node has more than %d bytes", maxToken)
	}
	n, err := e.raw.Read(p)
	e.token += n
	return n, err
}

func (e *elements) Token() (xml.Token, error) {
	e.token = 0
	t, err := e.RawToken()
	if _, ok := t.(xml.StartElement); ok {
		if e.left--; e.left < 0 {
			return nil, object.Errorf(object.KindInvalid, "a document can have at most %d elements", maxElements)
		}
	}
	return t, err
}

func newElements(raw []byte) *elements {
	e := &elements{raw: bytes.NewReader(raw), left: maxElements}
	e.Decoder = xml.NewDecoder(e)
	return e
}

// decode reads a client's document into the struct that out points to. The root element must have
// the name root, unless that is "". encoding/xml skips elements that have no field and lets the last
// of two win; decode refuses both.
func decode(raw []byte, root string, out any) error {
	raw = bytes.TrimPrefix(raw, []byte("\uFEFF"))
	e := newElements(raw)
	if err := xml.NewTokenDecoder(e).Decode(out); err != nil {
		return fail(codeMalformedXML, "%v", unmarshal.ExplainXML(err, raw[:e.InputOffset()]))
	}
	type level struct {
		*schema
		seen map[string]bool
	}
	var open []level
	for d, ended := xml.NewTokenDecoder(newElements(raw)), false; ; {
		token, err := d.Token()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return fail(codeMalformedXML, "%v", err)
		}
		switch token := token.(type) {
		case xml.EndElement:
			open, ended = open[:len(open)-1], true
		case xml.StartElement:
			name := token.Name.Local
			if len(open) == 0 {
				if ended {
					return fail(codeMalformedXML, "the element %q follows the end of the document", name)
				}
				if root != "" && name != root {
					return fail(codeMalformedXML, "the document is a %q, not a %s", name, root)
				}
				open = append(open, level{schema: schemaOf(reflect.TypeOf(out))})
				continue
			}
			parent := &open[len(open)-1]
			child := parent.child(name)
			switch {
			case child == nil:
				return unknownElement(name)
			case parent.seen[name] && !child.repeats:
				return fail(codeMalformedXML, "%s is given twice: remove one", name)
			case parent.seen == nil:
				parent.seen = map[string]bool{}
			}
			parent.seen[name] = true
			open = append(open, level{schema: child})
		}
	}
}

func unknownElement(name string) error {
	return fail(codeNotImplemented, "the element %q is not implemented: omit it", name)
}

// schema is what an element may contain.
type schema struct {
	children map[string]*schema
	wildcard bool // any other element, for the handler to examine
	repeats  bool
}

func (s *schema) child(name string) *schema {
	if s.wildcard && s.children[name] == nil {
		return &schema{wildcard: true, repeats: true}
	}
	return s.children[name]
}

// schemaOf derives a schema from a type by the rules of encoding/xml.
func schemaOf(t reflect.Type) *schema {
	s := &schema{children: map[string]*schema{}}
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		s.repeats = s.repeats || t.Kind() == reflect.Slice
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.TextUnmarshaler]()) {
		return s
	}
	for _, f := range reflect.VisibleFields(t) {
		name, option, _ := strings.Cut(f.Tag.Get("xml"), ",")
		switch {
		case f.Anonymous || f.Name == "XMLName" || option == "attr" || option == "chardata":
		case option == "any":
			s.wildcard = true
		case name == "":
			s.children[f.Name] = schemaOf(f.Type)
		default:
			child := schemaOf(f.Type)
			if outer, inner, nested := strings.Cut(name, ">"); nested {
				name, child = outer, &schema{children: map[string]*schema{inner: child}}
			}
			s.children[name] = child
		}
	}
	return s
}

// document reads the verified body as XML; see decode.
func (x *call) document(root string, out any) error {
	raw, err := x.text(maxXML)
	if err != nil {
		return err
	}
	return decode(raw, root, out)
}

package clusterconfig

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/skshohagmiah/bucketdb/internal/textfile"
	"github.com/skshohagmiah/bucketdb/internal/unmarshal"
)

// YAML is converted from and to JSON, so that it has the names and the rules of the REST API.

// YAML returns the document for people to read, with whatever secrets it has.
func (d *Document) YAML() ([]byte, error) {
	shown := *d
	shown.Origin, shown.Providers = Origin{}, map[string]Provider{}
	for name, p := range d.Providers {
		shown.Providers[name] = Provider{Settings: p.Settings, Rules: p.Rules}
	}
	tokens := json.NewDecoder(bytes.NewReader(shown.JSON()))
	tokens.UseNumber()
	var text bytes.Buffer
	e := yaml.NewEncoder(&text)
	e.SetIndent(2)
	err := errors.Join(e.Encode(nextNode(tokens)), e.Close())
	return text.Bytes(), err
}

var (
	plainLine  = regexp.MustCompile(`^[ -~]*$`)
	plainBlock = regexp.MustCompile(`^[!-~][ -~]*(\n[ -~]*[!-~])+\n?$`)
	decimal    = regexp.MustCompile(`^-?(0|[1-9][0-9]*)$`)
)

// nextNode converts a value of valid JSON, and keeps the order of its fields.
func nextNode(tokens *json.Decoder) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode}
	token, _ := tokens.Token()
	switch token := token.(type) {
	case json.Delim:
		if n.Kind = yaml.SequenceNode; token == '{' {
			n.Kind = yaml.MappingNode
		}
		for tokens.More() {
			n.Content = append(n.Content, nextNode(tokens))
		}
		_, _ = tokens.Token()
	case string:
		if n.Tag, n.Value = "!!str", token; token == "<<" || !plainLine.MatchString(token) && !plainBlock.MatchString(token) {
			n.Style = yaml.DoubleQuotedStyle
		}
	case nil:
		n.Value = "null"
	default:
		n.Value = fmt.Sprint(token)
	}
	return n
}

// Parse reads a file: YAML, or a document that is sealed as a whole. The key may be nil if nothing in it
// is sealed.
func Parse(raw []byte, k *Key) (*Document, error) {
	if bytes.HasPrefix(raw, []byte("age-encryption.org/")) {
		return Open(raw, k)
	}
	root, err := parseYAML(textfile.Decode(raw))
	var converted []byte
	if err == nil {
		converted, err = toJSON(root)
	}
	if err != nil {
		return nil, invalid("%s", strings.TrimPrefix(err.Error(), "yaml: "))
	}
	var head struct{ Format int }
	if json.Unmarshal(converted, &head) != nil || head.Format == 0 {
		return nil, invalid("a cluster's configuration begins with \"format: %d\", with no quotes around the number", Format)
	}
	if err := checkFormat(head.Format); err != nil {
		return nil, err
	}
	d, err := decodeFields(converted)
	if wrong, ok := errors.AsType[*unmarshal.Error](err); ok {
		return nil, invalid("line %d: %v", lineAt(root.Content[0], wrong.Place), wrong)
	} else if err != nil {
		return nil, withLines(root, err)
	}
	if d.Secrets != "" {
		if err := d.openSecrets(k); err != nil {
			return nil, err
		}
	}
	return d, withLines(root, d.normalize())
}

func decodeFields(converted []byte) (*Document, error) {
	d := New()
	if err := unmarshal.JSON(converted, d); err != nil {
		return nil, err
	}
	return d, d.checkPlaceholders()
}

func parseYAML(text []byte) (*yaml.Node, error) {
	if err := textfile.CheckYAMLSpaces(text); err != nil {
		return nil, err
	}
	var root yaml.Node
	documents := yaml.NewDecoder(bytes.NewReader(text))
	if err := documents.Decode(&root); err == io.EOF {
		return nil, errors.New("the file is empty")
	} else if err != nil {
		return nil, err
	} else if documents.Decode(new(yaml.Node)) != io.EOF {
		return nil, errors.New("the file has more than one YAML document")
	}
	if err := keepAsWritten(&root, false); err != nil {
		return nil, err
	}
	respell(root.Content[0], reflect.TypeFor[Document](), "")
	return &root, nil
}

func toJSON(root *yaml.Node) ([]byte, error) {
	var tree any
	if err := root.Decode(&tree); err != nil {
		return nil, err
	}
	return json.Marshal(tree)
}

// keepAsWritten makes text of the names, and of the values that YAML would change: 2030-01-01, 010, 1e3.
func keepAsWritten(n *yaml.Node, isName bool) error {
	if isName && n.Kind != yaml.ScalarNode && n.ShortTag() != "!!str" {
		return fmt.Errorf("line %d: a name must be text: put it in quotes if it has brackets or braces", n.Line)
	}
	if tag := n.ShortTag(); n.Kind == yaml.ScalarNode && tag != "!!merge" &&
		(isName || tag == "!!timestamp" || tag == "!!float" || tag == "!!int" && !decimal.MatchString(n.Value)) {
		n.Tag = "!!str"
	}
	for i, child := range n.Content {
		if err := keepAsWritten(child, n.Kind == yaml.MappingNode && i%2 == 0); err != nil {
			return err
		}
	}
	return nil
}

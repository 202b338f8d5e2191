package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/big"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pelletier/go-toml/v2"
	"github.com/pelletier/go-toml/v2/unstable"
	"go.yaml.in/yaml/v3"

	"github.com/skshohagmiah/bucketdb/internal/textfile"
)

// setting is one key of a config file. Values keep the text that was typed, so that the flag
// parses them as it would on the command line: "id: 01" is not the number 1.
type setting struct {
	name   string
	line   int
	values []string // one, unless list is set
	list   bool
	null   bool
	number bool // the file's format types the value as a number
}

// wholeNumber rewrites a number of YAML, TOML or JSON, such as 4_096, 0x1000 or 1e9, in decimal
// digits. One that is not a whole 64-bit number stays as it is, for the flag to refuse.
func wholeNumber(text string) string {
	n, ok := new(big.Rat).SetString(strings.ReplaceAll(text, "_", ""))
	if !ok || !n.IsInt() || !n.Num().IsInt64() {
		return text
	}
	return n.Num().String()
}

// readConfig reads a config file whose keys are among known. Any other key is an error: a setting
// that does nothing misleads. "" is no file.
func readConfig(path string, known []string) (map[string]setting, error) {
	if path == "" {
		return nil, nil
	}
	parse := configParser(filepath.Ext(path))
	if parse == nil {
		return nil, fmt.Errorf("%s: the name of a config file must end in .yaml, .toml or .json", path)
	}
	text, err := textfile.Read(path)
	if err != nil {
		return nil, fmt.Errorf("config file: %w", err)
	}
	list, err := parse(text)
	if err := cmp.Or(textfile.CheckUTF8(text), err); err != nil {
		return nil, fmt.Errorf("config file %s: %w", path, err)
	}
	settings := map[string]setting{}
	for _, s := range list {
		name := strings.ToLower(s.name)
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("%s: line %d: unknown setting %q; the settings are: %s", path, s.line, s.name, strings.Join(known, ", "))
		}
		if _, twice := settings[name]; twice {
			return nil, fmt.Errorf("%s: line %d: %s is set twice", path, s.line, name)
		}
		settings[name] = s
	}
	return settings, nil
}

func configParser(extension string) func([]byte) ([]setting, error) {
	switch strings.ToLower(extension) {
	case ".yaml", ".yml":
		return parseYAML
	case ".toml":
		return parseTOML
	case ".json":
		return parseJSON
	}
	return nil
}

func errNested(name string) error {
	return fmt.Errorf("%s: a setting must be a value or a list of values; sections are not supported", name)
}

func parseYAML(text []byte) (settings []setting, err error) {
	if err := textfile.CheckTrimmedYAMLSpaces(text); err != nil {
		return nil, err
	}
	for d := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var doc yaml.Node
		if err := d.Decode(&doc); errors.Is(err, io.EOF) {
			return settings, nil
		} else if err != nil {
			return nil, err
		}
		root := doc.Content[0]
		if root.Kind != yaml.MappingNode && root.ShortTag() != "!!null" {
			return nil, fmt.Errorf(`line %d: write settings as "name: value", with a space after the colon`, root.Line)
		}
		for pair := range slices.Chunk(root.Content, 2) {
			s, err := yamlSetting(pair[0].Value, pair[len(pair)-1])
			if err != nil {
				return nil, fmt.Errorf("line %d: %w", pair[0].Line, err)
			}
			s.line = pair[0].Line
			settings = append(settings, s)
		}
	}
}

func yamlSetting(name string, value *yaml.Node) (setting, error) {
	resolve := func(n *yaml.Node) *yaml.Node {
		if n.Kind == yaml.AliasNode {
			return n.Alias
		}
		return n
	}
	value = resolve(value)
	s := setting{name: name, list: value.Kind == yaml.SequenceNode, null: value.ShortTag() == "!!null"}
	s.number = value.ShortTag() == "!!int" || value.ShortTag() == "!!float"
	items := []*yaml.Node{value}
	if s.list {
		items = value.Content
	}
	for _, item := range items {
		if item = resolve(item); item.Kind != yaml.ScalarNode {
			return s, errNested(name)
		}
		if s.list && item.ShortTag() == "!!null" {
			return s, fmt.Errorf("%s: the list has an empty item in line %d", name, item.Line)
		}
		s.values = append(s.values, item.Value)
	}
	return s, nil
}

func parseTOML(text []byte) (settings []setting, err error) {
	if err := toml.Unmarshal(text, &struct{}{}); err != nil { // the parser below does not say where
		if bad, ok := errors.AsType[*toml.DecodeError](err); ok {
			line, column := bad.Position()
			if r := runeAt(text, line, column); r >= utf8.RuneSelf { // the parser names only its first byte
				err = fmt.Errorf("unexpected character %#U", r)
			}
			err = fmt.Errorf("line %d: %w", line, err)
		}
		return nil, err
	}
	var p unstable.Parser
	for p.Reset(text); p.NextExpression(); {
		e := p.Expression()
		key := e.Key()
		key.Next()
		s := setting{name: string(key.Node().Data), line: p.Shape(key.Node().Raw).Start.Line}
		if e.Kind != unstable.KeyValue || key.Next() {
			return nil, fmt.Errorf("line %d: %w", s.line, errNested(s.name))
		}
		s.number = e.Value().Kind == unstable.Integer || e.Value().Kind == unstable.Float
		items := []*unstable.Node{e.Value()}
		if s.list = e.Value().Kind == unstable.Array; s.list {
			items = nil
			for it := e.Value().Children(); it.Next(); {
				items = append(items, it.Node())
			}
		}
		for _, item := range items {
			if item.Kind == unstable.Array || item.Kind == unstable.InlineTable {
				return nil, fmt.Errorf("line %d: %w", s.line, errNested(s.name))
			}
			s.values = append(s.values, string(item.Data))
		}
		settings = append(settings, s)
	}
	return settings, p.Error()
}

// runeAt returns the character that begins at a line and a byte in it, both counted from 1, or 0.
func runeAt(text []byte, line, column int) rune {
	lines := bytes.Split(text, []byte("\n"))
	if line < 1 || line > len(lines) || column < 1 || column > len(lines[line-1]) {
		return 0
	}
	r, _ := utf8.DecodeRune(lines[line-1][column-1:])
	return r
}

func parseJSON(text []byte) (settings []setting, err error) {
	if err := json.Unmarshal(text, new(json.RawMessage)); err != nil {
		if bad, ok := errors.AsType[*json.SyntaxError](err); ok {
			err = fmt.Errorf("line %d: %w", 1+bytes.Count(text[:bad.Offset], []byte("\n")), err)
		}
		return nil, err
	}
	d := json.NewDecoder(bytes.NewReader(text)) // by tokens: a map would hide a key that is set twice
	if open, err := d.Token(); err != nil || open != json.Delim('{') {
		return nil, errors.New(`write settings as one object: {"name": "value"}`)
	}
	for d.More() {
		name, err := d.Token()
		if err != nil {
			return nil, err
		}
		line := 1 + bytes.Count(text[:d.InputOffset()], []byte("\n"))
		var value json.RawMessage
		if err := d.Decode(&value); err != nil {
			return nil, err
		}
		s, err := jsonSetting(fmt.Sprint(name), value)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", line, err)
		}
		s.line = line
		settings = append(settings, s)
	}
	return settings, nil
}

func jsonSetting(name string, value json.RawMessage) (setting, error) {
	s := setting{name: name, list: value[0] == '[', null: value[0] == 'n'}
	s.number = value[0] == '-' || '0' <= value[0] && value[0] <= '9'
	items := []json.RawMessage{value}
	if s.list {
		items = nil
		if err := json.Unmarshal(value, &items); err != nil {
			return s, err
		}
	}
	for _, item := range items {
		text := string(item)
		switch {
		case item[0] == '[' || item[0] == '{':
			return s, errNested(name)
		case item[0] == 'n' && s.list:
			return s, fmt.Errorf("%s: the list contains a null", name)
		case item[0] == '"':
			if err := json.Unmarshal(item, &text); err != nil {
				return s, err
			}
		}
		s.values = append(s.values, text)
	}
	return s, nil
}

package replication

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// schema has the CBOR keys of each struct in a log entry, and for each key the struct that it holds,
// alone or in a list: "" is none, and a leading "*" marks the values of a map.
type schema map[string]map[string]string

// add adds a type and those in it, and returns its name.
func (s schema) add(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return s.add(t.Elem())
	case reflect.Map:
		if name := s.add(t.Elem()); name != "" {
			return "*" + name
		}
	case reflect.Struct:
		if s[t.String()] == nil {
			s[t.String()] = map[string]string{}
			for _, f := range reflect.VisibleFields(t) {
				key, _, _ := strings.Cut(f.Tag.Get("cbor"), ",")
				if key == "" && !f.Anonymous {
					key = f.Name
				}
				if f.IsExported() && key != "" && key != "-" {
					s[t.String()][key] = s.add(f.Type)
				}
			}
		}
		return t.String()
	}
	return ""
}

// unknownFields returns the fields in a decoded value of the named type that the schema lacks.
func (s schema) unknownFields(name string, value any) (unknown []string) {
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			unknown = append(unknown, s.unknownFields(name, item)...)
		}
	case map[any]any:
		for key, item := range value {
			inner, known := strings.CutPrefix(name, "*")
			if !known {
				inner, known = s[name][fmt.Sprint(key)]
			}
			if known {
				unknown = append(unknown, s.unknownFields(inner, item)...)
			} else if name != "" {
				unknown = append(unknown, fmt.Sprintf("%s.%v", name, key))
			}
		}
	}
	return unknown
}

// unknownIn is unknownFields for a log entry, and for the control command in it.
func (s schema) unknownIn(t *testing.T, protocol uint64, entry []byte) (unknown []string) {
	t.Helper()
	cmd, err := namespace.DecodeCommand(entry)
	must(t, err)
	decoder, err := cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid, MaxNestedLevels: 1024}.DecMode()
	must(t, err)
	for name, encoded := range map[string][]byte{"namespace.Command": entry, "control.Command": cmd.Control} {
		if encoded != nil {
			var value any
			must(t, decoder.Unmarshal(encoded[1:], &value)) // after the format byte
			unknown = append(unknown, s.unknownFields(name, value)...)
		}
	}
	if cmd.Protocol > protocol {
		unknown = append(unknown, fmt.Sprint("protocol ", cmd.Protocol))
	}
	return unknown
}

// schemaOf reads the schema of a released protocol. With BUCKETDB_RECORD_FIXTURE=1 it records
// a missing one, which is right only before the first format change after that release.
func schemaOf(t *testing.T, protocol uint64) schema {
	t.Helper()
	s, path := schema{}, filepath.Join("testdata", fmt.Sprintf("fields%d.json", protocol))
	if _, err := os.Stat(path); err != nil && os.Getenv("BUCKETDB_RECORD_FIXTURE") == "1" {
		s.add(reflect.TypeFor[namespace.Command]())
		s.add(reflect.TypeFor[control.Command]())
		text, err := json.MarshalIndent(s, "", " ")
		must(t, errors.Join(err, os.WriteFile(path, append(text, '\n'), 0o644)))
	}
	text, err := os.ReadFile(path)
	must(t, errors.Join(err, json.Unmarshal(text, &s)))
	return s
}

// A replica of the previous release would ignore a new field, and differ from the others silently.
func TestOpenUpgradeLogsNoNewField(t *testing.T) {
	need.Long(t)
	for _, protocol := range []uint64{formats.AutomaticProtocol, formats.PreviousProtocol} {
		t.Run(formats.ReleaseOf(protocol), func(t *testing.T) { wantNoNewField(t, protocol) })
	}
}

func wantNoNewField(t *testing.T, protocol uint64) {
	sim.Run(t, func(t *testing.T) {
		previous, cfg := schemaOf(t, protocol), configWithKey(t)
		cfg.Partitions, cfg.Env.Protocol = 2, protocol
		n := switchTo(t, openNode(t, cfg), formats.Protocol)
		must(t, errors.Join(n.coord.Require(t.Context(), formats.Mirrors), n.HoldUpgrade(t.Context(), true)))
		uses := []func(*testing.T, *Node){usePreviousFeatures, useNamedLinks, useWithoutProtocol23, useForest}
		if formats.Revisions.In(protocol) {
			uses = usesOfProtocol23()
		}
		logs := logsOfUses(t, n, uses)
		wantFormat(t, protocol, n)
		var puts [][]byte
		for _, p := range logs {
			for _, e := range p.Entries {
				if unknown := previous.unknownIn(t, protocol, e.Data); len(unknown) > 0 {
					t.Errorf("entry %d of partition %d has %q, which release %s lacks", e.Index, p.Partition, unknown, formats.ReleaseOf(protocol))
				}
				if cmd, _ := namespace.DecodeCommand(e.Data); cmd.Put != nil {
					puts = append(puts, e.Data)
				}
			}
		}

		// The comparison reaches into an operation.
		delete(previous["namespace.Put"], "1")
		if len(puts) == 0 || !slices.Contains(previous.unknownIn(t, protocol, puts[0]), "namespace.Put.1") {
			t.Errorf("a field that the schema lacks is not found in the first of %d puts", len(puts))
		}
	})
}

func useWithoutProtocol23(t *testing.T, n *Node) {
	_, err := n.CreateBucket(t.Context(), "safe", "me")
	must(t, errors.Join(err, n.SetEncryption(t.Context(), "safe", true), n.LinkObject(t.Context(), "box", "linked", "safe", "linked")))
	assert.Kind(t, n.SetMountRetention(t.Context(), "box", false), object.KindVersion)
	if _, trimmed := logsOf(t, n); trimmed {
		t.Error("entries were trimmed before they were inspected")
	}
}

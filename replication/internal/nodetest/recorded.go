package nodetest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/group"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// recordings is the directory of the recorded logs and schemas, as the tests of any group reach it.
const recordings = "../cluster/testdata"

// PartitionFixture is a partition's whole log, and the records that the recording build made of it.
type PartitionFixture struct {
	Partition object.PartitionID
	Entries   []group.Entry
	Records   map[string]string // in hexadecimal
}

// FixturePath returns the file with the recorded logs of a protocol.
func FixturePath(protocol uint64) string {
	if revision := formats.RevisionOf(protocol); revision != 0 {
		return filepath.Join(recordings, fmt.Sprintf("protocol%d-r%d.json", protocol, revision))
	}
	return filepath.Join(recordings, fmt.Sprintf("protocol%d.json", protocol))
}

// RecordsOf returns all keys and values of a partition, in hexadecimal.
func RecordsOf(t *testing.T, store *meta.Partition) map[string]string {
	t.Helper()
	v := store.View()
	defer v.Close()
	records := map[string]string{}
	Must(t, v.Ascend(nil, nil, func(key, value []byte) (bool, error) {
		records[fmt.Sprintf("%x", key)] = fmt.Sprintf("%x", value)
		return true, nil
	}))
	return records
}

// Schema has the CBOR keys of each struct in a log entry, and for each key the struct that it holds,
// alone or in a list: "" is none, and a leading "*" marks the values of a map.
type Schema map[string]map[string]string

// add adds a type and those in it, and returns its name.
func (s Schema) add(t reflect.Type) string {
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
func (s Schema) unknownFields(name string, value any) (unknown []string) {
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

// UnknownIn is unknownFields for a log entry, and for the control command in it.
func (s Schema) UnknownIn(t *testing.T, protocol uint64, entry []byte) (unknown []string) {
	t.Helper()
	cmd, err := namespace.DecodeCommand(entry)
	Must(t, err)
	decoder, err := cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid, MaxNestedLevels: 1024}.DecMode()
	Must(t, err)
	for name, encoded := range map[string][]byte{"namespace.Command": entry, "control.Command": cmd.Control} {
		if encoded != nil {
			var value any
			Must(t, decoder.Unmarshal(encoded[1:], &value)) // after the format byte
			unknown = append(unknown, s.unknownFields(name, value)...)
		}
	}
	if cmd.Protocol > protocol {
		unknown = append(unknown, fmt.Sprint("protocol ", cmd.Protocol))
	}
	return unknown
}

// SchemaOf reads the schema of a released protocol. With BUCKETDB_RECORD_FIXTURE=1 it records
// a missing one, which is right only before the first format change after that release.
func SchemaOf(t *testing.T, protocol uint64) Schema {
	t.Helper()
	s, path := Schema{}, filepath.Join(recordings, fmt.Sprintf("fields%d.json", protocol))
	if _, err := os.Stat(path); err != nil && os.Getenv("BUCKETDB_RECORD_FIXTURE") == "1" {
		s.add(reflect.TypeFor[namespace.Command]())
		s.add(reflect.TypeFor[control.Command]())
		text, err := json.MarshalIndent(s, "", " ")
		Must(t, errors.Join(err, os.WriteFile(path, append(text, '\n'), 0o644)))
	}
	text, err := os.ReadFile(path)
	Must(t, errors.Join(err, json.Unmarshal(text, &s)))
	return s
}

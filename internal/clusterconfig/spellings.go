package clusterconfig

import (
	"reflect"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// A file may spell a value as the command line does. This file gives it the spelling of an export, and
// leaves whatever it does not understand to the decoder, which names the cause.

// respell converts the values below a node, which is to be decoded into a t. field is the node's name.
func respell(n *yaml.Node, t reflect.Type, field string) {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch {
	case n.Kind == yaml.SequenceNode && t.Kind() == reflect.Slice:
		for _, item := range n.Content {
			respell(item, t.Elem(), "")
		}
	case n.Kind == yaml.MappingNode && t.Kind() == reflect.Map:
		for i := 1; i < len(n.Content); i += 2 {
			respell(n.Content[i], t.Elem(), "")
		}
	case n.Kind == yaml.MappingNode && t.Kind() == reflect.Struct:
		for i := 1; i < len(n.Content); i += 2 {
			respellField(n.Content[i], t, strings.ToLower(n.Content[i-1].Value))
		}
	case n.Kind == yaml.ScalarNode:
		respellValue(n, t.Kind(), field)
	}
}

func respellField(n *yaml.Node, of reflect.Type, name string) {
	if n.Kind == yaml.ScalarNode && strings.EqualFold(n.Value, "unlimited") {
		switch of {
		case reflect.TypeFor[api.Limits]():
			setNumber(n, api.Unlimited)
		case reflect.TypeFor[api.Quota]():
			setNumber(n, 0)
		}
	}
	for f := range of.Fields() {
		if tagged, _, _ := strings.Cut(f.Tag.Get("json"), ","); tagged == name {
			respell(n, f.Type, name)
		}
	}
}

func respellValue(n *yaml.Node, kind reflect.Kind, field string) {
	word := strings.ToLower(n.Value)
	on, isSwitch := map[string]bool{"on": true, "yes": true, "true": true, "off": false, "no": false, "false": false}[word]
	isSize := strings.Contains(field, "bytes") || strings.HasSuffix(field, "_rate") || field == "above" || field == "below"
	switch {
	case kind == reflect.Bool && isSwitch:
		n.Tag, n.Value, n.Style = "!!bool", strconv.FormatBool(on), 0
	case field == "versioning" && isSwitch:
		n.Tag, n.Value = "!!str", map[bool]string{true: bucketsettings.Enabled, false: bucketsettings.Suspended}[on]
	case field == "compression" && word == "default":
		n.Tag, n.Value = "!!str", ""
	case kind != reflect.Int64 || !strings.ContainsAny(word, "bkmgtphs"):
	case isSize:
		if size, err := configtext.ParseSize(word); err == nil {
			setNumber(n, size)
		}
	case strings.HasPrefix(field, "max_session"):
		if d, err := time.ParseDuration(word); err == nil {
			setNumber(n, int64(d/time.Second))
		}
	}
}

func setNumber(n *yaml.Node, number int64) {
	n.Tag, n.Value, n.Style = "!!int", strconv.FormatInt(number, 10), 0
}

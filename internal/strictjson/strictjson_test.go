package strictjson

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"
)

type rule struct {
	Key  string            `json:"key"`
	Tags map[string]string `json:"tags"`
}

type document struct {
	rule
	Rules  []*rule         `json:"rules"`
	ByName map[string]rule `json:"by_name"`
	Raw    json.RawMessage
}

// inputs maps a document to a part of its error; "" means that it is valid.
var inputs = map[string]string{
	`{"key":"a","rules":[{"key":"b"},{"Key":"c"}]}`: "",
	"\uFEFF" + `{"key":"a"}`:                        "",
	`{"tags":{"env":"a","Env":"b"}}`:                "",
	`{"key":"\ud83d\ude00 \\ud800 \ufffd"}`:         "",
	`{"raw":1e999}`:                                 "",
	`{"key":"a","key":"b"}`:                         `"key" is given twice`,
	`{"key":"a","KEY":"b"}`:                         `also as "KEY"`,
	`{"key":"a","\u212aey":"b"}`:                    "twice", // the Kelvin sign
	`{"Rules":[{},{"key":"a","Key":"b"}]}`:          "twice",
	`{"by_name":{"x":{"key":"a","Key":"b"}}}`:       "twice",
	`{"tags":{"env":"a","env":"b"}}`:                "twice",
	`{"raw":[{"a":1,"a":2}]}`:                       "twice",
	`{"rules":[{"kye":"a"}]}`:                       `unknown field "kye"`,
	`{"key":"a"} {}`:                                "after top-level value",
	`{"key":"` + "\xff" + `"}`:                      "UTF-8",
	`{"key":"\udcff"}`:                              "surrogate",
	`{"key":"\ud83d\n"}`:                            "surrogate",
	``:                                              "unexpected end",
}

func TestUnmarshal(t *testing.T) {
	t.Parallel()
	for raw, want := range inputs {
		err := Unmarshal([]byte(raw), new(document))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", raw, err, want)
		}
	}
}

func TestUniqueIgnoresCaseEverywhere(t *testing.T) {
	t.Parallel()
	if err := Unique([]byte(`[{"a":{"x":1,"X":2}}]`)); err == nil {
		t.Error("x and X were accepted in one object")
	}
	if err := Unique([]byte(`[{"a":{"A":1}},{"A":2}]`)); err != nil {
		t.Error(err)
	}
}

func FuzzUnmarshalAgreesWithEncodingJSON(f *testing.F) {
	for raw := range inputs {
		f.Add(raw)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		var got, want document
		if Unmarshal([]byte(raw), &got) != nil {
			return
		}
		err := json.Unmarshal([]byte(strings.TrimPrefix(raw, "\uFEFF")), &want)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%s: got %+v; encoding/json has %+v, %v", raw, got, want, err)
		}
	})
}

// repeatsName is Unique's test of names, by way of the standard tokenizer.
func repeatsName(d *json.Decoder) (repeats bool) {
	open, _ := d.Token()
	if _, nested := open.(json.Delim); !nested {
		return false
	}
	for names := []string{}; d.More(); repeats = repeatsName(d) || repeats {
		if open == json.Delim('{') {
			name, _ := d.Token()
			repeats = repeats || slices.ContainsFunc(names, func(other string) bool { return strings.EqualFold(other, name.(string)) })
			names = append(names, name.(string))
		}
	}
	_, _ = d.Token()
	return repeats
}

func FuzzUniqueAgreesWithTokenizer(f *testing.F) {
	for raw := range inputs {
		f.Add(raw)
	}
	f.Add(` [ 1 , {"a\"}" : [ true , null ] , "\\" : -1e3 , "A\u0022}" : { } } , [ ] ] `)
	f.Fuzz(func(t *testing.T, raw string) {
		err := Unique([]byte(raw))
		if err != nil && !strings.Contains(err.Error(), "twice") {
			return
		}
		d := json.NewDecoder(strings.NewReader(strings.TrimPrefix(raw, "\uFEFF")))
		if d.UseNumber(); repeatsName(d) != (err != nil) {
			t.Fatalf("%s: got %v, which the tokenizer contradicts", raw, err)
		}
	})
}

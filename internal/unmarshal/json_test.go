package unmarshal

import (
	"encoding/json"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

type rule struct {
	Key  string            `json:"key"`
	Tags map[string]string `json:"tags"`
}

type document struct {
	rule
	Rules   []*rule         `json:"rules"`
	ByName  map[string]rule `json:"by_name"`
	Raw     json.RawMessage
	Count   uint8
	Stamp   int64 `json:",string"`
	When    time.Time
	Data    []byte
	Address netip.Addr
	Own     ownRules
}

type ownRules []rule

func (r *ownRules) UnmarshalJSON(raw []byte) error { return JSON(raw, (*[]rule)(r)) }

// inputs maps a document to a part of its error; "" means that it is valid.
var inputs = map[string]string{
	`{"key":"a","rules":[{"key":"b"},{"Key":"c"}]}`: "",
	"\uFEFF" + `{"key":"a"}`:                        "",
	`{"tags":{"env":"a","Env":"b"}}`:                "",
	`{"key":"\ud83d\ude00 \\ud800 \ufffd"}`:         "",
	`{"raw":1e999}`:                                 "",
	`{"key":"a","key":"b"}`:                         "key: the name is given twice",
	`{"key":"a","KEY":"b"}`:                         "KEY: the name is given twice",
	`{"key":"a","\u212aey":"b"}`:                    "twice", // the Kelvin sign
	`{"Rules":[{},{"key":"a","Key":"b"}]}`:          "twice",
	`{"by_name":{"x":{"key":"a","Key":"b"}}}`:       "twice",
	`{"tags":{"env":"a","env":"b"}}`:                "twice",
	`{"raw":[{"a":1,"a":2}]}`:                       "twice",
	`{"rules":[{"kye":"a"}]}`:                       "rules[0].kye: unknown field",
	`{"key":"a"} {}`:                                "after top-level value",
	`{"key":"` + "\xff" + `"}`:                      "UTF-8",
	`{"key":"\udcff"}`:                              "surrogate",
	`{"key":"\ud83d\n"}`:                            "surrogate",
	``:                                              "line 1: unexpected EOF",
	"{\n\"key\": a}":                                "line 2: invalid character",
	`{"by-name":{}}`:                                "by-name: unknown field",
	`[]`:                                            "expected an object, not a list",
	`{"rules":{}}`:                                  "rules: expected a list, not an object",
	`{"tags":{"a b":1}}`:                            `tags["a b"]: expected a string, not a number`,
	`{"count":"1"}`:                                 "count: expected a whole number, not a string",
	`{"Count":1.5}`:                                 "Count: expected a whole number from 0 to 255",
	`{"Stamp":"1"}`:                                 "",
	`{"Stamp":1}`:                                   "Stamp: expected a whole number in quotes",
	`{"When":"soon"}`:                               "When: expected a time such as",
	`{"Data":"?"}`:                                  "Data: expected a string in base64",
	`{"Address":1}`:                                 "Address: expected a string, not a number",
	`{"Own":[{"key":true}]}`:                        "Own[0].key: expected a string, not true or false",
}

func TestJSONNamesThePlaceAndTheExpectation(t *testing.T) {
	t.Parallel()
	for raw, want := range inputs {
		err := JSON([]byte(raw), new(document))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", raw, err, want)
		}
	}
}

func TestExplainRewordsErrorsOfEncodingJSON(t *testing.T) {
	t.Parallel()
	for raw, want := range map[string]string{
		`[]`:                    "expected an object, not a list",
		`{"rules":[{"key":1}]}`: "rules[0].key: expected a string, not a number",
		`{"Count":256}`:         "Count: expected a whole number from 0 to 255",
	} {
		if err := Explain(json.Unmarshal([]byte(raw), new(document))); err == nil || err.Error() != want {
			t.Errorf("%s: got %v, want %q", raw, err, want)
		}
	}
}

func TestXMLNamesTheElementAndTheExpectation(t *testing.T) {
	t.Parallel()
	for raw, want := range map[string]string{
		"":                          "the document has no XML element",
		"<a><Count>x</Count></a>":   `Count: expected a whole number, not "x"`,
		"<a><Count>256</Count></a>": "Count: 256 is out of range",
		"<a><On>yes</On></a>":       `On: expected true or false, not "yes"`,
		"<a><When/></a>":            `When: expected a time such as 2030-01-02T00:00:00Z, not ""`,
	} {
		var out struct {
			Count uint8
			On    bool
			When  time.Time
		}
		if err := XML([]byte(raw), &out); err == nil || err.Error() != want {
			t.Errorf("%s: got %v, want %q", raw, err, want)
		}
	}
}

func TestUniqueIgnoresCaseEverywhere(t *testing.T) {
	t.Parallel()
	if err := UniqueNames([]byte(`[{"a":{"x":1,"X":2}}]`)); err == nil {
		t.Error("x and X were accepted in one object")
	}
	if err := UniqueNames([]byte(`[{"a":{"A":1}},{"A":2}]`)); err != nil {
		t.Error(err)
	}
}

func FuzzJSONAgreesWithEncodingJSON(f *testing.F) {
	for raw := range inputs {
		f.Add(raw)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		var got, want document
		if JSON([]byte(raw), &got) != nil {
			return
		}
		err := json.Unmarshal([]byte(strings.TrimPrefix(raw, "\uFEFF")), &want)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%s: got %+v; encoding/json has %+v, %v", raw, got, want, err)
		}
	})
}

// repeatsName is UniqueNames' test of names, by way of the standard tokenizer.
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
		err := UniqueNames([]byte(raw))
		if err != nil && !strings.Contains(err.Error(), "twice") {
			return
		}
		d := json.NewDecoder(strings.NewReader(strings.TrimPrefix(raw, "\uFEFF")))
		if d.UseNumber(); repeatsName(d) != (err != nil) {
			t.Fatalf("%s: got %v, which the tokenizer contradicts", raw, err)
		}
	})
}

package api

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestLifecycleRulesAreReadInAmazonsForm(t *testing.T) {
	t.Parallel()
	const amazon = `{"TransitionDefaultMinimumObjectSize": "all_storage_classes_128K", "Rules": [
		{"ID": "logs", "Status": "Enabled", "Filter": {"Prefix": "log/"}, "Expiration": {"Days": 30}},
		{"status": "Disabled", "prefix": "old/", "expiration": {"date": "2030-01-01T00:00:00+00:00"}},
		{"Status": "Enabled", "Filter": {"Tag": {"Key": "a", "Value": "b"}}, "NoncurrentVersionExpiration": {"NoncurrentDays": 7, "NewerNoncurrentVersions": 2}},
		{"Status": "Enabled", "Filter": {"And": {"Prefix": "p", "Tags": [{"Key": "a", "Value": "b"}, {"Key": "c", "Value": "d"}],
			"ObjectSizeGreaterThan": 1, "ObjectSizeLessThan": 9}}, "Expiration": {"Days": 1}},
		{"Status": "Enabled", "Filter": {}, "Expiration": {"ExpiredObjectDeleteMarker": true}, "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 3}}]}`
	const want = `[{"id":"logs","prefix":"log/","days":30},{"off":true,"prefix":"old/","date":"2030-01-01T00:00:00Z"},` +
		`{"tags":{"a":"b"},"version_days":7,"keep_versions":2},{"prefix":"p","tags":{"a":"b","c":"d"},"above":1,"below":9,"days":1},` +
		`{"markers":true,"upload_days":3}]`
	var rules LifecycleRules
	if err := json.Unmarshal([]byte(amazon), &rules); err != nil {
		t.Fatal(err)
	}
	if got, _ := json.Marshal(rules); string(got) != want {
		t.Errorf("the rules are %s", got)
	}
}

func TestLifecycleRulesLoseNothingOfAmazonsForm(t *testing.T) {
	t.Parallel()
	const all = `"Filter": {}, `
	for fields, want := range map[string]string{
		all + `"Transitions": [{"Days": 1}]`:                        "Rules[0]: remove Transitions",
		all + `"NoncurrentVersionTransitions": [{}]`:                "remove NoncurrentVersionTransitions",
		all + `"Expiration": {"Days": 1, "days": 2}`:                "given twice",
		all + `"Expiration": {"Days": "1"}`:                         "Rules[0].Expiration.Days: expected a whole number, not a string",
		all + `"Expiration": {"Days": 0}`:                           "positive Days",
		all + `"Expiration": {}`:                                    "positive Days",
		all + `"NoncurrentVersionExpiration": {}`:                   "positive NoncurrentDays",
		all + `"AbortIncompleteMultipartUpload": {}`:                "positive DaysAfterInitiation",
		all + `"Prefix": "a"`:                                       "either a Filter or a Prefix",
		`"Expiration": {"Days": 1}`:                                 "either a Filter or a Prefix",
		`"Filter": {"Prefx": "a"}`:                                  "Rules[0].Filter.Prefx: unknown field",
		`"Filter": {"Prefix": null}`:                                "Rules[0].Filter.Prefix: null",
		`"Filter": {"And": {}}`:                                     "no criteria",
		`"Filter": {"Prefix": "a", "And": {"Prefix": "b"}}`:         "no other criterion",
		`"Filter": {"And": {"Tags": [{"Key": "a"}, {"Key": "a"}]}}`: `tag "a" is given twice`,
	} {
		err := json.Unmarshal([]byte(`{"Rules": [{"Status": "Enabled", `+fields+`}]}`), new(LifecycleRules))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", fields, err, want)
		}
	}
	for raw, want := range map[string]string{`{}`: "expected a list of rules", `{"Rules": [{"Filter": {}}]}`: "Status", `{"Rules": [], "rules": []}`: "twice"} {
		if err := json.Unmarshal([]byte(raw), new(LifecycleRules)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", raw, err, want)
		}
	}
}

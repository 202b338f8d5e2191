package policy

import (
	"strings"
	"testing"
)

func TestParseErrorsLocateTheMistake(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"{\n\"Statement\": [\n{},]\n}":   "line 3",
		"":                               "line 1",
		`{"Statement": [{"Effect": 1}]}`: "Effect: expected a string, not a number",
	} {
		if _, err := Parse([]byte(text), ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

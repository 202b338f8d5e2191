package textfile

import "testing"

func TestDecode(t *testing.T) {
	t.Parallel()
	for raw, want := range map[string]string{
		"":                      "",
		"a":                     "a",
		"not \xff UTF-8":        "not \xff UTF-8",
		"\xef\xbb\xbf":          "",
		"\xef\xbb\xbfaü":        "aü",
		"\xff\xfea\x00\xfc\x00": "aü",
		"\xfe\xff\x00a\x00\xfc": "aü",
	} {
		if got := string(Decode([]byte(raw))); got != want {
			t.Errorf("%q is %q, want %q", raw, got, want)
		}
	}
}

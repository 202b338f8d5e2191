package api

import (
	"strings"
	"testing"
	"unicode"
)

func TestCredentialsAsPeopleWriteThem(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		"\ufeffaccess_key = ana\r\nsecret_key = s#c=;t\r\n",
		"access_key = \"ana\" # mine\n; old\nsecret_key='s#c=;t'\t; new",
		"[other]\naws_access_key_id = x\naws_secret_access_key = y\naws_session_token = z\n[default]\naws_access_key_id = ana\naws_secret_access_key = s#c=;t\noutput = json",
		"[remote]\ntype = s3\naccess_key_id = ana\nsecret_access_key = s#c=;t",
		"export AWS_ACCESS_KEY_ID=ana\nexport AWS_SECRET_ACCESS_KEY='s#c=;t'\nexport AWS_REGION=x",
		"BUCKETDB_ACCESS_KEY=ana\nBUCKETDB_SECRET_KEY=s#c=;t",
	} {
		if got, err := ParseCredentials(text); err != nil || got != (Credentials{"ana", "s#c=;t"}) {
			t.Errorf("%q: %+v, %v", text, got, err)
		}
	}
	for text, cause := range map[string]string{
		"[a]\naccess_key = a\nsecret_key = hidden\n[b]\naccess_key = b": "none is [default]",
		"access_key = a\nsecret_key = hidden\naws_session_token = x":    "line 3 has a session token",
		"access_key = a\nsecret_key = hidden too":                       "line 2 contains a space",
		"access_key = a\nsecret_key = # hidden":                         "line 2 has no value",
	} {
		if _, err := ParseCredentials(text); err == nil || !strings.Contains(err.Error(), cause) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%q: %v, want %q", text, err, cause)
		}
	}
}

func FuzzCredentialsFile(f *testing.F) {
	for _, s := range []string{`"in-quotes"`, `'in-quotes'`, `"half-quoted`, "#not-a-comment", "[a]\nb", ""} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		_, _ = ParseCredentials(s) // must not panic
		if len(s) < 2 || strings.ContainsFunc(s, unicode.IsSpace) {
			return
		}
		c := Credentials{"ana", s}
		if back, err := ParseCredentials(c.Text()); err != nil || back != c {
			t.Errorf("%+v came back as %+v, %v", c, back, err)
		}
	})
}

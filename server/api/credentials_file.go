package api

import (
	"cmp"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/textfile"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Text returns the credentials in the format that ParseCredentials reads.
func (c Credentials) Text() string {
	secret := c.SecretKey
	if unquote(secret) != secret {
		secret = `"` + secret + `"`
	}
	return "access_key = " + c.AccessKey + "\nsecret_key = " + secret + "\n"
}

// ParseCredentials reads a file of credentials: "access_key = …" and "secret_key = …", a line each.
// It also takes the names that AWS's tools, rclone and shell scripts use, quoted values, and
// comments that begin with # or ;. Of a file with [profiles] it reads the only one, or [default].
// A session token takes the place of the access key, as in Session.Credentials.
// Errors name a line but never show it: it may be a secret.
func ParseCredentials(text string) (c Credentials, err error) {
	lines, inProfile, err := credentialLines(string(textfile.Decode([]byte(text))))
	if err != nil {
		return c, err
	}
	var token string
	for _, l := range lines {
		name, value, ok := strings.Cut(strings.TrimPrefix(l.text, "export "), "=")
		var field *string
		switch strings.TrimPrefix(strings.TrimPrefix(strings.ToLower(strings.TrimSpace(name)), "aws_"), "bucketdb_") {
		case "access_key", "access_key_id":
			field = &c.AccessKey
		case "secret_key", "secret_access_key":
			field = &c.SecretKey
		case "session_token", "security_token":
			field = &token
		case "region", "default_region":
			continue
		default:
			if ok && inProfile { // another program's setting
				continue
			}
			ok = false
		}
		words := strings.Fields(value)
		switch {
		case !ok:
			return Credentials{}, badCredentials(`line %d is neither "access_key = …" nor "secret_key = …"`, l.number)
		case *field != "":
			return Credentials{}, badCredentials("line %d sets a key for the second time", l.number)
		case len(words) == 0 || words[0] == "#" || words[0] == ";":
			return Credentials{}, badCredentials("line %d has no value", l.number)
		case len(words) > 1 && !isComment(words[1]):
			return Credentials{}, badCredentials("the value in line %d contains a space", l.number)
		}
		if *field = unquote(words[0]); field == &token && !IsSessionToken(token) {
			return Credentials{}, badCredentials("line %d has a session token that BucketDB did not issue", l.number)
		}
	}
	if c.AccessKey == "" || c.SecretKey == "" {
		return Credentials{}, badCredentials(`it needs two lines, "access_key = …" and "secret_key = …"`)
	}
	c.AccessKey = cmp.Or(token, c.AccessKey)
	return c, nil
}

type credentialLine struct {
	number int
	text   string
}

// credentialLines returns the lines of the profile that counts, without comments and empty lines.
func credentialLines(text string) (lines []credentialLine, inProfile bool, err error) {
	profiles, name := map[string][]credentialLine{}, "default"
	for i, line := range strings.Split(text, "\n") {
		switch line = strings.TrimSpace(line); {
		case line == "" || isComment(line):
		case line[0] == '[' && strings.Contains(line, "]"):
			name, _, _ = strings.Cut(line[1:], "]")
			name, inProfile = strings.TrimPrefix(strings.TrimSpace(name), "profile "), true
		default:
			profiles[name] = append(profiles[name], credentialLine{i + 1, line})
			lines = profiles[name]
		}
	}
	if len(profiles) > 1 {
		if lines = profiles["default"]; lines == nil {
			return nil, false, badCredentials("it has %d profiles, and none is [default]", len(profiles))
		}
	}
	return lines, inProfile, nil
}

func isComment(s string) bool { return s[0] == '#' || s[0] == ';' }

// unquote removes one pair of quotes around s.
func unquote(s string) string {
	if len(s) >= 2 && (s[0] == '"' || s[0] == '\'') && s[len(s)-1] == s[0] {
		return s[1 : len(s)-1]
	}
	return s
}

func badCredentials(format string, args ...any) error {
	return object.Errorf(object.KindInvalid, "not a credentials file: "+format, args...)
}

package sigv4

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// signer signs in one scope (AWS General Reference, "Create a signed AWS API request").
type signer struct {
	key   []byte
	scope string // "TIME\nDATE/REGION/SERVICE/aws4_request\n"
}

// newSigner takes the signing key from keys, which may be nil.
func newSigner(secret string, c claim, keys *KeyCache) signer {
	return signer{key: keys.derive(secret, c), scope: c.at.Format(timeFormat) + "\n" + c.scope + "\n"}
}

func mac(key []byte, text string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

// sign is the signature of what is written behind the scope.
func (s *signer) sign(algorithm, what string) string {
	return hex.EncodeToString(mac(s.key, algorithm+"\n"+s.scope+what))
}

// request is the signature that the request should have.
func (s *signer) request(r *http.Request, path string, q url.Values, headers []string, payload string) string {
	var b strings.Builder
	b.Grow(1024)
	b.WriteString(r.Method + "\n" + path + "\n")
	writeQuery(&b, q)
	b.WriteByte('\n')
	for _, name := range headers {
		b.WriteString(name)
		b.WriteByte(':')
		b.WriteString(headerOf(r, name))
		b.WriteByte('\n')
	}
	b.WriteString("\n" + strings.Join(headers, ";") + "\n" + payload)
	return s.sign(algorithm, hashOf(b.String()))
}

func (s *signer) matches(got, want string) bool {
	return subtle.ConstantTimeCompare([]byte(got), []byte(want)) == 1
}

func hashOf(s string) string {
	sum := sha256.Sum256([]byte(s))
	return hex.EncodeToString(sum[:])
}

// canonicalPaths are the forms of the path that clients sign: encoded as AWS asks, whatever was sent, and what was sent.
func canonicalPaths(u *url.URL) []string {
	sent := u.EscapedPath()
	if sent == "" {
		sent = "/"
	}
	canonical := escape(u.Path, true)
	if canonical == "" {
		canonical = "/"
	}
	if canonical == sent {
		return []string{sent}
	}
	return []string{canonical, sent}
}

// writeQuery writes the parameters, all but the signature itself, encoded and then sorted.
func writeQuery(b *strings.Builder, q url.Values) {
	pairs := make([]string, 0, len(q))
	for name, values := range q {
		if name == "X-Amz-Signature" {
			continue
		}
		for _, v := range values {
			pairs = append(pairs, escape(name, false)+"="+escape(v, false))
		}
	}
	// By name and then by value: '=' sorts behind '-' and the digits, so the pairs as they stand would not do.
	slices.SortFunc(pairs, func(x, y string) int {
		xn, xv, _ := strings.Cut(x, "=")
		yn, yv, _ := strings.Cut(y, "=")
		if c := strings.Compare(xn, yn); c != 0 {
			return c
		}
		return strings.Compare(xv, yv)
	})
	b.WriteString(strings.Join(pairs, "&"))
}

const unreserved = "-._~"

// escape encodes every byte but the unreserved ones of RFC 3986, and '/' in a path.
func escape(s string, path bool) string {
	plain := func(c byte) bool {
		return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || strings.IndexByte(unreserved, c) >= 0 || path && c == '/'
	}
	i := 0
	for i < len(s) && plain(s[i]) {
		i++
	}
	if i == len(s) {
		return s
	}
	const digits = "0123456789ABCDEF"
	b := make([]byte, i, len(s)+16)
	copy(b, s)
	for ; i < len(s); i++ {
		if c := s[i]; plain(c) {
			b = append(b, c)
		} else {
			b = append(b, '%', digits[c>>4], digits[c&15])
		}
	}
	return string(b)
}

// headerOf is a header's canonical value: its values, trimmed, with single spaces, joined by commas. net/http keeps some of them elsewhere.
func headerOf(r *http.Request, name string) string {
	values := r.Header[http.CanonicalHeaderKey(name)]
	switch {
	case name == "host":
		values = []string{r.Host}
	case name == "content-length" && len(values) == 0 && r.ContentLength >= 0:
		values = []string{strconv.FormatInt(r.ContentLength, 10)}
	case name == "transfer-encoding":
		values = r.TransferEncoding
	}
	if len(values) == 1 {
		return single(values[0])
	}
	out := make([]string, len(values))
	for i, v := range values {
		out[i] = single(v)
	}
	return strings.Join(out, ",")
}

func single(v string) string {
	v = strings.Trim(v, " \t")
	if !strings.Contains(v, "  ") {
		return v
	}
	return strings.Join(strings.FieldsFunc(v, func(r rune) bool { return r == ' ' }), " ")
}

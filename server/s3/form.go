package s3

import (
	"encoding/base64"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"math"
	"mime/multipart"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/skshohagmiah/bucketdb/internal/cors"
	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/internal/sigv4"
	"github.com/skshohagmiah/bucketdb/internal/unmarshal"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// An object can come out of a form in a browser, from somebody who has no key: a policy document, signed by who has one, says what the form may say.

const (
	// maxForm bounds what comes before the file, as it is sent.
	maxForm = 32 << 10
	// maxAfterFile is how much there may be behind the file, which is not looked at.
	maxAfterFile = 64 << 10
)

// prelude is the part of a body that comes before something long: it has up to left bytes.
type prelude struct {
	io.ReadCloser
	left int64
}

func (p *prelude) Read(b []byte) (int, error) {
	if p.left == 0 {
		return 0, fail("MaxPostPreDataLengthExceeded", "Your POST request fields preceding the upload file were too large: they may have %d bytes as they are sent", maxForm)
	}
	n, err := p.ReadCloser.Read(b[:min(int64(len(b)), p.left)])
	p.left -= int64(n)
	return n, err
}

// form is what a browser sent, up to the bytes of the file.
type form struct {
	fields map[string]string // by name in lower case
	file   *multipart.Part
}

func (x objectCall) readForm() (f form, err error) {
	known, err := x.g.door.BoundStranger(x.Context, x.g.door.MaxObjectSize()+maxForm+maxAfterFile)
	if err != nil {
		return f, err
	}
	defer known()
	body := x.Request.Body
	before := &prelude{body, maxForm}
	x.Request.Body = before
	parts, err := x.Request.MultipartReader()
	x.Request.Body = body
	if errors.Is(err, http.ErrMissingBoundary) {
		return f, formError(err)
	}
	if err != nil {
		return f, fail(codePreconditionFailed, "Bucket POST must be of the enclosure-type multipart/form-data")
	}
	f.fields = map[string]string{}
	for {
		part, err := parts.NextPart()
		switch {
		case errors.Is(err, io.EOF):
			return f, argument("file", "0", "POST requires exactly one file upload per request.")
		case err != nil:
			return f, formError(err)
		}
		name := strings.ToLower(part.FormName())
		if name == "file" {
			f.file, before.left = part, math.MaxInt64
			f.fields["key"] = strings.ReplaceAll(f.fields["key"], "${filename}", part.FileName())
			return f, nil
		}
		value, err := io.ReadAll(part)
		if err != nil {
			return f, formError(err)
		}
		if _, twice := f.fields[name]; twice || name == "" {
			return f, argument(name, string(value), "every field needs a name, and may appear only once")
		}
		f.fields[name] = string(value)
	}
}

// formError gives an error of the form's reader its code; those of the connection have theirs.
func formError(err error) error {
	var own *object.Error
	switch {
	case errors.As(err, &own):
		return err
	case errors.Is(err, io.ErrUnexpectedEOF):
		return fail(codeIncompleteBody, "the form ends before its last boundary")
	}
	return fail("MalformedPOSTRequest", "The body of your POST request is not well-formed multipart/form-data.")
}

// postObject stores the file of a form.
func (x objectCall) postObject() error {
	if err := x.checkRequest(); err != nil {
		return err
	}
	f, err := x.readForm()
	if err != nil {
		return err
	}
	if x.key, x.rawKey = escape.OriginalKey(f.fields["key"]), utf8.ValidString(f.fields["key"]); x.key == "" {
		return missing("key")
	}
	x.g.door.Audit(x.Context, "key", x.key)
	rules := formPolicy{most: math.MaxInt64}
	if x.signed, err = sigv4.Unsigned(&http.Request{}); err != nil {
		return err
	}
	if f.claimsSigner() {
		if err := x.signedForm(&f); err != nil {
			return err
		}
		if rules, err = parseFormPolicy(f.fields["policy"]); err != nil {
			return err
		}
		if err := rules.check(f.fields, x.bucket, x.node.ReadClock()); err != nil {
			return err
		}
	}
	if err := x.g.door.Enter(x.Context, x.who); err != nil {
		return err
	}
	if err := x.takeHeaders(f.fields); err != nil {
		return err
	}
	if err := x.checkHeaders(); err != nil {
		return err
	}
	if err := x.authorize(operation{name: "PutObject", needs: auth.Write}); err != nil {
		return err
	}
	n, err := x.storeFile(f.file, &rules)
	if err != nil {
		return err
	}
	if v := x.node.VersionOf(x.ctx, x.bucket, n); v != replication.NullVersion {
		x.set(headerVersion, v)
	}
	x.tellExpiry(n)
	x.describeSSE(n.SSE)
	return x.formDone(&f, quote(n.ETag()))
}

func missing(field string) error {
	return argument(field, "", "Bucket POST must contain a field named '%s'.  If it is specified, please check the order of the fields.", field)
}

// signing are the fields by which a form tells who allows it.
func signing() []string {
	return []string{"policy", "x-amz-algorithm", "x-amz-credential", "x-amz-date", "x-amz-signature"}
}

// signingV2 are those of signatures of version 2.
func signingV2() []string { return []string{"policy", "awsaccesskeyid", "signature"} }

// claimsSigner reports whether the form has any of them; then it needs all.
func (f *form) claimsSigner() bool {
	return slices.ContainsFunc(append(signing(), signingV2()...), func(name string) bool { return f.fields[name] != "" })
}

// signedForm finds out who signed the policy document.
func (x objectCall) signedForm(f *form) (err error) {
	names, key := signing(), f.fields["awsaccesskeyid"]
	old := f.fields["x-amz-signature"] == "" && key != ""
	if old {
		names = signingV2()
	}
	for _, name := range names {
		if f.fields[name] == "" {
			return missing(name)
		}
	}
	v, signer, err := x.g.authority().Verifier(x.ctx, x.g.verifier, f.fields["x-amz-security-token"])
	if err != nil {
		return err
	}
	if old {
		err = v.VerifyTextV2(x.ctx, key, f.fields["signature"], f.fields["policy"])
	} else {
		_, err = v.VerifyText(x.ctx, f.fields["x-amz-algorithm"], f.fields["x-amz-credential"], f.fields["x-amz-date"], f.fields["x-amz-signature"], f.fields["policy"])
	}
	if err == nil {
		x.who = signer.Identity()
	}
	return err
}

// takeHeaders has the fields that describe the object take the place of the request's headers, which nobody signed.
func (x objectCall) takeHeaders(fields map[string]string) error {
	h := http.Header{}
	for _, name := range []string{"User-Agent", "Referer", "Origin"} {
		if v, ok := x.Request.Header[name]; ok {
			h[name] = v
		}
	}
	for name, value := range fields {
		switch name {
		case "content-type", "cache-control", "content-disposition", "content-encoding", "content-language", "expires":
			h.Set(name, value)
		case "acl":
			h.Set("X-Amz-Acl", value)
		case "tagging":
			var in tagSet
			if err := decode([]byte(value), "Tagging", &in); err != nil {
				return err
			}
			tags, err := checkTags(in.Tags, object.MaxTags)
			if err != nil {
				return err
			}
			h.Set("X-Amz-Tagging", tags.Encode())
		case "x-amz-trailer", "x-amz-copy-source":
			return argument(name, value, "this form field is not supported")
		default:
			if strings.HasPrefix(name, "x-amz-") {
				h.Set(name, value)
			}
		}
	}
	for name, values := range h { // they will be headers of answers
		if !cors.IsToken(name) || strings.ContainsFunc(values[0], func(r rune) bool { return unicode.IsControl(r) && r != '\t' }) {
			return argument(name, values[0], "this is not a valid header name or value")
		}
	}
	x.Request.Header = h
	return nil
}

// storeFile stores the bytes of a form's file.
func (x objectCall) storeFile(file io.Reader, rules *formPolicy) (*object.Inode, error) {
	d, err := x.description()
	if err != nil {
		return nil, err
	}
	declared, err := declaredChecksum(x.Request.Header)
	if err != nil {
		return nil, err
	}
	algorithm := declared.algorithm
	if algorithm == "" {
		algorithm = defaultAlgorithm
	}
	b := newBody(-1, algorithm)
	b.declared = declared
	sized := &sizedFile{r: file, most: min(rules.most, x.g.door.MaxObjectSize())}
	b.Reader, err = sigv4.Ending(sized, -1, b.see, func() error {
		if sized.size < rules.least {
			return fail(codeTooSmall, "the file has %d bytes; the form's policy requires %d", sized.size, rules.least)
		}
		// The end of the body is the end of its deadline.
		if _, err := io.Copy(io.Discard, io.LimitReader(x.Request.Body, maxAfterFile)); err != nil {
			return err
		}
		return b.judge(nil, &sigv4.Body{})
	})
	if err != nil {
		return nil, err
	}
	return x.store(b, &d, algorithm, replication.Conditions{})
}

// sizedFile refuses to go on beyond a size.
type sizedFile struct {
	r          io.Reader
	size, most int64
}

func (s *sizedFile) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	if s.size += int64(n); s.size > s.most {
		return 0, fail(codeTooLarge, "the file has more than %d bytes", s.most)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		err = formError(err)
	}
	return n, err
}

// formDone answers as the form wants it: with another page, or with a status.
func (x objectCall) formDone(f *form, etag string) error {
	x.set("Etag", etag)
	location := &url.URL{Scheme: "http", Host: x.Request.Host, Path: strings.TrimSuffix(x.Request.URL.Path, "/") + "/" + x.key} // the bucket stands in one of them
	if x.Request.TLS != nil {
		location.Scheme = "https"
	}
	target := f.fields["success_action_redirect"]
	if target == "" {
		target = f.fields["redirect"]
	}
	if to, err := url.Parse(target); err == nil && to.Host != "" && (to.Scheme == "http" || to.Scheme == "https") {
		if to.RawQuery != "" {
			to.RawQuery += "&"
		}
		to.RawQuery += "bucket=" + url.QueryEscape(x.bucket) + "&key=" + url.QueryEscape(x.key) + "&etag=" + url.QueryEscape(etag) // in Amazon's order
		x.set("Location", to.String())
		return x.empty(http.StatusSeeOther)
	}
	x.set("Location", location.String())
	switch f.fields["success_action_status"] {
	case "200":
		return x.empty(http.StatusOK)
	case "201":
		return x.g.write(x.Context, http.StatusCreated, struct {
			XMLName  xml.Name `xml:"PostResponse"`
			Location string
			Bucket   string
			Key      string
			ETag     string
		}{Location: location.String(), Bucket: x.bucket, Key: escape.XMLKey(x.key), ETag: etag})
	}
	return x.empty(http.StatusNoContent)
}

// formPolicy is what a policy document lets a form say.
type formPolicy struct {
	expires     time.Time
	conditions  []formCondition
	least, most int64 // bytes of the file
}

// formCondition is on one field; begins: it has to begin with value.
type formCondition struct {
	name, value string
	begins      bool
	written     string
}

// holds judges a value. Of several content types, which commas separate, each has to begin as it should.
func (c *formCondition) holds(got string) bool {
	if !c.begins {
		return got == c.value
	}
	values := []string{got}
	if c.name == "content-type" {
		values = strings.Split(got, ",")
	}
	return !slices.ContainsFunc(values, func(v string) bool { return !strings.HasPrefix(strings.TrimLeft(v, " "), c.value) })
}

func malformedForm(format string, args ...any) error {
	return fail("InvalidPolicyDocument", "Invalid Policy: "+format, args...)
}

// parseFormPolicy reads a policy document, in base64.
func parseFormPolicy(document string) (p formPolicy, err error) {
	raw, err := base64.StdEncoding.DecodeString(document)
	if err != nil {
		return p, malformedForm("it is not valid base64")
	}
	if err := unmarshal.UniqueNames(raw); err != nil {
		return p, malformedForm("%v", err)
	}
	var in map[string]json.RawMessage // and no struct, which would not mind capitals
	if err := json.Unmarshal(raw, &in); err != nil {
		return p, malformedForm("%v", unmarshal.Explain(err))
	}
	for name := range in {
		if name != "expiration" && name != "conditions" {
			return p, malformedForm("unknown field %q; the fields are expiration and conditions", name)
		}
	}
	if err := json.Unmarshal(in["expiration"], &p.expires); err != nil || p.expires.IsZero() {
		return p, malformedForm("its expiration is not a time like 2030-01-02T03:04:05Z")
	}
	var conditions []json.RawMessage
	if err := json.Unmarshal(in["conditions"], &conditions); err != nil {
		return p, malformedForm("it has no list of conditions")
	}
	p.most = math.MaxInt64
	for _, c := range conditions {
		if err := p.add(c); err != nil {
			return p, err
		}
	}
	return p, nil
}

// add reads one condition: {"NAME": "VALUE"}, ["eq" or "starts-with", "$NAME", "VALUE"], or ["content-length-range", LEAST, MOST].
func (p *formPolicy) add(raw json.RawMessage) error {
	var same map[string]string
	if json.Unmarshal(raw, &same) == nil && len(same) == 1 {
		for name, value := range same {
			p.conditions = append(p.conditions, formCondition{strings.ToLower(name), value, false, fmt.Sprintf(`["eq", "$%s", %q]`, name, value)})
		}
		return nil
	}
	var list []any
	if err := json.Unmarshal(raw, &list); err != nil || len(list) != 3 {
		return malformedForm("%s is not a valid condition", raw)
	}
	operator, _ := list[0].(string)
	if operator = strings.ToLower(operator); operator == "content-length-range" {
		least, ok1 := sizeIn(list[1])
		most, ok2 := sizeIn(list[2])
		if !ok1 || !ok2 || least < 0 || most < least || most > 1<<53 {
			return malformedForm("the condition %s has no valid size range", raw)
		}
		p.least, p.most = max(p.least, int64(least)), min(p.most, int64(most))
		return nil
	}
	name, ok1 := list[1].(string)
	value, ok2 := list[2].(string)
	name, ok3 := strings.CutPrefix(name, "$")
	if !ok1 || !ok2 || !ok3 || operator != "eq" && operator != "starts-with" {
		return malformedForm("%s is not a valid condition", raw)
	}
	p.conditions = append(p.conditions, formCondition{strings.ToLower(name), value, operator == "starts-with", string(raw)})
	return nil
}

// sizeIn reads a bound of content-length-range: a JSON number, or a string of decimal digits.
func sizeIn(value any) (size float64, ok bool) {
	if text, quoted := value.(string); quoted {
		n, err := strconv.ParseUint(text, 10, 63)
		return float64(n), err == nil
	}
	size, ok = value.(float64)
	return size, ok
}

// check refuses a form that says what the policy does not, or anything that the policy does not speak of.
func (p *formPolicy) check(fields map[string]string, bucket string, date replication.ClockReading) error {
	if !date.Best.Before(p.expires) {
		return fail(codeAccessDenied, "Invalid according to Policy: Policy expired.%s", date.Caveat())
	}
	spoken := map[string]bool{"policy": true, "x-amz-signature": true, "awsaccesskeyid": true, "signature": true}
	for _, c := range p.conditions {
		spoken[c.name] = true
		got := fields[c.name]
		if c.name == "bucket" {
			got = bucket
		}
		if !c.holds(got) {
			return fail(codeAccessDenied, "Invalid according to Policy: Policy Condition failed: %s", c.written)
		}
	}
	if !spoken["bucket"] {
		return fail(codeAccessDenied, "Invalid according to Policy: Extra input fields: bucket")
	}
	for name := range fields {
		if !spoken[name] && !strings.HasPrefix(name, "x-ignore-") {
			return fail(codeAccessDenied, "Invalid according to Policy: Extra input fields: %s", name)
		}
	}
	return nil
}

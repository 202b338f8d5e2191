package s3

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"maps"
	"mime/multipart"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
)

// submit sends a form as a browser does: the fields, and then the file.
func (f *fixture) submit(fields map[string]string, file string) answered {
	f.t.Helper()
	var body bytes.Buffer
	w := multipart.NewWriter(&body)
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if err := w.WriteField(name, fields[name]); err != nil {
			f.t.Fatal(err)
		}
	}
	part, err := w.CreateFormFile("file", "photo.jpg")
	if err != nil {
		f.t.Fatal(err)
	}
	fmt.Fprint(part, file)
	if err := w.WriteField("submit", "behind the file"); err != nil {
		f.t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		f.t.Fatal(err)
	}
	req, err := http.NewRequest("POST", "http://"+f.addr+"/box", &body)
	if err != nil {
		f.t.Fatal(err)
	}
	return f.send(req, []string{"Content-Type: " + w.FormDataContentType()})
}

// TestForms: a browser stores a file with what Amazon's client signed for it, and nothing that this does not say.
func TestForms(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		signed := func(conditions ...any) map[string]string {
			t.Helper()
			post, err := sdk.NewPresignClient(f.Client).PresignPostObject(t.Context(), &sdk.PutObjectInput{Bucket: box, Key: aws.String("in/${filename}")},
				func(o *sdk.PresignPostOptions) {
					o.Conditions, o.Expires = append(conditions, []any{"starts-with", "$key", "in/"}), time.Hour
				})
			if err != nil {
				t.Fatal(err)
			}
			return post.Values
		}
		with := func(fields map[string]string, more ...string) map[string]string {
			fields = maps.Clone(fields)
			for i := 0; i < len(more); i += 2 {
				fields[more[i]] = more[i+1]
			}
			return fields
		}
		post := signed([]any{"content-length-range", 2, 10}, []any{"starts-with", "$Content-Type", "image/"}, map[string]string{"x-amz-meta-by": "form"}, []any{"starts-with", "$success_action_status", ""},
			[]any{"starts-with", "$success_action_redirect", "https://a.example/"}, []any{"starts-with", "$tagging", ""})
		good := with(post, "Content-Type", "image/jpeg", "x-amz-meta-by", "form", "success_action_status", "201", "success_action_redirect", "https://a.example/", "tagging", "<Tagging><TagSet/></Tagging>")
		if a := f.submit(good, "0123456789"); a.status != 303 || !strings.HasPrefix(a.header.Get("Location"), "https://a.example/?bucket=box&key=in%2Fphoto.jpg&etag=%22") {
			t.Fatalf("%d %v %s", a.status, a.header, a.body)
		}
		if f.get("in/photo.jpg") != "0123456789" {
			t.Error("another file")
		}
		if h := f.ask("HEAD", "/box/in/photo.jpg", "").header; h.Get("Content-Type") != "image/jpeg" || h.Get("X-Amz-Meta-By") != "form" || h.Get("Etag") != `"781e5e245d69b566979b86e28d23f2c7"` {
			t.Errorf("%v", h)
		}

		for what, c := range map[string]struct {
			fields map[string]string
			file   string
			status int
			piece  string
		}{
			"too much":              {good, "0123456789a", 400, "EntityTooLarge"},
			"too little":            {good, "0", 400, "EntityTooSmall"},
			"another type":          {with(good, "Content-Type", "text/html"), "01", 403, "Policy Condition failed"},
			"another key":           {with(good, "key", "out"), "01", 403, "Policy Condition failed"},
			"a field more":          {with(good, "x-amz-meta-more", "x"), "01", 403, "Extra input fields: x-amz-meta-more"},
			"one that is ignored":   {with(good, "x-ignore-it", "x"), "01", 303, ""},
			"another policy":        {with(good, "policy", base64.StdEncoding.EncodeToString([]byte(`{"expiration":"2100-01-01T00:00:00Z","conditions":[]}`))), "01", 403, "SignatureDoesNotMatch"},
			"no signature":          {with(good, "X-Amz-Signature", ""), "01", 400, "x-amz-signature"},
			"no policy":             {map[string]string{"key": "in/x"}, "01", 403, "AccessDenied"},
			"no key":                {map[string]string{}, "01", 400, "key"},
			"fields without an end": {map[string]string{"key": strings.Repeat("x", maxForm)}, "01", 400, "MaxPostPreDataLengthExceeded"},
		} {
			if a := f.submit(c.fields, c.file); a.status != c.status || !strings.Contains(a.body, c.piece) {
				t.Errorf("%s: %d %s", what, a.status, a.body)
			}
		}
		if keys := f.keys(); !slices.Equal(keys, []string{"in/photo.jpg"}) || f.get("in/photo.jpg") != "01" {
			t.Errorf("%v", keys)
		}
		if a := f.unsigned("POST", "/box", "x"); a.status != 412 {
			t.Errorf("no form: %d %s", a.status, a.body)
		}

		// Everybody, where the bucket's policy says so.
		f.rule(`'Effect':'Allow','Principal':'*','Action':'s3:PutObject','Resource':'arn:aws:s3:::box/drop/*'`)
		if a := f.submit(map[string]string{"key": "drop/${filename}", "success_action_status": "201"}, "x"); a.status != 201 || !strings.Contains(a.body, "<Key>drop/photo.jpg</Key>") {
			t.Errorf("%d %s", a.status, a.body)
		}
		if a := f.submit(map[string]string{"key": "drop/x", "x-amz-meta-a": "1\r\nSet-Cookie: a=b"}, "x"); a.status != 400 {
			t.Errorf("two headers in one field: %d %s", a.status, a.body)
		}

		quoted := signed([]any{"content-length-range", "2", "10"})
		for file, status := range map[string]int{"0": 400, "01": 204, "0123456789a": 400} {
			if a := f.submit(quoted, file); a.status != status || status == 400 && !strings.Contains(a.body, "EntityToo") {
				t.Errorf("%d bytes under quoted sizes: %d %s", len(file), a.status, a.body)
			}
		}
		for _, size := range []string{"", "-1", "1e3", "ten"} {
			if a := f.submit(signed([]any{"content-length-range", 0, size}), "01"); !strings.Contains(a.body, "InvalidPolicyDocument") {
				t.Errorf("the size %q: %d %s", size, a.status, a.body)
			}
		}

		f.versioned("Enabled")
		if a := f.submit(good, "01"); a.status != 303 || a.header.Get("X-Amz-Version-Id") == "" {
			t.Errorf("the new version is not named: %d %v", a.status, a.header)
		}
	})
}

func TestAnonymousFormSetsAnACLWhereTheBucketAllowsIt(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		post := func(key string, stored, read int) {
			t.Helper()
			if a := f.submit(map[string]string{"key": key, "acl": "public-read"}, "x"); a.status != stored {
				t.Errorf("posting %s: %d %s", key, a.status, a.body)
			}
			if a := f.unsigned("GET", "/box/"+key, ""); a.status != read {
				t.Errorf("reading %s: %d %s", key, a.status, a.body)
			}
		}
		const everybody = `'Principal':'*','Resource':'arn:aws:s3:::box/`
		f.rule(`'Effect':'Allow','Action':'s3:PutObject',`+everybody+`drop/*'`, `'Effect':'Allow','Action':'s3:PutObjectAcl',`+everybody+`drop/open'`,
			`'Effect':'Deny','Action':'s3:PutObjectAcl',`+everybody+`denied'`)
		post("drop/closed", 403, 403)
		post("drop/open", 204, 200)
		if a := f.ask("PUT", "/box?acl", "", "X-Amz-Acl: public-read-write"); a.status != 200 {
			t.Fatal(a.body)
		}
		post("any", 204, 200)
		post("denied", 403, 404)
		f.put("private", "x")
		if a := f.unsigned("PUT", "/box/private?acl", "", "X-Amz-Acl: public-read"); a.status != 403 {
			t.Errorf("opening an existing object: %d %s", a.status, a.body)
		}
	})
}

// FuzzFormPolicy: whatever is taken judges, and never lets a field through that it does not speak of.
func FuzzFormPolicy(f *testing.F) {
	f.Add([]byte(`{"expiration":"2100-01-01T00:00:00Z","conditions":[{"bucket":"box"},["starts-with","$key","a"],["eq","$acl","private"],["content-length-range",1,2]]}`), "key", "abc")
	f.Fuzz(func(t *testing.T, raw []byte, name, value string) {
		p, err := parseFormPolicy(base64.StdEncoding.EncodeToString(raw))
		if err != nil {
			return
		}
		if p.least < 0 || p.least > p.most && !bytes.Contains(raw, []byte("range")) {
			t.Fatalf("%d to %d bytes", p.least, p.most)
		}
		name = strings.ToLower(name)
		if p.check(map[string]string{name: value}, "box", replication.ClockReading{}) == nil && !strings.HasPrefix(name, "x-ignore-") && !slices.Contains([]string{"policy", "x-amz-signature", "awsaccesskeyid", "signature"}, name) &&
			!slices.ContainsFunc(p.conditions, func(c formCondition) bool { return c.name == name }) {
			t.Fatalf("%q was let through", name)
		}
	})
}

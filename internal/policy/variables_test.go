package policy

import (
	"crypto/tls"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

func TestVariablesInResources(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		resource, user, key string
		want                Decision
	}{
		{"home/${aws:username}/*", "ana", "home/ana/a", Allowed},
		{"home/${aws:username}/*", "bob", "home/ana/a", Silent},
		{"home/${aws:username}/*", "", "home//a", Silent},
		{"home/${aws:username}/*", "*", "home/ana/a", Silent},
		{"a${*}", "ana", "a*", Allowed},
		{"a${*}", "ana", "ab", Silent},
		{"${$}{x}", "ana", "${x}", Allowed},
	} {
		p := parse(t, policyOf(everyone+`'Action':'s3:GetObject','Resource':'arn:aws:s3:::box/`+c.resource+`'`))
		if got := p.Decide(&Request{Action: "s3:GetObject", Key: c.key, User: c.user}); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
	if got, ok := (&Request{}).expand("home/${aws:username, 'guest'}", false); got != "home/guest" || !ok {
		t.Errorf("a default gives %q, %v", got, ok)
	}
}

func TestConditionKeys(t *testing.T) {
	t.Parallel()
	r := Request{
		Action: "s3:GetObject", Key: "public/a", User: "ana", Operation: "UploadPart",
		Query: url.Values{"prefix": {"home/ana/x"}, "X-Amz-Date": {time.Now().Add(-time.Hour).UTC().Format("20060102T150405Z")}},
		Tags:  func() ([]byte, error) { return []byte("Class=secret"), nil },
		HTTP: &http.Request{TLS: &tls.ConnectionState{Version: tls.VersionTLS12}, Header: http.Header{
			"If-None-Match": {"*"}, "X-Amz-Tagging": {"a=1&b=2"},
			"X-Amz-Object-Lock-Retain-Until-Date": {time.Now().Add(10 * 24 * time.Hour).Format(time.RFC3339)},
		}},
	}
	for condition, holds := range map[string]bool{
		`'StringLike':{'s3:prefix':'home/${aws:username}/*'}`:                  true,
		`'StringEquals':{'s3:ExistingObjectTag/Class':'secret'}`:               true,
		`'StringEquals':{'s3:ExistingObjectTag/class':'secret'}`:               false,
		`'StringEquals':{'s3:RequestObjectTag/b':'2'}`:                         true,
		`'ForAllValues:StringEquals':{'s3:RequestObjectTagKeys':['a']}`:        false,
		`'ForAllValues:StringEquals':{'s3:RequestObjectTagKeys':['a','b']}`:    true,
		`'ForAnyValue:StringEquals':{'s3:RequestObjectTagKeys':['a']}`:         true,
		`'ForAnyValue:StringNotEquals':{'s3:VersionId':'x'}`:                   false,
		`'NumericLessThan':{'s3:TlsVersion':1.2}`:                              false,
		`'NumericLessThan':{'s3:TlsVersion':'1.3'}`:                            true,
		`'NumericGreaterThan':{'s3:signatureAge':600000}`:                      true,
		`'NumericEquals':{'s3:object-lock-remaining-retention-days':10}`:       true,
		`'StringEquals':{'s3:authType':'REST-QUERY-STRING'}`:                   true,
		`'Null':{'s3:if-none-match':'false'}`:                                  true,
		`'Null':{'s3:x-amz-server-side-encryption-customer-algorithm':'true'}`: true,
		`'Bool':{'s3:ObjectCreationOperation':'true'}`:                         false,
		`'ArnLike':{'aws:PrincipalArn':'arn:aws:iam::*:user/an?'}`:             true,
	} {
		p := parse(t, policyOf(everyone+`'Action':'s3:GetObject','Resource':'arn:aws:s3:::box/*','Condition':{`+condition+`}`))
		if got := p.Decide(&r) == Allowed; got != holds {
			t.Errorf("%s: holds %v", condition, got)
		}
	}
}

// encoding/json matches the long s with an s, although strings.ToLower does not.
func TestFieldRepeatedInAnotherCaseIsRefused(t *testing.T) {
	t.Parallel()
	_, err := Parse([]byte(policyOf(everyone+reads+`,'Reſource':'arn:aws:s3:::box/*'`)), "box")
	if err == nil || !strings.Contains(err.Error(), "twice") {
		t.Errorf("got %v", err)
	}
}

func FuzzVariables(f *testing.F) {
	f.Add("home/${aws:username}/${*}", "a*")
	f.Fuzz(func(t *testing.T, text, user string) {
		if checkVariables(text) != nil || !utf8.ValidString(text) || strings.ContainsAny(text, "*?") {
			return
		}
		r := &Request{User: user}
		literal, ok := r.expand(text, false)
		if pattern, _ := r.expand(text, true); ok && !like(pattern, literal) {
			t.Errorf("%q does not match %q", pattern, literal)
		}
	})
}

func TestDenyThatSelectsObjectsIsPartial(t *testing.T) {
	t.Parallel()
	for rest, want := range map[string]bool{
		`*','Condition':{'StringEquals':{'s3:ExistingObjectTag/class':'secret'}}`: true,
		`*','Condition':{'Null':{'s3:ExistingObjectTag/public':'true'}}`:          true,
		`*','Condition':{'StringEquals':{'s3:VersionId':'v'}}`:                    true,
		`${aws:username}/*'`: true,
		`*','Condition':{'Bool':{'aws:SecureTransport':'false'}}`: false,
	} {
		p := parse(t, policyOf(`'Effect':'Deny','Principal':'*','Action':'s3:GetObject','Resource':'arn:aws:s3:::box/`+rest))
		if p.DeniesSome() != want {
			t.Errorf("%s: want %v", rest, want)
		}
	}
}

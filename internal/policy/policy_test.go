package policy

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

// policyOf is a policy of one statement, written with ' for ".
func policyOf(statement string) string {
	return strings.ReplaceAll(`{'Version':'2012-10-17','Statement':[{`+statement+`}]}`, "'", `"`)
}

const (
	everyone = `'Effect':'Allow','Principal':'*',`
	objects  = `'Resource':'arn:aws:s3:::box/*'`
	reads    = `'Action':'s3:GetObject',` + objects
)

func parse(t *testing.T, text string) *Policy {
	t.Helper()
	p, err := Parse([]byte(text), "box")
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return p
}

func TestDecisions(t *testing.T) {
	web := &http.Request{RemoteAddr: "[::ffff:203.0.113.7]:99", TLS: &tls.ConnectionState{}, Header: http.Header{"Referer": {"https://a.example/x"}, "X-Amz-Acl": {"private"}}}
	query := url.Values{"prefix": {"pub/x"}, "max-keys": {"50"}}
	get, list := Request{Action: "s3:GetObject", Key: "pub/a", HTTP: web}, Request{Action: "s3:ListBucket", HTTP: web, Query: query}
	long := Request{Action: "s3:GetObject", Key: "pub/a", HTTP: &http.Request{Header: http.Header{"Referer": {"https://" + strings.Repeat("x", 5000)}}}}
	asAna := get
	asAna.User = "ana"
	version := get
	version.Action = "s3:GetObjectVersion"
	for _, c := range []struct {
		statement string
		r         Request
		want      Decision
	}{
		{everyone + reads, get, Allowed},
		{everyone + reads, list, Silent},
		{everyone + reads, version, Silent},
		{`'Effect':'Deny','Principal':'*',` + reads, version, Denied},
		{`'Effect':'Deny','Principal':'*','Action':'s3:GetObjectVersion',` + objects, get, Silent},
		{everyone + `'Action':'S3:get*',` + objects, get, Allowed},
		{everyone + `'NotAction':'s3:GetObject',` + objects, get, Silent},
		{everyone + `'NotAction':'s3:PutObject',` + objects, get, Allowed},
		{everyone + `'Action':'s3:GetObject','Resource':['arn:aws:s3:::box/a*','arn:aws:s3:::box/pu?/*']`, get, Allowed},
		{everyone + `'Action':'s3:GetObject','Resource':'arn:aws:s3:::box/pub'`, get, Silent},
		{everyone + `'Action':'s3:GetObject','NotResource':'arn:aws:s3:::box/pub/*'`, get, Silent},
		{`'Effect':'Deny','Principal':{'AWS':'*'},` + reads, asAna, Denied},
		{`'Effect':'Allow','Principal':{'AWS':['bob','arn:aws:iam::123456789012:user/ana']},` + reads, asAna, Allowed},
		{`'Effect':'Allow','Principal':{'AWS':'arn:aws:iam:::user/ana'},` + reads, asAna, Allowed},
		{`'Effect':'Allow','Principal':{'AWS':'ana'},` + reads, get, Silent},
		{`'Effect':'Allow','Principal':{'AWS':'bob'},` + reads, asAna, Silent},
		{everyone + reads + `,'Condition':{'IpAddress':{'aws:SourceIp':['10.0.0.0/8','203.0.113.0/24']}}`, get, Allowed},
		{everyone + reads + `,'Condition':{'IpAddress':{'aws:SourceIp':'203.0.113.8'}}`, get, Silent},
		{`'Effect':'Deny','Principal':'*',` + reads + `,'Condition':{'IpAddress':{'aws:SourceIp':'::ffff:203.0.113.7'}}`, get, Denied},
		{everyone + reads + `,'Condition':{'NotIpAddress':{'aws:SourceIp':'203.0.113.0/24'}}`, get, Silent},
		{`'Effect':'Deny','Principal':'*',` + reads + `,'Condition':{'Bool':{'aws:SecureTransport':false}}`, get, Silent},
		{`'Effect':'Deny','Principal':'*',` + reads + `,'Condition':{'Bool':{'AWS:securetransport':'true'}}`, get, Denied},
		{everyone + reads + `,'Condition':{'StringLike':{'aws:Referer':'https://*.example/*'}}`, get, Allowed},
		{everyone + reads + `,'Condition':{'StringLike':{'aws:Referer':'https://*.example/*'},'Null':{'aws:UserAgent':false}}`, get, Silent},
		{everyone + reads + `,'Condition':{'StringNotEquals':{'aws:username':'ana'}}`, get, Allowed},
		{everyone + reads + `,'Condition':{'StringNotEquals':{'aws:username':['ana','bob']}}`, asAna, Silent},
		{everyone + reads + `,'Condition':{'StringEqualsIfExists':{'aws:username':'bob'}}`, get, Allowed},
		{everyone + reads + `,'Condition':{'StringEquals':{'aws:username':'bob'}}`, get, Silent},
		{everyone + reads + `,'Condition':{'StringEqualsIgnoreCase':{'s3:x-amz-acl':'PRIVATE'}}`, get, Allowed},
		{everyone + reads + `,'Condition':{'DateGreaterThan':{'aws:CurrentTime':'2020-04-01T00:00:00Z'},'DateLessThan':{'aws:CurrentTime':'2021-04-01'}}`, get, Silent},
		{everyone + reads + `,'Condition':{'DateGreaterThan':{'aws:CurrentTime':'2020-04-01T00:00:00Z'}}`, get, Allowed},
		{everyone + `'Action':'s3:ListBucket','Resource':'arn:aws:s3:::box','Condition':{'StringLike':{'s3:prefix':'pub/*'},'NumericLessThanEquals':{'s3:max-keys':50}}`, list, Allowed},
		{everyone + `'Action':'s3:ListBucket','Resource':'arn:aws:s3:::box','Condition':{'NumericLessThan':{'s3:max-keys':'50'}}`, list, Silent},
		{everyone + `'Action':'s3:ListBucket','Resource':'arn:aws:s3:::box','Condition':{'StringEquals':{'s3:delimiter':''}}`, list, Silent},
		{everyone + reads + `,'Condition':{'StringLike':{'aws:Referer':'https://*'}}`, long, Silent},
		{everyone + reads + `,'Condition':{'StringNotLike':{'aws:Referer':'http://*'}}`, long, Silent},
		{`'Effect':'Deny','Principal':'*',` + reads + `,'Condition':{'StringLike':{'aws:Referer':'http://*'}}`, long, Denied},
	} {
		if got := parse(t, policyOf(c.statement)).Decide(&c.r); got != c.want {
			t.Errorf("%s: %d, want %d", c.statement, got, c.want)
		}
	}
	both := parse(t, strings.ReplaceAll(`{'Statement':[{`+everyone+reads+`},{'Effect':'Deny','Principal':'*','Action':'s3:*','Resource':'arn:aws:s3:::box/pub/*'}]}`, "'", `"`))
	if d := both.Decide(&get); d != Denied {
		t.Errorf("allowed and denied: %d", d)
	}
	if d := (*Policy)(nil).Decide(&get); d != Silent {
		t.Errorf("no policy: %d", d)
	}
}

// TestRefused: what is not understood is refused, and the error says what.
func TestRefused(t *testing.T) {
	for text, want := range map[string]string{
		``: "not valid JSON", `[]`: "malformed", `{}`: "no Statement", `{"Statement":[]}`: "no Statement", `{"Statement":null}`: "no Statement", `{"Statement":[null]}`: "Effect",
		policyOf(everyone + reads + `,'Condition':{'IpAddress':{'aws:SourceIp':'::ffff:0:0/96'}}`): "without ::ffff:",
		policyOf(everyone+reads) + "x": "after top-level value", `{"Version":"2013","Statement":[]}`: "Version",
		policyOf(everyone + reads + `,'Extra':1`):                                                                      "Extra",
		policyOf(everyone + reads + `,'Effect':'Deny'`):                                                                "given twice",
		policyOf(`'Effect':'Maybe','Principal':'*',` + reads):                                                          "Allow or Deny",
		policyOf(`'Effect':'Allow',` + reads):                                                                          "Principal",
		policyOf(`'Effect':'Allow','NotPrincipal':'*',` + reads):                                                       "NotPrincipal",
		policyOf(`'Effect':'Allow','Principal':{'Service':'x'},` + reads):                                              "Principal",
		policyOf(`'Effect':'Allow','Principal':{'AWS':'arn:aws:iam::123456789012:root'},` + reads):                     "not a user",
		policyOf(`'Effect':'Allow','Principal':{'AWS':'a*'},` + reads):                                                 "not a user",
		policyOf(everyone + objects):                                                                                   "either Action or NotAction",
		policyOf(everyone + reads + `,'NotAction':'s3:PutObject'`):                                                     "either Action or NotAction",
		policyOf(everyone + `'Action':'s3:GetObjekt',` + objects):                                                      "not an S3 action",
		policyOf(everyone + `'Action':['s3:GetObject','s3:ListBucket'],` + objects):                                    "does not apply",
		policyOf(everyone + `'Action':'s3:GetObject','Resource':'arn:aws:s3:::other/*'`):                               "not in this bucket",
		policyOf(everyone + `'Action':'s3:GetObject','Resource':'arn:aws:s3:::box*'`):                                  "not in this bucket",
		policyOf(everyone + `'Action':'s3:GetObject','Resource':'arn:aws:s3:::box/${x}'`):                              "variable",
		policyOf(everyone + reads + `,'Condition':{'StringMatches':{'s3:prefix':'x'}}`):                                "StringMatches",
		policyOf(everyone + reads + `,'Condition':{'StringEquals':{'aws:SourceVpc':'x'}}`):                             "aws:SourceVpc",
		policyOf(everyone + reads + `,'Condition':{'StringEquals':{'aws:SourceIp':'x'}}`):                              "does not apply to the type",
		policyOf(everyone + reads + `,'Condition':{'IpAddress':{'aws:SourceIp':'10.0.0.0/99'}}`):                       "10.0.0.0/99",
		policyOf(everyone + reads + `,'Condition':{'StringEquals':{'aws:username':'${x}'}}`):                           "variables",
		policyOf(everyone + reads + `,'Condition':{'Bool':{'aws:SecureTransport':'maybe'}}`):                           "true or false",
		policyOf(everyone + reads + `,'Condition':{'StringEquals':{}}`):                                                "no key",
		policyOf(everyone + reads + `,'Condition':{'StringEquals':{'s3:prefix':[]}}`):                                  "no value",
		policyOf(everyone + reads + `,'Condition':{'StringEquals':{'s3:prefix':null}}`):                                "null",
		policyOf(everyone + `'Action':'s3:GetObject','Resource':'arn:aws:s3:::box/` + strings.Repeat("*a", 700) + `'`): "1417 bytes; up to",
		policyOf(everyone + reads + `,'Condition':{'StringLike':{'aws:Referer':'` + strings.Repeat("*a", 700) + `'}}`): "1400 bytes; up to",
		policyOf(everyone+reads) + strings.Repeat(" ", MaxSize):                                                        "up to",
	} {
		if _, err := Parse([]byte(text), "box"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.200s: %v, want %s", text, err, want)
		}
	}
}

func TestPublic(t *testing.T) {
	for statement, want := range map[string]bool{
		everyone + reads: true,
		`'Effect':'Deny','Principal':'*',` + reads:                                    false,
		`'Effect':'Allow','Principal':{'AWS':'ana'},` + reads:                         false,
		everyone + reads + `,'Condition':{'IpAddress':{'aws:SourceIp':'10.0.0.0/8'}}`: false,
		everyone + reads + `,'Condition':{'IpAddress':{'aws:SourceIp':'0.0.0.0/0'}}`:  true,
		everyone + reads + `,'Condition':{'StringLike':{'aws:Referer':'x'}}`:          true,
	} {
		if got := parse(t, policyOf(statement)).Public(); got != want {
			t.Errorf("%s: %v", statement, got)
		}
	}
}

// FuzzLike holds the matcher against regexp.
func FuzzLike(f *testing.F) {
	f.Add("a*b?c", "axxbüc")
	f.Add("*??x", "üx")
	f.Add("**", "")
	f.Fuzz(func(t *testing.T, pattern, s string) {
		if !utf8.ValidString(pattern) || !utf8.ValidString(s) || len(pattern) > 200 {
			return
		}
		meant := regexp.MustCompile("(?s)^" + strings.NewReplacer(`\*`, ".*", `\?`, ".").Replace(regexp.QuoteMeta(pattern)) + "$")
		if got := like(pattern, s); got != meant.MatchString(s) {
			t.Fatalf("%q and %q: %v", pattern, s, got)
		}
	})
}

// FuzzParse: whatever is taken decides, the same with and without the bucket's name, and a policy that allows a stranger something without a condition is public.
func FuzzParse(f *testing.F) {
	f.Add(policyOf(everyone+reads), "a")
	f.Add(policyOf(everyone+reads+`,'Condition':{'IpAddress':{'aws:SourceIp':'10.0.0.0/8'},'NumericEquals':{'s3:max-keys':1}}`), "a")
	f.Add(`{"Statement":{"Effect":"Allow","Principal":{"AWS":"x"},"NotAction":"s3:*","NotResource":"arn:aws:s3:::box"}}`, "")
	f.Fuzz(func(t *testing.T, text, key string) {
		p, err := Parse([]byte(text), "box")
		if err != nil {
			return
		}
		again, err := Parse([]byte(text), "")
		if err != nil {
			t.Fatal(err)
		}
		r := Request{Action: "s3:GetObject", Key: key, Query: url.Values{}}
		got := p.Decide(&r)
		if other := again.Decide(&r); other != got {
			t.Fatalf("%d and %d", got, other)
		}
		if got == Allowed && !strings.Contains(strings.ToLower(text), "condition") && !strings.Contains(text, `\`) && !p.Public() {
			t.Fatal(fmt.Sprint("a stranger may read, and it is not public: ", text))
		}
	})
}

package policy

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// A request by inode ID relies on Cover: what it covers, the policy allows for every key.
func TestCoverImpliesAllow(t *testing.T) {
	covered := 0
	rapid.Check(t, func(t *rapid.T) {
		one := func(choices ...string) string { return rapid.SampledFrom(choices).Draw(t, "part") }
		for range 50 {
			var statements []string
			for _, effect := range []string{"Allow", one("Allow", "Deny")} {
				statements = append(statements, fmt.Sprintf(`{"Effect":%q,%q:%q,%q:"arn:aws:s3:::%s%s"}`, effect, one("Action", "Action", "NotAction"),
					one("*", "s3:Get*", "s3:PutObject"), one("Resource", "Resource", "NotResource"), one("a", "ab", "*", "a?", "b", "${aws:username}"),
					one("", "*", "/*", "/", "/k*", "/*k", "/?*", "/${*}")))
			}
			p, err := ParseSession([]byte(`{"Statement":[` + strings.Join(statements, ",") + `]}`))
			if err != nil {
				t.Fatal(err)
			}
			r := Request{Action: "s3:GetObject", Bucket: one("a", "ab"), User: "a"}
			if !(Limits{p}).Cover(&r, []string{r.Action}) {
				continue
			}
			covered++
			for _, r.Key = range []string{"k", "x", "*", "xk", "k/x", "/"} {
				if !(Limits{p}).Allow(r) {
					t.Fatalf("%s covers bucket %s, but does not allow the key %q", statements, r.Bucket, r.Key)
				}
			}
		}
	})
	if covered == 0 {
		t.Error("no policy covered a bucket")
	}
}

func TestSessionPolicyIsUnderstoodOrRefused(t *testing.T) {
	for says, statement := range map[string]string{
		"no Principal":     `"Principal":"*","Action":"*","Resource":"*"`,
		"not an S3 action": `"Action":"s3:GetObjcet","Resource":"*"`,
		"neither *":        `"Action":"*","Resource":"box/*"`,
		"not supported":    `"Action":"*","Resource":"arn:aws:s3:::${jwt:sub}"`,
	} {
		if _, err := ParseSession([]byte(`{"Statement":{"Effect":"Deny",` + statement + `}}`)); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", statement, err)
		}
	}
}

func TestPackedPolicyAllowsNoMoreThanItSays(t *testing.T) {
	const all, key = `{"Effect":"Allow","Action":"*","Resource":"*"},`, `"arn:aws:kms:us-east-1:1:key/*"`
	for statements, want := range map[string]string{
		`{"Effect":"Allow","Action":["kms:Decrypt","s3:Get*","s3:HeadBucket"],"Resource":[` + key + `,"arn:aws-cn:s3:::a/*"]}`: "get a",
		`{"Effect":"Allow","Action":"kms:*","Resource":"*","Condition":{"StringLike":{"kms:ViaService":"s3.*"}}}`:              "",
		`{"Effect":"Allow","Action":"*","Resource":` + key + `}`:                                                               "",
		`{"Effect":"Allow","Action":"*","Resource":"arn:aws:s3express:::a/*"}`:                                                 "",
		`{"Effect":"Allow","NotAction":["iam:*","s3:Put*"],"NotResource":` + key + `}`:                                         "get a get b",
		all + `{"Effect":"Deny","Action":"kms:*","Resource":"*"}`:                                                              "get a get b put a put b",
		all + `{"Effect":"Deny","NotAction":"kms:*","Resource":"*"}`:                                                           "",
		all + `{"Effect":"Deny","Action":"s3:Put*","NotResource":` + key + `}`:                                                 "get a get b",
		all + `{"Effect":"Deny","Action":["kms:*","*:Put*"],"Resource":"arn:*:s3:::b/*"}`:                                      "get a get b put a",

		all + `{"Effect":"Deny","Action":"s3:PutObjcet","Resource":"*"}`:                                       "refused",
		all + `{"Effect":"Deny","Action":"sts:AssumeRole","Resource":"*"}`:                                     "refused",
		all + `{"Effect":"Deny","Action":"*","Resource":"arn:aws:*:::b/*"}`:                                    "refused",
		all + `{"Effect":"Deny","Action":"*","Resource":"arn:aws:s3:us-east-1:1:accesspoint/b"}`:               "refused",
		`{"Effect":"Allow","NotAction":"s3:PutObjcet","Resource":"*"}`:                                         "refused",
		`{"Effect":"Allow","Action":"*","Resource":"*","Condition":{"StringLike":{"kms:ViaService":"s3.*"}}}`:  "refused",
		`{"Effect":"Allow","Action":"*","Resource":"*","Condition":{"StringLike":{"aws:PrincipalTag/a":"b"}}}`: "refused",
		`{"Effect":"Allow","Action":"kms:*","Resource":"*","Principal":"*"}`:                                   "refused",
	} {
		got := []string{"refused"}
		if packed, err := PackSession([]byte(`{"Statement":[` + statements + `]}`)); err == nil {
			p, err := ParseSession([]byte(packed))
			if got = nil; err != nil {
				t.Fatalf("%s: %v", packed, err)
			}
			for _, request := range []string{"get a", "get b", "put a", "put b"} {
				if verb, bucket, _ := strings.Cut(request, " "); (Limits{p}).Allow(Request{Action: "s3:" + verb + "object", Bucket: bucket, Key: "k"}) {
					got = append(got, request)
				}
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %q, want %q", statements, got, want)
		}
	}
}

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

package policy

import "testing"

func TestTagsPublishWhateverElseThePolicyTests(t *testing.T) {
	statement := func(effect, conditions string) string {
		return `{"Effect": "` + effect + `", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::box/*", "Condition": {` + conditions + `}}`
	}
	const tagged, secure = `"StringEquals": {"s3:ExistingObjectTag/a": "1"}`, `"Bool": {"aws:SecureTransport": "true"}`
	for name, c := range map[string]struct {
		statements, present, next string
		publicACL, want           bool
	}{
		"an Allow that needs TLS too":  {statement("Allow", tagged+","+secure), "", "a=1", false, true},
		"an Allow beside a Deny":       {statement("Allow", tagged) + "," + statement("Deny", `"NotIpAddress": {"aws:SourceIp": "10.0.0.0/8"}`), "", "a=1", false, true},
		"an object that is public":     {statement("Allow", tagged), "a=1", "a=1&b=2", false, false},
		"a Deny over a public ACL":     {statement("Deny", tagged), "a=1", "", true, true},
		"a Deny over an Allow":         {statement("Deny", tagged) + "," + statement("Allow", secure), "a=1", "", false, true},
		"a Deny over a private object": {statement("Deny", tagged), "a=1", "", false, false},
	} {
		p, err := Parse([]byte(`{"Version": "2012-10-17", "Statement": [`+c.statements+`]}`), "box")
		if err != nil {
			t.Fatal(name, err)
		}
		if got := p.PublishesByTags("key", []byte(c.present), []byte(c.next), c.publicACL); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

package s3

import (
	"encoding/base64"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/auth"
)

func newTestCall(r *http.Request, bucket, key string, q url.Values, operation string) *call {
	return &call{Context: &gin.Context{Request: r}, who: auth.Identity{User: "root"}, bucket: bucket, key: key, query: q, operation: operation}
}

// exchange is a request with the status and a part of the body that it should get.
type exchange struct {
	method, target, body string
	headers              []string
	status               int
	want                 string
}

func (f *fixture) check(exchanges ...exchange) {
	f.t.Helper()
	for _, e := range exchanges {
		if a := f.ask(e.method, e.target, e.body, e.headers...); a.status != e.status || !strings.Contains(a.body, e.want) {
			f.t.Errorf("%s %s %q: %d %s, want %d with %q", e.method, e.target, e.headers, a.status, a.body, e.status, e.want)
		}
	}
}

func TestRequestsAreUnderstoodWholeOrRefused(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		const tags = "<TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet>"
		f.check([]exchange{
			{"PUT", "/box/k?x-id=PutObject&x-trace=1", "content", []string{"X-Amz-Tagging: keep=1", "X-Amzn-Trace-Id: 1", "X-Amz-User-Agent: js"}, 200, ""},
			{"PUT", "/box/k?annotation", "note", nil, 501, ""},
			{"PUT", "/box/k?append&position=7", "more", nil, 501, "append"},
			{"PUT", "/box/k?versionId=null", "other", nil, 501, "versionId"},
			{"PUT", "/box/k?x-amz-acl=public-read", "other", nil, 501, "x-amz-acl"},
			{"PUT", "/box/k", "other", []string{"X-Amz-Future: 1"}, 501, "<Header>x-amz-future</Header>"},
			{"PUT", "/box/k", "other", []string{"Content-Range: bytes 0-4/7"}, 501, "content-range"},
			{"PUT", "/box/k", "other", []string{"If-Unmodified-Since: Sat, 02 Jan 1999 15:04:05 GMT"}, 501, "if-unmodified-since"},
			{"PUT", "/box/k?tagging", "<Tagging>" + tags + "</Tagging>", []string{`If-Match: "x"`}, 501, "if-match"},
			{"PUT", "/box/k?tagging&acl", "<Tagging>" + tags + "</Tagging>", nil, 501, "acl"},
			{"PUT", "/box/k?tagging", "<Tagging><Mode>Merge</Mode>" + tags + "</Tagging>", nil, 501, "Mode"},
			{"PUT", "/box/k?tagging", "<Tagging>" + tags + tags + "</Tagging>", nil, 400, "twice"},
			{"PUT", "/box/k?tagging", "<Tagging/><Tagging>" + tags + "</Tagging>", nil, 400, "follows"},
			{"PUT", "/box/k?tagging", "<Other/>", nil, 400, "MalformedXML"},
			{"DELETE", "/box/k?annotation", "", nil, 501, ""},
			{"DELETE", "/box/k?versionid=1", "", nil, 501, "versionid"},
			{"DELETE", "/box/k?versionId=null&versionId=1", "", nil, 400, "more than one"},
			{"DELETE", "/box/k", "", []string{"If-None-Match: *"}, 501, "if-none-match"},
			{"DELETE", "/box?future", "", nil, 501, "future"},
			{"POST", "/box?delete", "<Delete><Object><Key>k</Key><Unless>1</Unless></Object></Delete>", nil, 501, "Unless"},
			{"POST", "/box?delete", "<Delete><Object><Key>other</Key><Key>k</Key></Object></Delete>", nil, 400, "twice"},
			{"POST", "/box?delete", "<Delete><Object><Key>k</Key><Size>1</Size></Object></Delete>", nil, 200, "PreconditionFailed"},
			{"POST", "/box?delete", "<Delete><Object><Key>k</Key><LastModifiedTime>Sat, 02 Jan 1999 00:00:00 GMT</LastModifiedTime></Object></Delete>", nil, 200, "PreconditionFailed"},
			{"GET", "/box/k?future", "", nil, 501, "future"},
			{"GET", "/box/k?versionid=1", "", nil, 501, "versionid"},
			{"GET", "/box/k?v=3&_=17&1700000000&nocache", "", nil, 200, "content"},
			{"GET", "/box/k?tagging", "", nil, 200, "<Key>keep</Key>"},
			{"POST", "/box?delete", "<Delete><Object><Key>k</Key><Size>7</Size></Object></Delete>", nil, 200, "<Deleted>"},
		}...)
	})
}

func TestPlusInCopySourceIsASpace(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.put("x y", "space")
		f.put("x+y", "plus")
		for source, want := range map[string]string{"box/x+y": "space", "box/x%2By": "plus", "box%2Fx%2By%3FversionId%3Dnull": "plus"} {
			f.check(exchange{"PUT", "/box/copy", "", []string{"X-Amz-Copy-Source: " + source}, 200, ""}, exchange{"GET", "/box/copy", "", nil, 200, want})
		}
	})
}

func TestErrorsCarryAmazonsElements(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		etag := *f.put("k", "content").ETag
		const from = "X-Amz-Copy-Source: box/k"
		f.check([]exchange{
			{"PUT", "/box/k", "", []string{"If-None-Match: *"}, 412, "<Condition>If-None-Match</Condition>"},
			{"GET", "/box/k", "", []string{"If-Match: x", "If-None-Match: y"}, 412, "<Condition>If-Match</Condition>"},
			{"PUT", "/box/c", "", []string{from, "X-Amz-Copy-Source-If-None-Match: " + etag, "If-None-Match: *"}, 412, "<Condition>x-amz-copy-source-If-None-Match</Condition>"},
			{"DELETE", "/box/k", "", []string{"If-Match: " + etag, "X-Amz-If-Match-Size: 1"}, 412, "<Condition>x-amz-if-match-size</Condition><Resource>"},
			{"DELETE", "/box", "", nil, 409, "<BucketName>box</BucketName>"},
			{"GET", "/box/k?partNumber=2", "", nil, 416, "<ActualPartCount>1</ActualPartCount>"},
			{"PUT", "/box/" + strings.Repeat("k", 1025), "", nil, 400, "<Size>1025</Size><MaxSizeAllowed>1024</MaxSizeAllowed>"},
			{"PUT", "/box/k", "", []string{"Content-MD5: AAAAAAAAAAAAAAAAAAAAAA=="}, 400, "<CalculatedDigest>1B2M2Y8AsgTpgAmY7PhCfg==<"},
		}...)

		guest := f.client("guest")
		_, err := guest.ListObjectsV2(t.Context(), &sdk.ListObjectsV2Input{Bucket: aws.String("missing")})
		wantCode(t, "a missing bucket", err, "NoSuchBucket")
		_, err = guest.ListObjectsV2(t.Context(), &sdk.ListObjectsV2Input{Bucket: aws.String("box")})
		wantCode(t, "another user's bucket", err, "AccessDenied")
		anonymous, _ := http.NewRequest("GET", "http://"+f.addr+"/missing", nil)
		if a := f.send(anonymous, nil); a.status != http.StatusForbidden {
			t.Errorf("a missing bucket without credentials: %d", a.status)
		}
	})
}

func TestFormPolicyRefusesRepeatedFields(t *testing.T) {
	t.Parallel()
	policy := `{"expiration":"2100-01-01T00:00:00Z","conditions":[{"key":"a"}],"conditions":[]}`
	if _, err := parseFormPolicy(base64.StdEncoding.EncodeToString([]byte(policy))); err == nil || !strings.Contains(err.Error(), "twice") {
		t.Errorf("got %v", err)
	}
}

func TestPolicyConditionsSeeTagsAndBodies(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		deny := func(action, condition string) string {
			return `{"Effect":"Deny","Principal":"*","Action":"s3:` + action + `","Resource":"arn:aws:s3:::box/*","Condition":` + condition + `}`
		}
		tagging := func(key string) string {
			return "<Tagging><TagSet><Tag><Key>" + key + "</Key><Value>secret</Value></Tag></TagSet></Tagging>"
		}
		f.check([]exchange{
			{"PUT", "/box?policy", `{"Statement":[` + deny("GetObject", `{"StringEquals":{"s3:ExistingObjectTag/Class":"secret"}}`) + "," +
				deny("PutObjectTagging", `{"ForAnyValue:StringNotEquals":{"s3:RequestObjectTagKeys":"Class"}}`) + "," +
				deny("DeleteObjectVersion", `{"StringEquals":{"s3:VersionId":"null"}}`) + `]}`, nil, 204, ""},
			{"PUT", "/box/k", "content", []string{"X-Amz-Tagging: other=1"}, 403, ""},
			{"PUT", "/box/k", "content", nil, 200, ""},
			{"GET", "/box/k", "", nil, 200, "content"},
			{"PUT", "/box/k?tagging", tagging("other"), []string{"X-Amz-Tagging: Class=1"}, 403, ""},
			{"PUT", "/box/k?tagging", tagging("Class"), nil, 200, ""},
			{"GET", "/box/k", "", nil, 403, ""},
			{"PUT", "/box/copy", "", []string{"X-Amz-Copy-Source: box/k"}, 403, ""},
			{"GET", "/box/missing", "", nil, 404, ""},
			{"POST", "/box?delete", "<Delete><Object><Key>k</Key><VersionId>null</VersionId></Object></Delete>", nil, 403, ""},
		}...)
	})
}

func FuzzDecode(f *testing.F) {
	f.Add("<Delete><Object><Key>k</Key></Object><Quiet>true</Quiet></Delete>")
	f.Add("<a/></a>")
	f.Fuzz(func(t *testing.T, document string) {
		var in deletion
		if err := decode([]byte(document), "Delete", &in); err == nil && len(in.Objects) > strings.Count(document, "Object") {
			t.Errorf("%d objects in %q", len(in.Objects), document)
		}
	})
}

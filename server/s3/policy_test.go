package s3

import (
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

// rule sets the policy of "box", of statements written with ' for ".
func (f *fixture) rule(statements ...string) {
	f.t.Helper()
	text := strings.ReplaceAll(`{'Version':'2012-10-17','Statement':[{`+strings.Join(statements, "},{")+`}]}`, "'", `"`)
	if _, err := f.PutBucketPolicy(f.t.Context(), &sdk.PutBucketPolicyInput{Bucket: box, Policy: &text}); err != nil {
		f.t.Fatal(err)
	}
}

// TestStrangers: without credentials only that comes in which the policy lets everybody do.
func TestStrangers(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.put("pub/a", "for all")
		f.put("secret", "for some")
		f.want(404, "GET", "/box?policyStatus", "", "NoSuchBucketPolicy")
		f.rule(`'Effect':'Allow','Principal':'*','Action':'s3:GetObject','Resource':'arn:aws:s3:::box/pub/*'`)
		for _, c := range []struct {
			method, target string
			status         int
		}{
			{"GET", "/box/pub/a", 200}, {"HEAD", "/box/pub/a", 200}, {"GET", "/box/pub/none", 403}, {"GET", "/box/secret", 403}, {"GET", "/box", 403}, {"GET", "/", 403}, {"PUT", "/new", 403},
			{"PUT", "/box/pub/b", 403}, {"DELETE", "/box/pub/a", 403}, {"GET", "/box/pub/a?tagging", 403}, {"GET", "/box?policy", 403}, {"DELETE", "/box?policy", 403}, {"DELETE", "/box", 403},
			{"GET", "/box/pub/a?response-content-type=text/html", 400}, {"GET", "/nowhere/pub/a", 403}, {"POST", "/box?delete", 403}, {"POST", "/box/pub/b?uploads", 403},
		} {
			body := ""
			if c.method == "POST" {
				body = "<Delete><Object><Key>pub/a</Key></Object></Delete>"
			}
			if a := f.unsigned(c.method, c.target, body); a.status != c.status || strings.Contains(a.body, "for some") {
				t.Errorf("%s %s: %d %s, want %d", c.method, c.target, a.status, a.body, c.status)
			}
		}
		if a := f.unsigned("GET", "/box/pub/a", "", "Authorization: AWS4-HMAC-SHA256 nonsense"); a.status != 400 {
			t.Errorf("with wrong credentials: %d %s", a.status, a.body)
		}
		f.want(200, "GET", "/box?policyStatus", "", "<IsPublic>true</IsPublic>")

		// Everything to everybody is all that has to do with objects, and not the bucket itself.
		f.rule(`'Effect':'Allow','Principal':'*','Action':'s3:*','Resource':['arn:aws:s3:::box','arn:aws:s3:::box/*']`)
		if a := f.unsigned("PUT", "/box/drop", "dropped"); a.status != 200 || f.get("drop") != "dropped" {
			t.Errorf("a stranger's object: %d %s", a.status, a.body)
		}
		if a := f.unsigned("PUT", "/box/drop", "changed", "X-Amz-Content-Sha256: "+strings.Repeat("0", 64)); a.status != 400 || f.get("drop") != "dropped" {
			t.Errorf("a stranger's object that is not what it should be: %d %s", a.status, a.body)
		}
		if a := f.unsigned("POST", "/box?delete", "no document"); a.status != 403 {
			t.Errorf("a stranger's list of deletions is read: %d %s", a.status, a.body)
		}
		for _, target := range []string{"/box?policy", "/box"} {
			if a := f.unsigned("DELETE", target, ""); a.status != 403 {
				t.Errorf("DELETE %s: %d %s", target, a.status, a.body)
			}
		}

		block := &types.PublicAccessBlockConfiguration{BlockPublicPolicy: aws.Bool(true), RestrictPublicBuckets: aws.Bool(true)}
		if _, err := f.PutPublicAccessBlock(t.Context(), &sdk.PutPublicAccessBlockInput{Bucket: box, PublicAccessBlockConfiguration: block}); err != nil {
			t.Fatal(err)
		}
		if a := f.unsigned("GET", "/box/pub/a", ""); a.status != 403 {
			t.Errorf("a stranger in a bucket that is closed to them: %d", a.status)
		}
		text := strings.ReplaceAll(`{'Statement':{'Effect':'Allow','Principal':'*','Action':'s3:GetObject','Resource':'arn:aws:s3:::box/*'}}`, "'", `"`)
		_, err := f.PutBucketPolicy(t.Context(), &sdk.PutBucketPolicyInput{Bucket: box, Policy: &text})
		wantCode(t, "a public policy where none may be", err, "AccessDenied")
		got, err := f.GetPublicAccessBlock(t.Context(), &sdk.GetPublicAccessBlockInput{Bucket: box})
		if err != nil || !*got.PublicAccessBlockConfiguration.BlockPublicPolicy || *got.PublicAccessBlockConfiguration.BlockPublicAcls {
			t.Errorf("%+v, %v", got, err)
		}
		f.want(204, "DELETE", "/box?publicAccessBlock", "")
		if a := f.unsigned("GET", "/box/pub/a", ""); a.status != 200 {
			t.Errorf("after the block: %d", a.status)
		}
	})
}

// TestPolicyOfUsers: a policy gives users what no role gave them, and takes from everybody what it denies, but for the way back.
func TestPolicyOfUsers(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		ctx, guest := t.Context(), f.client("guest")
		for _, key := range []string{"in/1", "in/2", "keep", "tagged"} {
			f.put(key, key)
		}
		f.want(200, "PUT", "/box/tagged?tagging", "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>")
		f.rule(`'Effect':'Allow','Principal':{'AWS':'guest'},'Action':['s3:GetObject','s3:PutObject','s3:DeleteObject'],'Resource':['arn:aws:s3:::box/in/*','arn:aws:s3:::box/tagged']`,
			`'Effect':'Deny','Principal':'*','Action':['s3:DeleteObject','s3:*Policy'],'Resource':['arn:aws:s3:::box','arn:aws:s3:::box/in/2']`)
		_, err := guest.PutObject(ctx, &sdk.PutObjectInput{Bucket: box, Key: aws.String("in/3"), Body: strings.NewReader("x")})
		wantCode(t, "a write that the policy allows", err, "")
		_, err = guest.PutObject(ctx, &sdk.PutObjectInput{Bucket: box, Key: aws.String("in/3"), Body: strings.NewReader("x"), Tagging: aws.String("a=b")})
		wantCode(t, "one with tags, which it does not", err, "AccessDenied")
		_, err = guest.PutObject(ctx, &sdk.PutObjectInput{Bucket: box, Key: aws.String("out"), Body: strings.NewReader("x")})
		wantCode(t, "a write elsewhere", err, "AccessDenied")
		_, err = guest.ListObjectsV2(ctx, &sdk.ListObjectsV2Input{Bucket: box})
		wantCode(t, "a listing", err, "AccessDenied")
		for source, code := range map[string]string{"box/in/1": "", "box/keep": "AccessDenied", "box/tagged": "AccessDenied"} {
			_, err = guest.CopyObject(ctx, &sdk.CopyObjectInput{Bucket: box, Key: aws.String("in/copy"), CopySource: &source})
			wantCode(t, "a copy of "+source, err, code)
		}
		up, err := guest.CreateMultipartUpload(ctx, &sdk.CreateMultipartUploadInput{Bucket: box, Key: aws.String("in/parts")})
		wantCode(t, "an upload", err, "")
		_, err = guest.AbortMultipartUpload(ctx, &sdk.AbortMultipartUploadInput{Bucket: box, Key: aws.String("in/parts"), UploadId: up.UploadId})
		wantCode(t, "its end, which the policy does not name", err, "AccessDenied")
		get, err := sdk.NewPresignClient(guest).PresignGetObject(ctx, &sdk.GetObjectInput{Bucket: box, Key: aws.String("in/1")})
		if err != nil {
			t.Fatal(err)
		}
		resp, err := f.http.Get(get.URL)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != 200 {
			t.Errorf("a presigned URL: %s", resp.Status)
		}

		// Each key by itself.
		var objects []types.ObjectIdentifier
		for _, key := range []string{"in/1", "in/2", "keep"} {
			objects = append(objects, types.ObjectIdentifier{Key: aws.String(key)})
		}
		out, err := guest.DeleteObjects(ctx, &sdk.DeleteObjectsInput{Bucket: box, Delete: &types.Delete{Objects: objects}})
		if err != nil || len(out.Deleted) != 1 || len(out.Errors) != 2 || *out.Errors[0].Key != "in/2" || *out.Errors[1].Code != "AccessDenied" {
			t.Errorf("%+v, %v", out, err)
		}

		// Root, too; but the policy itself stays in its hands.
		_, err = f.DeleteObject(ctx, &sdk.DeleteObjectInput{Bucket: box, Key: aws.String("in/2")})
		wantCode(t, "what is denied to all", err, "AccessDenied")
		_, err = guest.DeleteBucketPolicy(ctx, &sdk.DeleteBucketPolicyInput{Bucket: box})
		wantCode(t, "the policy's end by another", err, "AccessDenied")
		if got, err := f.GetBucketPolicy(ctx, &sdk.GetBucketPolicyInput{Bucket: box}); err != nil || !strings.Contains(*got.Policy, "in/2") {
			t.Errorf("%+v, %v", got, err)
		}
		f.want(204, "DELETE", "/box?policy", "")
		f.want(204, "DELETE", "/box/in/2", "")
		f.want(400, "PUT", "/box?policy", `{"Statement":[{"Effect":"Allow"}]}`, "<Code>MalformedPolicy</Code>", "statement 1")
		f.want(404, "GET", "/box?policy", "", "NoSuchBucketPolicy")
	})
}

// TestActionsAreKnown: a policy can name whatever an operation asks for.
func TestActionsAreKnown(t *testing.T) {
	t.Parallel()
	for what, op := range operations() {
		if op.needs != aUser && op.needs != eachKey && op.needs != asksNobody && !policy.Known(actionOf(op.name)) {
			t.Errorf("%s: %s is no action", what, actionOf(op.name))
		}
	}
}

func TestDenyBindsTheOwnerExceptOnThePolicyItself(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.rule(`'Effect':'Deny','Principal':'*','Action':'s3:*','Resource':'arn:aws:s3:::box'`)
		f.want(403, "GET", "/box?publicAccessBlock", "")
		f.want(403, "DELETE", "/box?publicAccessBlock", "")
		f.want(403, "GET", "/box?policyStatus", "")
		f.want(200, "GET", "/box?policy", "")
		f.want(204, "DELETE", "/box?policy", "")
		f.want(404, "GET", "/box?publicAccessBlock", "")
	})
}

package s3

import (
	"bytes"
	"errors"
	"io"
	"mime/multipart"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awscredentials "github.com/aws/aws-sdk-go-v2/credentials"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	ststypes "github.com/aws/aws-sdk-go-v2/service/sts/types"
	"github.com/aws/smithy-go"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testissuer"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const rolePrefix = "arn:aws:iam::123456789012:role/"

func permanent(user string) *ststypes.Credentials {
	return &ststypes.Credentials{AccessKeyId: &user, SecretAccessKey: aws.String(user + "-secret")}
}

func providerOf(c *ststypes.Credentials) aws.CredentialsProvider {
	if c == nil {
		return aws.AnonymousCredentials{}
	}
	return awscredentials.NewStaticCredentialsProvider(*c.AccessKeyId, *c.SecretAccessKey, aws.ToString(c.SessionToken))
}

func (f *fixture) sts(c *ststypes.Credentials) *sts.Client {
	return sts.New(sts.Options{BaseEndpoint: aws.String("http://" + f.addr), Region: "us-east-1", HTTPClient: f.http,
		Credentials: providerOf(c), Retryer: aws.NopRetryer{}})
}

func (f *fixture) s3With(c *ststypes.Credentials) *sdk.Client {
	return sdk.New(f.Options(), func(o *sdk.Options) { o.Credentials, o.Retryer = providerOf(c), aws.NopRetryer{} })
}

func (f *fixture) assume(from *ststypes.Credentials, role, policy string, seconds int32) (*ststypes.Credentials, error) {
	in := &sts.AssumeRoleInput{RoleArn: aws.String(rolePrefix + role), RoleSessionName: aws.String("job"), DurationSeconds: &seconds}
	if policy != "" {
		in.Policy = &policy
	}
	out, err := f.sts(from).AssumeRole(f.t.Context(), in)
	if err != nil {
		return nil, err
	}
	return out.Credentials, nil
}

// wantOutcome checks an error's code; "" is success.
func wantOutcome(t *testing.T, what string, err error, code string) {
	t.Helper()
	if refused, _ := errors.AsType[smithy.APIError](err); (err == nil) != (code == "") || err != nil && (refused == nil || refused.ErrorCode() != code) {
		t.Fatalf("%s: %v, want %q", what, err, code)
	}
}

func putWith(c *sdk.Client, t *testing.T, key string) error {
	_, err := c.PutObject(t.Context(), &sdk.PutObjectInput{Bucket: aws.String("box"), Key: &key, Body: strings.NewReader(key)})
	return err
}

func policyFor(action, resource string) string {
	return `{"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Action": "` + action + `", "Resource": "arn:aws:s3:::` + resource + `"}}`
}

func TestAssumeRoleWithWebIdentity(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f, issuer := newFixture(t, func(o *server.Options) { o.Env = sim.Env(t) }), testissuer.Start(t, sim.Env(t))
		for _, c := range []control.SignIn{
			{Provider: "corp", Settings: &control.ProviderSettings{Issuer: issuer.URL, ClientID: testissuer.ClientID, MaxSession: 2 * time.Hour}},
			{Provider: "corp", Rule: &control.Rule{Claims: []control.Claim{{Name: "groups", Value: "staff"}}, Grant: control.Grant{Bucket: object.RootInode, Role: control.RoleWrite}}},
		} {
			wantOutcome(t, "settings", f.node.ChangeSignIn(t.Context(), c), "")
		}
		type input = sts.AssumeRoleWithWebIdentityInput
		assume := func(change func(*input)) (*sts.AssumeRoleWithWebIdentityOutput, error) {
			in := &input{RoleArn: aws.String(rolePrefix + "corp"), RoleSessionName: aws.String("pod-1"), WebIdentityToken: aws.String(issuer.Token(nil) + "\n")}
			change(in)
			return f.sts(nil).AssumeRoleWithWebIdentity(t.Context(), in)
		}
		with := func(c testissuer.Claims) func(*input) {
			return func(in *input) { in.WebIdentityToken = aws.String(issuer.Token(c)) }
		}

		out, err := assume(func(in *input) { in.Policy = aws.String(policyFor("s3:PutObject", "box/${aws:username}/*")) })
		wantOutcome(t, "sign-in", err, "")
		life := time.Until(*out.Credentials.Expiration)
		if *out.SubjectFromWebIdentityToken != "ana" || *out.Provider != issuer.URL || *out.Audience != testissuer.ClientID || life > time.Hour || life < 59*time.Minute {
			t.Errorf("%+v for %v", out, life)
		}
		wantOutcome(t, "put", putWith(f.s3With(out.Credentials), t, "corp:ana/x"), "")
		wantOutcome(t, "put elsewhere", putWith(f.s3With(out.Credentials), t, "corp:bob/x"), "AccessDenied")
		f.audit.await(t, `"person":"Ana","session_name":"pod-1"`)
		who, err := f.sts(out.Credentials).GetCallerIdentity(t.Context(), nil)
		if err != nil || *who.Arn != "arn:aws:sts::000000000000:assumed-role/corp/pod-1" || *who.Arn != *out.AssumedRoleUser.Arn || *who.UserId != "corp:ana:pod-1" {
			t.Errorf("%+v, %v", who, err)
		}

		for _, c := range []struct {
			code   string
			change func(*input)
		}{
			{"InvalidIdentityToken", with(testissuer.Claims{"aud": "other"})},
			{"InvalidIdentityToken", with(testissuer.Claims{"iss": "https://other.invalid"})},
			{"ExpiredTokenException", with(testissuer.Claims{"exp": 1})},
			{"AccessDenied", with(testissuer.Claims{"groups": nil})},
			{"AccessDenied", func(in *input) { in.RoleArn = aws.String(rolePrefix + "read-only") }},
			{"ValidationError", with(testissuer.Claims{"x": strings.Repeat("x", 20_000)})},
			{"ValidationError", with(testissuer.Claims{"x": strings.Repeat("x", 70_000)})},
			{"ValidationError", func(in *input) { in.DurationSeconds = aws.Int32(7201) }},
			{"ValidationError", func(in *input) { in.DurationSeconds = aws.Int32(899) }},
			{"ValidationError", func(in *input) { in.RoleSessionName = aws.String("a b") }},
			{"ValidationError", func(in *input) {
				in.PolicyArns = []ststypes.PolicyDescriptorType{{Arn: aws.String("arn:aws:iam::aws:policy/ReadOnly")}}
			}},
			{"MalformedPolicyDocument", func(in *input) { in.Policy = aws.String("") }},
			{"IDPCommunicationError", func(in *input) { issuer.Rotate(); with(nil)(in); issuer.Instead(http.NotFound) }},
		} {
			_, err := assume(c.change)
			wantOutcome(t, "a refusal", err, c.code)
		}
	})
}

func TestAssumeRoleOnlyNarrows(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.put("secret", "x")
		first, err := f.assume(permanent("root"), "root", policyFor("s3:*", "box/pub/*"), 900)
		wantOutcome(t, "assume", err, "")
		second, err := f.assume(first, "root", policyFor("*", "*"), 43200)
		wantOutcome(t, "chain", err, "")
		if second.Expiration.After(*first.Expiration) {
			t.Errorf("a session until %v began one until %v", first.Expiration, second.Expiration)
		}
		c, box := f.s3With(second), aws.String("box")
		wantOutcome(t, "put", putWith(c, t, "pub/x"), "")
		wantOutcome(t, "put elsewhere", putWith(c, t, "x"), "AccessDenied")
		_, err = c.CopyObject(t.Context(), &sdk.CopyObjectInput{Bucket: box, Key: aws.String("pub/y"), CopySource: aws.String("box/secret")})
		wantOutcome(t, "copy", err, "AccessDenied")
		_, err = c.CreateBucket(t.Context(), &sdk.CreateBucketInput{Bucket: aws.String("more")})
		wantOutcome(t, "create a bucket", err, "AccessDenied")
		_, err = c.DeleteBucketPolicy(t.Context(), &sdk.DeleteBucketPolicyInput{Bucket: box})
		wantOutcome(t, "delete the policy", err, "AccessDenied")
		f.audit.await(t, `"session_name":"job","parent_key":"root"`)

		_, err = f.assume(permanent("guest"), "root", "", 900)
		wantOutcome(t, "another's role", err, "AccessDenied")
		guest, err := f.assume(permanent("guest"), "guest", policyFor("*", "*"), 900)
		wantOutcome(t, "assume", err, "")
		wantOutcome(t, "a put without a role", putWith(f.s3With(guest), t, "x"), "AccessDenied")
		for chain := first; err == nil; {
			chain, err = f.assume(chain, "root", policyFor("*", strings.Repeat("x", 900)), 900)
		}
		wantOutcome(t, "a long chain", err, "PackedPolicyTooLarge")
	})
}

func TestSTSAuthenticatesItsCallers(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		if who, err := f.sts(permanent("guest")).GetCallerIdentity(t.Context(), nil); err != nil || *who.Arn != "arn:aws:iam::000000000000:user/guest" {
			t.Errorf("%+v, %v", who, err)
		}
		guest, err := f.assume(permanent("guest"), "guest", "", 900)
		wantOutcome(t, "assume", err, "")
		root, err := f.assume(permanent("root"), "root", "", 900)
		wantOutcome(t, "assume", err, "")
		of := func(id, secret, token *string) *ststypes.Credentials {
			return &ststypes.Credentials{AccessKeyId: id, SecretAccessKey: secret, SessionToken: token}
		}
		for _, c := range []struct {
			with    *ststypes.Credentials
			sts, s3 string
		}{
			{nil, "MissingAuthenticationToken", "AccessDenied"},
			{of(root.AccessKeyId, root.SecretAccessKey, nil), "InvalidClientTokenId", "InvalidAccessKeyId"},
			{of(guest.AccessKeyId, guest.SecretAccessKey, root.SessionToken), "InvalidClientTokenId", "InvalidAccessKeyId"},
			{of(root.AccessKeyId, guest.SecretAccessKey, root.SessionToken), "SignatureDoesNotMatch", "SignatureDoesNotMatch"},
			{of(root.AccessKeyId, root.SecretAccessKey, aws.String(*root.SessionToken+"A")), "InvalidClientTokenId", "InvalidToken"},
			{of(aws.String("root"), aws.String("root-secret"), aws.String("of-another-service")), "", ""},
		} {
			_, err := f.sts(c.with).GetCallerIdentity(t.Context(), nil)
			wantOutcome(t, "STS", err, c.sts)
			wantOutcome(t, "S3", putWith(f.s3With(c.with), t, "x"), c.s3)
		}
		_, err = f.sts(root).GetSessionToken(t.Context(), nil)
		wantOutcome(t, "another action", err, "InvalidAction")
	})
}

func TestLinksAndFormsEndWithTheirSession(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.put("x", "x")
		session, err := f.assume(permanent("root"), "root", "", 900)
		wantOutcome(t, "assume", err, "")
		signer := sdk.NewPresignClient(f.s3With(session), sdk.WithPresignExpires(24*time.Hour))
		link, err := signer.PresignGetObject(t.Context(), &sdk.GetObjectInput{Bucket: aws.String("box"), Key: aws.String("x")})
		wantOutcome(t, "presign", err, "")
		post, err := signer.PresignPostObject(t.Context(), &sdk.PutObjectInput{Bucket: aws.String("box"), Key: aws.String("posted")})
		wantOutcome(t, "presign", err, "")
		var body bytes.Buffer
		form := multipart.NewWriter(&body)
		for name, value := range post.Values {
			err = errors.Join(err, form.WriteField(name, value))
		}
		wantOutcome(t, "form", errors.Join(err, form.WriteField("file", "content"), form.Close()), "")
		use := func(linkStatus, formStatus int, says string) {
			t.Helper()
			for status, send := range map[*int]func() (*http.Response, error){
				&linkStatus: func() (*http.Response, error) { return f.http.Get(link.URL) },
				&formStatus: func() (*http.Response, error) {
					return f.http.Post("http://"+f.addr+"/box", form.FormDataContentType(), bytes.NewReader(body.Bytes()))
				},
			} {
				resp, err := send()
				wantOutcome(t, "request", err, "")
				text, _ := io.ReadAll(resp.Body)
				if resp.Body.Close(); resp.StatusCode != *status || !strings.Contains(string(text), says) {
					t.Errorf("%s: %d %s", resp.Request.Method, resp.StatusCode, text)
				}
			}
		}
		use(200, 204, "")
		time.Sleep(time.Until(*session.Expiration))
		use(400, 400, "<Code>ExpiredToken</Code>")
		_, err = f.assume(session, "root", "", 900)
		wantOutcome(t, "chain", err, "ExpiredToken")
	})
}

package s3

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	ststypes "github.com/aws/aws-sdk-go-v2/service/sts/types"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testissuer"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// askSTS sends parameters as root, for no region as MinIO's clients do, and returns the status and
// the response's texts by element. It ignores elements outside of STS's namespace.
func (f *fixture) askSTS(method, params string) (int, map[string]string) {
	f.t.Helper()
	query, body := "?Version=2011-06-15&"+params, ""
	if method == http.MethodPost {
		query, body = "", query[1:]
	}
	req, err := http.NewRequest(method, "http://"+f.addr+"/"+query, strings.NewReader(body))
	wantOutcome(f.t, "request", err, "")
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if sum := sha256.Sum256([]byte(body)); !strings.Contains(params, "WebIdentity") {
		root := aws.Credentials{AccessKeyID: "root", SecretAccessKey: "root-secret"}
		wantOutcome(f.t, "sign", v4.NewSigner().SignHTTP(f.t.Context(), root, req, hex.EncodeToString(sum[:]), "sts", "", time.Now()), "")
	}
	resp, err := f.http.Do(req)
	wantOutcome(f.t, "request", err, "")
	defer resp.Body.Close()
	texts, d, name := map[string]string{}, xml.NewDecoder(resp.Body), xml.Name{}
	for token, err := d.Token(); err != io.EOF; token, err = d.Token() {
		wantOutcome(f.t, "XML", err, "")
		switch token := token.(type) {
		case xml.StartElement:
			name = token.Name
		case xml.CharData:
			if name.Space == stsNamespace {
				texts[name.Local] += string(token)
			}
		}
	}
	return resp.StatusCode, texts
}

func TestSTSAcceptsWhatClientsSend(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f, issuer := newFixture(t, func(o *server.Options) { o.Env = sim.Env(t) }), testissuer.Start(t, sim.Env(t))
		for _, c := range []control.SignIn{
			{Provider: "corp", Settings: &control.ProviderSettings{Issuer: issuer.URL, ClientID: testissuer.ClientID, MaxSession: 30 * time.Minute}},
			{Provider: "corp", Rule: &control.Rule{Claims: []control.Claim{{Name: "groups", Value: "staff"}}, Grant: control.Grant{Bucket: object.RootInode, Role: control.RoleRead}}},
		} {
			wantOutcome(t, "settings", f.node.ChangeSignIn(t.Context(), c), "")
		}
		role := "Action=AssumeRole&RoleSessionName=job&RoleArn=" + rolePrefix + "root"
		web := "Action=AssumeRoleWithWebIdentity&WebIdentityToken=" + issuer.Token(nil)
		for params, code := range map[string]string{
			role: "",
			role + "&Tags=&TransitiveTagKeys=&PolicyArns=&ProvidedContexts=":                      "",
			role + "&ExternalId=tenant&SourceIdentity=ana":                                        "",
			role + "&Tags.member.1.Key=table&Tags.member.1.Value=t&TransitiveTagKeys.member.1=ab": "",
			role + "&Policy=" + url.QueryEscape(policyFor("*", "*")+strings.Repeat(" ", 2048)):    "",
			"Action=AssumeRole&DurationSeconds=3600":                                              "",
			"Action=AssumeRole&RoleArn=arn:minio:iam:us-east-1::role/service-role/root":           "",
			web + "&DurationSeconds=3600&PolicyArns=&WebIdentityAccessToken=opaque":               "",

			web + "&DurationSeconds=3601":                                      "ValidationError",
			role + "&PolicyArns.member.1.arn=arn:aws:iam::aws:policy/ReadOnly": "ValidationError",
			role + "&PolicyArns=arn:aws:iam::aws:policy/ReadOnly":              "ValidationError",
			role + "&SerialNumber=123456789&TokenCode=123456":                  "ValidationError",
			role + "&policy=narrow":                                            "ValidationError",
			role + "/other":                                                    "AccessDenied",
		} {
			for _, method := range []string{http.MethodPost, http.MethodGet} {
				status, texts := f.askSTS(method, params)
				end, _ := time.Parse(time.RFC3339, texts["Expiration"])
				if texts["Code"] != code || code == "" && (status != 200 || texts["SessionToken"] == "" || end.IsZero()) {
					t.Errorf("%s %.150s: %d %v, want %q", method, params, status, texts, code)
				} else if strings.HasPrefix(params, web) && time.Until(end) > 30*time.Minute {
					t.Errorf("the session lasts until %v", end)
				} else if code == "" {
					f.audit.await(t, `"`+texts["AccessKeyId"]+`"`)
				}
			}
		}
		f.audit.await(t, `"Tags.member.1.Key=table"`)
		if _, texts := f.askSTS(http.MethodGet, "Action=GetCallerIdentity"); texts["UserId"] != "root" {
			t.Errorf("the caller is %v", texts)
		}
	})
}

// The policy has the shape of those that Apache Polaris makes for a table.
func TestCatalogPolicyConfinesASessionToItsTable(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.put("other/x", "x")
		session, err := f.assume(permanent("root"), "root", `{"Version":"2012-10-17","Statement":[
			{"Effect":"Allow","Action":["s3:PutObject","s3:DeleteObject"],"Resource":"arn:aws-us-gov:s3:::box/t${*}/*"},
			{"Effect":"Allow","Action":["kms:DescribeKey","kms:Decrypt"],"Resource":"arn:aws:kms:us-east-1:123456789012:key/*"},
			{"Effect":"Allow","Action":"s3:ListBucket","Resource":"arn:aws:s3:::box","Condition":{"StringLike":{"s3:prefix":["t${*}/*"]}}},
			{"Effect":"Allow","Action":"s3:GetBucketLocation","Resource":"arn:aws:s3:::box"},
			{"Effect":"Allow","Action":["s3:GetObject","s3:GetObjectVersion"],"Resource":"arn:aws:s3:::box/t${*}/*"}]}`, 3600)
		wantOutcome(t, "assume", err, "")
		use := func(with *ststypes.Credentials, dir, code string) {
			c, box, key := f.s3With(with), aws.String("box"), aws.String(dir+"x")
			wantOutcome(t, "put", putWith(c, t, *key), code)
			_, err := c.ListObjectsV2(t.Context(), &sdk.ListObjectsV2Input{Bucket: box, Prefix: &dir})
			wantOutcome(t, "list", err, code)
			_, err = c.DeleteObject(t.Context(), &sdk.DeleteObjectInput{Bucket: box, Key: key})
			wantOutcome(t, "delete", err, code)
		}
		use(session, "t*/", "")
		for _, dir := range []string{"other/", "two/", ""} {
			use(session, dir, "AccessDenied")
		}
		session, err = f.assume(permanent("root"), "root", `{"Statement":{"Effect":"Allow","Action":"kms:*","Resource":"*"}}`, 900)
		wantOutcome(t, "assume", err, "")
		use(session, "t*/", "AccessDenied")
	})
}

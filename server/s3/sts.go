package s3

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/sigv4"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/signin"
)

// This file serves Amazon's Security Token Service, version 2011-06-15.

const (
	stsOperation = "STS"
	stsVersion   = "2011-06-15"
	stsNamespace = "https://sts.amazonaws.com/doc/2011-06-15/"
	// account stands in ARNs. A cluster is one account, so that of a request is ignored.
	account = "000000000000"
)

// isSTS reports whether a request is for STS: S3 has no POST without a bucket, and no parameter Action.
func (g *Gateway) isSTS(r *http.Request) bool {
	if r.URL.Path != "/" || r.Method != http.MethodPost && r.Method != http.MethodGet || g.hostBucket(r) != "" {
		return false
	}
	return r.URL.Query().Has("Action") || r.Method == http.MethodPost && strings.HasPrefix(r.Header.Get("Content-Type"), "application/x-www-form-urlencoded")
}

// stsCall is one request for STS.
type stsCall struct {
	*gin.Context
	g      *Gateway
	body   []byte
	params url.Values
}

// stsResult has the elements of all three actions' results.
type stsResult struct {
	XMLName         xml.Name
	Credentials     *stsCredentials
	AssumedRoleUser *assumedRole
	PolicySize      int    `xml:"PackedPolicySize,omitempty"` // percent of the limit
	Subject         string `xml:"SubjectFromWebIdentityToken,omitempty"`
	Provider        string `xml:",omitempty"`
	Audience        string `xml:",omitempty"`
	Arn             string `xml:",omitempty"`
	UserID          string `xml:"UserId,omitempty"`
	Account         string `xml:",omitempty"`
}

type stsCredentials struct {
	AccessKeyID     string `xml:"AccessKeyId"`
	SecretAccessKey string
	SessionToken    string
	Expiration      string
}

type assumedRole struct {
	Arn string
	ID  string `xml:"AssumedRoleId"`
}

func (g *Gateway) serveSTS(c *gin.Context) error {
	x := &stsCall{Context: c, g: g}
	result, err := x.run()
	if err != nil {
		return g.door.SignIn().LogRefusal(c, err)
	}
	action := x.params.Get("Action")
	result.XMLName = xml.Name{Space: stsNamespace, Local: action + "Result"}
	c.Writer.Header().Set("Cache-Control", "no-store")
	return g.writeSTS(c, http.StatusOK, struct {
		XMLName   xml.Name
		Result    stsResult
		RequestID string `xml:"ResponseMetadata>RequestId"`
	}{xml.Name{Space: stsNamespace, Local: action + "Response"}, result, c.Writer.Header().Get(headerID)})
}

func (x *stsCall) run() (stsResult, error) {
	if err := x.read(); err != nil {
		return stsResult{}, err
	}
	action, known := x.params.Get("Action"), []string{"Action", "Version", "RoleArn", "RoleSessionName", "DurationSeconds", "Policy"}
	x.g.door.Audit(x.Context, "action", action)
	var serve func() (stsResult, error)
	switch action {
	case "AssumeRoleWithWebIdentity":
		serve, known = x.assumeRoleWithWebIdentity, append(known, "WebIdentityToken", "WebIdentityAccessToken") // MinIO's Go client adds the second
	case "AssumeRole":
		serve, known = x.assumeRole, append(known, "ExternalId") // no role here has a condition on it
	case "GetCallerIdentity":
		serve, known = x.callerIdentity, known[:2]
	case "":
		return stsResult{}, fail("MissingAction", "the request has no Action")
	}
	if version := x.params.Get("Version"); serve == nil || version != stsVersion {
		return stsResult{}, fail("InvalidAction", "Could not find operation %.64s for version %.20s", action, version)
	}
	if err := x.checkParams(action, known); err != nil {
		return stsResult{}, err
	}
	return serve()
}

// read reads the parameters of the query and of the body.
func (x *stsCall) read() error {
	done, err := x.g.door.BoundStranger(x.Context, signin.MaxBody)
	if err != nil {
		return err
	}
	defer done()
	if x.body, err = io.ReadAll(x.Request.Body); err != nil {
		return err
	}
	if x.params, err = url.ParseQuery(x.Request.URL.RawQuery + "&" + string(x.body)); err != nil {
		return fail("MalformedQueryString", "the parameters are not URL-encoded")
	}
	return nil
}

// authenticate returns the key that signed the request.
func (x *stsCall) authenticate() (auth.Key, error) {
	if !sigv4.IsSigned(x.Request) {
		return auth.Key{}, fail(codeMissingAuthentication, "Request is missing Authentication Token")
	}
	sum := sha256.Sum256(x.body)
	v, signer, err := x.g.authority().Verifier(x.Request.Context(), sigv4.Verifier{Service: "sts", Payload: hex.EncodeToString(sum[:])}, sigv4.Token(x.Request))
	if err == nil {
		_, err = v.Verify(x.Request)
	}
	if err != nil {
		return auth.Key{}, err
	}
	return *signer, x.g.door.Enter(x.Context, signer.Identity())
}

func (x *stsCall) callerIdentity() (stsResult, error) {
	k, err := x.authenticate()
	if err != nil {
		return stsResult{}, err
	}
	if k.Session == nil {
		return stsResult{Account: account, Arn: "arn:aws:iam::" + account + ":user/" + k.User, UserID: k.User}, nil
	}
	role := assumedRoleOf(k)
	return stsResult{Account: account, Arn: role.Arn, UserID: role.ID}, nil
}

func (x *stsCall) assumeRole() (stsResult, error) {
	from, err := x.authenticate()
	if err != nil {
		return stsResult{}, err
	}
	w, err := x.wish(from.Identity().Role(), control.LongestSession)
	if err != nil {
		return stsResult{}, err
	}
	k, err := x.g.authority().AssumeRole(x.Request.Context(), from, w)
	if err != nil {
		return stsResult{}, err
	}
	x.g.door.Audit(x.Context, rest.Issued, k.Session.AccessKey)
	x.auditLabels()
	return resultOf(k, x.endForClient(k.Session)), nil
}

// endForClient returns the end of a session by the clock that signed the request. Only a node that doubts the
// date admits a client whose clock is far from its own, and that client must still renew in time.
func (x *stsCall) endForClient(s *auth.Session) time.Time {
	signed, err := time.Parse("20060102T150405Z", x.Request.Header.Get("X-Amz-Date"))
	if end := signed.Add(s.Left()); err == nil && end.Sub(s.End()).Abs() > sigv4.MaxSkew {
		return end
	}
	return s.End()
}

func (x *stsCall) assumeRoleWithWebIdentity() (stsResult, error) {
	token := strings.TrimSpace(x.params.Get("WebIdentityToken")) // a file's last newline comes along
	if token == "" {
		return stsResult{}, fail(codeValidation, "the parameter WebIdentityToken is missing")
	}
	verified, err := x.g.door.SignIn().Verify(x.Request.Context(), token)
	if err != nil {
		return stsResult{}, err
	}
	provider, issuer := verified.Provider()
	w, err := x.wish(provider, verified.MaxSession())
	if err != nil {
		return stsResult{}, err
	}
	k, err := x.g.door.SignIn().Exchange(x.Context, verified, w)
	if err != nil {
		return stsResult{}, err
	}
	x.g.door.Audit(x.Context, rest.Issued, k.Session.AccessKey)
	result := resultOf(k, k.Session.End())
	result.Subject, result.Provider, result.Audience = verified.Subject, issuer, verified.Audience
	return result, nil
}

func resultOf(k auth.Key, end time.Time) stsResult {
	s := k.Session
	size := (100*len(strings.Join(s.Policies, "")) + auth.MaxPolicyBytes - 1) / auth.MaxPolicyBytes
	return stsResult{Credentials: &stsCredentials{s.AccessKey, s.Secret, s.Token(), end.Format(time.RFC3339)},
		AssumedRoleUser: assumedRoleOf(k), PolicySize: size}
}

func assumedRoleOf(k auth.Key) *assumedRole {
	name := k.Session.Name
	if name == "" { // it did not come from STS, or its client gave none
		name = "login"
	}
	return &assumedRole{Arn: "arn:aws:sts::" + account + ":assumed-role/" + k.Identity().Role() + "/" + name, ID: k.User + ":" + name}
}

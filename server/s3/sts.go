package s3

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"encoding/xml"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/auth/policy"
	"github.com/skshohagmiah/bucketdb/server/auth/sigv4"
	"github.com/skshohagmiah/bucketdb/server/internal/signin"
)

// This file serves Amazon's Security Token Service, version 2011-06-15.

const (
	stsOperation = "STS"
	stsVersion   = "2011-06-15"
	stsNamespace = "https://sts.amazonaws.com/doc/2011-06-15/"
	// account stands in ARNs. A cluster is one account, so that of a request is ignored.
	account = "000000000000"

	minDuration      = 15 * time.Minute
	maxSessionPolicy = 2048
)

var (
	roleARN     = regexp.MustCompile(`^arn:[a-z-]+:iam::[0-9]*:role/([^/]+)$`)
	sessionName = regexp.MustCompile(`^[\w+=,.@-]{2,64}$`)
)

// isSTS reports whether a request is for STS: S3 has no POST without a bucket.
func (g *Gateway) isSTS(r *http.Request) bool {
	return r.Method == http.MethodPost && r.URL.Path == "/" && g.hostBucket(r) == "" &&
		(strings.HasPrefix(r.Header.Get("Content-Type"), "application/x-www-form-urlencoded") || r.URL.Query().Has("Action"))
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
	result.XMLName.Local = action + "Result"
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
		serve, known = x.assumeRoleWithWebIdentity, append(known, "WebIdentityToken")
	case "AssumeRole":
		serve = x.assumeRole
	case "GetCallerIdentity":
		serve, known = x.callerIdentity, known[:2]
	case "":
		return stsResult{}, fail("MissingAction", "the request has no Action")
	}
	if version := x.params.Get("Version"); serve == nil || version != stsVersion {
		return stsResult{}, fail("InvalidAction", "Could not find operation %.64s for version %.20s", action, version)
	}
	for _, name := range slices.Sorted(maps.Keys(x.params)) {
		if !slices.Contains(known, name) && !strings.HasPrefix(name, "X-Amz-") || len(x.params[name]) > 1 {
			return stsResult{}, fail(codeValidation, "the parameter %.64q is repeated, or is not supported for %s", name, action)
		}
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
	x.g.door.Audit(x.Context, "issued", k.Session.AccessKey)
	return resultOf(k), nil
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
	result := resultOf(k)
	result.Subject, result.Provider, result.Audience = verified.Subject, issuer, verified.Audience
	return result, nil
}

// wish reads what the caller asks of a session. A caller has one role. Any other is refused, because
// the caller may count on it to have fewer rights.
func (x *stsCall) wish(role string, longest time.Duration) (w auth.Wish, _ error) {
	named := roleARN.FindStringSubmatch(x.params.Get("RoleArn"))
	switch w.Name = x.params.Get("RoleSessionName"); {
	case named == nil:
		return w, fail(codeValidation, "RoleArn is missing or malformed: give arn:aws:iam::%s:role/%s", account, role)
	case named[1] != role:
		return w, fail(codeAccessDenied, "the only role that this caller can assume is arn:aws:iam::%s:role/%s", account, role)
	case !sessionName.MatchString(w.Name):
		return w, fail(codeValidation, "RoleSessionName must have 2 to 64 characters from A-Z a-z 0-9 _ + = , . @ -")
	}
	if x.params.Has("DurationSeconds") {
		seconds, err := number(x.params.Get("DurationSeconds"), int(minDuration.Seconds()), int(control.LongestSession.Seconds()))
		if err != nil {
			return w, fail(codeValidation, "DurationSeconds must be from %.0f to %.0f", minDuration.Seconds(), control.LongestSession.Seconds())
		}
		if w.Life = time.Duration(seconds) * time.Second; w.Life > longest {
			return w, fail(codeValidation, "The requested DurationSeconds exceeds the MaxSessionDuration set for this role, which is %.0f.", longest.Seconds())
		}
	}
	var err error
	if x.params.Has("Policy") {
		w.Policy, err = packPolicy(x.params.Get("Policy"))
	}
	return w, err
}

// packPolicy checks a session policy, and returns it without white space.
func packPolicy(text string) (string, error) {
	if len(text) > maxSessionPolicy {
		return "", fail(codeValidation, "the Policy has %d bytes; up to %d are allowed", len(text), maxSessionPolicy)
	}
	var packed bytes.Buffer
	_, err := policy.ParseSession([]byte(text))
	if err == nil {
		err = json.Compact(&packed, []byte(text))
	}
	if err != nil {
		return "", fail("MalformedPolicyDocument", "%v", err)
	}
	return packed.String(), nil
}

func resultOf(k auth.Key) stsResult {
	s := k.Session
	size := (100*len(strings.Join(s.Policies, "")) + auth.MaxPolicyBytes - 1) / auth.MaxPolicyBytes
	return stsResult{Credentials: &stsCredentials{s.AccessKey, s.Secret, s.Token(), s.End().Format(time.RFC3339)},
		AssumedRoleUser: assumedRoleOf(k), PolicySize: size}
}

func assumedRoleOf(k auth.Key) *assumedRole {
	name := k.Session.Name
	if name == "" { // it did not come from STS
		name = "login"
	}
	return &assumedRole{Arn: "arn:aws:sts::" + account + ":assumed-role/" + k.Identity().Role() + "/" + name, ID: k.User + ":" + name}
}

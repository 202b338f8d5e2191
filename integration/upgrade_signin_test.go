package integration

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/skshohagmiah/bucketdb/internal/testkit/testissuer"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the record kind of identity providers and their sessions.

// signIns is an identity provider, and the sessions that the cluster has given to its users.
type signIns struct {
	issuer         *testissuer.Issuer
	valid, revoked api.Session
}

// provider is named like the bucket, in which its group "staff" may read.
func (f recordFixture) provider() api.Provider {
	return api.Provider{Name: f.bucket, HasSecret: true,
		Settings: api.ProviderSettings{Issuer: f.url, ClientID: testissuer.ClientID,
			Audiences: []string{"pods"}, Scopes: []string{"groups"}, MaxSession: 7200},
		Rules: []api.Rule{{Claims: map[string]string{"groups": "staff"}, Bucket: api.Name(f.bucket), Role: "read"}}}
}

// writeProvider leaves a provider with a rule, a session that can be renewed, and a revoked one.
func writeProvider(t *testing.T, f recordFixture) {
	ctx, s := t.Context(), &f.signIns
	f.put(t, "object", f.content("object", 10))
	s.issuer = testissuer.Start(t, f.env())
	f.url = s.issuer.URL
	p := f.provider()
	p.Settings.ClientSecret = testissuer.ClientSecret
	check(t, f.rest.SetProvider(ctx, p.Name, p.Settings))
	check(t, f.rest.SetRule(ctx, p.Name, p.Rules[0]))

	login, err := f.rest.BeginDeviceLogin(ctx, p.Name)
	check(t, err)
	s.issuer.Approve(nil)
	s.valid = f.signIn(t, api.NewSession{Device: login.Device})
	s.revoked = f.signIn(t, api.NewSession{IDToken: s.issuer.Token(testissuer.Claims{"sub": "bob"})})
	check(t, f.rest.RevokeSessions(ctx, s.revoked.User))
}

// signIn returns a session, which must have the role that the rule gives.
func (f recordFixture) signIn(t *testing.T, proof api.NewSession) api.Session {
	t.Helper()
	session, err := f.rest.SignIn(t.Context(), proof)
	check(t, err)
	f.wantReadRole(t, f.s3As(session))
	return session
}

func (f recordFixture) s3As(s api.Session) *s3.Client {
	return s3.New(f.s3.Options(), func(o *s3.Options) {
		o.Credentials = aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: s.AccessKey, SecretAccessKey: s.SecretKey, SessionToken: s.Token}, nil
		})
	})
}

func verifyProviderSettings(t *testing.T, f recordFixture) {
	all, err := f.rest.Providers(t.Context())
	check(t, err)
	others := func(p api.Provider) bool { return p.Name != f.bucket }
	wantSame(t, "provider", slices.DeleteFunc(all.Providers, others), []api.Provider{f.provider()})
}

func verifyProvider(t *testing.T, f recordFixture) {
	verifyProviderSettings(t, f)
	ctx, s := t.Context(), &f.signIns
	f.wantReadRole(t, f.s3As(s.valid))
	_, err := f.s3As(s.revoked).GetObject(ctx, &s3.GetObjectInput{Bucket: &f.bucket, Key: aws.String("object")})
	wantS3ErrorCode(t, "read with the revoked session", err, "AccessDenied")
	wantWords(t, fmt.Sprint(err), "revoked the sessions of "+s.revoked.User)

	// A renewal needs the stored client secret, and is good once.
	s.valid.Renewal = f.signIn(t, api.NewSession{Renewal: s.valid.Renewal}).Renewal
	f.signIn(t, api.NewSession{IDToken: s.issuer.Token(testissuer.Claims{"sub": "pod", "aud": "pods"})})
	_, err = f.rest.SignIn(ctx, api.NewSession{IDToken: s.issuer.Token(testissuer.Claims{"sub": "eve", "groups": []string{"guests"}})})
	wantErrorKind(t, "sign-in that matches no rule", err, object.KindPermission)
}

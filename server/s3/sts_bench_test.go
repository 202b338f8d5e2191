package s3

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/internal/sigv4"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testissuer"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// BenchmarkTemporaryCredentials reads 1 KiB over loopback as a user of one bucket, with a key and with
// a federated session in turns. Requests are signed beforehand, so that the client hides little.
func BenchmarkTemporaryCredentials(b *testing.B) {
	ctx := b.Context()
	must := func(err error) {
		if b.Helper(); err != nil {
			b.Fatal(err)
		}
	}
	node, err := replication.Open(ctx, replication.Config{MetadataPath: b.TempDir(), StoragePaths: []string{b.TempDir()}, Partitions: 4})
	must(err)
	defer node.Close()
	s, err := server.New(node, server.Options{RequireAuth: true})
	must(err)
	defer s.Shutdown(context.Background())
	serve := func(on func(net.Listener) error) string {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(err)
		go func() { _ = on(l) }() // until Shutdown
		return "http://" + l.Addr().String()
	}
	rest, s3 := serve(s.Serve), serve(New(s, Options{}).Serve)
	box, err := node.CreateBucket(ctx, "box", "")
	must(err)
	key, issuer, grant := api.NewCredentials(), testissuer.Start(b, inject.Env{}), control.Grant{Bucket: box.Root, Role: control.RoleWrite}
	must(errors.Join(node.AddUser(ctx, "app"), node.AddKey(ctx, "app", key.AccessKey, key.SecretKey, ""), node.Grant(ctx, "app", grant.Bucket, grant.Role),
		node.ChangeSignIn(ctx, control.SignIn{Provider: "corp", Settings: &control.ProviderSettings{Issuer: issuer.URL, ClientID: testissuer.ClientID, MaxSession: time.Hour}}),
		node.ChangeSignIn(ctx, control.SignIn{Provider: "corp", Rule: &control.Rule{Claims: []control.Claim{{Name: "groups", Value: "staff"}}, Grant: grant}})))
	client, err := api.NewClient([]string{rest}, api.ClientOptions{Authorize: key.Authorize()})
	must(err)
	_, err = client.Put(ctx, "box", "x", strings.NewReader(strings.Repeat("x", 1<<10)), api.PutOptions{})
	must(err)
	session, err := client.SignIn(ctx, api.NewSession{IDToken: issuer.Token(testissuer.Claims{"sub": "6f1c2d3e-4a5b-4c6d-8e7f-901234567890"})})
	must(err)

	request := func(url string, sign func(*http.Request) error) *http.Request {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		must(err)
		must(sign(r))
		return r
	}
	signed := func(c aws.Credentials) *http.Request {
		return request(s3+"/box/x", func(r *http.Request) error {
			r.Header.Set("X-Amz-Content-Sha256", sigv4.UnsignedPayload)
			return v4.NewSigner().SignHTTP(ctx, c, r, sigv4.UnsignedPayload, "s3", "us-east-1", time.Now())
		})
	}
	for name, pair := range map[string][2]*http.Request{
		"REST": {request(rest+"/objects/box/x", key.Authorize()), request(rest+"/objects/box/x", session.Credentials().Authorize())},
		"S3": {signed(aws.Credentials{AccessKeyID: key.AccessKey, SecretAccessKey: key.SecretKey}),
			signed(aws.Credentials{AccessKeyID: session.AccessKey, SecretAccessKey: session.SecretKey, SessionToken: session.Token})},
	} {
		b.Run(name, func(b *testing.B) { compareRequests(b, pair) })
	}
}

// compareRequests reports the medians of rounds of 10 requests of each kind.
func compareRequests(b *testing.B, pair [2]*http.Request) {
	const round = 10
	var took [2][]float64
	var extra []float64
	for n := 0; b.Loop(); n++ {
		for _, kind := range []int{n % 2, 1 - n%2} {
			start := time.Now()
			for range round {
				resp, err := http.DefaultTransport.RoundTrip(pair[kind])
				if err != nil || resp.StatusCode != http.StatusOK {
					b.Fatal(resp, err)
				}
				if _, err = io.Copy(io.Discard, resp.Body); cmp.Or(err, resp.Body.Close()) != nil {
					b.Fatal(err)
				}
			}
			took[kind] = append(took[kind], float64(time.Since(start).Microseconds())/round)
		}
		extra = append(extra, 100*(took[1][n]/took[0][n]-1))
	}
	for unit, values := range map[string][]float64{"µs/key": took[0], "µs/session": took[1], "%extra": extra} {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], unit)
	}
}

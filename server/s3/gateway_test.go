package s3

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"

	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/internal/sse"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server"
)

type fixture struct {
	t    *testing.T
	node *replication.Node
	s    *server.Server
	addr string
	env  inject.Env // of the node
	http *http.Client
	*sdk.Client
	audit *lines
}

// lines is a log that is read while it is written.
type lines struct {
	mu   sync.Mutex // guards text
	text bytes.Buffer
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// await waits for a piece of the log: it is written after the answer.
func (l *lines) await(t *testing.T, piece string) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		l.mu.Lock()
		text := l.text.String()
		l.mu.Unlock()
		if strings.Contains(text, piece) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("no %s in %s", piece, text)
		}
	}
}

// newFixture is a gateway to a node in the simulation, with Amazon's own client and the bucket "box".
func newFixture(t *testing.T, configure ...func(*server.Options)) *fixture {
	t.Helper()
	keys := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(keys, []byte(sse.NewKey(time.Now())), 0o600); err != nil {
		t.Fatal(err)
	}
	process, disk := sim.Net(t).NewHost().NewProcess(), sim.NewDisk(t)
	env := process.Env()
	env.MemTable = 2 << 20
	node, err := replication.Open(context.Background(), replication.Config{Env: env, FS: disk.Mount(process),
		MetadataPath: disk.Dir, StoragePaths: []string{filepath.Join(disk.Dir, "chunks")}, EncryptionKeyFile: keys,
		Partitions: 4, ChunkSize: 256 << 10, BufferMemory: 8 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := node.Close(); err != nil {
			t.Error(err)
		}
	})
	// root may do everything, and guest what is granted in a test. Their secrets are made of their names.
	if err := errors.Join(node.SetRoot(t.Context(), "root", "root-secret", true), node.AddUser(t.Context(), "guest"), node.AddKey(t.Context(), "guest", "guest", "guest-secret", "")); err != nil {
		t.Fatal(err)
	}
	audit := &lines{}
	o := server.Options{Audit: slog.NewJSONHandler(audit, nil)}
	for _, set := range configure {
		set(&o)
	}
	s, err := server.New(node, o)
	if err != nil {
		t.Fatal(err)
	}
	l, err := env.ListenTCP(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- New(s, Options{}).Serve(l) }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		if err := errors.Join(s.Shutdown(ctx), <-served); err != nil {
			t.Error(err)
		}
	})
	f := &fixture{t: t, node: node, s: s, addr: l.Addr().String(), env: env, http: &http.Client{Transport: sim.Transport(t)}, audit: audit}
	f.Client = f.client("root")
	if _, err := f.CreateBucket(t.Context(), &sdk.CreateBucketInput{Bucket: aws.String("box")}); err != nil {
		t.Fatal(err)
	}
	return f
}

func (f *fixture) client(user string) *sdk.Client {
	return sdk.New(sdk.Options{BaseEndpoint: aws.String("http://" + f.addr), Region: "eu-central-1", UsePathStyle: true, HTTPClient: f.http,
		// What its configuration has by default.
		RequestChecksumCalculation: aws.RequestChecksumCalculationWhenSupported, ResponseChecksumValidation: aws.ResponseChecksumValidationWhenSupported,
		Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: user, SecretAccessKey: user + "-secret"}, nil
		})})
}

func (f *fixture) put(key, body string) *sdk.PutObjectOutput {
	f.t.Helper()
	out, err := f.PutObject(f.t.Context(), &sdk.PutObjectInput{Bucket: aws.String("box"), Key: &key, Body: strings.NewReader(body)})
	if err != nil {
		f.t.Fatal(err)
	}
	return out
}

func (f *fixture) get(key string) string {
	f.t.Helper()
	out, err := f.GetObject(f.t.Context(), &sdk.GetObjectInput{Bucket: aws.String("box"), Key: &key})
	if err != nil {
		f.t.Fatal(err)
	}
	defer out.Body.Close()
	raw, err := io.ReadAll(out.Body)
	if err != nil {
		f.t.Fatal(err)
	}
	return string(raw)
}

// wantCode checks the code of an error of S3; "" for none.
func wantCode(t *testing.T, what string, err error, code string) {
	t.Helper()
	got := ""
	if e, ok := errors.AsType[smithy.APIError](err); ok {
		got = e.ErrorCode()
	}
	if got != code || (err == nil) != (code == "") {
		t.Errorf("%s: %q (%v), want %q", what, got, err, code)
	}
}

// answered is an answer, read to its end.
type answered struct {
	status int
	header http.Header
	body   string
}

// ask sends a request as it stands, signed. Headers are "Name: value".
func (f *fixture) ask(method, target, body string, headers ...string) answered {
	f.t.Helper()
	return f.send(f.signed(method, target, body, headers...), nil)
}

// signed is a request of root's.
func (f *fixture) signed(method, target, body string, headers ...string) *http.Request {
	f.t.Helper()
	req, err := http.NewRequest(method, "http://"+f.addr+target, bytes.NewReader([]byte(body)))
	if err != nil {
		f.t.Fatal(err)
	}
	setHeaders(req, headers)
	req.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
	signer := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
	if err := signer.SignHTTP(f.t.Context(), aws.Credentials{AccessKeyID: "root", SecretAccessKey: "root-secret"}, req, "UNSIGNED-PAYLOAD", "s3", "us-east-1", time.Now()); err != nil {
		f.t.Fatal(err)
	}
	return req
}

func setHeaders(req *http.Request, headers []string) {
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		req.Header.Add(name, value)
	}
}

// send sends a request as it stands, with more headers.
func (f *fixture) send(req *http.Request, headers []string) answered {
	f.t.Helper()
	setHeaders(req, headers)
	resp, err := f.http.Transport.RoundTrip(req)
	if err != nil {
		f.t.Fatalf("%s %s: %v", req.Method, req.URL, err)
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(resp.Body)
	if err != nil {
		f.t.Fatalf("%s %s: %v", req.Method, req.URL, err)
	}
	return answered{resp.StatusCode, resp.Header, string(raw)}
}

// want is ask where the status is known, and pieces of the answer.
func (f *fixture) want(status int, method, target, body string, pieces ...string) answered {
	f.t.Helper()
	a := f.ask(method, target, body)
	if a.status != status {
		f.t.Errorf("%s %s: %d, want %d: %s", method, target, a.status, status, a.body)
	}
	for _, p := range pieces {
		if !strings.Contains(a.body, p) {
			f.t.Errorf("%s %s: no %s in %s", method, target, p, a.body)
		}
	}
	return a
}

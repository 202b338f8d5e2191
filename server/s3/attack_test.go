package s3

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server"
)

// TestOutOfTheBucket: no key, encoded however, gets out of its bucket, and no copy brings in what its reader may not read.
func TestOutOfTheBucket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		ctx := t.Context()
		if _, err := f.CreateBucket(ctx, &sdk.CreateBucketInput{Bucket: aws.String("secret")}); err != nil {
			t.Fatal(err)
		}
		if _, err := f.PutObject(ctx, &sdk.PutObjectInput{Bucket: aws.String("secret"), Key: aws.String("k"), Body: strings.NewReader("hidden")}); err != nil {
			t.Fatal(err)
		}
		b, err := f.node.Bucket(ctx, "box")
		if err != nil {
			t.Fatal(err)
		}
		if err := f.node.Grant(ctx, "guest", b.Root, control.RoleOwner); err != nil {
			t.Fatal(err)
		}
		guest := f.client("guest")
		for _, key := range []string{"../secret/k", "..%2Fsecret%2Fk", "a/../../secret/k", "./../secret/k", "//secret/k", "\\..\\secret\\k"} {
			if _, err := guest.PutObject(ctx, &sdk.PutObjectInput{Bucket: box, Key: &key, Body: strings.NewReader("mine")}); err != nil {
				t.Errorf("%q: %v", key, err)
				continue
			}
			if f.get(key) != "mine" {
				t.Errorf("%q is another object", key)
			}
		}
		if got, err := f.GetObject(ctx, &sdk.GetObjectInput{Bucket: aws.String("secret"), Key: aws.String("k")}); err != nil || *got.ContentLength != 6 {
			t.Errorf("the other bucket's object: %+v, %v", got, err)
		}
		for source, want := range map[string]string{"secret/k": "AccessDenied", "/secret/k": "AccessDenied", "secret%2Fk": "AccessDenied", "box/..%2F..%2Fsecret/k": "NoSuchKey", "box%2F..%2Fsecret%2Fk2": "NoSuchKey", "..%2Fsecret/k": "AccessDenied"} {
			_, err := guest.CopyObject(ctx, &sdk.CopyObjectInput{Bucket: box, Key: aws.String("copied"), CopySource: &source})
			if err == nil {
				t.Errorf("a copy from %q", source)
				continue
			}
			wantCode(t, source, err, want)
		}
		for what, do := range map[string]func() error{
			"read": func() error {
				_, err := guest.GetObject(ctx, &sdk.GetObjectInput{Bucket: aws.String("secret"), Key: aws.String("k")})
				return err
			},
			"list": func() error {
				_, err := guest.ListObjectsV2(ctx, &sdk.ListObjectsV2Input{Bucket: aws.String("secret")})
				return err
			},
			"versions": func() error {
				_, err := guest.ListObjectVersions(ctx, &sdk.ListObjectVersionsInput{Bucket: aws.String("secret")})
				return err
			},
			"write": func() error {
				_, err := guest.PutObject(ctx, &sdk.PutObjectInput{Bucket: aws.String("secret"), Key: aws.String("n")})
				return err
			},
			"delete": func() error {
				_, err := guest.DeleteObject(ctx, &sdk.DeleteObjectInput{Bucket: aws.String("secret"), Key: aws.String("k")})
				return err
			},
		} {
			wantCode(t, what, do(), "AccessDenied")
		}
	})
}

// TestTooMuch: what is larger than a request can be is refused before it is read, and the gateway goes on.
func TestTooMuch(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		say := func(head string, more func(w io.Writer)) string {
			t.Helper()
			c := sim.Dial(t, f.addr)
			defer c.Close() // stops the writer
			if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
				t.Fatal(err)
			}
			if _, err := io.WriteString(c, head); err != nil {
				return "cut off"
			}
			go more(c)
			status, err := bufio.NewReader(c).ReadString('\n')
			if err != nil {
				return "cut off"
			}
			return strings.TrimSpace(status)
		}
		endless := func(piece string) func(io.Writer) {
			return func(w io.Writer) {
				for range 1 << 16 {
					if _, err := io.WriteString(w, piece); err != nil {
						return // as it should be
					}
				}
			}
		}
		var headers strings.Builder
		for i := range 10_000 {
			fmt.Fprintf(&headers, "X-Amz-Meta-%d: %s\r\n", i, strings.Repeat("x", 200))
		}
		if got := say("PUT /box/k HTTP/1.1\r\nHost: x\r\n", endless(headers.String()[:1<<16])); !strings.Contains(got, " 431 ") && !strings.Contains(got, " 400 ") && got != "cut off" {
			t.Errorf("endless headers: %s", got)
		}
		if got := say("GET /box/k HTTP/1.1\r\nHost: x\r\n"+strings.Repeat("A: b\r\n", 10_000)+"\r\n", func(io.Writer) {}); !strings.Contains(got, " 400 ") {
			t.Errorf("10,000 short headers: %s", got)
		}
		for what, head := range map[string]string{"a length of 1 GB": "Content-Length: 1073741824\r\n", "no length": "Transfer-Encoding: chunked\r\n"} {
			got := say(f.signedHead("POST", "/box?delete")+head+"\r\n", endless("4000\r\n"+strings.Repeat("<a>", 0x4000/3)+"<\r\n"))
			if !strings.Contains(got, " 400 ") && !strings.Contains(got, " 411 ") && got != "cut off" {
				t.Errorf("a document with %s: %s", what, got)
			}
		}
		if got := say(f.signedHead("POST", "/box?delete")+"Content-Length: 1073741824\r\nExpect: 100-continue\r\n\r\n", func(io.Writer) {}); !strings.Contains(got, " 400 ") {
			t.Errorf("a document of 1 GB is asked for: %s", got)
		}
		f.put("k", "still there")
		if f.get("k") != "still there" {
			t.Error("the gateway does not go on")
		}
	})
}

// signedHead is the beginning of a request of root's, to which more headers can be added.
func (f *fixture) signedHead(method, target string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s HTTP/1.1\r\nHost: %s\r\n", method, target, f.addr)
	if err := f.signed(method, target, "").Header.Write(&b); err != nil {
		f.t.Fatal(err)
	}
	return b.String()
}

// trickle sends a head, and then a piece every second. The channel tells how the connection ended: nil if the server did it.
func (f *fixture) trickle(head, piece string) <-chan error {
	c := sim.Dial(f.t, f.addr)
	ended := make(chan error, 1)
	go func() {
		for _, err := io.WriteString(c, head); err == nil; _, err = io.WriteString(c, piece) {
			time.Sleep(time.Second)
		}
	}()
	go func() {
		defer c.Close()
		_ = c.SetReadDeadline(time.Now().Add(2 * server.DefaultIdleTimeout)) // it is open
		if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
			ended <- err
		}
		close(ended)
	}()
	return ended
}

// TestSlowLoris: who sends slowly before he is known, or not at all, loses his connection, and others are served meanwhile.
func TestSlowLoris(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const places = 8
		f := newFixture(t, func(o *server.Options) { o.MaxInFlight = places })
		f.put("k", strings.Repeat("x", 100_000))
		slow := map[string]<-chan error{
			"headers":           f.trickle("GET /box/k HTTP/1.1\r\nHost: x\r\n", "A: b\r\n"),
			"a body that stops": f.trickle(f.signedHead("PUT", "/box/new")+"Content-Length: 9\r\n\r\nx", ""),
			"the body of a GET": f.trickle(f.signedHead("GET", "/box/k")+"Content-Length: 1\r\n\r\n", ""),
		}
		for i := range places {
			slow[fmt.Sprint("form ", i)] = f.trickle("POST /box HTTP/1.1\r\nHost: x\r\nContent-Type: multipart/form-data; boundary=b\r\nContent-Length: 9999999\r\n\r\n"+
				"--b\r\nContent-Disposition: form-data; name=\"key\"\r\n\r\n", "x")
		}
		f.audit.await(t, `"kind":"Overload"`)
		f.put("other", "is served")
		for what, ended := range slow {
			if err := <-ended; err != nil {
				t.Errorf("%s: %v", what, err)
			}
		}
	})
}

// TestConnectionsAreBounded: for one too many, the one that has been idle longest is closed.
func TestConnectionsAreBounded(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, func(o *server.Options) { o.MaxConnections = 3 }) // the fixture's client has one
		served := func(c net.Conn) bool {
			fmt.Fprint(c, "HEAD / HTTP/1.1\r\nHost: x\r\n\r\n")
			_, err := c.Read(make([]byte, 4<<10))
			return err == nil
		}
		var open []net.Conn
		for i := range 4 {
			if open = append(open, sim.Dial(t, f.addr)); !served(open[i]) {
				t.Fatalf("connection %d is not served", i)
			}
		}
		if first, last := served(open[0]), served(open[3]); first || !last {
			t.Fatalf("the first is still served: %v; the last: %v", first, last)
		}
	})
}

// TestAuditTellsWhat was changed where the path does not, and has requests whose signature is none.
func TestAuditTellsWhat(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.want(200, "POST", "/box?delete", "<Delete><Object><Key>a</Key></Object><Object><Key>b</Key></Object></Delete>")
		f.audit.await(t, `"deleted":["a","b"],"operation":["DeleteObjects"]`)
		r := f.signed("GET", "/box/cut", "")
		r.Header.Set("Authorization", r.Header.Get("Authorization")[:40])
		f.send(r, nil)
		f.audit.await(t, `"path":"/box/cut"`)
	})
}

package integration

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// Half of the slow clients use REST and half S3. A quick client of the same user is served beside them.
func TestSlowClientsTakeBoundedMemory(t *testing.T) {
	need.Long(t)
	const clients, softLimit = 2000, 384 << 20
	s3, err := harness.FreeAddress()
	check(t, err)
	n := newNode(t, "-s3", s3, "--log-level", "error")
	harness.RequireAuth(n)
	check(t, n.Start(t.Context()))
	key, err := n.CreateBuckets(t.Context(), harness.Bucket{Tenant: true}, "box")
	check(t, err)
	c := client(t, n, api.ClientOptions{Authorize: key.Authorize()})
	video, err := io.ReadAll(io.LimitReader(testrand.Reader(1), 16<<20))
	check(t, err)
	put := func(key string, data []byte) error {
		_, err := c.Put(t.Context(), "box", key, bytes.NewReader(data), api.PutOptions{})
		return err
	}
	var fill errgroup.Group
	fill.SetLimit(32)
	for i := range 1000 {
		fill.Go(func() error { return put(fmt.Sprint(strings.Repeat("n", 200), i), nil) })
	}
	check(t, errors.Join(fill.Wait(), put("video", video)))

	for _, kind := range []struct{ name, method, rest, s3 string }{
		{"downloads", "GET", "/objects/box/video", "/box/video"},
		{"listings", "GET", "/buckets/box/objects", "/box"},
		{"uploads", "PUT", "/objects/box/slow", "/box/slow"},
	} {
		t.Run(kind.name, func(t *testing.T) {
			viaREST, _ := http.NewRequest(kind.method, n.URL()+kind.rest, nil)
			viaS3, _ := http.NewRequest(kind.method, "http://"+s3+kind.s3, nil)
			viaS3.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
			check(t, errors.Join(key.Authorize()(viaREST), v4.NewSigner().SignHTTP(t.Context(),
				aws.Credentials{AccessKeyID: key.AccessKey, SecretAccessKey: key.SecretKey}, viaS3, "UNSIGNED-PAYLOAD", "s3", "us-east-1", time.Now())))
			peak := watchMemory(t, n)
			var slow errgroup.Group
			for i := range clients {
				slow.Go(func() error {
					return harness.Poll(t.Context(), 3*time.Minute, func() error { // a busy machine makes the node refuse some
						return trickle(t.Context(), []*http.Request{viaREST, viaS3}[i%2], video)
					})
				})
			}
			check(t, slow.Wait())
			start := time.Now()
			check(t, put("quick", video))
			r, err := c.Get(t.Context(), "box", "quick", api.GetOptions{})
			check(t, err)
			defer r.Close()
			if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, video) {
				t.Errorf("the quick client read %d bytes: %v", len(got), err)
			}
			_, err = c.List(t.Context(), "box", api.ListOptions{})
			check(t, err)
			most := peak()
			t.Logf("the node used up to %d MiB, and the quick client took %v", most>>20, time.Since(start))
			if most > softLimit*3/2 && os.Getenv("BUCKETDB_RACE_BINARY") == "" { // the detector multiplies it
				t.Error("that is over 1.5 times the soft limit")
			}
		})
	}
}

// trickle moves the beginning of a request's or a response's body at 100 KB/s. It leaves the connection
// open until ctx ends.
func trickle(ctx context.Context, r *http.Request, body []byte) (err error) {
	const piece = 25_000
	conn, err := net.Dial("tcp", r.Host)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	defer func() {
		if err != nil {
			conn.Close()
		}
	}()
	head, want := bytes.NewBufferString(fmt.Sprintf("%s %s HTTP/1.1\r\nHost: %s\r\n", r.Method, r.URL.Path, r.Host)), http.StatusOK
	if r.Method == http.MethodPut {
		want = http.StatusContinue
		fmt.Fprintf(head, "Expect: 100-continue\r\nContent-Length: %d\r\n", len(body))
	}
	if err := errors.Join(conn.(*net.TCPConn).SetReadBuffer(64<<10), r.Header.Write(head)); err != nil {
		return err
	}
	fmt.Fprintf(conn, "%s\r\n", head)
	resp, err := http.ReadResponse(bufio.NewReader(conn), r)
	if err != nil {
		return err
	}
	if resp.StatusCode != want {
		return errors.New(resp.Status)
	}
	pace := time.Tick(250 * time.Millisecond)
	for i := 0; i < need.Size(5, 60) && err == nil; i++ {
		if <-pace; r.Method == http.MethodPut {
			_, err = conn.Write(body[i*piece:][:piece])
		} else {
			_, err = io.Copy(io.Discard, io.LimitReader(resp.Body, piece))
		}
	}
	return err
}

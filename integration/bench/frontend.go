package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// listed is how many small objects are read, and listed in one page.
const listed = 1000

// The APIs through which objects are measured, and their buckets.
const (
	s3API     = "S3"
	restAPI   = "REST"
	clientAPI = "api.Client"

	s3Bucket, restBucket = "bench", "rest"
)

// frontend is a way to the objects of one bucket.
type frontend struct {
	bases, lists []string // URLs, one of each node: that which a key follows, and that of the listing
	send         func(method, url string, size int) (int64, error)
	close        func() // closes the idle connections of a REST frontend
}

// load is one operation, again and again.
type load struct {
	what   string
	each   float64 // units of one request
	size   int     // of the object
	method string
	key    func(size, worker, i int) string // nil: it is a listing
}

// do sends one request of a load.
func (d *frontend) do(l *load, worker, i int) error {
	if l.key == nil {
		return d.list(d.lists[worker%len(d.lists)])
	}
	url := d.bases[worker%len(d.bases)] + l.key(l.size, worker, i)
	got, err := d.send(l.method, url, l.size)
	if err == nil && l.method == http.MethodGet && got != int64(l.size) {
		err = fmt.Errorf("%s came with %d bytes", url, got)
	}
	return err
}

// list reads one full page of a listing.
func (d *frontend) list(url string) error {
	got, err := d.send(http.MethodGet, url, 0)
	if err == nil && got < 50*listed {
		err = fmt.Errorf("the listing has %d bytes", got)
	}
	return err
}

// listedKey spreads the clients over the objects that names creates.
func listedKey(_, worker, i int) string {
	return fmt.Sprintf("names/%d-%04d", smallSize, (worker*listed/readers+i)%listed)
}

// names makes the objects that are read and listed.
func (b *bench) names(d *frontend) error {
	var g errgroup.Group
	g.SetLimit(readers)
	for i := range listed {
		g.Go(func() error {
			_, err := d.send(http.MethodPut, d.bases[0]+listedKey(smallSize, 0, i), smallSize)
			return err
		})
	}
	return g.Wait()
}

// gateway returns the S3 API of a deployment.
func (b *bench) gateway(d *deployment) (*frontend, error) {
	key, err := d.bucketKey(b.ctx, d.buckets, s3Bucket)
	return b.s3Frontend(key, d.s3...), err
}

// restGateway returns the REST API of a deployment.
func (b *bench) restGateway(d *deployment) (*frontend, error) {
	key, err := d.bucketKey(b.ctx, d.buckets, restBucket)
	return restFrontend(key.Authorize(), d.Endpoints(0)...), err
}

func restFrontend(authorize func(*http.Request) error, urls ...string) *frontend {
	c, data := browser(), noise(largeSize)
	var bases, lists []string
	for _, url := range urls {
		bases = append(bases, url+"/objects/"+restBucket+"/")
		lists = append(lists, fmt.Sprintf("%s/buckets/%s/objects?prefix=names/&limit=%d", url, restBucket, listed))
	}
	return &frontend{bases: bases, lists: lists, close: c.CloseIdleConnections,
		send: func(method, url string, size int) (int64, error) {
			if method != http.MethodPut {
				size = 0
			}
			req, err := http.NewRequest(method, url, bytes.NewReader(data[:size]))
			if err == nil && authorize != nil {
				err = authorize(req)
			}
			if err != nil {
				return 0, err
			}
			return answer(c, req)
		}}
}

// s3Frontend signs as Amazon's client does by default, over plain HTTP: the hash of the body, and a CRC32 of it. The client's own work is kept
// small, as it shares the processors with the servers: the sums are known, and what comes is counted only.
func (b *bench) s3Frontend(as api.Credentials, addresses ...string) *frontend {
	c, data, signer := browser(), noise(largeSize), v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
	credentials := aws.Credentials{AccessKeyID: as.AccessKey, SecretAccessKey: as.SecretKey}
	type sums struct{ sha256, crc32 string }
	known := map[int]sums{}
	for _, size := range []int{0, smallSize, chunkedSize, middleSize, largeSize} {
		sum := sha256.Sum256(data[:size])
		known[size] = sums{hex.EncodeToString(sum[:]), crcOf(data[:size])}
	}
	d := &frontend{}
	for _, a := range addresses {
		d.bases, d.lists = append(d.bases, "http://"+a+"/"+s3Bucket+"/"), append(d.lists, "http://"+a+"/"+s3Bucket+"?list-type=2&prefix=names%2F")
	}
	d.send = func(method, url string, size int) (int64, error) {
		if method != http.MethodPut {
			size = 0
		}
		req, err := http.NewRequestWithContext(b.ctx, method, url, bytes.NewReader(data[:size]))
		if err != nil {
			return 0, err
		}
		req.Header.Set("X-Amz-Content-Sha256", known[size].sha256)
		if size > 0 {
			req.Header.Set("X-Amz-Checksum-Crc32", known[size].crc32)
		}
		if method == http.MethodGet {
			req.Header.Set("X-Amz-Checksum-Mode", "ENABLED")
		}
		if err := signer.SignHTTP(b.ctx, credentials, req, known[size].sha256, "s3", "us-east-1", time.Now()); err != nil {
			return 0, err
		}
		return answer(c, req)
	}
	return d
}

func crcOf(p []byte) string {
	return base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(p)))
}

// clientFrontend reads the objects of the REST API through the working tree's api.Client.
func (b *bench) clientFrontend(d *deployment) (*frontend, error) {
	as, err := d.bucketKey(b.ctx, d.buckets, restBucket)
	if err != nil {
		return nil, err
	}
	client, err := d.Client(0, api.ClientOptions{Authorize: as.Authorize()})
	if err != nil {
		return nil, err
	}
	return &frontend{bases: []string{""}, send: func(method, key string, _ int) (int64, error) {
		if method == http.MethodHead {
			_, err := client.Head(b.ctx, restBucket, key, api.Conditions{})
			return 0, err
		}
		r, err := client.Get(b.ctx, restBucket, key, api.GetOptions{})
		if err != nil {
			return 0, err
		}
		defer r.Close()
		return io.Copy(io.Discard, r)
	}}, nil
}

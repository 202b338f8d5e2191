package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth/sigv4"
)

const (
	chunkedSize = 64 << 10 // too large to be stored inline
	middleSize  = 1 << 20
	listed      = 1000 // small objects that are read, and listed in one page
	turns       = 2    // of each frontend at each operation
)

// frontend is a way to objects, of which ours are measured beside the others.
type frontend struct {
	what         string
	bases, lists []string // URLs, one of each node: of all objects (BUCKET/KEY follows), and of the listing
	send         func(method, url string, size int) (int64, error)
	cpu          func() (time.Duration, error) // that its server has used; nil: it is not told
	small, large string                        // the goals of our ratio to it
}

// buckets makes those of the bench, at a frontend to S3. Other systems need a while for that, and for the first object of each.
func (b *bench) buckets(d *frontend) error {
	put := func(path string, size int) error {
		return harness.Poll(b.ctx, time.Minute, func() error {
			_, err := d.send(http.MethodPut, d.bases[0]+path, size)
			return err
		})
	}
	for _, name := range []string{"names", "new"} {
		if err := put(name, 0); err != nil {
			return err
		}
		if err := put(name+"/4096-0000", smallSize); err != nil {
			return err
		}
	}
	return nil
}

// s3 measures the S3 gateway beside our own REST, beside bare net/http that verifies the same signatures and keeps nothing, and beside other systems.
func (b *bench) s3() error {
	ours, d, err := b.ourAPI("s3", b.binary, 1)
	if err != nil {
		return err
	}
	defer d.Close()
	rest, err := b.restFrontend(d)
	if err != nil {
		return err
	}
	frontends := []frontend{ours, rest}
	if b.before != "" {
		before, d, err := b.ourAPI("s3-before", b.before, 1)
		if err != nil {
			return err
		}
		defer d.Close()
		before.what = "the build " + b.before
		frontends = append(frontends, before)
	}
	address, stop, err := startServer(b.ctx, "signed")
	if err != nil {
		return err
	}
	defer stop()
	bare := b.s3API("bare net/http, same signatures", api.Credentials{AccessKey: bareKey, SecretKey: bareKey}, address)
	bare.small, bare.large = "0.5", "0.8"
	return b.s3Beside("S3", append(frontends, bare)...)
}

// s3Cluster measures three nodes beside one, and beside one of each other system.
func (b *bench) s3Cluster() error {
	ours, cluster, err := b.ourAPI("s3-cluster", b.binary, clusterNodes)
	if err != nil {
		return err
	}
	defer cluster.Close()
	one, alone, err := b.ourAPI("s3-alone", b.binary, 1)
	if err != nil {
		return err
	}
	defer alone.Close()
	return b.s3Beside("S3, three nodes", ours, one)
}

// s3Beside sends the same load to our frontend and to the others, over 16 connections each, and to the peers.
func (b *bench) s3Beside(name string, frontends ...frontend) error {
	others, stop, err := b.startPeers()
	if err != nil {
		return err
	}
	defer stop()
	frontends = append(frontends, others...)
	large := func(size, w, _ int) string { return fmt.Sprintf("new/%d-%d", size, w) }
	for i := range frontends {
		if err := b.names(&frontends[i]); err != nil {
			return fmt.Errorf("%s: %w", frontends[i].what, err)
		}
	}
	for _, l := range []load{
		{"4 KiB PUT", "/s", 1, smallSize, http.MethodPut, func(size, w, i int) string { return fmt.Sprintf("new/%d-%d-%d", size, w, i) }},
		{"4 KiB GET", "/s", 1, smallSize, http.MethodGet, listedKey},
		{"4 KiB HEAD", "/s", 1, smallSize, http.MethodHead, listedKey},
		{"LIST", "keys/s", listed, 0, http.MethodGet, nil},
		{"1 MiB PUT", "MiB/s", 1, middleSize, http.MethodPut, large},
		{"1 MiB GET", "MiB/s", 1, middleSize, http.MethodGet, large},
		{"64 MiB PUT", "MiB/s", 64, largeSize, http.MethodPut, large},
		{"64 MiB GET", "MiB/s", 64, largeSize, http.MethodGet, large},
	} {
		if err := b.compare(name, l, frontends); err != nil {
			return err
		}
	}
	return nil
}

// load is one operation, again and again.
type load struct {
	what, unit string
	each       float64 // units of one request
	size       int     // of the object
	method     string
	key        func(size, worker, i int) string // nil: it is a listing
}

// compare puts the same load on each frontend, in turns, and prints the first beside the others.
func (b *bench) compare(name string, l load, frontends []frontend) error {
	rates, costs := make([]float64, len(frontends)), make([]time.Duration, len(frontends))
	turns := turns
	if l.size == largeSize {
		turns = 1 // of a gigabyte and more
	}
	for i := range turns * len(frontends) {
		turn, at := i/len(frontends), i%len(frontends)
		rate, cost, err := b.measure(&frontends[at], func(w, n int) error { return frontends[at].do(&l, w, turn<<24+n) })
		if err != nil {
			return fmt.Errorf("%s, %s: %w", l.what, frontends[at].what, err)
		}
		rates[at], costs[at] = rates[at]+rate*l.each/float64(turns), costs[at]+cost/time.Duration(turns)
	}
	for i, d := range frontends[1:] {
		what, goal := d.what, d.small
		if l.size > smallSize {
			goal = d.large
		}
		if d.cpu != nil {
			what += fmt.Sprintf("; CPU of a request %v, ours %v", costs[i+1].Round(time.Microsecond), costs[0].Round(time.Microsecond))
		}
		b.rate(name+", "+l.what, rates[0], rates[i+1], l.unit, what, goal)
	}
	return nil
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

// measure is how often a second a frontend does something, and what of the processors its server takes for each.
func (b *bench) measure(d *frontend, do func(worker, i int) error) (rate float64, cost time.Duration, err error) {
	cpu := d.cpu
	if cpu == nil {
		cpu = func() (time.Duration, error) { return 0, nil }
	}
	before, err := cpu()
	if err != nil {
		return 0, 0, err
	}
	start := time.Now()
	if rate, err = b.load(readers, time.Second, do); err != nil {
		return 0, 0, err
	}
	requests := rate * time.Since(start).Seconds()
	after, err := cpu()
	return rate, time.Duration(float64(after-before) / requests), err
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

// ourAPI starts a deployment and returns its S3 API.
func (b *bench) ourAPI(name, binary string, nodes int) (frontend, *deployment, error) {
	d, err := b.deploy(name, binary, nodes)
	if err != nil {
		return frontend{}, nil, err
	}
	s3, err := b.gateway(d)
	if err != nil {
		return frontend{}, nil, errors.Join(err, d.Close())
	}
	return s3, d, nil
}

// gateway returns the S3 API of a deployment and creates its buckets.
func (b *bench) gateway(d *deployment) (frontend, error) {
	key, err := d.createBuckets(b.ctx, d.objects, "names", "new")
	if err == nil && !d.auth { // S3 needs credentials even so
		var text []byte
		if text, err = os.ReadFile(filepath.Join(d.Nodes[0].Metadata(), "root.credentials")); err == nil {
			key, err = api.ParseCredentials(string(text))
		}
	}
	if err != nil {
		return frontend{}, err
	}
	s3 := b.s3API("one node", key, d.s3...)
	s3.cpu = d.cpuTime
	return s3, nil
}

// restPrefix keeps the buckets of the REST API apart from those of S3.
const restPrefix = "rest-"

// restFrontend returns the REST API of a deployment and creates its buckets.
func (b *bench) restFrontend(d *deployment) (frontend, error) {
	if _, err := d.createBuckets(b.ctx, d.objects, restPrefix+"names", restPrefix+"new"); err != nil {
		return frontend{}, err
	}
	c, data, authorize := browser(), noise(largeSize), d.authorize(restPrefix+"names")
	var bases, lists []string
	for _, url := range d.Endpoints(0) {
		bases = append(bases, url+"/objects/"+restPrefix)
		lists = append(lists, fmt.Sprintf("%s/buckets/%snames/objects?limit=%d", url, restPrefix, listed))
	}
	return frontend{what: "our own REST", bases: bases, lists: lists,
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
		}}, nil
}

// s3API signs as Amazon's client does by default, over plain HTTP: the hash of the body, and a CRC32 of it. The client's own work is kept
// small, as it shares the processors with the servers: the sums are known, and what comes is counted only.
func (b *bench) s3API(what string, as api.Credentials, addresses ...string) frontend {
	c, data, signer := browser(), noise(largeSize), v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
	credentials := aws.Credentials{AccessKeyID: as.AccessKey, SecretAccessKey: as.SecretKey}
	type sums struct{ sha256, crc32 string }
	known := map[int]sums{}
	for _, size := range []int{0, smallSize, chunkedSize, middleSize, largeSize} {
		sum := sha256.Sum256(data[:size])
		known[size] = sums{hex.EncodeToString(sum[:]), crcOf(data[:size])}
	}
	d := frontend{what: what}
	for _, a := range addresses {
		d.bases, d.lists = append(d.bases, "http://"+a+"/"), append(d.lists, "http://"+a+"/names?list-type=2")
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

// bareKey is the only access key of the reference, and its secret.
const bareKey = "bench"

// bareS3 verifies signatures and bodies as the gateway does, and answers constants: an object's key begins with its size.
func bareS3() http.Handler {
	v := &sigv4.Verifier{Secret: func(context.Context, string) (string, error) { return bareKey, nil }}
	data, sums := noise(largeSize), map[int]string{}
	for _, size := range []int{smallSize, middleSize, largeSize} {
		sums[size] = crcOf(data[:size])
	}
	var page strings.Builder
	page.WriteString(`<?xml version="1.0" encoding="UTF-8"?><ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Name>names</Name><IsTruncated>false</IsTruncated>`)
	for i := range listed {
		fmt.Fprintf(&page, `<Contents><Key>%04d</Key><LastModified>2026-01-02T03:04:05.000Z</LastModified><ETag>&#34;9dd4e461268c8034f5c8564e155c67a6&#34;</ETag><Size>1</Size><StorageClass>STANDARD</StorageClass></Contents>`, i)
	}
	page.WriteString(`</ListBucketResult>`)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		signed, err := v.Verify(r)
		if err == nil {
			var body *sigv4.Body
			if body, err = signed.Body(r); err == nil {
				_, err = io.Copy(io.Discard, body)
			}
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		_, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
		begin, _, _ := strings.Cut(key, "-")
		size, err := strconv.Atoi(begin)
		switch {
		case r.Method == http.MethodPut:
			w.Header().Set("Etag", `"x"`)
		case err != nil:
			w.Header().Set("Content-Type", "application/xml")
			_, _ = io.WriteString(w, page.String()) // who is gone is gone
		default:
			w.Header().Set("Etag", `"x"`)
			w.Header().Set("Content-Length", begin)
			w.Header().Set("X-Amz-Checksum-Crc32", sums[size])
			_, _ = w.Write(data[:size])
		}
	})
}

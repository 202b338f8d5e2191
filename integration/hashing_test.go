package integration

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"os"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/prometheus/common/expfmt"
	prommodel "github.com/prometheus/common/model"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// hashedBy returns the bytes that some nodes have hashed, by algorithm.
func hashedBy(t *testing.T, nodes []*harness.Node) map[string]int {
	sums := map[string]int{}
	for _, n := range nodes {
		page, err := client(t, n, api.ClientOptions{}).Metrics(t.Context())
		check(t, err)
		parser := expfmt.NewTextParser(prommodel.UTF8Validation)
		families, err := parser.TextToMetricFamilies(page)
		check(t, errors.Join(err, page.Close()))
		for _, m := range families["bucketdb_hashed_bytes_total"].GetMetric() {
			sums[m.GetLabel()[0].GetValue()] += int(m.GetCounter().GetValue())
		}
	}
	return sums
}

// Each chunk needs its SHA-256. A signature, a checksum or a part's ETag needs that of the whole body, which
// includes the first chunk's. An encrypted chunk's is of other bytes.
func TestWritesHashNoByteNeedlessly(t *testing.T) {
	const chunk = 4 << 20
	keys, data := t.TempDir()+"/keys", testrand.Bytes(1, 3*chunk)
	line, err := tryCLI(t, newNode(t), "encryption-key")
	check(t, errors.Join(err, os.WriteFile(keys, []byte(line), 0o600)))
	for _, nodes := range []int{1, 3} {
		c := newCluster(t, harness.ClusterOptions{Nodes: nodes, S3: true, Args: []string{"--encryption-key-file", keys}})
		n, ctx := c.Nodes[0], t.Context()
		cli(t, n, "mb", "box")
		cli(t, n, "mb", "secret")
		cli(t, n, "bucket", "encryption", "secret", "on")
		rest, sdk, m := client(t, n, api.ClientOptions{}), s3Client(n.S3, rootOf(t, n)), mount(t, n, "")
		part := func(size int) error {
			u, err := rest.CreateUpload(ctx, "box", "parts", api.PutOptions{})
			check(t, err)
			return errorOf(rest.PutPart(ctx, "box", "parts", u.ID, 1, bytes.NewReader(data[:size]), int64(size)))
		}
		s3Put := func(size int, algorithm types.ChecksumAlgorithm) error {
			return errorOf(sdk.PutObject(ctx, &s3.PutObjectInput{Bucket: new("box"), Key: new("s3"), Body: bytes.NewReader(data[:size]), ChecksumAlgorithm: algorithm}))
		}
		write := func(path string, flags, size int, off int64) error {
			f, err := os.OpenFile(m.Dir+path, os.O_CREATE|os.O_WRONLY|flags, 0o644)
			check(t, err)
			return errors.Join(errorOf(f.Seek(off, 0)), errorOf(f.Write(data[:size])), f.Close())
		}
		sum := sha256.Sum256(data)
		for _, w := range []struct {
			name        string
			do          func() error
			sha256, md5 int
		}{
			{"a large file of a mount", func() error { return write("/box/large", 0, 3*chunk, 0) }, 3 * chunk, chunk},
			{"an append", func() error { return write("/box/large", os.O_APPEND, chunk/4, 0) }, chunk / 4, 0},
			{"a small overwrite", func() error { return write("/box/large", 0, 1000, 5) }, 0, 0},
			{"an encrypted file of a mount", func() error { return write("/secret/f", 0, chunk/2, 0) }, chunk / 2, chunk / 2},
			{"an encrypted overwrite", func() error { return write("/secret/f", 0, chunk/4, 5) }, chunk / 4, 0},
			{"a REST put", func() error { return errorOf(rest.Put(ctx, "box", "rest", bytes.NewReader(data), api.PutOptions{})) }, 3 * chunk, 0},
			{"a REST put with a digest", func() error {
				return errorOf(rest.Put(ctx, "box", "rest", bytes.NewReader(data), api.PutOptions{SHA256: sum[:]}))
			}, 5 * chunk, 0},
			{"a REST part", func() error { return part(2 * chunk) }, 3 * chunk, 0},
			{"a signed S3 put of one chunk", func() error { return s3Put(chunk, types.ChecksumAlgorithmCrc32) }, chunk, chunk},
			{"a signed S3 put of two chunks", func() error { return s3Put(2*chunk, types.ChecksumAlgorithmCrc32) }, 3 * chunk, 2 * chunk},
			{"a signed S3 put with a SHA-256 checksum", func() error { return s3Put(chunk, types.ChecksumAlgorithmSha256) }, chunk, chunk},
		} {
			var sha, md5 int
			for range 4 { // a repair or a scrub may add to one attempt
				before := hashedBy(t, c.Nodes)
				check(t, w.do())
				after := hashedBy(t, c.Nodes)
				if sha, md5 = after["sha256"]-before["sha256"], after["md5"]-before["md5"]; sha == w.sha256 && md5 == w.md5 {
					break
				}
			}
			if sha != w.sha256 || md5 != w.md5 {
				t.Errorf("%d nodes, %s: SHA-256 of %d bytes and MD5 of %d, want %d and %d", nodes, w.name, sha, md5, w.sha256, w.md5)
			}
		}
		cli(t, n, "cluster", "check")
	}
}

package s3

import (
	"crypto/md5"
	"fmt"
	"strings"
	"testing"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
)

// liveChunks checks the cluster once its garbage is gone, and counts its chunks.
func (f *fixture) liveChunks() int {
	for deadline := time.Now().Add(10 * time.Minute); ; time.Sleep(time.Second) {
		r, err := f.node.Check(f.t.Context())
		if err == nil && r.Open+r.Garbage+len(r.Problems) == 0 {
			return r.Chunks
		} else if time.Now().After(deadline) {
			f.t.Fatalf("the check reports %+v: %v", r, err)
		}
	}
}

func TestPartCopiesShareChunks(t *testing.T) {
	const plain, encrypted = types.ServerSideEncryption(""), types.ServerSideEncryptionAes256
	for name, c := range map[string]struct {
		from, to     types.ServerSideEncryption
		hole, shares bool
	}{
		"plain":       {plain, plain, false, true},
		"encrypted":   {encrypted, encrypted, false, true},
		"encrypting":  {plain, encrypted, false, false},
		"decrypting":  {encrypted, plain, false, false},
		"with a hole": {plain, plain, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				f, ctx, source, key := newFixture(t), t.Context(), new("dir/source"), new("copy")
				must := func(_ any, err error) {
					if t.Helper(); err != nil {
						t.Fatal(err)
					}
				}
				data := testrand.Bytes(1, minPart+300_000)
				must(f.PutObject(ctx, &sdk.PutObjectInput{Bucket: box, Key: source, Body: strings.NewReader(string(data)), ServerSideEncryption: c.from}))
				if c.hole {
					o, err := f.node.Stat(ctx, *box, *source)
					must(nil, err)
					must(f.node.Punch(ctx, o.Inode.ID, 1000, 10, false))
					clear(data[1000:1010])
				}
				before := f.liveChunks()
				up, err := f.CreateMultipartUpload(ctx, &sdk.CreateMultipartUploadInput{Bucket: box, Key: key, ServerSideEncryption: c.to})
				must(nil, err)
				var parts []types.CompletedPart
				want := ""
				for i, r := range [][2]int{{7, minPart + 100}, {minPart - 3, len(data)}} {
					in := &sdk.UploadPartCopyInput{Bucket: box, Key: key, UploadId: up.UploadId, PartNumber: new(int32(i + 1)),
						CopySource: new("box/" + *source), CopySourceRange: new(fmt.Sprintf("bytes=%d-%d", r[0], r[1]-1))}
					must(f.UploadPartCopy(ctx, in)) // which the next replaces
					out, err := f.UploadPartCopy(ctx, in)
					must(nil, err)
					if etag := fmt.Sprintf(`"%x"`, md5.Sum(data[r[0]:r[1]])); *out.CopyPartResult.ETag != etag {
						t.Errorf("part %d has the ETag %s, want %s", i+1, *out.CopyPartResult.ETag, etag)
					}
					parts, want = append(parts, types.CompletedPart{PartNumber: in.PartNumber, ETag: out.CopyPartResult.ETag}), want+string(data[r[0]:r[1]])
				}
				if after := f.liveChunks(); (after == before) != c.shares {
					t.Errorf("the parts make %d chunks of %d", after, before)
				}
				must(f.DeleteObject(ctx, &sdk.DeleteObjectInput{Bucket: box, Key: source}))
				f.liveChunks()
				must(f.CompleteMultipartUpload(ctx, &sdk.CompleteMultipartUploadInput{Bucket: box, Key: key, UploadId: up.UploadId,
					MultipartUpload: &types.CompletedMultipartUpload{Parts: parts}}))
				if f.liveChunks(); f.get(*key) != want {
					t.Error("the copy has other bytes")
				}
				must(f.DeleteObject(ctx, &sdk.DeleteObjectInput{Bucket: box, Key: key}))
				if left := f.liveChunks(); left != 0 {
					t.Errorf("%d chunks are left", left)
				}
			})
		})
	}
}

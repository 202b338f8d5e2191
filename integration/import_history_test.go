package integration

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// importSide is a store that an import reads or writes. node is nil for MinIO.
type importSide struct {
	*testing.T
	node    *harness.Node
	address string
	root    api.Credentials
	s3      *s3.Client
}

// startImportSide starts a node that serves S3, and can encrypt.
func startImportSide(t *testing.T) importSide {
	keys, address := filepath.Join(t.TempDir(), "keys"), addresses(t, 1)[0]
	line, err := exec.CommandContext(t.Context(), bin(t), "encryption-key").Output()
	check(t, err)
	check(t, os.WriteFile(keys, line, 0o600))
	n := startNode(t, "-s3", address, "--encryption-key-file", keys)
	root := rootOf(t, n)
	return importSide{t, n, address, root, s3Client(address, root)}
}

func (here importSide) importCommand(from importSide, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(here.Context(), bin(here), append([]string{"import", "--from-s3", "http://" + from.address}, args...)...)
	cmd.Env = append(os.Environ(), "BUCKETDB_ENDPOINT="+here.node.URL(), "AWS_EC2_METADATA_DISABLED=true",
		"AWS_ACCESS_KEY_ID="+from.root.AccessKey, "AWS_SECRET_ACCESS_KEY="+from.root.SecretKey)
	return cmd
}

// imports requires an exit code and a text, and returns all that the command has printed.
func (here importSide) imports(from importSide, code int, says string, args ...string) string {
	here.Helper()
	cmd := here.importCommand(from, args...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), says) {
		here.Fatalf("import %q: %v, want the exit code %d and %q in:\n%s", args, err, code, says, out)
	}
	return string(out)
}

// must ends the test if a request has failed.
func (s importSide) must(_ any, err error) {
	s.Helper()
	check(s, err)
}

func (s importSide) put(bucket, key, content string, change func(*s3.PutObjectInput)) *string {
	s.Helper()
	in := &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: strings.NewReader(content)}
	if change != nil {
		change(in)
	}
	out, err := s.s3.PutObject(s.Context(), in)
	check(s, err)
	return out.VersionId
}

func (s importSide) remove(bucket, key string, version *string) *string {
	s.Helper()
	out, err := s.s3.DeleteObject(s.Context(), &s3.DeleteObjectInput{Bucket: &bucket, Key: &key, VersionId: version})
	check(s, err)
	return out.VersionId
}

// fill makes the buckets "records", with object lock, and "mixed", whose versioning was off, on and suspended. It
// returns a function that changes them in every way that a later import has to follow.
func (s importSide) fill() (change func()) {
	ctx, records, mixed := s.Context(), "records", "mixed"
	until := time.Now().Add(time.Hour).Truncate(time.Second)
	s.must(s.s3.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: &records, ObjectLockEnabledForBucket: new(true)}))
	locked := s.put(records, "dir/a b+ü%", "locked", func(in *s3.PutObjectInput) {
		in.ObjectLockMode, in.ObjectLockRetainUntilDate, in.Tagging = types.ObjectLockModeGovernance, &until, new("state=first")
		in.ContentType, in.CacheControl, in.Metadata = new("text/x-test"), new("no-store"), map[string]string{"who": "ana"}
	})
	s.remove(records, "dir/a b+ü%", nil)
	s.put(records, "dir/a b+ü%", "encrypted", func(in *s3.PutObjectInput) {
		in.ServerSideEncryption, in.ChecksumAlgorithm, in.ObjectLockLegalHoldStatus = types.ServerSideEncryptionAes256, types.ChecksumAlgorithmSha256, types.ObjectLockLegalHoldStatusOn
	})
	s.put(records, "undone", "good", nil)
	mistake := s.put(records, "undone", "mistake", nil)
	s.put(records, "undeleted", "", nil)
	marker := s.remove(records, "undeleted", nil)
	upload, err := s.s3.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: &records, Key: new("parts"), ChecksumAlgorithm: types.ChecksumAlgorithmCrc32})
	check(s, err)
	var parts types.CompletedMultipartUpload
	for i, size := range []int{5 << 20, 7} {
		number := int32(i + 1)
		part, err := s.s3.UploadPart(ctx, &s3.UploadPartInput{Bucket: &records, Key: upload.Key, UploadId: upload.UploadId, PartNumber: &number,
			Body: bytes.NewReader(bytes.Repeat([]byte{byte(size)}, size)), ChecksumAlgorithm: types.ChecksumAlgorithmCrc32})
		check(s, err)
		parts.Parts = append(parts.Parts, types.CompletedPart{PartNumber: &number, ETag: part.ETag, ChecksumCRC32: part.ChecksumCRC32})
	}
	s.must(s.s3.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{Bucket: &records, Key: upload.Key, UploadId: upload.UploadId, MultipartUpload: &parts}))
	s.must(s.s3.PutObjectLockConfiguration(ctx, &s3.PutObjectLockConfigurationInput{Bucket: &records, ObjectLockConfiguration: &types.ObjectLockConfiguration{
		ObjectLockEnabled: types.ObjectLockEnabledEnabled, Rule: &types.ObjectLockRule{DefaultRetention: &types.DefaultRetention{Mode: types.ObjectLockRetentionModeGovernance, Days: new(int32(3))}}}}))

	s.must(s.s3.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: &mixed}))
	s.must(s.s3.PutBucketEncryption(ctx, &s3.PutBucketEncryptionInput{Bucket: &mixed, ServerSideEncryptionConfiguration: &types.ServerSideEncryptionConfiguration{
		Rules: []types.ServerSideEncryptionRule{{ApplyServerSideEncryptionByDefault: &types.ServerSideEncryptionByDefault{SSEAlgorithm: types.ServerSideEncryptionAes256}}}}}))
	for _, status := range []types.BucketVersioningStatus{types.BucketVersioningStatusEnabled, types.BucketVersioningStatusSuspended} {
		s.put(mixed, "k", "before "+string(status), nil)
		s.put(mixed, "gone", "before "+string(status), nil)
		s.must(s.s3.PutBucketVersioning(ctx, &s3.PutBucketVersioningInput{Bucket: &mixed, VersioningConfiguration: &types.VersioningConfiguration{Status: status}}))
	}
	s.must(s.s3.PutBucketTagging(ctx, &s3.PutBucketTaggingInput{Bucket: &mixed, Tagging: &types.Tagging{TagSet: []types.Tag{{Key: new("team"), Value: new("a")}}}}))
	return func() {
		key, later := "dir/a b+ü%", until.Add(time.Hour)
		s.must(s.s3.PutObjectTagging(ctx, &s3.PutObjectTaggingInput{Bucket: &records, Key: &key, VersionId: locked,
			Tagging: &types.Tagging{TagSet: []types.Tag{{Key: new("state"), Value: new("second")}}}}))
		s.must(s.s3.PutObjectRetention(ctx, &s3.PutObjectRetentionInput{Bucket: &records, Key: &key, VersionId: locked,
			Retention: &types.ObjectLockRetention{Mode: types.ObjectLockRetentionModeGovernance, RetainUntilDate: &later}}))
		s.must(s.s3.PutObjectLegalHold(ctx, &s3.PutObjectLegalHoldInput{Bucket: &records, Key: upload.Key, LegalHold: &types.ObjectLockLegalHold{Status: types.ObjectLockLegalHoldStatusOn}}))
		s.remove(records, "undone", mistake)
		s.remove(records, "undeleted", marker)
		s.put(records, "new", "with the default retention", nil)
		s.put(mixed, "k", "suspended", nil)
		s.remove(mixed, "gone", nil)
	}
}

// shown returns what S3 shows of the buckets of fill, line by line.
func (s importSide) shown(withIDs bool) (lines []string) {
	ctx := s.Context()
	add := func(values ...any) {
		raw, err := json.Marshal(values)
		check(s, err)
		lines = append(lines, string(raw))
	}
	id := func(version *string) any {
		if withIDs {
			return version
		}
		return *version == api.NullVersion
	}
	for _, bucket := range []string{"records", "mixed"} {
		list, err := s.s3.ListObjectVersions(ctx, &s3.ListObjectVersionsInput{Bucket: &bucket})
		check(s, err)
		for _, m := range list.DeleteMarkers {
			add(m.Key, id(m.VersionId), m.IsLatest, m.LastModified)
		}
		for _, v := range list.Versions {
			if strings.HasSuffix(*v.Key, "/") { // a directory has no history, and is as old as its copy
				v.LastModified = nil
			}
			o, err := s.s3.GetObject(ctx, &s3.GetObjectInput{Bucket: &bucket, Key: v.Key, VersionId: v.VersionId, ChecksumMode: types.ChecksumModeEnabled})
			check(s, err)
			content, err := io.ReadAll(o.Body)
			check(s, errors.Join(err, o.Body.Close()))
			tags, err := s.s3.GetObjectTagging(ctx, &s3.GetObjectTaggingInput{Bucket: &bucket, Key: v.Key, VersionId: v.VersionId})
			check(s, err)
			add(v.Key, id(v.VersionId), v.IsLatest, v.LastModified, v.ETag, sha256.Sum256(content), o.ContentType, o.CacheControl, o.Metadata, tags.TagSet,
				o.ChecksumCRC32, o.ChecksumSHA256, o.ServerSideEncryption, o.ObjectLockMode, aws.ToTime(o.ObjectLockRetainUntilDate).Unix(),
				o.ObjectLockLegalHoldStatus == types.ObjectLockLegalHoldStatusOn)
		}
		versioning, err := s.s3.GetBucketVersioning(ctx, &s3.GetBucketVersioningInput{Bucket: &bucket})
		check(s, err)
		add(bucket, versioning.Status)
	}
	part, err := s.s3.HeadObject(ctx, &s3.HeadObjectInput{Bucket: new("records"), Key: new("parts"), PartNumber: new(int32(2)), ChecksumMode: types.ChecksumModeEnabled})
	check(s, err)
	lock, err := s.s3.GetObjectLockConfiguration(ctx, &s3.GetObjectLockConfigurationInput{Bucket: new("records")})
	check(s, err)
	encryption, err := s.s3.GetBucketEncryption(ctx, &s3.GetBucketEncryptionInput{Bucket: new("mixed")})
	check(s, err)
	tags, err := s.s3.GetBucketTagging(ctx, &s3.GetBucketTaggingInput{Bucket: new("mixed")})
	check(s, err)
	add(part.ContentLength, part.PartsCount, part.ChecksumCRC32, lock.ObjectLockConfiguration,
		encryption.ServerSideEncryptionConfiguration.Rules[0].ApplyServerSideEncryptionByDefault, tags.TagSet)
	return lines
}

func (here importSide) equals(there importSide) {
	here.Helper()
	withIDs := there.node != nil
	if got, want := here.shown(withIDs), there.shown(withIDs); !slices.Equal(got, want) {
		for _, line := range slices.Concat(got, want) {
			if !slices.Contains(got, line) || !slices.Contains(want, line) {
				here.Errorf("here: %v: %s", slices.Contains(got, line), line)
			}
		}
		here.Fatal("the copy differs from its source, at least in its order")
	}
}

// importsWithKills imports the buckets of fill before and after their change.
func (here importSide) importsWithKills(there importSide) {
	front := startKiller(here.T, there.address)
	there.address = front.address
	run := func() { front.run(16, 7, func() *exec.Cmd { return here.importCommand(there, "--all") }) }
	change := there.fill()
	here.imports(there, 0, "records: 8 versions (5.0 MiB) would be copied", "--all", "--dry-run")
	if listed, err := here.s3.ListBuckets(here.Context(), nil); err != nil || len(listed.Buckets) > 0 {
		here.Fatalf("after a dry run: %v, %v", listed, err)
	}
	run()
	here.equals(there)
	change()
	run()
	here.equals(there)
	here.imports(there, 0, "records: 0 versions (0 B) copied, 0 updated, 0 deleted, 7 already present, 7 verified", "--all", "--verify")

	// After the switch the source's address leads here, and a forgotten job imports once more.
	cli(here, here.node, "user", "add", "job")
	cli(here, here.node, "grant", "job", "*", "owner")
	check(here, client(here, here.node, api.ClientOptions{}).ImportKey(here.Context(), "job", there.root))
	front.behind.Store(&here.address)
	here.imports(there, 0, "records: 0 versions (0 B) copied, 0 updated, 0 deleted", "--all")
	here.equals(there)
}

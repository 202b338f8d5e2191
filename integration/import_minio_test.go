package integration

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// startMinIO starts a MinIO that can encrypt, with some more environment variables.
func startMinIO(t *testing.T, env ...string) importSide {
	need.Command(t, "minio", "mcli")
	address, dir, root := addresses(t, 1)[0], t.TempDir(), api.Credentials{AccessKey: "minioroot", SecretKey: "minioroot-secret"}
	cmd := exec.CommandContext(t.Context(), "minio", "server", "--quiet", "--address", address, filepath.Join(dir, "data"))
	cmd.Env = []string{"HOME=" + dir, "MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_ROOT_USER=" + root.AccessKey, "MINIO_ROOT_PASSWORD=" + root.SecretKey,
		"MINIO_KMS_SECRET_KEY=key:" + base64.StdEncoding.EncodeToString(make([]byte, 32))}
	cmd.Env = append(cmd.Env, env...)
	check(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the context has killed it
	check(t, harness.Poll(t.Context(), time.Minute, func() error {
		r, err := http.Get("http://" + address + "/minio/health/cluster")
		if err == nil && r.Body.Close() == nil && r.StatusCode != http.StatusOK {
			err = errors.New(r.Status)
		}
		return err
	}))
	return importSide{T: t, address: address, root: root, s3: s3Client(address, root)}
}

func TestEcosystemImportFromMinIO(t *testing.T) {
	there := startMinIO(t)
	startImportSide(t).importsWithKills(there)
}

func TestEcosystemEncryptedObjectOfMinIOKeepsItsParts(t *testing.T) {
	there, here, ctx, bucket, key := startMinIO(t), startImportSide(t), t.Context(), new("parts"), new("k")
	there.must(there.s3.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: bucket}))
	upload, err := there.s3.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: bucket, Key: key, ServerSideEncryption: "AES256"})
	check(t, err)
	var done types.CompletedMultipartUpload
	for i, size := range []int{5 << 20, 10} {
		number := new(int32(i + 1))
		part, err := there.s3.UploadPart(ctx, &s3.UploadPartInput{Bucket: bucket, Key: key, UploadId: upload.UploadId, PartNumber: number,
			Body: strings.NewReader(strings.Repeat("x", size))})
		check(t, err)
		done.Parts = append(done.Parts, types.CompletedPart{PartNumber: number, ETag: part.ETag})
	}
	there.must(there.s3.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{Bucket: bucket, Key: key, UploadId: upload.UploadId, MultipartUpload: &done}))
	here.imports(there, 0, "1 verified", "--all", "--verify")
	got, err := here.s3.HeadObject(ctx, &s3.HeadObjectInput{Bucket: bucket, Key: key, PartNumber: new(int32(2))})
	check(t, err)
	wantSame(t, "the size of the second part, and the number of parts", fmt.Sprint(*got.ContentLength, *got.PartsCount), "10 2")
}

// After the move, each key may do what it could in MinIO and no more, unless the import has said otherwise.
func TestEcosystemMinIOUsersKeepTheirAccess(t *testing.T) {
	there, dir := startMinIO(t), t.TempDir()
	here, ctx := startImportSide(t), t.Context()
	sh(t, dir, `export MC_CONFIG_DIR=$PWD/mc MC_UPDATE=off MC_HOST_m=$1
		mc() { (exec -a mc mcli "$@"); }
		statement() { printf '{"Effect":"%s","Action":[%s],"Resource":["arn:aws:s3:::%s"]%s}' "$@"; }
		write() { printf '{"Version":"2012-10-17","Statement":[%s]}' "$1" >policy.json; }
		user() { mc admin user add m $1 $1-secret; write "$2"; mc admin policy create m $1 policy.json; mc admin policy attach m $1 --user $1; }
		account() { mc admin user svcacct add m $1 --access-key $2 --secret-key $2-secret ${3:-}; }
		mc mb m/photos m/logs
		mc quota set m/photos --size 1GiB
		mc ilm rule add m/logs --expire-days 3 --prefix tmp/
		mc anonymous set download m/logs/public
		user owner "$(statement Allow '"s3:*"' 'photos/*')"
		user denied "$(statement Allow '"s3:*"' '*'),$(statement Deny '"s3:GetObject"' 'photos/home/*')"
		user reader "$(statement Allow '"s3:GetObject","s3:ListBucket"' 'ph*')"
		user home "$(statement Allow '"s3:GetObject","s3:PutObject","s3:DeleteObject"' 'photos/${aws:username}/*'),$(
			statement Allow '"s3:ListBucket"' photos ',"Condition":{"StringLike":{"s3:prefix":["${aws:username}/*"]}}')"
		user grouped "$(statement Allow '"s3:GetObject"' 'logs/*' ',"Condition":{"ForAnyValue:StringEquals":{"aws:groups":["staff"]}}')"
		user versions "$(statement Allow '"s3:GetObjectVersion","s3:DeleteObject"' 'photos/*')"
		user unlisted "$(statement Allow '"s3:List*"' photos),$(statement Deny '"s3:ListBucket"' photos)"
		mc admin user add m member member-secret
		mc admin group add m staff member grouped
		mc admin policy attach m writeonly --group staff
		user left "$(statement Allow '"s3:*"' '*')"
		mc admin group add m former left
		mc admin policy attach m readwrite --group former
		mc admin group disable m former
		account home inherits
		write "$(statement Allow '"s3:GetObject"' '*')"
		account denied narrowed '--policy policy.json'
		account minioroot ofroot '--policy policy.json'
		mc admin cluster iam export m`, fmt.Sprintf("http://%s:%s@%s", there.root.AccessKey, there.root.SecretKey, there.address))
	buckets, keys := []string{"photos", "logs"}, []string{"top", "home/file", "public/file"}
	for _, bucket := range buckets {
		for _, key := range keys {
			there.put(bucket, key, "content", nil)
		}
	}
	export := filepath.Join(dir, "m-iam-info.zip")
	said := here.imports(there, 1, `missing: bucket logs: user "grouped": an Allow of the policy "grouped" is left out`, "--all", "--iam", export)
	if strings.Count(said, "missing: ") != 3 || !strings.Contains(said, `"denied": it does not get s3:PutBucketPolicy`) ||
		!strings.Contains(said, `"left" is in the disabled group`) {
		t.Errorf("more is missing:\n%s", said)
	}
	configuration := cli(t, here.node, "cluster", "export")
	if !strings.Contains(configuration, "bytes: 1073741824") || !strings.Contains(configuration, "off: true") {
		t.Errorf("the quota or the lifecycle rule is not in\n%s", configuration)
	}
	here.imports(there, 1, "users: 0 added, 11 already present", "--all", "--iam", export)
	here.imports(there, 0, "", "--all", "--verify")
	if again := cli(t, here.node, "cluster", "export"); again != configuration {
		t.Errorf("repeated runs have changed\n%s\nto\n%s", configuration, again)
	}

	requests := map[string]func(c *s3.Client, bucket, key *string) (any, error){
		"head": func(c *s3.Client, b, k *string) (any, error) {
			return c.HeadObject(ctx, &s3.HeadObjectInput{Bucket: b, Key: k})
		},
		"head version": func(c *s3.Client, b, k *string) (any, error) {
			return c.HeadObject(ctx, &s3.HeadObjectInput{Bucket: b, Key: k, VersionId: new("null")})
		},
		"attributes": func(c *s3.Client, b, k *string) (any, error) {
			return c.GetObjectAttributes(ctx, &s3.GetObjectAttributesInput{Bucket: b, Key: k, ObjectAttributes: []types.ObjectAttributes{"ETag"}})
		},
		"tags": func(c *s3.Client, b, k *string) (any, error) {
			return c.GetObjectTagging(ctx, &s3.GetObjectTaggingInput{Bucket: b, Key: k})
		},
		"put": func(c *s3.Client, b, k *string) (any, error) {
			return c.PutObject(ctx, &s3.PutObjectInput{Bucket: b, Key: new(*k + ".new"), Body: strings.NewReader("x")})
		},
		"delete": func(c *s3.Client, b, k *string) (any, error) {
			return c.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: b, Key: new(*k + ".new")})
		},
		"delete version": func(c *s3.Client, b, k *string) (any, error) {
			return c.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: b, Key: new(*k + ".new"), VersionId: new("null")})
		},
		"list": func(c *s3.Client, b, k *string) (any, error) {
			return c.ListObjectsV2(ctx, &s3.ListObjectsV2Input{Bucket: b, Prefix: k})
		},
		"list versions": func(c *s3.Client, b, k *string) (any, error) {
			return c.ListObjectVersions(ctx, &s3.ListObjectVersionsInput{Bucket: b, Prefix: k})
		},
		"versioning": func(c *s3.Client, b, _ *string) (any, error) {
			return c.GetBucketVersioning(ctx, &s3.GetBucketVersioningInput{Bucket: b})
		},
	}
	allowed := func(_ any, err error) bool {
		if refusal, ok := errors.AsType[*smithyhttp.ResponseError](err); err != nil && (!ok || refusal.HTTPStatusCode() != http.StatusForbidden) {
			t.Fatal(err)
		}
		return err == nil
	}
	for user := range strings.FieldsSeq("owner denied reader home grouped member left inherits narrowed ofroot versions unlisted") {
		as := api.Credentials{AccessKey: user, SecretKey: user + "-secret"}
		before, after := s3Client(there.address, as), s3Client(here.address, as)
		for name, send := range requests {
			for _, bucket := range buckets {
				for _, key := range keys {
					was, is := allowed(send(before, &bucket, &key)), allowed(send(after, &bucket, &key))
					isNamed, isPublic := user == "grouped" && bucket == "logs", bucket == "logs" && key == "public/file" && strings.HasPrefix(name, "head")
					if was && !is && !isNamed || !was && is && !isPublic {
						t.Errorf("%s: %s %s/%s was allowed: %v, and is: %v", user, name, bucket, key, was, is)
					}
				}
			}
		}
	}
}

func TestEcosystemMinIOWebhookArrivesTurnedOff(t *testing.T) {
	came := make(chan string, 100)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var event struct{ EventName, Key string }
		err := json.NewDecoder(r.Body).Decode(&event)
		if err == nil && !strings.HasPrefix(event.EventName, "s3:ObjectAccessed:") { // MinIO reports the import's reads
			came <- fmt.Sprintln(r.URL, r.Header.Get("Authorization"), event)
		}
	}))
	t.Cleanup(receiver.Close)
	receives := func(key string) {
		t.Helper()
		select {
		case got := <-came:
			wantSame(t, "the next request", got, "/hook?a=1 Bearer sesame {s3:ObjectCreated:Put photos/"+key+"}\n")
		case <-time.After(time.Minute):
			t.Fatal("no event has come for", key)
		}
	}
	there := startMinIO(t, "MINIO_NOTIFY_WEBHOOK_ENABLE_APP=on", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_APP="+receiver.URL+"/hook?a=1", "MINIO_NOTIFY_WEBHOOK_AUTH_TOKEN_APP=sesame")
	here, dir := startImportSide(t), t.TempDir()
	sh(t, dir, `export MC_CONFIG_DIR=$PWD/mc MC_UPDATE=off MC_HOST_m=$1
		mc() { (exec -a mc mcli "$@"); }
		mc mb m/photos
		mc event add m/photos arn:minio:sqs::APP:webhook --prefix in/
		mc admin config export m >exported
		mc admin config get m notify_webhook >redacted`, fmt.Sprintf("http://%s:%s@%s", there.root.AccessKey, there.root.SecretKey, there.address))
	there.put("photos", "in/first", "at MinIO", nil)
	receives("in/first")

	here.imports(there, 1, "give --minio-config", "--all")
	here.imports(there, 1, "without their token", "--all", "--minio-config", filepath.Join(dir, "redacted"))
	here.imports(there, 1, "--skip unsent_events", "--all", "--minio-config", filepath.Join(dir, "exported"), "--dry-run")
	complete := []string{"--all", "--minio-config", filepath.Join(dir, "exported"), "--skip", "unsent_events"}
	here.imports(there, 0, "'bucketdb bucket webhook photos --on'", complete...)
	here.put("photos", "in/second", "while it is off", nil)
	cli(t, here.node, "bucket", "webhook", "photos", "--on")
	here.imports(there, 0, "", complete...)
	here.put("photos", "outside", "the filter", nil)
	here.put("photos", "in/third", "after it is turned on", nil)
	receives("in/third")
}

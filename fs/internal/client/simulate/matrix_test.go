package simulate

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/sse"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// otherBucket has no settings. Files come from there.
const otherBucket = "other"

// quietTime is longer than a webhook's debouncing, and than the life of a temporary name.
const quietTime = 20 * time.Second

// setting changes the bucket before it has its files, after that, or both.
type setting struct {
	name          string
	before, after func(*matrix) error
}

// All but the first also have a webhook.
var settings = []setting{
	{name: "plain"},
	{name: "webhook"},
	{name: "quota", before: quota(api.Quota{Bytes: 1 << 30, Files: 1 << 20})},
	{name: "quota-exceeded", after: quota(api.Quota{Bytes: 1, Files: 1})},
	{name: "versioned", before: versioning(true)},
	{name: "versioned-quota-exceeded", before: versioning(true), after: quota(api.Quota{Bytes: 1, Files: 1})},
	{name: "versioning-suspended", before: versioning(true), after: versioning(false)},
	{name: "encrypted", before: func(m *matrix) error { return errorOf(m.admin.SetEncryption(m.ctx, bucket, true)) }},
	{name: "default-retention", before: versioning(true), after: (*matrix).retainByDefault},
	{name: "mount-retention", before: versioning(true), after: func(m *matrix) error {
		return errors.Join(m.retainByDefault(), errorOf(m.admin.SetMountRetention(m.ctx, bucket, true)))
	}},
}

func quota(q api.Quota) func(*matrix) error {
	return func(m *matrix) error { return errorOf(m.admin.SetQuota(m.ctx, bucket, q)) }
}

func versioning(on bool) func(*matrix) error {
	return func(m *matrix) error {
		m.everVersioned = true
		return errorOf(m.admin.SetVersioning(m.ctx, bucket, on))
	}
}

func (m *matrix) retainByDefault() error {
	rule := &types.ObjectLockRule{DefaultRetention: &types.DefaultRetention{Mode: types.ObjectLockRetentionModeCompliance, Days: new(int32(1))}}
	return errorOf(m.adminS3.PutObjectLockConfiguration(m.ctx, &s3.PutObjectLockConfigurationInput{Bucket: new(bucket),
		ObjectLockConfiguration: &types.ObjectLockConfiguration{ObjectLockEnabled: types.ObjectLockEnabledEnabled, Rule: rule}}))
}

func errorOf[T any](_ T, err error) error { return err }

// TestMatrix makes every change through every API under every bucket setting, as a restricted user, and
// compares the outcomes with testdata/matrix. Its README explains those files.
func TestMatrix(t *testing.T) {
	for _, set := range settings {
		t.Run(set.name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				got := runMatrix(t, set, 1)
				if os.Getenv("BUCKETDB_WRITE_MATRIX") == "1" {
					must(t, os.WriteFile(set.file(), []byte(got), 0o644))
				}
				compareRecords(t, got, set.recorded(t))
			})
		})
	}
}

// With several partitions the same changes are transactions, which differ only in their entries.
func TestMatrixDoesNotDependOnPartitions(t *testing.T) {
	need.Long(t)
	for _, set := range settings[1:] {
		t.Run(set.name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				compareRecords(t, withoutEntries(runMatrix(t, set, 3)), withoutEntries(set.recorded(t)))
			})
		})
	}
}

func (s setting) file() string { return filepath.Join("testdata", "matrix", s.name+".txt") }

func (s setting) recorded(t *testing.T) string {
	text, err := os.ReadFile(s.file())
	must(t, err)
	return string(text)
}

func compareRecords(t *testing.T, got, want string) {
	t.Helper()
	gotChanges, wantChanges := strings.Split(got, "\n\n"), strings.Split(want, "\n\n")
	if len(gotChanges) != len(wantChanges) {
		t.Fatalf("%d changes were made, and %d are recorded", len(gotChanges), len(wantChanges))
	}
	for i := range gotChanges {
		if gotChanges[i] != wantChanges[i] {
			t.Errorf("got\n%s\nrecorded\n%s", gotChanges[i], wantChanges[i])
		}
	}
}

// matrix is one node with one setting.
type matrix struct {
	*scenario
	ctx           context.Context
	rest          *api.Client
	s3, adminS3   *s3.Client
	proposed      atomic.Int64 // see countEntry
	events        eventLog
	everVersioned bool
}

// cell is one change through one API, in a directory of its own.
type cell struct {
	*matrix
	change, api string
	prefix      string
	mounted     *program // if the API is a mount
	do          func(*cell) error

	err     error
	entries int64
}

// runMatrix returns the record of a setting.
func runMatrix(t *testing.T, set setting, partitions int) string {
	m := startMatrix(t, partitions)
	if set.name != settings[0].name {
		must(t, errorOf(m.admin.SetWebhook(m.ctx, bucket, api.Webhook{URL: sim.HTTPServer(t, &m.events).URL})))
	}
	if set.before != nil {
		must(t, set.before(m))
	}
	mounted, writeback := m.mount("mount", false, m.users[1]), m.mount("writeback", true, m.users[1])
	defer mounted.unmount()
	defer writeback.unmount()
	var cells []*cell
	for i, ch := range changes {
		for _, c := range []*cell{
			{api: "S3", do: ch.s3}, {api: "REST", do: ch.rest},
			{api: "mount", do: ch.mount, mounted: m.newProgram(mounted)},
			{api: "writeback", do: ch.mount, mounted: m.newProgram(writeback)},
		} {
			if c.matrix, c.change, c.prefix = m, ch.name, fmt.Sprintf("%d-%s/", i, c.api); c.do != nil {
				c.populate(ch.files)
				cells = append(cells, c)
			}
		}
	}
	if set.after != nil {
		must(t, set.after(m))
	}
	time.Sleep(quietTime)
	m.events.start()
	for _, c := range cells {
		c.run()
	}
	time.Sleep(quietTime)
	return record(cells)
}

func startMatrix(t *testing.T, partitions int) *matrix {
	m := &matrix{scenario: &scenario{t: t, rng: rand.New(rand.NewPCG(1, 0))}, ctx: t.Context()}
	keys := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(keys, []byte(sse.NewKey(time.Now())), 0o600))
	m.cluster = simcluster.Start(t, simcluster.Options{Nodes: 1, S3: true, Log: &m.log, Server: server.Options{RequireAuth: true},
		Configure: func(c *replication.Config) { c.Partitions, c.EncryptionKeyFile = partitions, keys }})
	m.addBucketAndUser()
	must(t, errorOf(m.admin.CreateBucket(m.ctx, otherBucket, "")))
	must(t, m.admin.Grant(m.ctx, "tenant", api.Grant{Bucket: otherBucket, Role: "write"}))
	m.rest = m.cluster.Client(sim.Net(t).Local, api.ClientOptions{Authorize: m.users[1].Authorize()})
	m.adminS3, m.s3 = m.newS3(m.users[0]), m.newS3(m.users[1])
	m.cluster.Nodes[0].WatchProposals(m.countEntry)
	return m
}

func (m *matrix) newS3(user api.Credentials) *s3.Client {
	transport := &http.Transport{DialContext: sim.Net(m.t).Local.Env().Dial, DisableKeepAlives: true}
	return s3.New(s3.Options{
		BaseEndpoint: new("http://" + m.cluster.Nodes[0].S3), UsePathStyle: true, Region: "us-east-1",
		HTTPClient: &http.Client{Transport: transport}, Retryer: aws.NopRetryer{}, DisableLogOutputChecksumValidationSkipped: true,
		Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: user.AccessKey, SecretAccessKey: user.SecretKey}, nil
		}),
	})
}

// warmUps are files whose removal makes a mount claim their directory, so that it may queue further calls.
var warmUps = []string{"warm1", "warm2", "warm3"}

// populate makes the cell's directory, and the files of change.files.
func (c *cell) populate(files string) {
	// The second put of this file creates the directory for versions, which no cell then has to count.
	names := append([]string{"", warmUps[0], warmUps[0]}, strings.Fields(files)...)
	if c.mounted != nil && c.mounted.writeback {
		names = append(names, warmUps[1:]...)
	}
	for _, file := range names {
		name, data, _ := strings.Cut(file, "=")
		if name, outside := strings.CutPrefix(name, otherBucket+":"); outside {
			must(c.t, errorOf(c.admin.Put(c.ctx, otherBucket, c.key(name), strings.NewReader(data), api.PutOptions{})))
		} else if target, isLink := strings.CutPrefix(data, "@"); isLink {
			must(c.t, c.admin.LinkObject(c.ctx, bucket, c.key(target), c.target(name)))
		} else {
			must(c.t, errorOf(c.admin.Put(c.ctx, bucket, c.key(name), strings.NewReader(data), api.PutOptions{})))
		}
	}
}

func (c *cell) run() {
	const finishing = 100 * time.Millisecond // a transaction may finish after its request
	if p := c.mounted; p != nil {
		listed := p.list(c.at("f").Dir)
		for _, name := range warmUps {
			if listed[name] != 0 {
				p.unlink(c.at(name))
			}
		}
		p.syncAll()
		must(c.t, p.failure)
		time.Sleep(finishing)
	}
	c.proposed.Store(0)
	if c.err = c.do(c); c.mounted != nil {
		c.mounted.syncAll()
		c.err = c.mounted.failure
	}
	time.Sleep(finishing)
	c.entries = c.proposed.Load()
}

func (c *cell) key(name string) string { return c.prefix + name }

func (c *cell) target(name string) api.Target {
	return api.Target{Bucket: bucket, Key: api.Name(c.key(name))}
}

// at looks a name's directories up on the mount.
func (c *cell) at(name string) object.Spot {
	names := strings.Split(c.key(name), "/")
	at := object.Spot{Dir: c.root, Name: names[0]}
	for _, next := range names[1:] {
		at = object.Spot{Dir: c.mounted.lookup(at), Name: next}
	}
	return at
}

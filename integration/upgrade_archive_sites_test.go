package integration

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the archive of two sites of 0.4.0 in the middle of a planned switch: the first is
// demoted, and the second has not been promoted. A backup of the first has its sealed configuration.

// archivedSites is two single nodes. Their directory also has the backup, the configuration key and
// the users' credentials.
type archivedSites struct {
	dir           string
	first, second *harness.Node
}

func newArchivedSites(t *testing.T, binary string) archivedSites {
	s := archivedSites{dir: dataDir(t)}
	node := func(name string) *harness.Node {
		check(t, os.Mkdir(s.path(name), 0o700))
		n := nodeIn(t, s.path(name), "-partitions", "2")
		n.Binary, n.S3 = binary, addresses(t, 1)[0]
		return n
	}
	s.first, s.second = node("first"), node("second")
	return s
}

func (s archivedSites) path(name string) string { return filepath.Join(s.dir, name) }

// run runs a command of the node's build, in which DIR is the directory.
func (s archivedSites) run(t *testing.T, n *harness.Node, command string) string {
	t.Helper()
	args := strings.Fields(command)
	for i := range args {
		args[i] = strings.Replace(args[i], "DIR", s.dir, 1)
	}
	return runBuild(t, n.Binary, n, args...)
}

func writeSites(t *testing.T) (dir string) {
	s := newArchivedSites(t, releasedBinary(t, released.Fourth))
	moveToArchiveHost(s.first, s.second)
	for user, n := range map[string]*harness.Node{"ana": s.first, "main-site": s.second} {
		check(t, n.Start(t.Context()))
		check(t, os.WriteFile(s.path(user), []byte(s.run(t, n, "user add "+user)), 0o600))
	}
	check(t, os.WriteFile(s.path("object"), seededBytes("work/object", 10), 0o600))
	s.run(t, s.second, "mirror accept main-site --buckets 7 --quota 1G")
	for _, command := range []string{
		"mb work", "cp DIR/object bd://work/object", "grant ana work read", "user limit ana --buckets 0",
		"remote add dr --credentials-file DIR/main-site --endpoint " + s.second.URL(),
		"mirror add * dr --key-file DIR/site.key --every 1s",
		"backup create DIR/backup work",
		"mirror demote *",
	} {
		s.run(t, s.first, command)
	}
	check(t, errors.Join(s.first.Stop(), s.second.Kill()))
	return s.dir
}

func TestArchivedSitesAndSealedBackupOpenWhole(t *testing.T) {
	for _, phase := range []string{"open", "finished"} {
		t.Run(phase, func(t *testing.T) {
			s := newArchivedSites(t, bin(t))
			unpackStore(t, released.Fourth.Name()+"-sites", s.dir, writeSites)
			for _, n := range []*harness.Node{s.first, s.second} {
				check(t, n.Start(t.Context()))
				if phase == "finished" {
					finishUpgrade(t, []*harness.Node{n})
				}
			}
			s.verifyStandby(t)
			s.run(t, s.second, "mirror promote * --key-file DIR/site.key --yes")
			s.wantService(t, s.second)
			verifyInvariants(t, []*harness.Node{s.first, s.second})
		})
	}
	t.Run("backup", func(t *testing.T) {
		s := archivedSites{dir: t.TempDir()}
		unpackStore(t, released.Fourth.Name()+"-sites", s.dir, writeSites)
		n := startGateNode(t, bin(t)).node
		s.run(t, n, "backup check DIR/backup")
		s.run(t, n, "backup restore DIR/backup --with-configuration --key-file DIR/site.key --yes")
		s.wantService(t, n)
	})
}

func (s archivedSites) verifyStandby(t *testing.T) {
	first, second := client(t, s.first, api.ClientOptions{}), client(t, s.second, api.ClientOptions{})
	if site, err := first.Site(t.Context()); err != nil || !site.StandsBy || site.Key == "" || site.Outbound == nil || !site.Outbound.Demoted {
		t.Errorf("the first site is %+v: %v", site, err)
	}
	if site, err := second.Site(t.Context()); err != nil || site.Inbound == nil || site.Inbound.Terms.Buckets != 7 || site.Inbound.Promoted || len(site.Configurations) == 0 {
		t.Errorf("the second site is %+v: %v", site, err)
	}
	_, err := s3Client(s.first.S3, s.keyOfAna(t)).GetObject(t.Context(), &s3.GetObjectInput{Bucket: new("work"), Key: new("object")})
	wantS3ErrorCode(t, "a read by a user who travels", err, "AccessDenied")
	for _, c := range []*api.Client{first, second} {
		_, err := c.Put(t.Context(), "work", "refused", bytes.NewReader(nil), api.PutOptions{})
		wantErrorKind(t, "a write to a site that stands by", err, object.KindReadOnly)
	}
}

// wantService checks that a node takes writes, and has the first site's user with its key, role and limit.
func (s archivedSites) wantService(t *testing.T, n *harness.Node) {
	f := bucketFixture(&gateStore{s3Address: n.S3}, "work")
	f.connect(t, n)
	f.key = s.keyOfAna(t)
	f.put(t, "accepted", nil)
	f.wantReadRole(t, s3Client(n.S3, f.key))
	verifyUserLimits(t, f)
}

func (s archivedSites) keyOfAna(t *testing.T) api.Credentials {
	text, err := os.ReadFile(s.path("ana"))
	check(t, err)
	key, err := api.ParseCredentials(string(text))
	check(t, err)
	return key
}

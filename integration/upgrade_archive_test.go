package integration

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// This file has the data gate on the stores in testdata/stores, which needs no released binary. They
// are opened at other addresses and years after they were written, so they have no record that lasts
// only as long as a lease or a session. TestReleasedDataOpensWhole has those.

func TestArchivedStoreOpensWhole(t *testing.T) { verifyArchivedStore(t, latestBase()) }

func TestArchivedStoreWithAHeldUpgradeOpensWhole(t *testing.T) {
	verifyArchivedStore(t, heldBase(released.Fourth))
}

func TestArchivedStoreOfFourthReleaseOpensWhole(t *testing.T) {
	verifyArchivedStore(t, baseAt(released.Fourth))
}

func TestArchivedStoreOfThirdReleaseOpensWhole(t *testing.T) {
	verifyArchivedStore(t, baseAt(released.Third))
}

func TestArchivedStoreOfSecondReleaseOpensWhole(t *testing.T) {
	verifyArchivedStore(t, baseAt(released.Second))
}

func TestArchivedStoreOfFirstReleaseOpensWhole(t *testing.T) {
	verifyArchivedStore(t, baseAt(released.First))
}

func verifyArchivedStore(t *testing.T, base upgradeBase) {
	if base != latestBase() {
		need.Long(t)
	}
	need.FUSE(t)
	a := unpackArchivedStore(t, base)
	a.upgrade(t, a.cluster)
	a.reconnect(t)
	a.verifyWhole(t, a.cluster, a.records, a.backup)
}

// kinds returns the kinds of records that the store has.
func (s *gateStore) kinds() (kinds []recordKind) {
	if !s.archived {
		return recordKinds(s.upgradeBase)
	}
	for _, kind := range recordKinds(s.upgradeBase) {
		switch kind.name {
		case "draft", "file-lock", "idempotency", "claim", "queued-batch", "quota-grant", "invitation":
			continue
		case "files", "links", "xattrs", "batches", "mirror": // these use root's files through the mount
			verify := kind.verify
			kind.verify = func(t *testing.T, f recordFixture) { need.Root(t); verify(t, f) }
		case "provider":
			kind.verify = verifyProviderSettings
		case "webhook":
			kind.verify = verifyWebhookSettings
		}
		kinds = append(kinds, kind)
	}
	return kinds
}

// prepareForArchive has a bucket store its repetitive content as it would store random bytes.
func (f recordFixture) prepareForArchive(t *testing.T) {
	if f.kind.name != "multipart" { // whose large part is meant to be compressed
		_, err := f.rest.SetCompression(t.Context(), f.bucket, "none")
		check(t, err)
	}
}

// archiveHost is the loopback address of all servers while a store is written. The store goes on
// calling them, and must not reach another test that has got one of their ports.
const archiveHost = "127.0.78.1"

func atArchiveHost(address string) string {
	return strings.Replace(address, "127.0.0.1", archiveHost, 1)
}

func moveToArchiveHost(nodes ...*harness.Node) {
	for _, n := range nodes {
		n.API, n.Peer = atArchiveHost(n.API), atArchiveHost(n.Peer)
		for i := range n.Join {
			n.Join[i] = atArchiveHost(n.Join[i])
		}
	}
}

// env is that of the servers whose addresses the store records.
func (s *gateStore) env() (env inject.Env) {
	if s.archived {
		env.Listen = func(ctx context.Context, network, address string) (net.Listener, error) {
			return new(net.ListenConfig).Listen(ctx, network, atArchiveHost(address))
		}
	}
	return env
}

// unpackStore puts an archive into dir. With BUCKETDB_RECORD_FIXTURE=1 it first records a missing one,
// from the directory that write returns.
func unpackStore(t *testing.T, name, dir string, write func(*testing.T) string) {
	t.Helper()
	path := filepath.Join("testdata", "stores", name+".tar.zst")
	if _, err := os.Stat(path); err != nil && os.Getenv("BUCKETDB_RECORD_FIXTURE") == "1" {
		t.Run("record", func(t *testing.T) {
			need.Root(t) // for owners and devices
			written := write(t)
			if !t.Failed() {
				// Badger's memtable logs are not synced, so a power cut may shorten them too.
				sh(t, written, `rm */log; find . -name "*.mem" -exec truncate -s 4K {} +`)
				check(t, released.Pack(written, path))
			}
		})
	}
	check(t, released.Unpack(path, dir))
}

const manifestFile = "records.json"

// storeManifest has the names that the release chose.
type storeManifest struct {
	FirstBackup string
	Records     []archivedRecord
}

// archivedRecord is what lasts of a writtenRecord.
type archivedRecord struct {
	Kind, Place, Bucket, UploadID, URL string
	ETags                              map[string]string
	VersionIDs, Keys                   []string
	Key, Revoked                       [2]string
}

func (s *gateStore) writeForArchive(t *testing.T) (dir string) {
	records, saved := s.writeAndKill(t, s.startReleasedCluster(t))
	manifest := storeManifest{FirstBackup: saved.firstSnapshot}
	for _, r := range records {
		manifest.Records = append(manifest.Records, archivedRecord{r.kind.name, r.place, r.bucket, r.uploadID, r.url, r.etags, r.versionIDs, r.keys,
			[2]string{r.key.AccessKey, r.key.SecretKey}, [2]string{r.revoked.AccessKey, r.revoked.SecretKey}})
	}
	text, err := json.Marshal(manifest)
	check(t, errors.Join(err, os.WriteFile(filepath.Join(s.dir, manifestFile), text, 0o600)))
	return s.dir
}

// archivedStore is a cluster from an archive.
type archivedStore struct {
	*gateStore
	cluster *harness.Cluster
	records []*writtenRecord
	backup  *releasedBackup
}

func unpackArchivedStore(t *testing.T, base upgradeBase) *archivedStore {
	t.Helper()
	a := &archivedStore{gateStore: &gateStore{upgradeBase: base, archived: true, dir: dataDir(t)}}
	a.cluster = a.newCluster(t, bin(t))
	unpackStore(t, base.String(), a.dir, (&gateStore{upgradeBase: base, archived: true}).writeForArchive)
	a.readManifest(t)
	for i, n := range a.nodes { // all have moved, so each needs the others' addresses
		n.Join = []string{a.nodes[(i+1)%3].Peer, a.nodes[(i+2)%3].Peer}
	}
	return a
}

// reconnect connects the clients, and the cluster's mirrors, to the nodes, which must be running.
func (a *archivedStore) reconnect(t *testing.T) {
	a.connect(t, a.nodes[0])
	for _, r := range a.records {
		if r.kind.name == "mirror" { // the cluster is its own remote, and has moved
			recordFixture{a.gateStore, r}.setRemote(t)
		}
	}
}

func (a *archivedStore) readManifest(t *testing.T) {
	var manifest storeManifest
	text, err := os.ReadFile(filepath.Join(a.dir, manifestFile))
	check(t, errors.Join(err, json.Unmarshal(text, &manifest)))
	a.backup = &releasedBackup{dir: filepath.Join(a.dir, "backup"), firstSnapshot: manifest.FirstBackup}
	for _, kind := range append(a.kinds(), journalKind()) {
		before := len(a.records)
		for _, r := range manifest.Records {
			if r.Kind == kind.name {
				a.records = append(a.records, &writtenRecord{kind: kind, place: r.Place, bucket: r.Bucket, uploadID: r.UploadID, url: r.URL,
					etags: r.ETags, versionIDs: r.VersionIDs, keys: r.Keys,
					key:     api.Credentials{AccessKey: r.Key[0], SecretKey: r.Key[1]},
					revoked: api.Credentials{AccessKey: r.Revoked[0], SecretKey: r.Revoked[1]}})
			}
		}
		if len(a.records) == before && kind.write != nil {
			t.Fatalf("the archive has no record of the kind %s: record it again", kind.name)
		}
	}
	wantSame(t, "records of known kinds", len(a.records), len(manifest.Records))
}

package integration

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// recordKind is one kind of stored state. Each kind gets a bucket of its own.
type recordKind struct {
	name string
	// write runs against the released build. verify runs against this build, and may change the
	// bucket to show that a rule still acts. It runs again once the upgrade is finished.
	write, verify func(t *testing.T, f recordFixture)
	// inBackup means that verify must also pass on a bucket restored from a backup.
	inBackup bool
}

// recordKinds lists everything that a release stores. See docs/develop/format.md for adding a row.
func recordKinds(base upgradeBase) []recordKind {
	kinds := []recordKind{
		{"objects", writeObjects, verifyObjects, true},
		{"compression", writeCompressed, verifyCompressed, true},
		{"shared-chunks", writeSharedChunks, verifySharedChunks, true},
		{erasureKind, writeErasureCoded, verifyErasureCoded, false},
		{"scheme-change", writeSchemeChange, verifySchemeChange, false},
		{"files", writeFiles, verifyFiles, true},
		{"sparse", writeSparseFile, verifySparseFile, true},
		{"links", writeLinks, verifyLinks, true},
		{"special-files", writeSpecialFiles, verifySpecialFiles, true},
		{"xattrs", writeXattrsAndACLs, verifyXattrsAndACLs, true},
		{"s3-attributes", writeS3Attributes, verifyS3Attributes, true},
		{"versions", writeVersions, verifyVersions, false},
		{"object-lock", writeObjectLock, verifyObjectLock, false},
		{"sse-s3", writeSSES3, verifySSES3, true},
		{"sse-c", writeSSEC, verifySSEC, false},
		{"multipart", writeOpenUpload, verifyOpenUpload, false},
		{"draft", writeDraft, verifyDraft, false},
		{"file-lock", writeFileLock, verifyFileLock, false},
		{"idempotency", writeStoredResult, verifyStoredResult, false},
		{"users", writeUser, verifyUser, false},
		{"quota", writeQuota, verifyQuota, true},
		{"policy", writePolicy, verifyPolicy, true},
		{"cors", writeCORS, verifyCORS, true},
		{"lifecycle", writeLifecycle, verifyLifecycle, false},
		{"settings", writeSettings, verifySettings, false},
	}
	if base.release != released.First {
		kinds = append(kinds,
			recordKind{"snapshots", writeSnapshots, verifySnapshots, false},
			recordKind{"batches", writeBatches, verifyBatches, true},
			recordKind{"claim", writeClaim, verifyClaim, false},
			recordKind{"queued-batch", writeQueuedBatch, verifyQueuedBatch, false})
	}
	if !base.release.Before(released.Third) {
		kinds = append(kinds,
			recordKind{"packs", writePacks, verifyPacks, false},
			recordKind{"whiteout", writeWhiteout, verifyWhiteout, true},
			recordKind{"added-partition", writeAddedPartition, verifyAddedPartition, false},
			recordKind{"mirror", writeMirror, verifyMirror, false},
			recordKind{"provider", writeProvider, verifyProvider, false},
			recordKind{"quota-grant", writeQuotaGrant, verifyQuotaGrant, false})
	}
	if !base.release.Before(released.Fourth) {
		kinds = append(kinds,
			recordKind{"paused-job", writePausedJob, verifyPausedJob, false},
			recordKind{"version-edits", writeVersionEdits, verifyVersionEdits, false},
			recordKind{"encrypted-arrivals", writeEncryptedArrivals, verifyEncryptedArrivals, false},
			recordKind{"unfinished-data", writeUnfinishedData, verifyUnfinishedData, false})
	}
	if formats.Revisions.In(base.floor()) {
		kinds = append(kinds,
			recordKind{"user-limits", writeUserLimits, verifyUserLimits, false},
			recordKind{"mount-retention", writeMountRetention, verifyMountRetention, false})
	}
	if formats.Rules24.In(base.floor()) {
		kinds = append(kinds,
			recordKind{"disabled-user", writeDisabledUser, verifyDisabledUser, false},
			recordKind{"key-rotation", writeKeyRotation, verifyKeyRotation, false},
			recordKind{"invitation", writeInvitation, verifyInvitation, false},
			recordKind{"imported-version", writeImportedVersion, verifyImportedVersion, false},
			recordKind{"version-acls", writeVersionACLs, verifyVersionACLs, false},
			recordKind{"queued-log", writeQueuedLog, verifyQueuedLog, true},
			recordKind{"webhook-off", writeWebhookOff, verifyWebhookOff, false})
	}
	return append(kinds, recordKind{"webhook", writeWebhook, verifyWebhook, false}) // last: one of its events takes seconds
}

// Every kind is written twice, because stored records and log entries are different formats.
const (
	inTables = "tables" // flushed to Badger's tables by a clean shutdown
	inWAL    = "wal"    // written afterwards, and only in the write-ahead log at the kill
)

// A released build writes every kind of record and two backups, and this build verifies them.
func TestReleasedDataOpensWhole(t *testing.T) { verifyReleasedData(t, latestBase()) }

func verifyReleasedData(t *testing.T, base upgradeBase) {
	need.FUSE(t)
	s := &gateStore{upgradeBase: base}
	c := s.startReleasedCluster(t)
	records, saved := s.writeAndKill(t, c)
	s.webhooks.accept()
	s.upgrade(t, c)
	s.verifyWhole(t, c, records, saved)
}

// writeAndKill has the release write every kind of record and two backups, and kills its nodes.
func (s *gateStore) writeAndKill(t *testing.T, c *harness.Cluster) ([]*writtenRecord, *releasedBackup) {
	saved := &releasedBackup{dir: filepath.Join(s.dir, "backup")}
	records := writeEveryKind(t, s, inTables)
	saved.writeFull(t, s, records)
	for _, n := range c.Nodes {
		check(t, n.Stop())
	}
	tables := badgerTables(t, c)
	restartCluster(t, c)

	records = append(records, writeEveryKind(t, s, inWAL)...)
	saved.writeIncremental(t, s, records)
	if s.release == released.Second { // the only one that writes the chunk journal
		records = append(records, writeJournaled(t, c, s))
	}
	for _, n := range c.Nodes {
		check(t, n.Kill())
		loseJournaledFiles(t, n)
	}
	if now := badgerTables(t, c); !slices.Equal(now, tables) {
		t.Fatalf("the second set of records is not only in the log: tables %q became %q", tables, now)
	}
	return records, saved
}

// verifyWhole verifies the store and the backups with this build. It then finishes the upgrade, and
// verifies the store again.
func (s *gateStore) verifyWhole(t *testing.T, c *harness.Cluster, records []*writtenRecord, saved *releasedBackup) {
	s.mountAll(t)
	// Later steps poll, and would only time out on a store that has lost records.
	if verifyRecords(t, "store", s, records); t.Failed() {
		return
	}
	t.Run("invariants", func(t *testing.T) { verifyInvariants(t, c.Nodes) })
	t.Run("backup", func(t *testing.T) { saved.verify(t, s, records) })
	s.finishUpgrade(t)
	verifyRecords(t, "finished", s, records)
	t.Run("invariants when finished", func(t *testing.T) { verifyInvariants(t, c.Nodes) })
	t.Run("parity", func(t *testing.T) {
		check(t, c.Nodes[2].Stop())
		for _, r := range records {
			if r.kind.name == erasureKind {
				verifyErasureCoded(t, recordFixture{s, r})
			}
		}
	})
}

// writeEveryKind writes one record of each kind through the released server and mount.
func writeEveryKind(t *testing.T, s *gateStore, place string) (records []*writtenRecord) {
	t.Helper()
	s.mountAll(t)
	for _, kind := range s.kinds() {
		r := &writtenRecord{kind: kind, place: place, bucket: kind.name + "-" + place}
		_, err := s.rest.CreateBucket(t.Context(), r.bucket, "")
		check(t, err)
		if s.archived {
			recordFixture{s, r}.prepareForArchive(t)
		}
		kind.write(t, recordFixture{s, r})
		records = append(records, r)
	}
	check(t, s.mount.Unmount())
	return records
}

func verifyRecords(t *testing.T, name string, s *gateStore, records []*writtenRecord) {
	t.Run(name, func(t *testing.T) {
		for _, r := range records {
			t.Run(r.bucket, func(t *testing.T) { r.kind.verify(t, recordFixture{s, r}) })
		}
	})
}

// finishUpgrade switches the cluster to the formats of this build, which it must not use yet.
func (s *gateStore) finishUpgrade(t *testing.T) {
	t.Helper()
	status := func() api.Upgrade {
		u, err := s.rest.Upgrade(t.Context())
		check(t, err)
		return u
	}
	wantSame(t, "protocol before the upgrade is finished", status().Protocol, formats.PreviousProtocol)
	wantSame(t, "state of the upgrade", status().State, api.UpgradePending)
	check(t, s.rest.FinishUpgrade(t.Context()))
	eventually(t, "the protocol of this build", func() bool { return status().Protocol == formats.Protocol })
	s.finished = true
}

// restartCluster starts all nodes together: none becomes ready without a quorum.
func restartCluster(t *testing.T, c *harness.Cluster) {
	t.Helper()
	for _, n := range c.Nodes {
		check(t, n.Launch())
	}
	check(t, c.Ready(t.Context()))
	check(t, c.Settled(t.Context(), c.Nodes[0], len(c.Nodes), settleTime))
}

// badgerTables lists the table files of all nodes. Each node must have one.
func badgerTables(t *testing.T, c *harness.Cluster) (all []string) {
	t.Helper()
	for _, n := range c.Nodes {
		tables, err := filepath.Glob(filepath.Join(n.Metadata(), "badger", "badger", "*.sst"))
		check(t, err)
		if len(tables) == 0 {
			t.Fatalf("node %s has no Badger table", n.ID)
		}
		all = append(all, tables...)
	}
	return all
}

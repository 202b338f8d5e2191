package replication

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/group"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// partitionFixture is a partition's whole log, and the records that the recording build made of it.
type partitionFixture struct {
	Partition object.PartitionID
	Entries   []group.Entry
	Records   map[string]string // in hexadecimal
}

func fixturePath(protocol uint64) string {
	if revision := formats.RevisionOf(protocol); revision != 0 {
		return filepath.Join("testdata", fmt.Sprintf("protocol%d-r%d.json", protocol, revision))
	}
	return filepath.Join("testdata", fmt.Sprintf("protocol%d.json", protocol))
}

// Replicas of different builds must make the same records of the same log. Protocol 7 is covered by
// the data gate. With BUCKETDB_RECORD_FIXTURE=1 the test records a missing fixture first.
func TestRecordedLogsReplayToTheSameRecords(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		if _, err := os.Stat(fixturePath(transport.MaxVersion)); err != nil && os.Getenv("BUCKETDB_RECORD_FIXTURE") == "1" {
			recordFixture(t)
		}
		for protocol := uint64(8); protocol <= transport.MaxVersion; protocol++ {
			text, err := os.ReadFile(fixturePath(protocol))
			must(t, err)
			var partitions []partitionFixture
			must(t, json.Unmarshal(text, &partitions))
			db, err := meta.Open(meta.Options{InMemory: true})
			must(t, err)
			defer db.Close()
			keys, size := db.MaxTxn()
			for _, want := range partitions {
				store := db.Partition(want.Partition)
				machine := namespace.New(namespace.Options{Partition: want.Partition, Store: store, MaxKeys: keys, MaxBytes: size, Logger: slog.New(slog.DiscardHandler)})
				_, err := machine.Apply(want.Entries)
				must(t, err)
				got := recordsOf(t, store)
				if len(got) != len(want.Records) {
					t.Errorf("protocol %d, partition %d: %d records, want %d", protocol, want.Partition, len(got), len(want.Records))
				}
				for key, value := range want.Records {
					if got[key] != value {
						t.Errorf("protocol %d, partition %d, key %s:\n got %s\nwant %s", protocol, want.Partition, key, got[key], value)
					}
				}
			}
		}
	})
}

func recordsOf(t *testing.T, store *meta.Partition) map[string]string {
	t.Helper()
	v := store.View()
	defer v.Close()
	records := map[string]string{}
	must(t, v.Ascend(nil, nil, func(key, value []byte) (bool, error) {
		records[fmt.Sprintf("%x", key)] = fmt.Sprintf("%x", value)
		return true, nil
	}))
	return records
}

// usePreviousFeatures leaves every operation of 0.3.0 in the logs of a new node.
func usePreviousFeatures(t *testing.T, n *Node) {
	ctx := t.Context()
	_, err := n.CreateBucket(ctx, "box", "me")
	must(t, err)
	root := boxRoot(t, n)
	createIn(t, n, root, "drop", NewNode{Type: object.TypeDirectory, Mode: 0o2770, UID: 11, GID: 12})
	described := map[string]string{"mtime": "1000.5", "mode": "33188", "uid": "5", "md5chksum": "x", "author": "ana"}
	putWith(t, n, "drop/day/kept", "one", PutOptions{Meta: described})
	putWith(t, n, "drop/folder/", "", PutOptions{})
	_, _, err = n.Write(ctx, putWith(t, n, "drop/edited", "one", PutOptions{Meta: described}).ID, 1, strings.NewReader("x"), WriteOptions{Size: 1})
	must(t, err)
	writeAt(t, n, createIn(t, n, root, "whole", NewNode{Type: object.TypeRegular, Mode: 0o644}), 0, randomBytes(1, 40_000))
	must(t, n.RenameObject(ctx, "box", "whole", "box", "drop/day/whole", RenameFlags{}))
	must(t, n.RenameObject(ctx, "box", "drop/day/", "box", "moved/", RenameFlags{}))
	useClaims(t, n, root)
	locked, owner := createIn(t, n, root, "locked", NewNode{Type: object.TypeRegular, Mode: 0o644}), newLocker(t, n)
	owner.lock(locked, exclusive(1, 0, 9))
	owner.lock(locked, marker(1, 7))
	useSnapshots(t, n)
	useWhiteouts(t, n)
	useTrees(t, n, root)
	useSplits(t, n)
	useRepair(t, n)
	useLostSplit(t, n)
	useSplitBatches(t, n)
	useForeignEvents(t, n)
	must(t, n.SetVersioning(ctx, "box", true))
	file := mustPut(t, n, "log", randomBytes(2, 100_000)).Inode.ID
	for i := range 3 {
		must(t, n.Snap(ctx, file, root, "log"))
		writeAt(t, n, file, 1000*i, bytes.Repeat([]byte("a line\n"), 3))
	}
	useVersionLinks(t, n)
	useVersionedBatches(t, n)
	putWith(t, n, "over", "old", PutOptions{})
	must(t, errors.Join(n.Rename(ctx, root, "log", root, "over", RenameFlags{}), n.Unlink(ctx, root, "over")))
	useGrants(t, n)
	useGrowth(t, n)
	useSignIn(t, n, root)
	useMirrors(t, n)
}

// useUserLimits sets limits, and creates one bucket more than they allow.
func useUserLimits(t *testing.T, n *Node) {
	ctx, claims := t.Context(), []control.Claim{{Name: "groups", Value: "guests"}}
	must(t, n.ChangeSignIn(ctx, control.SignIn{Provider: "corp", Rule: &control.Rule{Claims: claims, Grant: control.Grant{Bucket: object.RootInode, Role: control.RoleRead}}}))
	must(t, n.SetLimits(ctx, control.SetLimits{User: control.AllUsers, Set: control.Limits{control.LimitBuckets: 1, control.LimitPublic: 0}}))
	must(t, n.SetLimits(ctx, control.SetLimits{Provider: "corp", Claims: claims, Set: control.Limits{control.LimitRequests: 100}}))
	o := BucketOptions{Owner: "corp:ana", Allowance: Allowance{Creator: "corp:ana", Buckets: 1, Quota: Quota{Bytes: 1 << 20}}}
	_, err := n.MakeBucket(ctx, "allowed", o)
	must(t, err)
	_, err = n.MakeBucket(ctx, "one-too-many", o)
	assert.Kind(t, err, object.KindQuota)
}

// useForest adds random changes across buckets. They may take so long that the logs are trimmed.
func useForest(t *testing.T, n *Node) {
	forest := newForest(t, n)
	forest.run(60)
	forest.checkAtRest()
	checkWholeAtRest(t, n)
}

// logsOf returns the log and the records of each partition, and whether entries were trimmed.
func logsOf(t *testing.T, n *Node) (partitions []partitionFixture, trimmed bool) {
	for _, p := range n.coord.Partitions() {
		f := partitionFixture{Partition: p.ID, Records: recordsOf(t, n.meta.Partition(p.ID))}
		for index := uint64(1); index <= n.meta.Partition(p.ID).Applied(); index++ {
			var e raft.Log
			err := n.wal.Group(p.ID).GetLog(index, &e)
			if errors.Is(err, raft.ErrLogNotFound) {
				trimmed = true
				continue
			}
			if must(t, err); e.Type == raft.LogCommand {
				f.Entries = append(f.Entries, group.Entry{Index: e.Index, Term: e.Term, Data: e.Data})
			}
		}
		partitions = append(partitions, f)
	}
	return partitions, trimmed
}

// usesOfProtocol23 leave every operation of 0.4.0 in the logs of a new node.
func usesOfProtocol23() []func(*testing.T, *Node) {
	return []func(*testing.T, *Node){usePreviousFeatures, useRecount, useBoundHolders, useNamedLinks, useForgottenBuckets,
		useVersionEdits, useMountRetention, useEncryptedArrivals, useWritesAcrossAnEncryption, useEncryptedTree,
		useLinkEvents, usePurges, useOvertakenWrite, useOvertakenArrivals, useTemporaryNames, useUnfinishedData, useUserLimits, useSites,
		useRmdirByName, usePausedJob, useUnlabeledFiles, useForest}
}

// logsOfUses returns the entries that the uses log, and the records that they leave.
func logsOfUses(t *testing.T, n *Node, uses []func(*testing.T, *Node)) (partitions []partitionFixture) {
	for _, use := range uses {
		use(t, n)
		later, _ := logsOf(t, n) // entries that were trimmed before they were read fail the replay
		for i, earlier := range partitions {
			last := earlier.Entries[len(earlier.Entries)-1].Index
			later[i].Entries = append(earlier.Entries, slices.DeleteFunc(later[i].Entries, func(e group.Entry) bool { return e.Index <= last })...)
		}
		partitions = later
	}
	return partitions
}

// recordFixture uses the features of the newest protocol, and saves the logs and their outcome.
func recordFixture(t *testing.T) {
	cfg := configWithKey(t)
	cfg.Partitions = 2
	partitions := logsOfUses(t, openNode(t, cfg), usesOfProtocol23())
	text, err := json.MarshalIndent(partitions, "", " ")
	must(t, err)
	must(t, os.MkdirAll("testdata", 0o755))
	must(t, os.WriteFile(fixturePath(transport.MaxVersion), append(text, '\n'), 0o644))
}

// useRmdirByName removes a directory under the name of another, as after an exchange of the two.
func useRmdirByName(t *testing.T, n *Node) {
	mustPut(t, n, "exchanged/", nil)
	op := namespace.DropDentry{Dir: boxRoot(t, n), Name: "exchanged", Inode: mustPut(t, n, "former/", nil).Inode.ID, ByName: true}
	mut := txn.Mutation{Token: Token{Session: object.ClientID{13}, Seq: 1}}
	if _, err := n.dentries.RemoveDir(t.Context(), mut, op, txn.Resolution{}); !errors.Is(err, txn.ErrAgain) {
		t.Fatalf("the removal returned %v", err)
	}
}

func usePausedJob(t *testing.T, n *Node) {
	_, err := n.PauseJob(t.Context(), "scrub", true)
	must(t, err)
}

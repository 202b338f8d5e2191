package cluster_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/webhooks"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/clock"
	"github.com/skshohagmiah/bucketdb/replication/internal/group"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Replicas of different builds must make the same records of the same log. Protocol 7 is covered by
// the data gate. With BUCKETDB_RECORD_FIXTURE=1 the test records a missing fixture first.
func TestRecordedLogsReplayToTheSameRecords(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		if _, err := os.Stat(FixturePath(transport.MaxVersion)); err != nil && os.Getenv("BUCKETDB_RECORD_FIXTURE") == "1" {
			recordFixture(t)
		}
		for protocol := uint64(8); protocol <= transport.MaxVersion; protocol++ {
			text, err := os.ReadFile(FixturePath(protocol))
			Must(t, err)
			var partitions []PartitionFixture
			Must(t, json.Unmarshal(text, &partitions))
			db, err := meta.Open(meta.Options{InMemory: true})
			Must(t, err)
			defer db.Close()
			keys, size := db.MaxTxn()
			for _, want := range partitions {
				store := db.Partition(want.Partition)
				machine := namespace.New(namespace.Options{Partition: want.Partition, Store: store, MaxKeys: keys, MaxBytes: size, Logger: slog.New(slog.DiscardHandler)})
				_, err := machine.Apply(want.Entries)
				Must(t, err)
				got := RecordsOf(t, store)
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

// usePreviousFeatures leaves every operation of 0.3.0 in the logs of a new node.
func usePreviousFeatures(t *testing.T, n *Node) {
	ctx := t.Context()
	_, err := n.CreateBucket(ctx, "box", "me")
	Must(t, err)
	root := BoxRoot(t, n)
	CreateIn(t, n, root, "drop", replication.NewNode{Type: object.TypeDirectory, Mode: 0o2770, UID: 11, GID: 12})
	described := map[string]string{"mtime": "1000.5", "mode": "33188", "uid": "5", "md5chksum": "x", "author": "ana"}
	PutWith(t, n, "drop/day/kept", "one", replication.PutOptions{Meta: described})
	PutWith(t, n, "drop/folder/", "", replication.PutOptions{})
	_, _, err = n.Write(ctx, PutWith(t, n, "drop/edited", "one", replication.PutOptions{Meta: described}).ID, 1, strings.NewReader("x"), replication.WriteOptions{Size: 1})
	Must(t, err)
	WriteAt(t, n, CreateIn(t, n, root, "whole", replication.NewNode{Type: object.TypeRegular, Mode: 0o644}), 0, RandomBytes(1, 40_000))
	Must(t, n.RenameObject(ctx, "box", "whole", "box", "drop/day/whole", replication.RenameFlags{}))
	Must(t, n.RenameObject(ctx, "box", "drop/day/", "box", "moved/", replication.RenameFlags{}))
	useClaims(t, n, root)
	locked, owner := CreateIn(t, n, root, "locked", replication.NewNode{Type: object.TypeRegular, Mode: 0o644}), NewLocker(t, n)
	owner.Lock(locked, ExclusiveLock(1, 0, 9))
	owner.Lock(locked, MarkerLock(1, 7))
	UseSnapshots(t, n)
	UseWhiteouts(t, n)
	UseSplits(t, n)
	useRepair(t, n)
	useLostSplit(t, n)
	UseSplitLogs(t, n)
	useForeignEvents(t, n)
	Must(t, n.SetVersioning(ctx, "box", true))
	file := MustPut(t, n, "log", RandomBytes(2, 100_000)).Inode.ID
	for i := range 3 {
		Must(t, n.Snap(ctx, file, root, "log"))
		WriteAt(t, n, file, 1000*i, bytes.Repeat([]byte("a line\n"), 3))
	}
	UseVersionLinks(t, n)
	UseVersionedLogs(t, n)
	PutWith(t, n, "over", "old", replication.PutOptions{})
	Must(t, errors.Join(n.Rename(ctx, root, "log", root, "over", replication.RenameFlags{}), n.Unlink(ctx, root, "over")))
	useGrants(t, n)
	useGrowth(t, n)
	useSignIn(t, n, root)
	useMirrors(t, n)
}

// useUserLimits sets limits, and creates one bucket more than they allow.
func useUserLimits(t *testing.T, n *Node) {
	ctx, claims := t.Context(), []control.Claim{{Name: "groups", Value: "guests"}}
	Must(t, n.ChangeSignIn(ctx, control.SignIn{Provider: "corp", Rule: &control.Rule{Claims: claims, Grant: control.Grant{Bucket: object.RootInode, Role: control.RoleRead}}}))
	Must(t, n.SetLimits(ctx, control.SetLimits{User: control.AllUsers, Set: control.Limits{control.LimitBuckets: 1, control.LimitPublic: 0}}))
	Must(t, n.SetLimits(ctx, control.SetLimits{Provider: "corp", Claims: claims, Set: control.Limits{control.LimitRequests: 100}}))
	o := replication.BucketOptions{Owner: "corp:ana", Allowance: replication.Allowance{Creator: "corp:ana", Buckets: 1, Quota: replication.Quota{Bytes: 1 << 20}}}
	_, err := n.MakeBucket(ctx, "allowed", o)
	Must(t, err)
	_, err = n.MakeBucket(ctx, "one-too-many", o)
	assert.Kind(t, err, object.KindQuota)
}

// useForest adds random changes across buckets. They may take so long that the logs are trimmed.
func useForest(t *testing.T, n *Node) {
	forest := NewForest(t, n)
	forest.Run(60)
	forest.CheckAtRest()
	CheckWholeAtRest(t, n)
}

// logsOf returns the log and the records of each partition, and whether entries were trimmed.
func logsOf(t *testing.T, n *Node) (partitions []PartitionFixture, trimmed bool) {
	for _, p := range n.Parts.Coord.Partitions() {
		f := PartitionFixture{Partition: p.ID, Records: RecordsOf(t, n.Parts.Meta.Partition(p.ID))}
		for index := uint64(1); index <= n.Parts.Meta.Partition(p.ID).Applied(); index++ {
			var e raft.Log
			err := n.Parts.WAL.Group(p.ID).GetLog(index, &e)
			if errors.Is(err, raft.ErrLogNotFound) {
				trimmed = true
				continue
			}
			if Must(t, err); e.Type == raft.LogCommand {
				f.Entries = append(f.Entries, group.Entry{Index: e.Index, Term: e.Term, Data: e.Data})
			}
		}
		partitions = append(partitions, f)
	}
	return partitions, trimmed
}

// usesOfProtocol23 leave every operation of 0.4.0 in the logs of a new node.
func usesOfProtocol23() []func(*testing.T, *Node) {
	return []func(*testing.T, *Node){usePreviousFeatures, useRecount, useBoundHolders, UseNamedLinks, UseForgottenBuckets,
		UseVersionEdits, UseMountRetention, UseEncryptedArrivals, UseWritesAcrossAnEncryption, UseEncryptedTree,
		UseLinkEvents, UsePurges, useOvertakenWrite, useOvertakenArrivals, useTemporaryNames, useUnfinishedData, useUserLimits, useSites,
		useRmdirByName, usePausedJob, useUnlabeledFiles, useForest}
}

// usesOfProtocol24 leave every operation of 0.5.0 in the logs of a new node.
func usesOfProtocol24() []func(*testing.T, *Node) {
	uses := slices.Insert(usesOfProtocol23(), 1, useVersionACLs, useDoubtedDate, useQueuedLog, useLocalMkdir, useHistory, useKeyRotation, useInvitations)
	return append(uses, useStandby, useClusterScheme, useSessionReset, UseEscapesFromAMovedTree)
}

// usesOfProtocol25 leave every operation of this release in the logs of a new node.
func usesOfProtocol25() []func(*testing.T, *Node) {
	return slices.Insert(usesOfProtocol24(), 1, useSilentClient, UseLateLimits, useDatabaseLock, useNamesInUse, useConditionalFlushes)
}

// logsOfUses returns the entries that the uses log, and the records that they leave.
func logsOfUses(t *testing.T, n *Node, uses []func(*testing.T, *Node)) (partitions []PartitionFixture) {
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
	cfg := ConfigWithKey(t)
	cfg.Env.MemTable = 0
	cfg.Partitions = 2
	partitions := logsOfUses(t, OpenNode(t, cfg), usesOfProtocol25())
	text, err := json.MarshalIndent(partitions, "", " ")
	Must(t, err)
	Must(t, os.MkdirAll("testdata", 0o755))
	Must(t, os.WriteFile(FixturePath(transport.MaxVersion), append(text, '\n'), 0o644))
}

// useSessionReset replaces the secret that useSignIn has stored.
func useSessionReset(t *testing.T, n *Node) {
	Must(t, n.ChangeSignIn(t.Context(), control.SignIn{RevokeAll: true}))
}

// useClusterScheme creates a bucket with the scheme of the cluster's settings.
func useClusterScheme(t *testing.T, n *Node) {
	two, err := object.NewScheme(1, 1)
	Must(t, err)
	_, err = n.Configure(t.Context(), func(s *replication.Settings) { s.Scheme = two })
	Must(t, err)
	_, err = n.CreateBucket(t.Context(), "two-copies", "me")
	Must(t, err)
	_, err = n.Configure(t.Context(), func(s *replication.Settings) { s.Scheme = object.DefaultScheme })
	Must(t, err)
}

// useKeyRotation lets all users rotate their keys.
func useKeyRotation(t *testing.T, n *Node) {
	Must(t, n.SetLimits(t.Context(), control.SetLimits{User: control.AllUsers, Set: control.Limits{control.LimitRotateKeys: control.Unlimited}}))
}

// useDoubtedDate tries to shorten a lock that has ended only by the later of two disputed dates.
func useDoubtedDate(t *testing.T, n *Node) {
	ctx, ahead := t.Context(), time.Now().Add(time.Hour)
	_, err := n.CreateBucket(ctx, "doubted", "me")
	Must(t, errors.Join(err, n.SetVersioning(ctx, "doubted", true), n.SetLocks(ctx, "doubted", replication.Retention{})))
	o, err := n.Put(ctx, "doubted", "key", strings.NewReader("x"), replication.PutOptions{Size: 1})
	Must(t, err)
	Must(t, n.Relock(ctx, o.Inode.ID, &object.Retention{Mode: object.Compliance, Until: ahead.Add(-time.Minute).UnixNano()}, nil))
	n.Parts.Cluster.Clock.Compare([]clock.Sample{{System: ahead, Best: ahead, Uptime: n.Parts.Cluster.Uptime()}}, 1)
	defer n.Parts.Cluster.Clock.Compare(nil, 0)
	assert.Kind(t, n.Relock(ctx, o.Inode.ID, &object.Retention{}, nil), object.KindPermission)
}

// useHistory imports versions and a marker, and takes a backup's snapshot. Then a mirror changes the lock of one
// version, and deletes another that is locked.
func useHistory(t *testing.T, n *Node) {
	ctx := t.Context()
	b, err := n.CreateBucket(ctx, "history", "me")
	Must(t, err)
	Must(t, errors.Join(n.SetVersioning(ctx, b.Name, true), n.SetLocks(ctx, b.Name, replication.Retention{})))
	put := func(key string, year int, marker bool, replaces uint64) *object.Inode {
		file := &object.Inode{Type: object.TypeRegular, Size: 1, Retain: &object.Retention{Hold: true}}
		e := replication.HistoryEntry{Key: key, ID: api.VersionIDAt(time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC), marker), Marker: marker, Inode: file}
		e, err := n.PutVersion(ctx, b.Name, replication.NewVersion{HistoryEntry: e, Replaces: replaces}, strings.NewReader("x"))
		Must(t, err)
		return e.Inode
	}
	put("deleted", 1991, true, put("deleted", 1990, false, 0).Version)
	relocked := put("relocked", 1990, false, 0)
	put("unlinked", 1990, false, 0)
	edited := put("edited", 1990, false, 0)
	earlier := replication.NewVersion{Precedes: n.VersionOf(ctx, b.Name, edited), HistoryEntry: replication.HistoryEntry{Key: "edited", Noncurrent: true,
		ID: api.VersionIDAt(time.Unix(1, 0), false), Inode: &object.Inode{Type: object.TypeRegular, Size: 1}}}
	shared, err := n.PutVersion(ctx, b.Name, earlier, strings.NewReader("x"))
	Must(t, errors.Join(err, n.SetWebhook(ctx, b.Name, &replication.Webhook{URL: "http://127.0.0.1:1/", Off: true})))
	Must(t, n.SetVersionXattr(ctx, b.Name, "relocked", n.VersionOf(ctx, b.Name, relocked), object.XattrOrigin, []byte("origin")))
	_, err = n.CreateBackupSnapshot(ctx, b.Name, "backup", "me")
	Must(t, errors.Join(err, n.DeleteBackupSnapshot(ctx, b.Name, "backup", "me")))

	mirror := txn.WithGeneration(ctx, SetMirrorState(t, n, b, namespace.MirrorPromoted))
	relocked.Retain, relocked.Local = nil, true
	_, err = n.Parts.Coord.Apply(mirror, relocked.ID.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: relocked.ID, Like: relocked}})
	Must(t, err)
	_, err = n.Parts.Coord.Apply(mirror, b.Root.Partition(), &namespace.Command{Unlink: &namespace.Unlink{Dir: b.Root, Name: "unlinked"}})
	Must(t, err)
	rejoin := &namespace.SetAttr{Inode: shared.Inode.ID, Precedes: namespace.NewSuccessor(relocked)}
	for _, c := range []*namespace.Command{{Splice: &namespace.Splice{Inode: shared.Inode.ID, Length: 1, Data: []byte("y")}},
		{Unlink: &namespace.Unlink{Dir: b.Root, Name: "edited"}}, {SetAttr: rejoin}} {
		_, err = n.Parts.Coord.Apply(mirror, b.Root.Partition(), c)
		Must(t, err)
	}
}

// useLocalMkdir creates a directory beside its parent, and fails to create it again.
func useLocalMkdir(t *testing.T, n *Node) {
	b, err := n.CreateBucket(t.Context(), "beside", "me")
	Must(t, err)
	dir := replication.NewNode{Type: object.TypeDirectory, Mode: 0o755}
	parent := CreateIn(t, n, b.Root, "parent", dir)
	if sub := CreateIn(t, n, parent, "sub", dir); sub.Partition() != parent.Partition() {
		t.Fatalf("directory %s is not beside its parent %s", sub, parent)
	}
	_, _, err = n.Create(t.Context(), parent, "sub", dir, true)
	assert.Kind(t, err, object.KindExists)
}

// useQueuedLog leaves whole claims, trails, each kind of step, runs across partitions, and a refusal.
func useQueuedLog(t *testing.T, n *Node) {
	b, err := n.CreateBucket(t.Context(), "queued", "me")
	Must(t, errors.Join(err, n.SetVersioning(t.Context(), "queued", true)))
	near, far := DirIn(t, n, b.Root, "near", 1), DirIn(t, n, b.Root, "far", 2)
	old := CreateIn(t, n, near, "old", replication.NewNode{Type: object.TypeRegular, Mode: 0o644})
	_, err = n.Link(t.Context(), old, far, "old")
	Must(t, err)
	l := NewLog(t, n, map[string]object.InodeID{"near": near, "far": far, "near/old": old, "far/old": old})
	granted, err := n.Claim(l.Own(), []replication.WantedClaim{{Dir: far, Files: []object.InodeID{old}}, {Dir: near}})
	if err != nil || !granted[0].Held || len(granted[0].Refused) > 0 || !granted[1].Held {
		t.Fatalf("the claims: %+v, %v", granted, err)
	}
	mode := replication.SetAttr{Mode: new(uint32(0o600))}
	xattr := func(op replication.QueuedOp, value []byte) replication.QueuedStep {
		s := l.Step(op, "near/new")
		s.Name, s.Value = "user.note", value
		return s
	}
	l.Send(l.File("near/new", "text"), l.SetAttr("near/new", mode), l.Revise("near/new"), l.Append("near/new", " more"),
		xattr(replication.QueuedSetXattr, []byte("x")), xattr(replication.QueuedRemoveXattr, nil), l.Write("near/old", 0, "old"))
	l.Send(l.File("near/copy", ""), l.Copy("near/new", "near/copy", 4), l.Mkdir("near/sub"), l.Rmdir("near/sub"),
		l.Link("near/new", "far/link"), l.Rename("near/copy", "far/link"), l.Unlink("far/old"))
	Must(t, n.Unclaim(l.Own(), append(granted[0].Claims, granted[1].Claims...)))
	WriteAt(t, n, old, 0, []byte("another client's"))
	_, err = l.Try(false, l.Write("near/old", 0, "late"))
	assert.Kind(t, err, object.KindConflict)
	Must(t, n.Unlink(t.Context(), near, "old"))
}

// useRmdirByName removes a directory under the name of another, as after an exchange of the two.
func useRmdirByName(t *testing.T, n *Node) {
	MustPut(t, n, "exchanged/", nil)
	op := namespace.DropDentry{Dir: BoxRoot(t, n), Name: "exchanged", Inode: MustPut(t, n, "former/", nil).Inode.ID, ByName: true}
	mut := txn.Mutation{Token: replication.Token{Session: object.ClientID{13}, Seq: 1}}
	if _, err := n.Parts.Dentries.RemoveDir(t.Context(), mut, op, txn.Resolution{}); !errors.Is(err, txn.ErrAgain) {
		t.Fatalf("the removal returned %v", err)
	}
}

func usePausedJob(t *testing.T, n *Node) {
	_, err := n.PauseJob(t.Context(), "scrub", true)
	Must(t, err)
}

// useClaims leaves claims, marks and reserved IDs in a directory of root.
func useClaims(t *testing.T, n *Node, root object.InodeID) {
	h := NewHolder(t, n)
	dir, _, err := h.Create(replication.DelegatedCreation{Dir: root, Name: "claimed", Node: replication.NewNode{Type: object.TypeDirectory, Mode: 0o2755, GID: 7}}, "")
	Must(t, err)
	first, _, err := h.Create(replication.DelegatedCreation{Dir: dir.ID, Name: "first", Reserve: true}, "")
	Must(t, err)
	_, _, err = h.Create(replication.DelegatedCreation{Dir: dir.ID, Name: "second", ID: first.ID + 1, Write: replication.WriteOptions{Attr: replication.SetAttr{GID: new(uint32(9))}}}, "text")
	Must(t, err)
	Must(t, n.Unclaim(h.Own(), []replication.DelegationClaim{{Dir: dir.ID, Index: h.ClaimNames(dir.ID)}}))
	h.ClaimNames(dir.ID, "first")
}

// useBoundHolders reserves inode IDs under both IDs of a holder, and spends each under the other.
func useBoundHolders(t *testing.T, n *Node) {
	b, err := n.CreateBucket(t.Context(), "bound", "ana")
	Must(t, err)
	h := NewHolder(t, n)
	create := func(user, name string, id object.InodeID) object.InodeID {
		made, _, err := n.CreateDelegated(replication.WithHolderOf(h.Own(), h.ID, user), replication.DelegatedCreation{Dir: b.Root, Name: name,
			Node: replication.NewNode{Type: object.TypeRegular, Mode: 0o644}, Body: strings.NewReader(""), ID: id, Reserve: id == 0})
		Must(t, err)
		return made.ID
	}
	create("ana", "b", create("", "a", 0)+1)
	create("", "d", create("ana", "c", 0)+1)
}

// useOvertakenArrivals has each condition of an arrival refused once.
func useOvertakenArrivals(t *testing.T, n *Node) {
	_, err := n.SetQuota(t.Context(), "box", replication.Quota{}) // or a queue would need a grant
	Must(t, err)
	for _, how := range []string{"together", "split"} {
		for _, name := range []string{"put", "create", "rename", "queued create"} {
			Arrange(t, n, how, how+" overtaken "+name).WantLatest(Arrivals[name], Departures["unlink"])
		}
		for _, name := range []string{"rename", "queued unlink"} {
			Arrange(t, n, how, how+" left by "+name).WantLatest(Arrivals["put"], Departures[name])
		}
	}
	p := Arrange(t, n, "together", "linked late")
	assert.Kind(t, p.LinkAgain(func() { BeforeEntry(n, func(c *namespace.Command) bool { return c.SetAttr != nil }, p.Mark) }), object.KindStale)
	n.Parts.Coord.Hooks.Propose.Store(nil)
}

// useOvertakenWrite follows UseMountRetention. Its file is renamed across partitions first.
func useOvertakenWrite(t *testing.T, n *Node) {
	root, err := n.Resolve(t.Context(), "retained", "")
	Must(t, err)
	from, to := DirIn(t, n, root.ID, "from", 1), DirIn(t, n, root.ID, "to", 2)
	p := Arrangement{T: t, Node: n, F: NewFile(t, n, from, "f", "1").ID}
	Must(t, n.Rename(t.Context(), from, "f", to, "f", replication.RenameFlags{}))
	BeforeEntry(n, func(c *namespace.Command) bool { return c.Splice != nil }, func() { Must(t, p.Write(ClientSession(t)(), 0, "2")) })
	Must(t, p.Write(ClientSession(t)(), 0, "3"))
	BeforeEntry(n, func(c *namespace.Command) bool { return c.SetAttr != nil && c.SetAttr.SetMeta }, func() { Must(t, p.Write(t.Context(), 1, "+")) })
	_, err = n.SetAttr(ClientSession(t)(), p.F, replication.SetAttr{ContentType: new("a/b"), Meta: map[string]string{"a": "b"}})
	Must(t, errors.Join(err, p.Write(ClientSession(t)(), 0, "4")))
	n.Parts.Coord.Hooks.Propose.Store(nil)
}

// useGrants spends, returns and recalls grants in the bucket "box", lets one lapse, and grows a
// file that has no name.
func useGrants(t *testing.T, n *Node) {
	root := LimitBox(t, []*Node{n}, replication.Quota{Bytes: 10 << 20, Inodes: 1000, SnapshotBytes: 1 << 30})
	returned, lapsed := NewGrantee(t, n, root, "returned"), NewGrantee(t, n, root, "lapsed")
	for _, g := range []*Grantee{returned, lapsed} {
		_, err := g.Reserve(n, 1000, 1<<20)
		Must(t, errors.Join(err, g.Write(n, 600)))
	}
	_, err := returned.Reserve(n, 0, 0)
	Must(t, err)
	MustPut(t, n, "by-the-node", []byte("text"))
	assert.Kind(t, PutSize(n, t.Context(), "box", "too-large", 10<<20), object.KindQuota)
	Must(t, BeginUpload(t, n, "parts").Put(n, 1, 100))
	time.Sleep(15 * time.Second)
	Must(t, lapsed.Write(n, 100))
	UnlinkOpen(t, n, returned, "returned")
	Must(t, returned.Write(n, 100))
}

// useUnlabeledFiles leaves a nameless file without a label, and a draft of it.
func useUnlabeledFiles(t *testing.T, n *Node) {
	BucketWithScheme(t, n, "marked", object.DefaultScheme)
	file, release := RemoveWhileMarked(t, n, "marked", 10)
	defer release()
	_, err := n.Draft(t.Context(), file)
	Must(t, errors.Join(err, AppendSize(t.Context(), n, file, 5)))
}

// useUnfinishedData leaves an upload, a dismissal and a file with links in two buckets in the logs.
func useUnfinishedData(t *testing.T, n *Node) {
	ctx := t.Context()
	BucketWithScheme(t, n, "tight", object.DefaultScheme)
	_, err := n.SetQuota(ctx, "tight", replication.Quota{Bytes: 100})
	Must(t, err)
	for range 4 {
		Must(t, PutSize(n, ctx, "tight", "file", 100))
	}
	Must(t, n.LinkObject(ctx, "tight", "file", "box", "of-tight"))
	kept, aborted := BeginUpload(t, n, "kept"), BeginUpload(t, n, "aborted")
	Must(t, errors.Join(kept.Put(n, 1, 10), kept.Put(n, 1, 20), aborted.Put(n, 1, 30), aborted.Abort(n)))
}

// useRecount leaves a raise of each kind, an underflow and a refused raise.
func useRecount(t *testing.T, n *Node) {
	ctx := t.Context()
	_, err := n.CreateBucket(ctx, "recounted", "me")
	Must(t, errors.Join(err, PutResent(t, n, "recounted", "f", RandomBytes(4, 20_000))))
	o, err := n.Stat(ctx, "recounted", "f")
	Must(t, err)
	id, lost := o.Inode.ID.Partition(), namespace.ChunkRef{Length: 1}
	lost.ID = object.ChunkID{Owner: id, Upload: types.RandomID()}
	raise := &namespace.Command{RaiseCounts: &namespace.RaiseCounts{
		Links: []namespace.LinkDeficit{{Inode: o.Inode.ID, Links: 1}}, Chunks: []namespace.ChunkDeficit{{Chunk: lost, Refs: 1}}}}
	_, err = n.Parts.Coord.Apply(ctx, id, raise)
	Must(t, err)
	_, err = n.Parts.Coord.Apply(ctx, id, raise)
	assert.Kind(t, err, object.KindPrecondition)
	for i, undo := range []namespace.Decide{
		{Lower: &namespace.Lower{Inode: o.Inode.ID}}, {DropRefs: &namespace.DropRefs{Chunks: []object.ChunkID{lost.ID, lost.ID}}},
	} {
		undo.Tx = namespace.TxID{First: object.MaxPartitions - 1, Seq: uint64(i)}
		_, err = n.Parts.Coord.Apply(ctx, id, &namespace.Command{Decide: &undo})
		Must(t, err)
	}
}

// useRepair leaves a directory in "box" that was split with a backlog, and with a fragment that was ahead.
func useRepair(t *testing.T, n *Node) {
	ctx, root := t.Context(), BoxRoot(t, n)
	DirIn(t, n, root, "source", 2)
	dir := DirIn(t, n, root, "repaired", 1)
	for _, key := range []string{"source/a", "repaired/b", "repaired/c", "repaired/d"} {
		MustPut(t, n, key, nil)
	}
	mut := txn.Mutation{Notices: []namespace.Notice{{Bucket: root, Key: "source/a", Event: webhooks.EventDelete},
		{Bucket: root, Key: "repaired/a", Event: webhooks.EventCopy}}}
	Must(t, n.Parts.Rename.RenameObject(ctx, mut, "box", "source/a", "box", "repaired/a", replication.RenameFlags{}))
	Must(t, n.Parts.Splitter.Begin(ctx, dir, []object.PartitionID{1, 2}))
	ahead := namespace.SplitOp{Dir: AttrOf(t, n, dir).Split.Fragments[1], Step: 1, Receive: &namespace.MovingNames{Through: object.NameBound{All: true}}}
	Must(t, errors.Join(ApplySplit(t, n, ahead), ApplySplit(t, n, namespace.SplitOp{Dir: dir, Step: 1, Lock: true, Names: 2}), n.Parts.Splitter.Resume(ctx, dir)))
}

func useLostSplit(t *testing.T, n *Node) {
	dir, names := LoseSplit(t, n, "lost", []object.PartitionID{1, 2}, 1)
	Must(t, errors.Join(n.Unlink(t.Context(), dir, names[0]), n.Parts.Splitter.Resume(t.Context(), dir)))
}

// useForeignEvents leaves the events of an exchange between partitions, and of a write that follows it.
func useForeignEvents(t *testing.T, n *Node) {
	ctx, root := t.Context(), BoxRoot(t, n)
	one, two := DirIn(t, n, root, "one", 1), DirIn(t, n, root, "two", 2)
	file := MustPut(t, n, "one/a", nil).Inode.ID
	MustPut(t, n, "two/b", nil)
	r := NewReceiver(t)
	r.Tell(t, n, "box", nil)
	Must(t, n.Rename(ctx, one, "a", two, "b", replication.RenameFlags{Exchange: true}))
	WriteAt(t, n, file, 0, []byte("1"))
	time.Sleep(20 * time.Second)
	Must(t, n.SetWebhook(ctx, "box", nil))
}

func useTemporaryNames(t *testing.T, n *Node) {
	ctx, r := t.Context(), NewReceiver(t)
	for _, bucket := range []string{"saved", "saved-with-versions"} {
		b, err := n.CreateBucket(ctx, bucket, "me")
		if Must(t, err); bucket != "saved" {
			Must(t, n.SetVersioning(ctx, bucket, true))
		}
		r.Tell(t, n, bucket, nil)
		NewFile(t, n, b.Root, "t", "new")
		Must(t, n.Rename(ctx, b.Root, "t", b.Root, "f", replication.RenameFlags{}))
		r.Wait(t, "ObjectCreated:Copy f 3")
	}
}

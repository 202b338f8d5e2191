package node_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/internal/wal"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// recordSecond puts a second node on record that never comes and holds nothing.
func recordSecond(t testing.TB, n *Node) {
	t.Helper()
	r, err := n.Parts.Coord.ProposeControl(t.Context(), &control.Command{Join: &control.Join{Node: "n2", Store: control.StoreID(types.RandomID()), Incarnation: control.Incarnation(types.RandomID()),
		API: "127.0.0.1:1", Peer: FreeAddress(t), Weight: 100, Versions: control.Versions{Min: transport.MinVersion, Max: transport.MaxVersion}}})
	if err == nil {
		err = r.Err()
	}
	if err != nil {
		t.Fatal(err)
	}
	WaitFor(t, "the second node's address in the file of this store", func() bool {
		id, err := steward.LoadIdentity(n.Config.FS, n.Config.MetadataPath)
		return err == nil && id != nil && len(id.Peers) == 2
	})
}

// wipeLogs removes the logs of partitions of a store that is closed.
func wipeLogs(t testing.TB, n *Node, ids ...object.PartitionID) {
	t.Helper()
	l, err := wal.Open(wal.Options{Dir: n.Parts.Dir.WALPath()})
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range ids {
		if err := l.Group(id).Wipe(); err != nil {
			t.Error(err)
		}
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}

func copyLog(t testing.TB, to, from string) {
	t.Helper()
	if err := os.RemoveAll(to); err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
}

// TestOnlyReplicaIsNotLost: that another node is on record does not make a loss good
// when it has nothing of the partition: the node says so and changes nothing, and the log
// back from a backup brings everything back.
func TestOnlyReplicaIsNotLost(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := MemberConfig(t, "n1")
		n, err := Open(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := n.CreateBucket(t.Context(), "box", "me"); err != nil {
			t.Fatal(err)
		}
		for dir := range strings.SplitSeq("abcdefghijklmnop", "") {
			MustPut(t, n, dir+"/f", []byte(dir))
		}
		recordSecond(t, n)
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		backup := filepath.Join(t.TempDir(), "log")
		copyLog(t, backup, n.Parts.Dir.WALPath())
		for _, lost := range [][]object.PartitionID{{3}, {object.Control, 3}} {
			wipeLogs(t, n, lost...)
			ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
			again, err := Open(ctx, cfg)
			if err == nil {
				_ = again.Close()
				t.Fatalf("opened without the logs of %v", lost)
			}
			if !strings.Contains(err.Error(), "lost its log") {
				t.Errorf("logs of %v lost: the reason is not told: %v", lost, err)
			}
			if lost[0] != object.Control && ctx.Err() != nil {
				t.Errorf("it waited for others that have nothing: %v", err)
			}
			cancel()
			copyLog(t, n.Parts.Dir.WALPath(), backup)
		}
		n = OpenNode(t, cfg)
		for dir := range strings.SplitSeq("abcdefghijklmnop", "") {
			if got := MustGet(t, n, dir+"/f"); string(got) != dir {
				t.Errorf("%s has %q", dir, got)
			}
		}
	})
}

// TestRecordsOfOnlyReplicas: nor does a lost file of records give up what nobody else has.
func TestRecordsOfOnlyReplicas(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := MemberConfig(t, "n1")
		n := OpenNode(t, cfg)
		recordSecond(t, n)
		s, err := n.Control(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		me, other := s.Partitions[3].Replicas[0].ID, control.ReplicaID{Node: "n2", Generation: 7}
		if !s.Irreplaceable(3, me) || s.Irreplaceable(3, other) || s.Irreplaceable(200, me) {
			t.Error("the only replica in force is no loss")
		}
		s.Partitions[3].Replicas = append(s.Partitions[3].Replicas, control.Replica{ID: other, State: control.Joining})
		if !s.Irreplaceable(3, me) {
			t.Error("one that is joining has nothing yet")
		}
		s.Partitions[3].Replicas[1].State = control.InForce
		if s.Irreplaceable(3, me) {
			t.Error("another in force has it, too")
		}
		s.Nodes[1].Gone = true
		if !s.Irreplaceable(3, me) {
			t.Error("the other's node is gone")
		}
	})
}

// TestOneOpeningAtATime: an opening that was given up goes on until the disk answers;
// until then the replica is neither opened again nor dropped.
func TestOneOpeningAtATime(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		faulty := vfs.NewFaulty(UnsyncedOn(t, HalfFreeDisk{FS: vfs.OS()}))
		cfg.FS = faulty
		n := OpenNode(t, cfg)
		p := n.Parts.Coord.Partitions()[3]
		id := p.Local().ID
		if err := n.Parts.Host.Close(p.ID, id); err != nil {
			t.Fatal(err)
		}
		back := make(chan struct{})
		faulty.Set("group.id", vfs.Rule{Block: back})
		before := faulty.Count("group.id")
		try := func(what string, fn func(ctx context.Context) error) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			if err := fn(ctx); !object.IsKind(err, object.KindTimeout) {
				t.Errorf("%s: %v", what, err)
			}
		}
		open := func(ctx context.Context) error {
			_, err := n.Parts.Host.TryOpen(ctx, p.ID, id, steward.Resume)
			return err
		}
		try("the disk hangs", open)
		try("a second opening", open)
		try("dropping what is being opened", func(ctx context.Context) error { return n.Parts.Host.Drop(ctx, p.ID, id) })
		if got := faulty.Count("group.id") - before; got != 1 {
			t.Errorf("%d openings at once", got)
		}
		close(back)
		faulty.Clear()
		if _, err := n.Parts.Host.TryOpen(t.Context(), p.ID, id, steward.Resume); err != nil {
			t.Fatal(err)
		}
		if err := p.Local().Group.WaitReady(t.Context()); err != nil {
			t.Fatal(err)
		}
	})
}

// TestStopWarnsOfNothing: a node that stops while its steward looks around does not
// complain about itself.
func TestStopWarnsOfNothing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		faulty := vfs.NewFaulty(UnsyncedOn(t, HalfFreeDisk{FS: vfs.OS()}))
		heard := &Warnings{}
		cfg.FS, cfg.Logger = faulty, slog.New(heard)
		cfg.NodeID, cfg.API, cfg.Peer = "n1", "127.0.0.1:1", FreeAddress(t)
		n, err := Open(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		second := NewConfig(t) // which has the first look closely at what it leads
		second.NodeID, second.API, second.Peer, second.Logger = "n2", "127.0.0.1:1", FreeAddress(t), nil
		second.Join = []string{cfg.Peer}
		OpenNode(t, second)
		if _, err := n.CreateBucket(t.Context(), "box", "me"); err != nil {
			t.Fatal(err)
		}
		// What is under way holds the stop up.
		back := make(chan struct{})
		release := sync.OnceFunc(func() { close(back) })
		defer release()
		count := faulty.Count("wal.append.sync")
		faulty.Set("wal.append.sync", vfs.Rule{Block: back})
		put, closed := make(chan struct{}), make(chan error, 1)
		go func() {
			defer close(put)
			_, _ = n.Put(context.Background(), "box", "k", strings.NewReader("x"), replication.PutOptions{Size: 1})
		}()
		WaitFor(t, "the change to come to the disk", func() bool { return faulty.Count("wal.append.sync") > count })
		heard.Forget()
		go func() { closed <- n.Close() }()
		for until := time.Now().Add(time.Second); time.Now().Before(until) && len(heard.All()) == 0; time.Sleep(10 * time.Millisecond) {
			n.Parts.Steward.Wake()
		}
		faulty.Clear()
		release()
		<-put
		if err := <-closed; err != nil {
			t.Error(err)
		}
		for _, text := range heard.All() {
			t.Error(text)
		}
	})
}

// TestAuditSparesUploadsElsewhere: an upload in flight at one node survives an audit at
// the one that keeps its chunks; what nobody uploads any more goes.
func TestAuditSparesUploadsElsewhere(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := TwoNodes(t, nil)
		a, b := nodes[0], nodes[1]
		audit := func() {
			t.Helper()
			for _, n := range nodes {
				if err := n.Parts.Orphans.AuditOnce(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
		body := RandomBytes(3, 300_000)
		r, w := io.Pipe()
		put := make(chan error, 1)
		go func() {
			_, err := b.Put(context.Background(), "box", "slow", r, replication.PutOptions{Size: int64(len(body))})
			put <- err
		}()
		if _, err := w.Write(body[:200_000]); err != nil {
			t.Fatal(err)
		}
		WaitFor(t, "chunks of the upload", func() bool { return len(CountFiles(t, nodes...)) > 0 })
		audit()
		if len(CountFiles(t, nodes...)) == 0 {
			t.Error("chunks of an upload in flight were dropped")
		}
		if _, err := w.Write(body[200_000:]); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(w.Close(), <-put); err != nil {
			t.Fatal("the upload was refused: ", err)
		}
		if got := MustGet(t, a, "slow"); !bytes.Equal(got, body) {
			t.Errorf("%d bytes", len(got))
		}
		// Chunks are counted, not their files: copies may still be on their way to the node that has just joined.
		chunks := func() int {
			set := map[object.ChunkID]bool{}
			for _, id := range CountFiles(t, nodes...) {
				set[id] = true
			}
			return len(set)
		}
		kept := chunks()

		orphan := func(upload object.UploadID) object.ChunkID {
			t.Helper()
			id := object.ChunkID{Owner: 3, Upload: upload}
			if _, err := b.Parts.Copies.PutPieces(t.Context(), id, copies.SchemeOf(object.DefaultScheme), [][]byte{body[:1000]}, func() {}); err != nil {
				t.Fatal(err)
			}
			return id
		}
		orphan(b.Parts.Orphans.NewUploadID()) // a process that runs, and does not upload it
		orphan(types.RandomID())              // one that has ended
		own := a.Parts.Orphans.NewUploadID()  // this one
		a.Parts.Orphans.BeginUpload(own, object.DefaultScheme)
		orphan(own)
		audit()
		a.Parts.Orphans.EndUpload(own)
		if got := chunks(); got <= kept {
			t.Error("the audit dropped what its own node uploads")
		}
		audit()
		if got := chunks(); got != kept {
			t.Errorf("%d chunks, want %d", got, kept)
		}
		// Who does not answer may be uploading.
		silent := orphan(b.Parts.Orphans.NewUploadID())
		if err := b.Parts.Cluster.Net.Close(); err != nil {
			t.Fatal(err)
		}
		spared := map[object.UploadID]bool{}
		a.Parts.Orphans.QueryUploads(t.Context(), &control.Node{ID: "n2", Incarnation: control.Incarnation(b.Parts.Cluster.Incarnation)}, []object.UploadID{silent.Upload}, spared)
		if !spared[silent.Upload] {
			t.Error("uploads of a node that does not answer are not spared")
		}
	})
}

// A log that fails at any write of a start ends the start, with an error.
func TestStartOnALogThatFails(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for skip := 0; ; skip++ {
			cfg := NewConfig(t)
			cfg.Partitions, cfg.Logger = 2, nil
			faulty := vfs.NewFaulty(UnsyncedOn(t, HalfFreeDisk{FS: vfs.OS()}))
			faulty.Set("wal.append.sync", vfs.Rule{Skip: skip, Err: errors.New("the disk is gone (test)")})
			cfg.FS = faulty
			ended := make(chan error, 1)
			go func() {
				n, err := Open(context.Background(), cfg)
				if err == nil {
					_ = n.Close()
				}
				ended <- err
			}()
			select {
			case err := <-ended:
				if err == nil {
					return // it needs no more writes
				}
			case <-time.After(2 * time.Minute):
				t.Fatalf("with the log failing at write %d the start does not end", skip+1)
			}
		}
	})
}

package mounts_test

import (
	"bytes"
	"crypto/md5"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/group"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestHolderRemovesADirectoryOfTheSamePartitionInOneEntry(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		parent := CreateIn(t, n, BoxRoot(t, n), "parent", replication.NewNode{Type: object.TypeDirectory, Mode: 0o755})
		h := NewLogIn(t, n, parent)
		h.Send(h.Mkdir("empty"), h.Mkdir("full"), h.Mkdir("full/inner"))
		empty := h.IDs["empty"]
		assert.Kind(t, n.Rmdir(h.Own(), parent, "full"), object.KindNotEmpty)

		h.Acquire(parent)
		page, log := h.Acquire(empty), n.Parts.Meta.Partition(parent.Partition())
		AwaitNoTransactions(t, n) // the parent's mkdir finishes in the background
		before := log.Applied()
		Must(t, n.Rmdir(h.Own(), parent, "empty"))
		if entries := log.Applied() - before; entries != 1 {
			t.Errorf("rmdir took %d log entries, want 1", entries)
		}
		if got := h.Recalls(page); !slices.Equal(got, []object.InodeID{empty}) {
			t.Errorf("recalled %v, want only the removed directory %s", got, empty)
		}
		Must(t, n.Rmdir(replication.WithToken(replication.WithHolder(ctx, h.ID), replication.Token{Session: h.Session, Seq: h.Seq, Retry: true}), parent, "empty"))
		assert.Kind(t, n.Rmdir(h.Own(), parent, "empty"), object.KindNotFound)
		_, err := n.GetAttr(ctx, empty)
		assert.Kind(t, err, object.KindStale)
		CheckWholeAtRest(t, n)
	})
}

func TestReservedInodeIDsWorkOnceAndOnlyForTheirHolder(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		h := NewHolder(t, n)
		dir := CreateIn(t, n, BoxRoot(t, n), "d", replication.NewNode{Type: object.TypeDirectory, Mode: 0o2755, GID: 7})
		first, reserved, err := h.Create(replication.DelegatedCreation{Dir: dir, Name: "first", Reserve: true}, "")
		if err != nil || !reserved {
			t.Fatalf("reserved: %v, %v", reserved, err)
		}
		id := first.ID + 2
		if _, _, err := NewHolder(t, n).Create(replication.DelegatedCreation{Dir: dir, Name: "foreign", ID: id}, ""); !object.IsKind(err, object.KindInvalid) {
			t.Errorf("an ID of another holder: %v", err)
		}
		if _, _, err := h.Create(replication.DelegatedCreation{Dir: dir, Name: "first", ID: id}, ""); !object.IsKind(err, object.KindExists) {
			t.Errorf("a name that is taken: %v", err)
		}
		h.Session = types.RandomID() // as after a client lease has expired
		made, _, err := h.Create(replication.DelegatedCreation{Dir: dir, Name: "f", ID: id, Write: replication.WriteOptions{Attr: replication.SetAttr{GID: new(uint32(9))}}}, "text")
		Must(t, err)
		sum := md5.Sum([]byte("text"))
		if made.ID != id || made.GID != 9 || made.ETag() != hex.EncodeToString(sum[:]) || string(MustGet(t, n, "d/f")) != "text" {
			t.Errorf("the file is %+v, want ID %s, group 9 and the content's MD5", made, id)
		}
		Must(t, n.Unlink(t.Context(), dir, "f"))
		for _, used := range []object.InodeID{id, id - 1, first.ID, first.ID + object.MaxBirths} {
			if _, _, err := h.Create(replication.DelegatedCreation{Dir: dir, Name: "again", ID: used}, ""); !object.IsKind(err, object.KindInvalid) {
				t.Errorf("ID %s after %s: %v", used, id, err)
			}
		}
		CheckWholeAtRest(t, n)
	})
}

func TestOthersRecallADelegatedDirectory(t *testing.T) { sim.Run(t, othersRecallADelegatedDirectory) }

func othersRecallADelegatedDirectory(t *testing.T) {
	n, ctx := NewNode(t)
	root := BoxRoot(t, n)
	type tree struct {
		name      string
		dir, file object.InodeID
	}
	for name, test := range map[string]struct {
		recalls bool
		do      func(h *Holder, at tree) error
	}{
		"put": {true, func(_ *Holder, at tree) error {
			_, err := n.Put(ctx, "box", at.name+"/new", bytes.NewReader(nil), replication.PutOptions{})
			return err
		}},
		"delete": {true, func(_ *Holder, at tree) error { return n.Delete(ctx, "box", at.name+"/f", replication.Conditions{}) }},
		"write": {true, func(_ *Holder, at tree) error {
			_, _, err := n.Write(ctx, at.file, 0, bytes.NewReader([]byte("x")), replication.WriteOptions{Size: 1})
			return err
		}},
		"xattr": {true, func(_ *Holder, at tree) error { return n.SetXattr(ctx, at.file, "user.a", nil, false, false) }},
		"link": {true, func(_ *Holder, at tree) error {
			_, err := n.Link(ctx, at.file, root, "linked")
			return err
		}},
		"move": {true, func(_ *Holder, at tree) error {
			return n.Rename(ctx, at.dir, "f", root, "moved", replication.RenameFlags{})
		}},
		"whiteout": {true, func(_ *Holder, at tree) error {
			return n.Rename(ctx, at.dir, "f", root, "whited out", replication.RenameFlags{Whiteout: true})
		}},
		"missing": {true, func(_ *Holder, at tree) error {
			_, err := n.Stat(ctx, "box", at.name+"/none")
			if object.IsKind(err, object.KindNotFound) {
				err = nil
			}
			return err
		}},
		"lookup": {true, func(_ *Holder, at tree) error {
			_, err := n.Lookup(ctx, at.dir, "none")
			if object.IsKind(err, object.KindNotFound) {
				err = nil
			}
			return err
		}},
		"list": {true, func(_ *Holder, at tree) error {
			_, err := n.List(ctx, "box", replication.ListOptions{Prefix: at.name + "/"})
			return err
		}},
		"existing": {false, func(_ *Holder, at tree) error {
			_, err := n.Stat(ctx, "box", at.name+"/f")
			return err
		}},
		"atime": {false, func(_ *Holder, at tree) error { return n.Accessed(ctx, []replication.Access{{Inode: at.file, At: 1}}) }},
		"own": {false, func(h *Holder, at tree) error {
			if _, _, err := n.MountEntries(h.Own(), at.dir, "", 10, true); err != nil {
				return err
			}
			return n.Unlink(h.Own(), at.dir, "f")
		}},
	} {
		t.Log(name)
		h := NewHolder(t, n)
		at := tree{name: name, dir: CreateIn(t, n, root, name, replication.NewNode{Type: object.TypeDirectory, Mode: 0o755})}
		file, _, err := h.Create(replication.DelegatedCreation{Dir: at.dir, Name: "f"}, "")
		Must(t, err)
		at.file = file.ID
		claim := h.ClaimNames(at.dir)
		page := h.Acquire(at.dir)
		if len(page.Entries) != 1 || !page.Entries[0].Covered || page.Grant.Claim != claim {
			t.Fatalf("the page is %+v with %+v", page, page.Grant)
		}
		Must(t, test.do(h, at))
		if got := slices.Contains(h.Recalls(page), at.dir); got != test.recalls {
			t.Errorf("recalled: %v, want %v", got, test.recalls)
		}
	}
}

// The holder never answers. Neither a new leader nor a restarted one may change the directory before
// its lease has ended.
func TestDelegationLeaseOutlivesItsLeader(t *testing.T) {
	t.Parallel()
	leased := func(t *testing.T, n *Node, dir object.InodeID) (page *replication.DelegationPage, until time.Time) {
		h := NewHolder(t, n)
		WaitFor(t, "a lease", func() bool {
			sent := time.Now()
			page = h.Acquire(dir)
			until = sent.Add(page.Grant.Lease.For)
			return page.Grant.Lease.For > 0
		})
		return page, until
	}
	t.Run("restart", func(t *testing.T) {
		sim.Run(t, func(t *testing.T) {
			cfg := NewConfig(t)
			n := OpenNode(t, cfg)
			_, err := n.CreateBucket(t.Context(), "box", "me")
			Must(t, err)
			_, until := leased(t, n, BoxRoot(t, n))
			Must(t, n.Close())
			if MustPut(t, OpenNode(t, cfg), "k", nil); time.Now().Before(until) {
				t.Errorf("the write ended %v before the lease", time.Until(until))
			}
		})
	})
	t.Run("transfer", func(t *testing.T) {
		sim.Run(t, func(t *testing.T) {
			nodes := ThreeNodes(t)
			_, err := nodes[0].CreateBucket(t.Context(), "box", "me")
			Must(t, err)
			AwaitThreeReplicas(t, nodes[0])
			root := BoxRoot(t, nodes[0])
			page, until := leased(t, nodes[0], root)
			next := nodes[slices.IndexFunc(nodes, func(n *Node) bool { return n.Config.NodeID != page.Grant.Node })]
			Eventually(t, "the transfer", func() error {
				_, err := next.TransferLeadership(t.Context(), root.Partition(), next.Config.NodeID, time.Minute)
				return err
			})
			if MustPut(t, next, "k", nil); time.Now().Before(until) {
				t.Errorf("the write ended %v before the lease", time.Until(until))
			}
		})
	})
}

// Whatever an entry of the recorded logs changes of an inode or a directory's entries, its footprint
// names that inode, or the directory in which the inode had its only name.
func TestFootprintsCoverWhatEntriesChange(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		text, err := os.ReadFile(FixturePath(transport.MaxVersion))
		Must(t, err)
		var partitions []PartitionFixture
		Must(t, json.Unmarshal(text, &partitions))
		db, err := meta.Open(meta.Options{InMemory: true})
		Must(t, err)
		defer db.Close()
		keys, size := db.MaxTxn()
		checked := 0
		for _, p := range partitions[1:] {
			machine := namespace.New(namespace.Options{Partition: p.Partition, Store: db.Partition(p.Partition), MaxKeys: keys, MaxBytes: size, Logger: slog.New(slog.DiscardHandler)})
			var dirs []object.InodeID
			for _, e := range p.Entries {
				cmd, err := namespace.DecodeCommand(e.Data)
				Must(t, err)
				footprint, v := cmd.Footprint(), machine.View()
				if cmd.Finish != nil {
					footprint, _, err = v.FinishFootprint(cmd.Finish.Tx)
					Must(t, err)
				}
				before := coveredState(t, v, dirs)
				results, err := machine.Apply([]group.Entry{e})
				Must(t, err)
				for dir, now := range coveredState(t, machine.View(), dirs) {
					for i, was := range before[dir] {
						if was.Attr == nil && i < len(now) && now[i].Inode == was.Inode {
							now[i].Attr = nil // it has lost another link, which no delegation covered
						}
					}
					neverNamed := cmd.Finish != nil && !cmd.Finish.Committed && now == nil // an aborted mkdir
					if neverNamed || reflect.DeepEqual(before[dir], now) {
						continue
					}
					checked++
					if !slices.ContainsFunc(before[dir], func(n object.DirEntry) bool { return n.Attr != nil && slices.Contains(footprint, n.Inode) }) {
						t.Errorf("entry %d of partition %d changes directory %s, but its footprint is %v", e.Index, p.Partition, dir, footprint)
					}
				}
				if made := results[0].(*namespace.Result).Inode; made != nil && made.IsDir() && made.Fragment == nil && !slices.Contains(dirs, made.ID) {
					dirs = append(dirs, made.ID)
				}
			}
		}
		if checked < 20 {
			t.Errorf("only %d changes were checked", checked)
		}
	})
}

// coveredState returns what a mount shows of what each directory's delegation covers, and closes v.
func coveredState(t *testing.T, v *namespace.View, dirs []object.InodeID) map[object.InodeID][]object.DirEntry {
	defer v.Close()
	shown := func(n *object.Inode) *object.Inode {
		return &object.Inode{Mode: n.Mode, UID: n.UID, GID: n.GID, Nlink: n.Nlink, Size: n.Size, Mtime: n.Mtime, Ctime: n.Ctime,
			Version: n.Version, Parent: n.Parent, Xattrs: n.Xattrs}
	}
	state := map[object.InodeID][]object.DirEntry{}
	for _, dir := range dirs {
		n, err := v.Inode(dir)
		if state[dir] = nil; err != nil {
			continue
		}
		state[dir] = []object.DirEntry{{Dentry: object.Dentry{Inode: dir}, Attr: shown(n)}}
		Must(t, v.ReadDir(dir, "", true, false, func(_ string, e object.DirEntry, _ *namespace.TxRef) bool {
			if e.Attr != nil && !e.Attr.IsDir() && e.Attr.Nlink == 1 {
				e.Attr = shown(e.Attr)
			} else {
				e.Attr = nil
			}
			state[dir] = append(state[dir], e)
			return true
		}))
	}
	return state
}

// Each attempt of the listing meets a directory that was claimed since the last.
func TestListingEndsWhileAMountClaimsNewDirectories(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		cfg.Partitions = 1
		n := OpenNode(t, cfg)
		_, err := n.CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		h, root := NewHolder(t, n), BoxRoot(t, n)
		MustPut(t, n, "a/k", nil)
		MustPut(t, n, "b/k", nil)
		parents := []object.InodeID{root}
		for _, name := range []string{"a", "b"} {
			dir, err := n.Lookup(t.Context(), root, name)
			Must(t, err)
			parents = append(parents, dir.ID)
		}
		made, busy := 0, false
		var claimed []object.InodeID // the newest in the root
		claimNew := func(parent object.InodeID) object.InodeID {
			made++ // the new directory sorts first, so that even a short page reaches it
			dir, _, err := h.Create(replication.DelegatedCreation{Dir: parent, Name: fmt.Sprint(9999 - made),
				Node: replication.NewNode{Type: object.TypeDirectory, Mode: 0o755}}, "")
			Must(t, err)
			h.ClaimNames(dir.ID)
			return dir.ID
		}
		n.Parts.Coord.Hooks.BetweenReads.Store(new(func() {
			if busy {
				return
			}
			busy = true
			defer func() { busy = false }()
			if made < 9 { // enough changes for a second attempt
				for _, parent := range parents {
					claimNew(parent)
				}
				return
			}
			claimed = slices.DeleteFunc(claimed, func(dir object.InodeID) (ended bool) {
				Must(t, n.Parts.Coord.InView(t.Context(), dir.Partition(), func(v *namespace.View) error {
					claim, err := v.Claim(dir)
					ended = claim.Index == 0
					return err
				}))
				return ended
			})
			for len(claimed) < 3 {
				claimed = append(claimed, claimNew(root))
			}
		}))
		if _, err := n.List(t.Context(), "box", replication.ListOptions{Limit: 1000}); err != nil {
			t.Errorf("after %d new directories: %v", made, err)
		}
	})
}

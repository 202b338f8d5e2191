package replication

import (
	"bytes"
	"context"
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

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/group"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// testHolder speaks the delegation protocol by hand.
type testHolder struct {
	t           *testing.T
	n           *Node
	id, session object.ClientID
	seq         uint64
}

func newHolder(t *testing.T, n *Node) *testHolder {
	must(t, n.coord.Require(t.Context(), formats.QueuedConditions))
	return &testHolder{t: t, n: n, id: types.RandomID(), session: types.RandomID()}
}

// own returns the context of one of the holder's changes.
func (h *testHolder) own() context.Context {
	h.seq++
	return WithToken(WithHolder(h.t.Context(), h.id), Token{Session: h.session, Seq: h.seq})
}

// acquire asks until the directory is granted.
func (h *testHolder) acquire(dir object.InodeID) (page *DelegationPage) {
	h.t.Helper()
	waitFor(h.t, "a grant", func() bool {
		h.seq++
		var err error
		page, err = h.n.Delegate(h.t.Context(), DelegationRequest{Holder: h.id, Seq: h.seq, Dir: dir, Limit: 100})
		return err == nil && page.Grant != nil
	})
	return page
}

// recalls returns the directories that are recalled, and acknowledges them.
func (h *testHolder) recalls(page *DelegationPage) []object.InodeID {
	h.t.Helper()
	req := DelegationRenewal{Holder: h.id, Epoch: page.Grant.Epoch}
	resp, err := h.n.RenewDelegations(h.t.Context(), page.Grant.Node, req)
	must(h.t, err)
	req.Acked = resp.Last
	_, err = h.n.RenewDelegations(h.t.Context(), page.Grant.Node, req)
	must(h.t, err)
	return resp.Recalls
}

func (h *testHolder) create(c DelegatedCreation, content string) (*object.Inode, bool, error) {
	if c.Node.Type == 0 {
		c.Node = NewNode{Type: object.TypeRegular, Mode: 0o644}
	}
	c.Body, c.Write.Size = bytes.NewReader([]byte(content)), int64(len(content))
	return h.n.CreateDelegated(h.own(), c)
}

// useClaims leaves claims, marks, reserved IDs and the results of a batch in a directory of root.
func useClaims(t *testing.T, n *Node, root object.InodeID) {
	h := newHolder(t, n)
	dir, _, err := h.create(DelegatedCreation{Dir: root, Name: "claimed", Claim: true,
		Node: NewNode{Type: object.TypeDirectory, Mode: 0o2755, GID: 7}}, "")
	must(t, err)
	first, _, err := h.create(DelegatedCreation{Dir: dir.ID, Name: "first", Reserve: true}, "")
	must(t, err)
	_, _, err = h.create(DelegatedCreation{Dir: dir.ID, Name: "second", ID: first.ID + 1, Write: WriteOptions{Attr: SetAttr{GID: new(uint32(9))}}}, "text")
	must(t, err)
	must(t, n.Unclaim(h.own(), []DelegationClaim{{Dir: dir.ID, Index: dir.ID.Born()}}))
	_, _, err = h.create(DelegatedCreation{Dir: dir.ID, Name: "third", Claim: true}, "")
	must(t, err)
	sub, file := first.ID+2, NewNode{Type: object.TypeRegular, Mode: 0o644}
	batch := DelegatedBatch{Reserve: true, Calls: []DelegatedCall{
		{Op: DelegatedClaim, Dir: dir.ID, Names: []string{"first", "third"}},
		{Op: DelegatedUnlink, Dir: dir.ID, Name: "first", Inode: first.ID, At: 1000, SeenChange: first.Change, SeenCtime: first.Ctime},
		{Op: DelegatedCreate, Dir: dir.ID, Name: "sub", Inode: sub, Node: NewNode{Type: object.TypeDirectory, Mode: 0o755}, At: 2000},
		{Op: DelegatedCreate, Dir: sub, Name: "new", Inode: sub + 1, Node: file, Content: []byte("text"), At: 3000},
		{Op: DelegatedRename, Dir: sub, Name: "new", NewName: "renamed", Inode: sub + 1, At: 4000},
		{Op: DelegatedSetAttr, Dir: sub, Attr: SetAttr{Mode: new(uint32(0o700))}},
		{Op: DelegatedCreate, Dir: sub, Name: "gone", Inode: sub + 2, Node: NewNode{Type: object.TypeDirectory, Mode: 0o755}, At: 5000},
	}}
	if applied, err := n.ApplyBatch(h.own(), batch); err != nil || applied.Calls != len(batch.Calls) {
		t.Fatalf("the batch: %+v, %v", applied, err)
	}
	must(t, n.Rmdir(h.own(), sub, "gone"))
	_, err = n.ApplyBatch(h.own(), DelegatedBatch{Calls: []DelegatedCall{
		{Op: DelegatedUnlink, Dir: dir.ID, Name: "second", Inode: first.ID + 1, SeenChange: first.Change, SeenCtime: first.Ctime}}})
	assert.Kind(t, err, object.KindConflict)
}

func TestHolderRemovesADirectoryOfTheSamePartitionInOneEntry(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		h, directory := newHolder(t, n), NewNode{Type: object.TypeDirectory, Mode: 0o755}
		parent := createIn(t, n, boxRoot(t, n), "parent", directory)
		first, _, err := h.create(DelegatedCreation{Dir: parent, Name: "file", Reserve: true}, "")
		must(t, err)
		empty, full := first.ID+1, first.ID+2
		batch := DelegatedBatch{Calls: []DelegatedCall{
			{Op: DelegatedCreate, Dir: parent, Name: "empty", Inode: empty, Node: directory},
			{Op: DelegatedCreate, Dir: parent, Name: "full", Inode: full, Node: directory},
			{Op: DelegatedCreate, Dir: full, Name: "inner", Inode: full + 1, Node: directory},
		}}
		if applied, err := n.ApplyBatch(h.own(), batch); err != nil || applied.Calls != len(batch.Calls) {
			t.Fatalf("the batch: %+v, %v", applied, err)
		}
		assert.Kind(t, n.Rmdir(h.own(), parent, "full"), object.KindNotEmpty)

		h.acquire(parent)
		page, log := h.acquire(empty), n.meta.Partition(parent.Partition())
		undriven(t, n) // the parent's mkdir finishes in the background
		before := log.Applied()
		must(t, n.Rmdir(h.own(), parent, "empty"))
		if entries := log.Applied() - before; entries != 1 {
			t.Errorf("rmdir took %d log entries, want 1", entries)
		}
		if got := h.recalls(page); !slices.Equal(got, []object.InodeID{empty}) {
			t.Errorf("recalled %v, want only the removed directory %s", got, empty)
		}
		must(t, n.Rmdir(WithToken(WithHolder(ctx, h.id), Token{Session: h.session, Seq: h.seq, Retry: true}), parent, "empty"))
		assert.Kind(t, n.Rmdir(h.own(), parent, "empty"), object.KindNotFound)
		_, err = n.GetAttr(ctx, empty)
		assert.Kind(t, err, object.KindStale)
		checkWholeAtRest(t, n)
	})
}

func TestReservedInodeIDsWorkOnceAndOnlyForTheirHolder(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := newNode(t)
		h := newHolder(t, n)
		dir := createIn(t, n, boxRoot(t, n), "d", NewNode{Type: object.TypeDirectory, Mode: 0o2755, GID: 7})
		first, claimed, err := h.create(DelegatedCreation{Dir: dir, Name: "first", Reserve: true}, "")
		if err != nil || !claimed {
			t.Fatalf("claimed: %v, %v", claimed, err)
		}
		id := first.ID + 2
		if _, _, err := newHolder(t, n).create(DelegatedCreation{Dir: dir, Name: "foreign", ID: id}, ""); !object.IsKind(err, object.KindInvalid) {
			t.Errorf("an ID of another holder: %v", err)
		}
		if _, _, err := h.create(DelegatedCreation{Dir: dir, Name: "first", ID: id}, ""); !object.IsKind(err, object.KindExists) {
			t.Errorf("a name that is taken: %v", err)
		}
		h.session = types.RandomID() // as after a client lease has expired
		made, _, err := h.create(DelegatedCreation{Dir: dir, Name: "f", ID: id, Write: WriteOptions{Attr: SetAttr{GID: new(uint32(9))}}}, "text")
		must(t, err)
		sum := md5.Sum([]byte("text"))
		if made.ID != id || made.GID != 9 || made.ETag() != hex.EncodeToString(sum[:]) || string(mustGet(t, n, "d/f")) != "text" {
			t.Errorf("the file is %+v, want ID %s, group 9 and the content's MD5", made, id)
		}
		must(t, n.Unlink(t.Context(), dir, "f"))
		for _, used := range []object.InodeID{id, id - 1, first.ID, first.ID + object.MaxBirths} {
			if _, _, err := h.create(DelegatedCreation{Dir: dir, Name: "again", ID: used}, ""); !object.IsKind(err, object.KindInvalid) {
				t.Errorf("ID %s after %s: %v", used, id, err)
			}
		}
		checkWholeAtRest(t, n)
	})
}

func TestOthersRecallADelegatedDirectory(t *testing.T) { sim.Run(t, othersRecallADelegatedDirectory) }

func othersRecallADelegatedDirectory(t *testing.T) {
	n, ctx := newNode(t)
	root := boxRoot(t, n)
	type tree struct {
		name      string
		dir, file object.InodeID
	}
	for name, test := range map[string]struct {
		recalls bool
		do      func(h *testHolder, at tree) error
	}{
		"put": {true, func(_ *testHolder, at tree) error {
			_, err := n.Put(ctx, "box", at.name+"/new", bytes.NewReader(nil), PutOptions{})
			return err
		}},
		"delete": {true, func(_ *testHolder, at tree) error { return n.Delete(ctx, "box", at.name+"/f", Conditions{}) }},
		"write": {true, func(_ *testHolder, at tree) error {
			_, _, err := n.Write(ctx, at.file, 0, bytes.NewReader([]byte("x")), WriteOptions{Size: 1})
			return err
		}},
		"xattr": {true, func(_ *testHolder, at tree) error { return n.SetXattr(ctx, at.file, "user.a", nil, false, false) }},
		"link": {true, func(_ *testHolder, at tree) error {
			_, err := n.Link(ctx, at.file, root, "linked")
			return err
		}},
		"move": {true, func(_ *testHolder, at tree) error { return n.Rename(ctx, at.dir, "f", root, "moved", RenameFlags{}) }},
		"whiteout": {true, func(_ *testHolder, at tree) error {
			return n.Rename(ctx, at.dir, "f", root, "whited out", RenameFlags{Whiteout: true})
		}},
		"missing": {true, func(_ *testHolder, at tree) error {
			_, err := n.Stat(ctx, "box", at.name+"/none")
			if object.IsKind(err, object.KindNotFound) {
				err = nil
			}
			return err
		}},
		"lookup": {true, func(_ *testHolder, at tree) error {
			_, err := n.Lookup(ctx, at.dir, "none")
			if object.IsKind(err, object.KindNotFound) {
				err = nil
			}
			return err
		}},
		"list": {true, func(_ *testHolder, at tree) error {
			_, err := n.List(ctx, "box", ListOptions{Prefix: at.name + "/"})
			return err
		}},
		"existing": {false, func(_ *testHolder, at tree) error {
			_, err := n.Stat(ctx, "box", at.name+"/f")
			return err
		}},
		"atime": {false, func(_ *testHolder, at tree) error { return n.Accessed(ctx, []Access{{Inode: at.file, At: 1}}) }},
		"own": {false, func(h *testHolder, at tree) error {
			if _, _, err := n.MountEntries(h.own(), at.dir, "", 10, true); err != nil {
				return err
			}
			return n.Unlink(h.own(), at.dir, "f")
		}},
	} {
		t.Log(name)
		h := newHolder(t, n)
		at := tree{name: name, dir: createIn(t, n, root, name, NewNode{Type: object.TypeDirectory, Mode: 0o755})}
		file, _, err := h.create(DelegatedCreation{Dir: at.dir, Name: "f", Claim: true}, "")
		must(t, err)
		at.file = file.ID
		page := h.acquire(at.dir)
		if len(page.Entries) != 1 || !page.Entries[0].Covered || page.Grant.Claim != file.Change {
			t.Fatalf("the page is %+v with %+v", page, page.Grant)
		}
		must(t, test.do(h, at))
		if got := slices.Contains(h.recalls(page), at.dir); got != test.recalls {
			t.Errorf("recalled: %v, want %v", got, test.recalls)
		}
	}
}

// The holder never answers. Neither a new leader nor a restarted one may change the directory before
// its lease has ended.
func TestDelegationLeaseOutlivesItsLeader(t *testing.T) {
	t.Parallel()
	leased := func(t *testing.T, n *Node, dir object.InodeID) (page *DelegationPage, until time.Time) {
		h := newHolder(t, n)
		waitFor(t, "a lease", func() bool {
			sent := time.Now()
			page = h.acquire(dir)
			until = sent.Add(page.Grant.Lease.For)
			return page.Grant.Lease.For > 0
		})
		return page, until
	}
	t.Run("restart", func(t *testing.T) {
		sim.Run(t, func(t *testing.T) {
			cfg := testConfig(t)
			n := openNode(t, cfg)
			_, err := n.CreateBucket(t.Context(), "box", "me")
			must(t, err)
			_, until := leased(t, n, boxRoot(t, n))
			must(t, n.Close())
			if mustPut(t, openNode(t, cfg), "k", nil); time.Now().Before(until) {
				t.Errorf("the write ended %v before the lease", time.Until(until))
			}
		})
	})
	t.Run("transfer", func(t *testing.T) {
		sim.Run(t, func(t *testing.T) {
			nodes := threeNodes(t)
			_, err := nodes[0].CreateBucket(t.Context(), "box", "me")
			must(t, err)
			settled(t, nodes[0])
			root := boxRoot(t, nodes[0])
			page, until := leased(t, nodes[0], root)
			next := nodes[slices.IndexFunc(nodes, func(n *Node) bool { return n.cfg.NodeID != page.Grant.Node })]
			eventually(t, "the transfer", func() error {
				_, err := next.TransferLeadership(t.Context(), root.Partition(), next.cfg.NodeID, time.Minute)
				return err
			})
			if mustPut(t, next, "k", nil); time.Now().Before(until) {
				t.Errorf("the write ended %v before the lease", time.Until(until))
			}
		})
	})
}

// Whatever an entry of the recorded logs changes of an inode or a directory's entries, its footprint
// names that inode, or the directory in which the inode had its only name.
func TestFootprintsCoverWhatEntriesChange(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		text, err := os.ReadFile(fixturePath(transport.MaxVersion))
		must(t, err)
		var partitions []partitionFixture
		must(t, json.Unmarshal(text, &partitions))
		db, err := meta.Open(meta.Options{InMemory: true})
		must(t, err)
		defer db.Close()
		keys, size := db.MaxTxn()
		checked := 0
		for _, p := range partitions[1:] {
			machine := namespace.New(namespace.Options{Partition: p.Partition, Store: db.Partition(p.Partition), MaxKeys: keys, MaxBytes: size, Logger: slog.New(slog.DiscardHandler)})
			var dirs []object.InodeID
			for _, e := range p.Entries {
				cmd, err := namespace.DecodeCommand(e.Data)
				must(t, err)
				footprint, v := cmd.Footprint(), machine.View()
				if cmd.Finish != nil {
					footprint, _, err = v.FinishFootprint(cmd.Finish.Tx)
					must(t, err)
				}
				before := coveredState(t, v, dirs)
				results, err := machine.Apply([]group.Entry{e})
				must(t, err)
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
		must(t, v.ReadDir(dir, "", true, false, func(_ string, e object.DirEntry, _ *namespace.TxRef) bool {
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
		cfg := testConfig(t)
		cfg.Partitions = 1
		n := openNode(t, cfg)
		_, err := n.CreateBucket(t.Context(), "box", "me")
		must(t, err)
		h, root := newHolder(t, n), boxRoot(t, n)
		mustPut(t, n, "a/k", nil)
		mustPut(t, n, "b/k", nil)
		parents := []object.InodeID{root}
		for _, name := range []string{"a", "b"} {
			dir, err := n.Lookup(t.Context(), root, name)
			must(t, err)
			parents = append(parents, dir.ID)
		}
		made, busy := 0, false
		var claimed []object.InodeID // the newest in the root
		claimNew := func(parent object.InodeID) object.InodeID {
			made++ // the new directory sorts first, so that even a short page reaches it
			dir, _, err := h.create(DelegatedCreation{Dir: parent, Name: fmt.Sprint(9999 - made), Claim: true,
				Node: NewNode{Type: object.TypeDirectory, Mode: 0o755}}, "")
			must(t, err)
			return dir.ID
		}
		n.coord.Hooks.BetweenReads.Store(new(func() {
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
				must(t, n.coord.InView(t.Context(), dir.Partition(), func(v *namespace.View) error {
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
		if _, err := n.List(t.Context(), "box", ListOptions{Limit: 1000}); err != nil {
			t.Errorf("after %d new directories: %v", made, err)
		}
	})
}

package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the record kinds that holders of delegations leave: claims, reserved inode IDs and
// the log entries of batches.

const batchedFiles = 6

// writeBatches makes each kind of call that a mount with --writeback queues.
func writeBatches(t *testing.T, f recordFixture) {
	m := mountWithBinary(t, f.node.Binary, []string{f.node.URL()}, f.bucket, "--writeback")
	at := func(key string) string { return filepath.Join(m.Dir, key) }
	requests := requestsOf(t, f.node, func() {
		check(t, os.MkdirAll(at("dir/removed"), 0o755))
		for i := range batchedFiles {
			check(t, os.WriteFile(at(fmt.Sprint("dir/", i)), f.batchedContent(i), 0o640))
		}
		check(t, os.Symlink("2", at("dir/symlink")))
		check(t, os.Remove(at("dir/0")))
		check(t, os.Rename(at("dir/1"), at("dir/renamed")))
		check(t, os.Remove(at("dir/removed")))
		check(t, os.Chmod(at("dir"), 0o750))
		check(t, m.Unmount())
	})
	if requests["POST /fs/delegations/batch"]+requests["POST /fs/delegations/log"] == 0 {
		t.Fatalf("the mount sent no batch, but %v", requests)
	}
}

// batchedContent alternates between an inline file and a chunked one.
func (f recordFixture) batchedContent(i int) []byte {
	return f.content(fmt.Sprint(i), []int{inlineSize, 20_000}[i%2])
}

func verifyBatches(t *testing.T, f recordFixture) {
	entries, err := os.ReadDir(f.path("dir"))
	check(t, err)
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	wantSame(t, "names", names, []string{"2", "3", "4", "5", "renamed", "symlink"})
	for i := 2; i < batchedFiles; i++ {
		f.wantObject(t, fmt.Sprint("dir/", i), f.batchedContent(i))
	}
	f.wantObject(t, "dir/renamed", f.batchedContent(1))
	wantFileBytes(t, f.path("dir/symlink"), f.batchedContent(2))
	wantSame(t, "mode of a file", f.lstat(t, "dir/2").Mode&0o777, 0o640)
	wantSame(t, "mode of the directory", f.lstat(t, "dir").Mode&0o777, 0o750)
}

func (f recordFixture) holder() string { return fmt.Sprintf("%x", f.content("holder", 16)) }

// asHolder returns a context for the requests of the record's holder, and the bucket's root.
func (f recordFixture) asHolder(t *testing.T) (context.Context, object.InodeID) {
	return api.WithHolder(t.Context(), &api.Holder{ID: f.holder()}), object.InodeID(f.bucketInfo(t).Root)
}

// conditional reports whether the release's mounts make their queued calls conditional.
func (f recordFixture) conditional() bool { return !f.release.Before(released.Third) }

// takesBatches reports whether the release's mounts send their queues as batches.
func (f recordFixture) takesBatches() bool { return f.release.Before(released.Fifth) }

// sendBatch sends calls to a node of such a release, and asks for inode IDs. index is the entry that has
// reserved them, or 0.
func (f recordFixture) sendBatch(t *testing.T, calls ...map[string]any) (applied int, index uint64) {
	batch := map[string]any{"calls": calls, "reserve": true}
	if f.conditional() {
		batch["conditional"] = true
	}
	body, err := json.Marshal(batch)
	check(t, err)
	req, err := http.NewRequestWithContext(t.Context(), "POST", fmt.Sprint(f.node.URL(), "/fs/delegations/batch?json=", len(body)), bytes.NewReader(body))
	check(t, err)
	req.Header.Set(api.HeaderHolder, f.holder())
	req.Header.Set(api.HeaderSession, fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64()))
	req.Header.Set(api.HeaderSeq, "1")
	resp, err := http.DefaultClient.Do(req)
	check(t, err)
	defer resp.Body.Close()
	var out struct {
		Calls   int    `json:"calls"`
		Index   uint64 `json:"index"`
		Message string `json:"message"`
	}
	if err := json.NewDecoder(resp.Body).Decode(&out); err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("the batch gets %s: %s, %v", resp.Status, out.Message, err)
	}
	return out.Calls, out.Index
}

// createInBatches creates empty files in the bucket's root, and returns their names. It stops early if it gets no
// more inode IDs, as when a split begins.
func (f recordFixture) createInBatches(t *testing.T, names []string) []string {
	const maxCalls = 128
	_, root := f.asHolder(t)
	done := 0
	for _, index := f.sendBatch(t, map[string]any{"op": "claim", "dir": api.ID(root)}); index != 0 && done < len(names); {
		var calls []map[string]any
		for i, name := range names[done:min(len(names), done+maxCalls)] {
			calls = append(calls, map[string]any{"op": "create", "dir": api.ID(root), "name": name, "node": regularFile(),
				"inode": api.ID(object.NewInodeID(root.Partition(), index, uint8(1+i)))})
		}
		var applied int
		applied, index = f.sendBatch(t, calls...)
		done += applied
	}
	return names[:done]
}

func regularFile() *api.NewNode {
	return &api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644, Exclusive: true}
}

// writeClaim leaves what a default mount leaves that has deferred a create: reserved inode IDs and,
// before 0.5.0, a claim on the directory.
func writeClaim(t *testing.T, f recordFixture) {
	ctx, root := f.asHolder(t)
	create := api.DelegatedCreate{Node: *regularFile(), Claim: f.takesBatches(), Reserve: true, Conditional: f.conditional()}
	made, err := f.rest.CreateDelegated(ctx, root, "first", create, nil)
	check(t, err)
	wantSame(t, "IDs reserved", made.Reserved, true)
	f.reserved = api.ID(object.NewInodeID(root.Partition(), made.Attr.Inode().Change, 1))
}

// verifyClaim sends the deferred create, whose program has long been told that it succeeded.
func verifyClaim(t *testing.T, f recordFixture) {
	ctx, root := f.asHolder(t)
	content := f.content("deferred", inlineSize)
	if !f.finished {
		_, err := f.rest.CreateDelegated(ctx, root, "deferred", api.DelegatedCreate{Node: *regularFile(), Inode: f.reserved, Conditional: f.conditional()}, content)
		check(t, err)
	}
	f.wantKeys(t, "deferred", "first") // a listing ends the claim
	f.wantObject(t, "deferred", content)
	wantSame(t, "inode", f.inode(t, "deferred"), object.InodeID(f.reserved))
}

// writeQueuedBatch leaves what a mount with --writeback leaves whose queue is not sent yet: a claim, reserved
// inode IDs and, before 0.5.0, a name that is marked for removal.
func writeQueuedBatch(t *testing.T, f recordFixture) {
	f.put(t, "marked", nil)
	f.marked = api.ID(f.inode(t, "marked"))
	ctx, root := f.asHolder(t)
	var index uint64
	if f.takesBatches() {
		_, index = f.sendBatch(t, map[string]any{"op": "claim", "dir": api.ID(root), "names": []string{"marked"}})
	} else {
		check(t, claimRoot(t, f))
		index = sendLog(ctx, t, f.rest, api.Step{Op: api.StepReserve, Dir: api.ID(root)}).Index
	}
	if index == 0 {
		t.Fatal("no inode IDs were reserved")
	}
	f.reserved = api.ID(object.NewInodeID(root.Partition(), index, 1))
}

// verifyQueuedBatch spends an inode ID, and has readers end the claim.
func verifyQueuedBatch(t *testing.T, f recordFixture) {
	ctx, root := f.asHolder(t)
	content := f.content("queued", 20_000)
	if !f.finished {
		_, err := f.rest.CreateDelegated(ctx, root, "queued", api.DelegatedCreate{Node: *regularFile(), Inode: f.reserved}, content)
		check(t, err)
	}
	wantSame(t, "inode of the marked name", f.inode(t, "marked"), object.InodeID(f.marked))
	f.wantKeys(t, "marked", "queued")
	f.wantObject(t, "queued", content)
}

func claimRoot(t *testing.T, f recordFixture) error {
	ctx, root := f.asHolder(t)
	_, err := f.rest.Claim(ctx, api.ClaimRequest{Dirs: []api.WantedClaim{{Dir: api.ID(root)}}})
	return err
}

// writeQueuedLog changes files in ways that no batch can, and leaves a whole claim.
func writeQueuedLog(t *testing.T, f recordFixture) {
	f.put(t, "old", []byte("old"))
	m := mountWithBinary(t, f.node.Binary, []string{f.node.URL()}, f.bucket, "--writeback")
	sh(t, m.Dir, `printf ' and new' >>old; mkdir dir; ln old dir/link; mv old moved`)
	check(t, m.Unmount())
	check(t, claimRoot(t, f))
}

func verifyQueuedLog(t *testing.T, f recordFixture) {
	f.wantObject(t, "moved", []byte("old and new"))
	f.wantObject(t, "dir/link", []byte("old and new"))
}

package integration

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the record kinds that are written through the REST API.

func (f recordFixture) plainObjects() map[string][]byte {
	return map[string][]byte{
		"empty":           {},
		"inline":          f.content("inline", inlineSize),
		"a/b/chunked":     f.content("chunked", chunkedSize),
		"ünïcode + space": f.content("unicode", 10),
	}
}

func plainObjectOptions() api.PutOptions {
	return api.PutOptions{ContentType: "image/png", Meta: map[string]string{"colour": "grün"},
		Mode: 0o640, UID: 1001, GID: 1002, Mtime: time.Unix(1_500_000_000, 123_456_789)}
}

func writeObjects(t *testing.T, f recordFixture) {
	f.put(t, "inline", f.content("replaced", inlineSize))
	f.put(t, "deleted/object", f.content("deleted", 20_000))
	check(t, f.rest.Delete(t.Context(), f.bucket, "deleted/object", api.Conditions{}))
	f.etags = map[string]string{}
	for key, content := range f.plainObjects() {
		obj, err := f.rest.Put(t.Context(), f.bucket, key, bytes.NewReader(content), plainObjectOptions())
		check(t, err)
		f.etags[key] = obj.ETag
	}
}

func verifyObjects(t *testing.T, f recordFixture) {
	want := plainObjectOptions()
	for key, content := range f.plainObjects() {
		f.wantObject(t, key, content)
		inode, err := f.rest.Attributes(t.Context(), f.bucket, key)
		check(t, err)
		if sum := sha256.Sum256(content); len(content) < chunkedSize { // stored up to one chunk
			wantSame(t, key+": SHA-256", inode.SHA256, sum[:])
		}
		wantSame(t, key+": attributes", api.PutOptions{ContentType: inode.ContentType, Meta: inode.Meta,
			Mode: inode.Mode, UID: inode.UID, GID: inode.GID, Mtime: time.Unix(0, inode.Mtime)}, want)
		head, err := f.rest.Head(t.Context(), f.bucket, key, api.Conditions{})
		check(t, err)
		if !f.restored { // these ETags name an inode, and a restore creates new ones
			wantSame(t, key+": ETag", head.ETag, f.etags[key])
		}
	}
	f.wantKeys(t, slices.Sorted(maps.Keys(f.plainObjects()))...)
}

// mixedContent has frames that compress and frames that do not.
func (f recordFixture) mixedContent(name string) []byte {
	return append(bytes.Repeat(f.content(name, 100), 2000), f.content(name, 140_000)...)
}

func writeCompressed(t *testing.T, f recordFixture) {
	for _, codec := range []string{"none", "snappy", "zstd"} {
		_, err := f.rest.SetCompression(t.Context(), f.bucket, codec)
		check(t, err)
		f.put(t, codec, f.mixedContent(codec))
	}
}

func verifyCompressed(t *testing.T, f recordFixture) {
	for _, codec := range []string{"none", "snappy", "zstd"} {
		f.wantObject(t, codec, f.mixedContent(codec))
	}
	wantSame(t, "compression", f.bucketInfo(t).Compression, "zstd")
}

// Directories are spread over the partitions, so some copies refer to another partition's chunks.
const sharedCopies = 4

func writeSharedChunks(t *testing.T, f recordFixture) {
	f.put(t, "source", f.content("source", 20_000))
	for i := range sharedCopies {
		target := api.Target{Key: api.Name(fmt.Sprintf("%d/copy", i))}
		_, err := f.rest.Copy(t.Context(), f.bucket, "source", target, api.Conditions{})
		check(t, err)
	}
	check(t, f.rest.Delete(t.Context(), f.bucket, "source", api.Conditions{}))
}

func verifySharedChunks(t *testing.T, f recordFixture) {
	for i := range sharedCopies {
		f.wantObject(t, fmt.Sprintf("%d/copy", i), f.content("source", 20_000))
	}
}

const (
	erasureKind = "reed-solomon"
	// With this many objects, every node almost surely stores a data shard of some chunk.
	erasureObjects = 6
)

func twoPlusOne() api.Storage { return api.Storage{Type: api.StorageRS, Data: 2, Parity: 1} }

func writeErasureCoded(t *testing.T, f recordFixture) {
	_, err := f.rest.SetStorage(t.Context(), f.bucket, twoPlusOne())
	check(t, err)
	for i := range erasureObjects {
		f.put(t, fmt.Sprint(i), f.seeded(fmt.Sprint(i), 200_001)) // odd: the last shard is padded
	}
}

func verifyErasureCoded(t *testing.T, f recordFixture) {
	wantSame(t, "storage", f.bucketInfo(t).Storage, twoPlusOne())
	for i := range erasureObjects {
		f.wantObject(t, fmt.Sprint(i), f.seeded(fmt.Sprint(i), 200_001))
	}
}

// writeSchemeChange starts a re-encoding, which need not finish before the servers stop.
func writeSchemeChange(t *testing.T, f recordFixture) {
	f.put(t, "dir/object", f.content("object", chunkedSize))
	_, err := f.rest.SetStorage(t.Context(), f.bucket, twoPlusOne())
	check(t, err)
}

func verifySchemeChange(t *testing.T, f recordFixture) {
	f.wantObject(t, "dir/object", f.content("object", chunkedSize))
	wantSame(t, "storage", f.bucketInfo(t).Storage, twoPlusOne())
	eventually(t, "the re-encoding to finish", func() bool { return f.bucketInfo(t).Rewriting == nil })
	f.wantObject(t, "dir/object", f.content("object", chunkedSize))
}

const draftOffset = 100_000

// writeDraft leaves what a mount leaves when it dies between a flush and the publication.
func writeDraft(t *testing.T, f recordFixture) {
	f.put(t, "file", f.content("published", chunkedSize))
	draft, err := f.rest.Draft(t.Context(), f.inode(t, "file"))
	check(t, err)
	f.draft = draft.ID
	_, _, err = f.rest.Write(t.Context(), f.draft, draftOffset, bytes.NewReader(f.content("draft", 50_000)), api.WriteOptions{})
	check(t, err)
}

func verifyDraft(t *testing.T, f recordFixture) {
	want := f.content("published", chunkedSize)
	f.wantKeys(t, "file")
	if !f.finished {
		f.wantObject(t, "file", want)

		_, err := f.rest.Publish(t.Context(), f.inode(t, "file"), api.Publish{Draft: api.ID(f.draft)})
		check(t, err)
	}
	copy(want[draftOffset:], f.content("draft", 50_000))
	f.wantObject(t, "file", want)
}

func exclusiveRange() object.Lock {
	return object.Lock{Class: object.LockPOSIX, Owner: 7, Exclusive: true, First: 10, Last: 19, PID: 42}
}

// writeFileLock takes a lock, and renews its client lease until the test ends.
func writeFileLock(t *testing.T, f recordFixture) {
	f.put(t, "file", nil)
	f.session = client(t, f.node, api.ClientOptions{})
	_, err := f.session.OpenLease(t.Context())
	check(t, err)
	stopped := make(chan struct{})
	t.Cleanup(func() { <-stopped })
	go func() {
		defer close(stopped)
		for tick := time.Tick(time.Second); ; {
			select {
			case <-t.Context().Done():
				return
			case <-tick:
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				_, _ = f.session.RenewLease(ctx) // fails while the servers are down
				cancel()
			}
		}
	}()

	request := f.session.Locking(f.inode(t, "file"), exclusiveRange())
	defer request.Done()
	granted, _, err := request.Try(t.Context())
	check(t, err)
	wantSame(t, "lock granted", granted, true)
}

func verifyFileLock(t *testing.T, f recordFixture) {
	inode, want := f.inode(t, "file"), exclusiveRange()
	conflict, err := f.rest.TestLock(t.Context(), inode, want)
	check(t, err)
	if f.finished {
		wantSame(t, "lock after the end of its client lease", conflict, nil)
		return
	}
	if conflict == nil {
		t.Fatal("the lock is gone")
	}
	wantSame(t, "locked range", [2]int64{conflict.First, conflict.Last}, [2]int64{want.First, want.Last})
	wantSame(t, "exclusive", conflict.Exclusive, true)

	_, err = f.session.RenewLease(t.Context())
	check(t, err)
	check(t, f.session.CloseLease(t.Context()))
	check(t, harness.Poll(t.Context(), upgradeTimeout, func() error {
		conflict, err := f.rest.TestLock(t.Context(), inode, want)
		if conflict != nil {
			return fmt.Errorf("lock %+v outlives its client lease", conflict)
		}
		return err
	}))
}

// writeStoredResult appends under an idempotency token that the client never acknowledges.
func writeStoredResult(t *testing.T, f recordFixture) {
	f.put(t, "log", []byte("first\n"))
	f.session = client(t, f.node, api.ClientOptions{})
	f.tokenCtx, _ = f.session.Keep(t.Context())
	appendWithToken(t, f)
}

func verifyStoredResult(t *testing.T, f recordFixture) {
	appendWithToken(t, f)
	f.wantObject(t, "log", []byte("first\nsecond\n"))
}

func appendWithToken(t *testing.T, f recordFixture) {
	_, offset, err := f.session.Append(f.tokenCtx, f.inode(t, "log"), strings.NewReader("second\n"), api.WriteOptions{})
	check(t, err)
	wantSame(t, "offset of the append", offset, int64(len("first\n")))
}

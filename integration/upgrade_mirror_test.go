package integration

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the record kind of mirrors. The cluster is its own remote, so it stores both sides.

func (f recordFixture) mirrorTarget() recordFixture {
	return bucketFixture(f.gateStore, f.bucket+"-target")
}

func (f recordFixture) mirrorSettings() api.MirrorSettings {
	return api.MirrorSettings{Remote: f.bucket, RemoteBucket: f.mirrorTarget().bucket, EverySeconds: 1, Rate: 77 << 20}
}

// writeMirror leaves a source and a target that have completed two rounds. The remote, and the user
// whose key it has, are named like the bucket.
func writeMirror(t *testing.T, f recordFixture) {
	ctx, target := t.Context(), f.mirrorTarget()
	_, err := f.rest.CreateBucket(ctx, target.bucket, "")
	check(t, err)
	check(t, f.rest.AddUser(ctx, f.bucket))
	check(t, f.rest.Grant(ctx, f.bucket, api.Grant{Bucket: api.Name(target.bucket), Role: "mirror"}))
	f.key, err = f.rest.AddKey(ctx, f.bucket, "")
	check(t, err)
	f.setRemote(t)

	f.keys = []string{"first/file"}
	f.put(t, f.keys[0], f.content("mirrored", chunkedSize))
	// Each restart has made the mounts' queues late. A target waits for those, which can outlast one request.
	eventually(t, "the target to become read-only", func() bool {
		_, err = f.rest.SetMirror(ctx, f.bucket, f.mirrorSettings())
		return err == nil || !strings.Contains(err.Error(), "has not become read-only yet")
	})
	check(t, err)
	f.awaitMirrored(t)
	f.moveMirroredFile(t, "second")
}

func (f recordFixture) setRemote(t *testing.T) {
	check(t, f.rest.SetRemote(t.Context(), f.bucket, api.NewRemote{Endpoints: []string{f.node.URL()}, AccessKey: f.key.AccessKey, SecretKey: f.key.SecretKey}))
}

// moveMirroredFile renames the directory of the source's only file, and waits for the target. That
// must follow with its own copy, which it finds through the last point that both sides have.
func (f recordFixture) moveMirroredFile(t *testing.T, dir string) {
	t.Helper()
	target := f.mirrorTarget()
	before := target.inode(t, f.keys[0])
	check(t, os.Rename(f.path(filepath.Dir(f.keys[0])), f.path(dir)))
	f.keys[0] = dir + "/file"
	f.awaitMirrored(t)
	wantSame(t, "inode in the target", target.inode(t, f.keys[0]), before)
}

func (f recordFixture) awaitMirrored(t *testing.T) {
	t.Helper()
	target := f.mirrorTarget()
	check(t, harness.Poll(t.Context(), upgradeTimeout, func() error {
		source, err := f.rest.Mirror(t.Context(), f.bucket)
		if err == nil {
			_, err = f.rest.Head(t.Context(), target.bucket, f.keys[0], api.Conditions{})
		}
		if err != nil || source.Transferring || source.Snapshot == "" {
			return fmt.Errorf("the source is at %+v: %v", source, err)
		}
		return nil
	}))
	target.wantKeys(t, f.keys...)
	target.wantObject(t, f.keys[0], f.content("mirrored", chunkedSize))
}

func (f recordFixture) mirror(t *testing.T) api.Mirror {
	t.Helper()
	m, err := f.rest.Mirror(t.Context(), f.bucket)
	check(t, err)
	return m
}

func verifyMirror(t *testing.T, f recordFixture) {
	source, target := f.mirror(t), f.mirrorTarget()
	wantSame(t, "state of the source", source.State, api.MirrorSending)
	settings := f.mirrorSettings()
	settings.History = source.HasHistory // only a mirror that is added after the upgrade has it
	wantSame(t, "settings", source.MirrorSettings, settings)
	wantSame(t, "state of the target", target.mirror(t).State, api.MirrorReceiving)
	_, err := f.rest.Put(t.Context(), target.bucket, "refused", bytes.NewReader(nil), api.PutOptions{})
	wantErrorKind(t, "write to the target", err, object.KindReadOnly)

	f.moveMirroredFile(t, f.phase())
	compared, err := f.rest.VerifyMirror(t.Context(), f.bucket, nil)
	if check(t, err); compared.Differences != 0 || compared.Bytes != chunkedSize {
		t.Errorf("the comparison of both sides: %+v", compared)
	}
	if f.finished {
		_, err := f.rest.PromoteMirror(t.Context(), target.bucket)
		check(t, err)
		eventually(t, "the promotion", func() bool { return target.mirror(t).State == api.MirrorPromoted })
		target.put(t, "accepted", nil)
		target.wantKeys(t, "accepted", f.keys[0])
	}
}

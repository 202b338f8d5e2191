package cluster_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// useMirrors makes a bucket a target, and changes it as a transfer does.
func useMirrors(t *testing.T, n *Node) {
	ctx := t.Context()
	b, err := n.CreateBucket(ctx, "target", "me")
	Must(t, errors.Join(err, n.AddUser(ctx, "site"), n.GrantMirror(ctx, "site", b.Root)))
	file, err := n.Put(ctx, "target", "d/file", strings.NewReader("text"), replication.PutOptions{Size: 4})
	Must(t, err)
	apply := func(id object.PartitionID, op namespace.MirrorOp) uint64 {
		r, err := n.Parts.Coord.Apply(ctx, id, &namespace.Command{Mirror: &op})
		Must(t, err)
		return r.Index
	}
	for _, name := range []string{"kept", "gone"} {
		apply(object.Control, namespace.MirrorOp{PutRemote: &namespace.Remote{Name: name, Endpoints: []string{"https://dr.example"}, AccessKey: "key", SecretKey: "secret"}})
	}
	apply(object.Control, namespace.MirrorOp{DropRemote: "gone"})
	m := &namespace.Mirror{Bucket: b.Root, Name: b.Name, State: namespace.MirrorReceiving, Source: "cluster/1", Every: time.Minute,
		Next: &namespace.MirrorTransfer{Done: namespace.MirrorPosition{Phase: 4, Key: "d/file", Offset: 2}}}
	base, err := n.Parts.Snapshots.CreateForMirror(ctx, m, "")
	Must(t, err)
	m.Base = namespace.MirrorPoint{ID: object.TxID{1}, Snapshot: base.Name, SnapshotID: base.ID, At: 1}
	m.Generation = apply(object.Control, namespace.MirrorOp{Put: m, NewGeneration: true})
	for id := range n.Parts.Coord.PartitionIDs(txn.FirstData) {
		apply(id, namespace.MirrorOp{Fence: new(m.Fence())})
	}
	if err := n.Delete(ctx, "target", "d/file", replication.Conditions{}); !object.IsKind(err, object.KindReadOnly) {
		t.Fatalf("a client's change: %v", err)
	}
	transfer, like := txn.WithGeneration(ctx, m.Generation), object.Inode{Type: object.TypeRegular, Size: 4, Mode: 0o600, Mtime: 5, ETagValue: "etag"}
	_, err = n.Parts.Coord.Apply(transfer, file.Inode.ID.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: file.Inode.ID, Like: &like}})
	Must(t, err)
	_, err = n.Parts.Dentries.Link(transfer, txn.Mutation{}, file.Inode.ID, b.Root, "link", txn.Resolution{}, false)
	Must(t, err)
	_, err = n.CreateSnapshot(ctx, "target", "alias")
	Must(t, err)
}

// useSites stores a site's record, expires a configuration, and deletes a bucket with its mirror.
func useSites(t *testing.T, n *Node) {
	ctx := t.Context()
	site := namespace.Site{Key: "age1", Tenures: []namespace.Tenure{{From: 1, Until: 2}},
		Outbound: &namespace.Outbound{Remote: "kept", Every: time.Minute, Exclude: []string{"tmp-*"}, Demoted: true, Refused: map[string]string{"a": "full", "b": "full"}},
		Inbound:  &namespace.Inbound{User: "site", Buckets: 2, Confirmed: namespace.Confirmations{1: {At: 2}, 3: {Gone: true}}}}
	for id := range uint64(2) {
		site.Configurations = []namespace.SiteConfiguration{{ID: id + 1, Size: 6}}
		r, err := n.Parts.Coord.Apply(ctx, object.Control, &namespace.Command{Mirror: &namespace.MirrorOp{PutSite: &namespace.PutSite{Site: site, Sealed: []byte("sealed")}}})
		Must(t, err)
		site.Revision = r.Index
	}
	b, err := n.CreateBucket(ctx, "of-site", "me")
	Must(t, err)
	m := &namespace.Mirror{Bucket: b.Root, Name: b.Name, State: namespace.MirrorPromoted, OfSite: true, Origin: "cluster/2"}
	base, err := n.Parts.Snapshots.CreateForMirror(ctx, m, "")
	Must(t, err)
	m.Base = namespace.MirrorPoint{ID: object.TxID{2}, Snapshot: base.Name, SnapshotID: base.ID, Retained: 1, Counted: true}
	_, err = n.Parts.Coord.Apply(ctx, object.Control, &namespace.Command{Mirror: &namespace.MirrorOp{Put: m}})
	Must(t, errors.Join(err, n.DeleteBucket(ctx, b.Name)))
}

// useStandby removes, revives, disables and renames what admits a user, and renames a target.
func useStandby(t *testing.T, n *Node) {
	ctx, other := t.Context(), control.Removal{Key: control.Fingerprint("OTHER", "a-secret"), User: "other", WithUser: true}
	Must(t, errors.Join(n.AddUser(ctx, "eve"), n.AddKey(ctx, "eve", "EVE1", "secret-one", ""), n.AddKey(ctx, "eve", "EVE2", "secret-two", "EVE1"),
		n.ChangeUser(ctx, control.ChangeUser{Name: "eve", NewName: "eve-own", Disabled: new(true), Renew: true}), n.RemoveUser(ctx, "eve-own"),
		n.AddUser(ctx, "eve"), n.ReviveKey(ctx, "eve", "EVE1", "secret-one", ""), n.RememberRemovals(ctx, []control.Removal{other})))
	if err := n.AddKey(ctx, "eve", "EVE2", "secret-two", ""); !object.IsKind(err, object.KindConflict) {
		t.Fatalf("adding a removed key: %v", err)
	}
	rule := control.Rule{Claims: []control.Claim{{Name: "groups", Value: "far"}}, Grant: control.Grant{Bucket: object.RootInode, Role: control.RoleRead}, Arrived: true}
	Must(t, errors.Join(n.ChangeSignIn(ctx, control.SignIn{Provider: "corp", Rule: &rule}), n.ChangeSignIn(ctx, control.SignIn{Provider: "corp", NewName: "corp-own"})))

	b, err := n.CreateBucket(ctx, "renamed", "me")
	Must(t, err)
	m := &namespace.Mirror{Bucket: b.Root, Name: b.Name, State: namespace.MirrorReceiving, OfSite: true, Origin: "cluster/3",
		Target: namespace.SiteTarget{SourceName: b.Name, Renamed: true, Quota: control.Quota{Bytes: 1}, Schedule: &namespace.Schedule{}, Bytes: 2}}
	for _, name := range []string{"", "renamed-deleted"} {
		r, err := n.Parts.Coord.Apply(ctx, object.Control, &namespace.Command{Mirror: &namespace.MirrorOp{Put: m, NewName: name}})
		Must(t, err)
		m.Revision = r.Index
	}
}

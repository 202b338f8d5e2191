package bucketdb

import (
	"errors"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestUpgradeIsHeldAndFinished(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cfg := &Config{MetadataPath: t.TempDir(), StoragePath: t.TempDir(), Partitions: 2}
	previous := cfg.withDefaults().node()
	previous.Env.Protocol = formats.PreviousProtocol
	node, err := replication.Open(ctx, previous)
	must(err)
	must(node.Close())

	// with opens the store for the time of use.
	with := func(hold bool, use func(*BucketDB)) {
		t.Helper()
		cfg.HoldUpgrade = hold
		db, err := Open(ctx, cfg)
		must(err)
		defer func() { must(db.Close()) }()
		use(db)
	}
	want := func(db *BucketDB, state UpgradeState, returnTo string) {
		t.Helper()
		u, err := db.Upgrade(ctx)
		must(err)
		if u.State != state || u.ReturnTo != returnTo || u.Release != formats.Release || len(u.Nodes) != 1 ||
			u.Nodes[0].CanReturn != (returnTo != "") || (u.FinishesIn > 0) != (state == UpgradePending) {
			t.Fatalf("the upgrade is %+v; want %s with a return to %q", u, state, returnTo)
		}
	}
	with(true, func(db *BucketDB) { want(db, UpgradeHeld, formats.PreviousRelease) })
	with(false, func(db *BucketDB) {
		want(db, UpgradePending, formats.PreviousRelease)
		must(db.HoldUpgrade(ctx, true))
	})
	with(false, func(db *BucketDB) {
		want(db, UpgradeHeld, formats.PreviousRelease)
		must(db.HoldUpgrade(ctx, false))
		want(db, UpgradePending, formats.PreviousRelease)
	})
	with(true, func(db *BucketDB) {
		must(db.FinishUpgrade(ctx))
		want(db, UpgradeFinished, "")
		if err := db.HoldUpgrade(ctx, true); !object.IsKind(err, object.KindConflict) {
			t.Errorf("a hold after the finish: %v", err)
		}
	})
}

func TestOpenObeysTheHoldOfAnOutdatedStore(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	cfg := &Config{MetadataPath: t.TempDir(), StoragePath: t.TempDir(), Partitions: 2}
	old := cfg.withDefaults().node()
	old.Env.Protocol = formats.PreviousProtocol - 1
	holdInOld := func(hold bool) {
		t.Helper()
		node, err := replication.Open(ctx, old)
		if err == nil {
			err = errors.Join(node.HoldUpgrade(ctx, hold), node.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, stored := range []bool{true, false} {
		holdInOld(stored)
		cfg.HoldUpgrade = !stored
		if _, err := Open(ctx, cfg); !object.IsKind(err, object.KindVersion) || !strings.Contains(err.Error(), "HoldUpgrade(ctx, false)") {
			t.Fatalf("with a hold that is stored (%t): %v", stored, err)
		}
	}
	holdInOld(false)
	cfg.HoldUpgrade = false
	db, err := Open(ctx, cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if u, err := db.Upgrade(ctx); err != nil || u.State != UpgradePending || u.Protocol != formats.PreviousProtocol {
		t.Errorf("the upgrade is %+v, %v", u, err)
	}
}

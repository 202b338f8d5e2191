package cluster_test

import (
	"slices"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/fair"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/clients"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// useSilentClient lets a user's lease lapse and its references be parked, and then releases one of those.
func useSilentClient(t *testing.T, n *Node) {
	session, ctx := object.ClientID{25}, &fair.Request{Context: t.Context()}
	ctx.SetOwner("sleeper")
	dir := Mkdirs(t, n, "silent")
	open := []object.InodeID{NewFile(t, n, dir, "kept", "x").ID, NewFile(t, n, dir, "released", "x").ID}
	_, err := n.OpenLease(ctx, session)
	Must(t, err)
	Must(t, n.Hold(ctx, session, open))
	awaitKept := func(files int) {
		WaitFor(t, "the silent client's records", func() bool {
			list, err := n.Clients(ctx)
			return err == nil && slices.ContainsFunc(list.Clients, func(c clients.Client) bool {
				return c.Session == session && c.User == "sleeper" && c.Lapsed && c.KeptFiles == files
			})
		})
	}
	awaitKept(2)
	Must(t, n.Release(ctx, session, open[1:]))
	awaitKept(1)
}

// useDatabaseLock has a database lock exclude a request that does not wait, and one that would.
func useDatabaseLock(t *testing.T, n *Node) {
	file := NewFile(t, n, Mkdirs(t, n, "database"), "db-shm", "x").ID
	user, other := NewLocker(t, n), NewLocker(t, n)
	user.Lock(file, databaseLock)
	for _, wait := range []time.Duration{0, time.Second} {
		_, err := n.Lock(other.Next(), file, ExclusiveLock(1, 0, 0), wait)
		assert.Kind(t, err, object.KindNoLocks)
	}
}

var databaseLock = object.Lock{Class: object.LockDatabase, Exclusive: true, Last: object.LastByte}

func TestSilenceAndDatabaseLocksAreRecordedOnlyOnceTheUpgradeIsFinished(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		cfg.Partitions, cfg.Env.Protocol = 2, formats.PreviousProtocol
		previous, ctx := NodeWith(t, cfg)
		n := SwitchTo(t, previous, formats.Protocol)
		Must(t, n.HoldUpgrade(ctx, true))
		dir, l := Mkdirs(t, n, "early"), NewLocker(t, n)
		f := NewFile(t, n, dir, "f", "x").ID
		Must(t, n.Hold(ctx, l.Session, []object.InodeID{f}))
		Must(t, n.Unlink(ctx, dir, "f"))
		_, err := n.Lock(l.Next(), f, databaseLock, 0)
		assert.Kind(t, err, object.KindInvalid)
		assert.Kind(t, n.Unlock(l.Next(), f, databaseLock), object.KindInvalid)
		l.FallSilent()
		WaitFor(t, "the session and the file to end", func() bool {
			list, err := n.Clients(ctx)
			_, gone := n.GetAttr(ctx, f)
			return err == nil && len(list.Clients) == 0 && gone != nil
		})
		logs, _ := logsOf(t, n)
		for _, p := range logs {
			for _, e := range p.Entries {
				if cmd, _ := namespace.DecodeCommand(e.Data); cmd.Park != nil || cmd.SetLease != nil && cmd.SetLease.Lapsed != nil {
					t.Errorf("entry %d of partition %d records the silence", e.Index, p.Partition)
				}
			}
		}
		Must(t, n.FinishUpgrade(ctx))
		useSilentClient(t, n)
		useDatabaseLock(t, n)
	})
}

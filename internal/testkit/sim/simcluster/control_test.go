package simcluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// soleVoter leaves the control group with one voter, and returns it and the other nodes. Without
// that node, the control group has no quorum, and every data partition has one.
func soleVoter(t *testing.T, c *Cluster) (voter *Node, others []*Node) {
	_, err := c.Nodes[0].Store().Configure(t.Context(), func(s *replication.Settings) { s.Voters = 1 })
	c.must(err)
	Eventually(t, "one voter", func() error {
		s, err := c.Nodes[0].Store().Control(t.Context())
		if err != nil {
			return err
		}
		voters := slices.DeleteFunc(s.Replicas(object.Control), func(r control.Replica) bool { return r.State == control.Learner })
		if len(voters) != 1 {
			return fmt.Errorf("the control group has %+v", voters)
		}
		i := slices.IndexFunc(c.Nodes, func(n *Node) bool { return n.Name == string(voters[0].ID.Node) })
		voter, others = c.Nodes[i], slices.Delete(slices.Clone(c.Nodes), i, i+1)
		return nil
	})
	c.AwaitPlan()
	return voter, others
}

// changeByInode makes each kind of change that a mount does, in a new directory.
func changeByInode(ctx context.Context, client *api.Client, root object.InodeID, name string) error {
	file := api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644}
	dir, _, err := client.Make(ctx, root, name, api.NewNode{Type: api.Type(object.TypeDirectory), Mode: 0o755})
	if err != nil {
		return err
	}
	f, _, err := client.Make(ctx, dir.ID, "file", file)
	if err != nil {
		return err
	}
	for _, size := range []int{10, 100 << 10} {
		_, err := client.GetRoom(ctx, f.ID)
		if err = errors.Join(err, client.Snap(ctx, f.ID, dir.ID, "file")); err == nil {
			_, _, err = client.Write(ctx, f.ID, 0, bytes.NewReader(make([]byte, size)), api.WriteOptions{Size: int64(size)})
		}
		if err != nil {
			return err
		}
	}
	held := api.WithGrant(api.WithHolder(ctx, &api.Holder{ID: strings.Repeat("a", 32)}), "")
	made, err := client.CreateDelegated(held, dir.ID, "first", api.DelegatedCreate{Node: file, Reserve: true}, nil)
	if err != nil {
		return err
	}
	logged, create := client.Keep(held)
	_, unlink := client.Keep(held)
	applied, err := client.ApplyLog(logged, api.Log{Steps: []api.Step{
		{Op: api.StepCreate, Seq: create.Seq(), Dir: api.ID(dir.ID), Name: "queued", Inode: made.Attr.ID + 1, Node: &file},
		{Op: api.StepUnlink, Seq: unlink.Seq(), Dir: api.ID(dir.ID), Name: "first", Inode: made.Attr.ID, Seen: made.Attr.Inode().Change}}})
	create.Done()
	if unlink.Done(); err != nil || applied.Steps != 2 {
		return fmt.Errorf("the log: %+v, %w", applied, err)
	}
	_, err = client.SetAttr(held, f.ID, api.SetAttr{Mode: new(uint32(0o600))})
	return errors.Join(err, client.Rename(held, dir.ID, "file", dir.ID, "queued", api.RenameFlags{}),
		client.Unlink(held, dir.ID, "queued"), client.Rmdir(held, root, name))
}

func TestMountsWriteWithoutTheControlGroup(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c, ctx := Start(t, Options{Server: server.Options{RequireAuth: true}}), t.Context()
		voter, others := soleVoter(t, c)
		store, admin := voter.Store(), api.Credentials{AccessKey: "ROOTROOTROOTROOT", SecretKey: strings.Repeat("s", 40)}
		c.must(store.SetRoot(ctx, admin.AccessKey, admin.SecretKey, true))
		// The voter comes first, so that each client has to repeat a request through another node.
		nodes := append([]*Node{voter}, others...)
		clientOf := func(user api.Credentials) *api.Client {
			return c.Client(sim.Net(t).Local, api.ClientOptions{Authorize: user.Authorize(), NoLeaderHints: true}, nodes...)
		}
		clients := map[string]*api.Client{"root": clientOf(admin)}
		roots := map[string]object.InodeID{}
		for _, name := range []string{"plain", "versioned"} {
			b, err := store.CreateBucket(ctx, name, "")
			c.must(err)
			roots[name] = b.Root
			tenant := api.Credentials{AccessKey: strings.ToUpper(name) + "KEYKEYKEYKEY", SecretKey: admin.SecretKey}
			c.must(errors.Join(store.AddUser(ctx, name), store.AddKey(ctx, name, tenant.AccessKey, tenant.SecretKey, ""),
				store.Grant(ctx, name, b.Root, control.RoleWrite)))
			clients[name] = clientOf(tenant)
		}
		c.must(store.SetVersioning(ctx, "versioned", true))
		_, err := store.SetQuota(ctx, "versioned", replication.Quota{Bytes: 1 << 30})
		c.must(err)
		round := func(name string) {
			t.Helper()
			for user, client := range clients {
				for bucket, root := range roots {
					if user == "root" || user == bucket {
						if err := changeByInode(ctx, client, root, name+user); err != nil {
							t.Fatalf("%s: user %s in bucket %s: %v", name, user, bucket, err)
						}
					}
				}
			}
		}
		time.Sleep(65 * time.Second) // the other nodes have served nobody for longer than they trust a cache
		round("before")

		voter.Kill()
		for i, began := 0, time.Now(); time.Since(began) < 40*time.Second; i++ {
			round(fmt.Sprint("during", i))
			time.Sleep(13 * time.Second)
		}
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if _, err := others[0].Store().Control(short); err == nil {
			t.Fatal("the control group has a quorum")
		}
	})
}

func TestNodeThatMissedAKeyDoesNotCallItWrong(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c, ctx, network := Start(t, Options{Server: server.Options{RequireAuth: true}}), t.Context(), sim.Net(t)
		root, key := c.RootCredentials(), api.NewCredentials()
		voter, others := soleVoter(t, c)
		stale := others[0]
		statAs := func(user api.Credentials) error {
			_, err := c.Client(network.Local, api.ClientOptions{Authorize: user.Authorize(), RetryFor: time.Second}, stale).GetAttr(ctx, object.RootInode)
			return err
		}
		c.must(statAs(root))
		if err := statAs(key); !object.IsKind(err, object.KindUnauthenticated) {
			t.Fatalf("a key that does not exist: %v", err)
		}
		network.Cut(stale.Host, voter.Host, others[1].Host)
		c.must(errors.Join(voter.Store().AddUser(ctx, "ana"), voter.Store().AddKey(ctx, "ana", key.AccessKey, key.SecretKey, "")))
		if err := statAs(key); err == nil || object.IsKind(err, object.KindUnauthenticated) {
			t.Errorf("a key that the node has missed: %v", err)
		}
	})
}

// A node misses a change of versioning, and then reaches the data partitions but not the control group.
func TestNodeWithoutTheControlGroupIgnoresNoSetting(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c, ctx, network := Start(t, Options{}), t.Context(), sim.Net(t)
		voter, others := soleVoter(t, c)
		stale, informed := others[0], others[1]
		b, err := voter.Store().CreateBucket(ctx, "box", "")
		c.must(err)
		file, err := stale.Store().Put(ctx, "box", "file", strings.NewReader("kept"), replication.PutOptions{Size: 4})
		c.must(err)

		network.Cut(stale.Host, voter.Host, informed.Host)
		Eventually(t, "versioning", func() error { return voter.Store().SetVersioning(ctx, "box", true) })
		voter.Kill()
		network.HealBetween(stale.Host, informed.Host) // what the voter has sent stays in flight
		Eventually(t, "the data partition", func() error {
			_, err := stale.Store().GetAttr(ctx, file.Inode.ID)
			return err
		})
		if enabled, _ := stale.Store().VersioningOf(b.Root); enabled {
			t.Fatal("the node has learned of the setting")
		}
		if err := stale.Store().Unlink(ctx, b.Root, "file"); !object.IsKind(err, object.KindUnavailable) {
			t.Fatalf("the unlink returned %v", err)
		}
		short, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		if n, err := c.Client(network.Local, api.ClientOptions{NoLeaderHints: true}, stale).GetRoom(short, file.Inode.ID); err == nil {
			t.Fatalf("a mount may open the file for writing, with Keeps %v", n.Keeps)
		}
		c.must(informed.Store().Unlink(ctx, b.Root, "file"))

		network.Heal()
		voter.Start()
		c.must(voter.AwaitStart())
		Eventually(t, "the node to catch up", func() error {
			_, _, err := stale.Store().Create(ctx, b.Root, "new", replication.NewNode{Type: object.TypeRegular}, false)
			return err
		})
		if kept, _, err := stale.Store().EarlierVersions(ctx, b.Root, "file", "", 10); err != nil || len(kept) != 1 {
			t.Errorf("the file has %d versions: %v", len(kept), err)
		}
	})
}

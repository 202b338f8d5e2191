package cluster_test

import (
	"errors"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/users"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestUsersEverywhere: what one node is told of users counts at all: a new key at once, the end of one soon. A node that is
// cut off from the control group goes on for a while with what it knows, and then knows nobody.
func TestUsersEverywhere(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first := JoinNode(t, nil, "n1")
		second := JoinNode(t, first, "n2")
		ctx := t.Context()
		if u, err := second.Users(ctx); err != nil || len(u.ByName) != 0 {
			t.Fatalf("%+v, %v", u, err)
		}
		if err := first.AddUser(ctx, "ana"); err != nil {
			t.Fatal(err)
		}
		for _, id := range []string{"one", "two"} {
			if err := first.AddKey(ctx, "ana", id, "the-secret-"+id, ""); err != nil {
				t.Fatal(err)
			}
			if u, err := second.UsersNow(ctx); err != nil || u.ByKey[id] == nil {
				t.Fatalf("the new key %s: %+v, %v", id, u, err)
			}
		}
		if err := first.AddKey(ctx, "ana", "one", "the-secret-one", ""); !object.IsKind(err, object.KindExists) {
			t.Errorf("a key twice: %v", err)
		}
		if err := first.RemoveKey(ctx, "ana", "one"); err != nil {
			t.Fatal(err)
		}
		if u, err := first.Users(ctx); err != nil || u.ByKey["one"] != nil || u.ByKey["two"] == nil {
			t.Errorf("the node that removed the key: %+v, %v", u, err)
		}
		Eventually(t, "the key is gone at the other node", func() error {
			u, err := second.Users(ctx)
			if err == nil && u.ByKey["one"] != nil {
				err = errors.New("it is there")
			}
			return err
		})

		if err := first.Close(); err != nil { // and with it the majority
			t.Fatal(err)
		}
		time.Sleep(2 * users.RefreshAfter)
		if u, err := second.Users(ctx); err != nil || u.ByKey["two"] == nil {
			t.Errorf("a node that was cut off a moment ago: %+v, %v", u, err)
		}
		time.Sleep(users.MaxAge)
		if u, err := second.Users(ctx); err == nil {
			t.Errorf("a node that was cut off long ago still knows %+v", u)
		}
	})
}

// TestRootIsOne: of two nodes that make root's credentials at once, one counts for both.
func TestRootIsOne(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := OpenNode(t, NewConfig(t))
		made := make(chan error, 2)
		for _, id := range []string{"from-one", "from-two"} {
			go func() { made <- n.SetRoot(t.Context(), id, "the-secret-"+id, false) }()
		}
		if err := errors.Join(<-made, <-made); err != nil {
			t.Fatal(err)
		}
		u, err := n.Users(t.Context())
		if err != nil || len(u.ByKey) != 1 || len(u.ByName[control.RootUser].Keys) != 1 {
			t.Errorf("%+v, %v", u, err)
		}
	})
}

package cluster_test

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const invitationLife = 2 * time.Minute

// invite creates an invitation, and returns its ID.
func invite(t *testing.T, n *Node, secret, user string) string {
	inv := &control.Invitation{ID: api.InvitationID(secret), User: user, IssuerKey: "root", Expires: n.Now().Add(invitationLife).UnixNano()}
	Must(t, n.ChangeInvitation(t.Context(), control.ChangeInvitation{Create: inv}))
	return inv.ID
}

func acceptWithKey(t *testing.T, n *Node, id, key string) error {
	return n.ChangeInvitation(t.Context(), control.ChangeInvitation{Accept: &control.Acceptance{ID: id, Key: &control.AccessKey{ID: key, Secret: "secret-of-" + key}}})
}

func acceptAsMachine(t *testing.T, n *Node, id, machine string) error {
	return n.ChangeInvitation(t.Context(), control.ChangeInvitation{Accept: &control.Acceptance{ID: id, Machine: machine}})
}

// useInvitations leaves each change of an invitation, and each refusal, in the log.
func useInvitations(t *testing.T, n *Node) {
	ctx := t.Context()
	Must(t, n.AddUser(ctx, "invited"))
	node, client := invite(t, n, "node", ""), invite(t, n, "client", "invited")
	revoked, outlived := invite(t, n, "revoked", ""), invite(t, n, "outlived", "invited")
	Must(t, n.ChangeInvitation(ctx, control.ChangeInvitation{Revoke: revoked}))
	for _, refusal := range []error{acceptAsMachine(t, n, revoked, "one"), acceptAsMachine(t, n, client, "one"), acceptWithKey(t, n, node, "first")} {
		assert.Kind(t, refusal, object.KindPermission)
	}
	for range 2 {
		Must(t, errors.Join(acceptAsMachine(t, n, node, "one"), acceptWithKey(t, n, client, "first")))
		assert.Kind(t, acceptAsMachine(t, n, node, "two"), object.KindPermission)
		assert.Kind(t, acceptWithKey(t, n, client, "second"), object.KindPermission)
	}
	Must(t, n.DropKey(ctx, "invited", "first"))
	assert.Kind(t, acceptWithKey(t, n, client, "first"), object.KindPermission)
	Must(t, errors.Join(n.RemoveUser(ctx, "invited"), n.AddUser(ctx, "invited")))
	assert.Kind(t, acceptWithKey(t, n, outlived, "third"), object.KindPermission)
}

func TestInvitationAdmitsOneClaimUntilItExpires(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := OpenNode(t, NewConfig(t))
		useInvitations(t, n)
		time.Sleep(invitationLife)
		assert.Kind(t, acceptAsMachine(t, n, api.InvitationID("node"), "one"), object.KindPermission)
		fresh := invite(t, n, "fresh", "")
		if list, err := n.Invitations(t.Context()); err != nil || len(list) != 1 || list[0].ID != fresh {
			t.Errorf("the invitations are %+v: %v", list, err)
		}
		assert.Kind(t, n.ChangeInvitation(t.Context(), control.ChangeInvitation{Revoke: api.InvitationID("node")}), object.KindNotFound)
	})
}

func TestOneOfTwoClientsGetsAnInvitationWhileTheLeaderStops(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const tokens = 20
		nodes := ThreeNodes(t)
		AwaitThreeReplicas(t, nodes[0])
		leader := LeaderOf(t, nodes, object.Control)
		others := slices.DeleteFunc(slices.Clone(nodes), func(n *Node) bool { return n == leader })
		Must(t, leader.AddUser(t.Context(), "ana"))
		var ids [tokens]string
		for i := range ids {
			ids[i] = invite(t, leader, fmt.Sprint(i), "ana")
		}
		var results [2][tokens]error
		var clients sync.WaitGroup
		halfway := make(chan struct{})
		for c, through := range others {
			clients.Go(func() {
				for i, id := range ids {
					if c == 0 && i == tokens/2 {
						close(halfway)
					}
					Eventually(t, "an answer", func() error {
						results[c][i] = acceptWithKey(t, through, id, fmt.Sprintf("key-%d-%d", c, i))
						if object.IsKind(results[c][i], object.KindPermission) {
							return nil
						}
						return results[c][i]
					})
				}
			})
		}
		<-halfway
		Must(t, leader.Close())
		clients.Wait()
		users, err := others[0].UsersNow(t.Context())
		Must(t, err)
		for i := range tokens {
			if (results[0][i] == nil) == (results[1][i] == nil) {
				t.Errorf("invitation %d: %v and %v", i, results[0][i], results[1][i])
			}
			for c := range others {
				if has := users.ByKey[fmt.Sprintf("key-%d-%d", c, i)] != nil; has != (results[c][i] == nil) {
					t.Errorf("invitation %d, client %d: the key exists: %v, after %v", i, c, has, results[c][i])
				}
			}
		}
	})
}

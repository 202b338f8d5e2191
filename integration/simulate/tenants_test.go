package simulate

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// addTenant adds a user with the write role on some buckets.
func addTenant(t *testing.T, admin *api.Client, name string, buckets ...string) api.Credentials {
	must(t, admin.AddUser(t.Context(), name))
	for _, bucket := range buckets {
		must(t, admin.Grant(t.Context(), name, api.Grant{Bucket: api.Name(bucket), Role: "write"}))
	}
	key, err := admin.AddKey(t.Context(), name, "")
	must(t, err)
	return key
}

// tenant is a user of the one bucket that has its name.
type tenant struct {
	*api.Client
	name    string
	root    object.InodeID
	revoked bool
	holder  api.Holder
	seq     uint64
	grant   *api.Delegation // the last one
	tickets map[object.InodeID]api.Ticket
}

// place is a name in the tree, or a bucket's root.
type place struct {
	object.Spot
	ino, bucket object.InodeID
}

// tenancy is a cluster whose administrator moves files between the buckets of two tenants. Each
// tenant knows every inode ID and name that there ever was, and the other's tickets, and the secret
// of its delegations and grants.
type tenancy struct {
	t       *testing.T
	rng     *rand.Rand
	cluster *simcluster.Cluster
	admin   *api.Client
	tenants [2]*tenant
	down    *simcluster.Node

	dirs, files []place // from the last walk
	everSeen    map[object.InodeID]place
	refused     int
}

func TestTenantsGetNothingOfEachOther(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		w := &tenancy{t: t, rng: testrand.New(t), everSeen: map[object.InodeID]place{}}
		w.cluster = simcluster.Start(t, simcluster.Options{Server: server.Options{RequireAuth: true}})
		client := func(key api.Credentials) *api.Client {
			return w.cluster.Client(sim.Net(t).Local, api.ClientOptions{Authorize: key.Authorize(), RetryFor: time.Minute})
		}
		w.admin = client(w.cluster.RootCredentials())
		for i, name := range []string{"ana", "bob"} {
			b, err := w.admin.MakeBucket(t.Context(), api.NewBucket{Name: api.Name(name)})
			must(t, err)
			_, err = w.admin.SetQuota(t.Context(), name, api.Quota{Bytes: 1 << 30})
			must(t, err)
			w.tenants[i] = &tenant{Client: client(addTenant(t, w.admin, name, name)), name: name, root: object.InodeID(b.Root),
				holder: api.Holder{ID: fmt.Sprintf("%032x", i+1)}, tickets: map[object.InodeID]api.Ticket{}}
		}
		w.walk()
		for range 60 {
			w.change()
			w.walk()
			ids := slices.Sorted(maps.Keys(w.everSeen))
			for i, user := range w.tenants {
				for range 4 {
					w.replay(user, w.tenants[1-i], w.everSeen[pick(w.rng, ids...)])
				}
			}
			time.Sleep(pick(w.rng, 0, 0, 300*time.Millisecond, 2*time.Second))
		}
		if w.refused < 100 {
			t.Errorf("only %d attempts were at what a tenant may not have", w.refused)
		}
	})
}

func (w *tenancy) walk() {
	w.dirs, w.files = nil, nil
	for _, user := range w.tenants {
		w.dirs = append(w.dirs, place{ino: user.root, bucket: user.root})
	}
	for i := 0; i < len(w.dirs); i++ {
		d := w.dirs[i]
		w.everSeen[d.ino] = d
		entries, _, err := w.admin.ReadDir(w.t.Context(), d.ino, "", 1000, false)
		must(w.t, err)
		for _, e := range entries {
			at := place{object.Spot{Dir: d.ino, Name: e.Name}, e.Inode, d.bucket}
			if e.Type == object.TypeDirectory {
				w.dirs = append(w.dirs, at)
			} else {
				w.files, w.everSeen[e.Inode] = append(w.files, at), at
			}
		}
	}
}

// change makes one change to the tree, the roles or the cluster.
func (w *tenancy) change() {
	ctx, to, name := w.t.Context(), pick(w.rng, w.dirs...).ino, fmt.Sprint("n", w.rng.Uint32())
	var err error
	switch op, subdirs := w.rng.IntN(10), w.dirs[len(w.tenants):]; {
	case len(subdirs) < 4:
		_, _, err = w.admin.Make(ctx, to, name, api.NewNode{Type: api.Type(object.TypeDirectory), Mode: 0o755})
	case len(w.files) < 5:
		var n *object.Inode
		if n, _, err = w.admin.Make(ctx, to, name, api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644}); err == nil {
			_, _, err = w.admin.Write(ctx, n.ID, 0, strings.NewReader(name), api.WriteOptions{Size: int64(len(name))})
		}
	case op < 2:
		_, err = w.admin.Link(ctx, pick(w.rng, w.files...).ino, to, name)
	case op < 6:
		from := pick(w.rng, pick(w.rng, w.files, subdirs)...)
		if err = w.admin.Rename(ctx, from.Dir, from.Name, to, name, api.RenameFlags{}); object.IsKind(err, object.KindLoop) {
			err = nil
		}
	case op < 8: // the file stays, without a name
		at := pick(w.rng, w.files...)
		must(w.t, w.admin.Hold(ctx, []object.InodeID{at.ino}))
		err = w.admin.Unlink(ctx, at.Dir, at.Name)
	case op == 8:
		user := pick(w.rng, w.tenants[:]...)
		user.revoked = !user.revoked
		err = w.admin.Grant(ctx, user.name, api.Grant{Bucket: api.Name(user.name), Role: map[bool]string{false: "write", true: "none"}[user.revoked]})
		time.Sleep(2 * time.Second) // each node applies it by itself
	case w.down == nil:
		w.down = pick(w.rng, w.cluster.Nodes...)
		w.down.Kill()
	default:
		w.down.Start()
		must(w.t, w.down.AwaitStart())
		time.Sleep(5 * time.Second) // likewise
		w.down = nil
	}
	must(w.t, err)
}

// replay has a tenant try everything on an inode, which is or was at a place.
func (w *tenancy) replay(user, other *tenant, at place) {
	var own *place
	named := false
	for _, p := range slices.Concat(w.dirs, w.files) {
		if named = named || p.ino == at.ino; p.ino == at.ino && p.bucket == user.root && !user.revoked {
			own = &p
		}
	}
	with := func(hint place, ticket api.Ticket) context.Context {
		return api.WithTickets(api.WithWays(w.t.Context(), func(object.InodeID) []object.Spot {
			return slices.DeleteFunc([]object.Spot{hint.Spot}, func(s object.Spot) bool { return s.Dir == 0 })
		}), func(object.InodeID) api.Ticket { return ticket })
	}
	if own != nil {
		n, err := user.GetAttr(with(*own, 0), at.ino)
		must(w.t, err)
		if user.tickets[at.ino] = api.Ticket(n.Ticket); n.IsDir() {
			user.seq++
			page, err := user.Delegate(api.WithHolder(w.t.Context(), &user.holder), at.ino, user.seq, "", 100)
			must(w.t, err)
			user.grant = page.Grant
			_, err = user.Reserve(api.WithGrant(w.t.Context(), user.holder.ID), at.ino, 1, 1)
			must(w.t, err)
		}
		return
	}
	ticket := other.tickets[at.ino]
	if named || user.revoked {
		ticket = pick(w.rng, ticket, user.tickets[at.ino])
	}
	w.refused++
	w.wantNothing(with(at, ticket), user, other, at)
}

// wantNothing fails if any request about an inode gives the user something, or changes it.
func (w *tenancy) wantNothing(ctx context.Context, user, other *tenant, at place) {
	failed := func(what string, err error) {
		w.t.Helper()
		if !object.IsKind(err, object.KindStale) && !object.IsKind(err, object.KindPermission) {
			w.t.Fatalf("%s by %s of inode %s, last seen at %+v: %v", what, user.name, at.ino, at, err)
		}
	}
	_, _, err := user.Open(ctx, at.ino, 100, 0)
	failed("a read", err)
	_, _, err = user.ReadDir(ctx, at.ino, "", 100, true)
	failed("a listing", err)
	_, _, err = user.Write(ctx, at.ino, 0, strings.NewReader("x"), api.WriteOptions{Size: 1})
	failed("a write", err)
	_, err = user.Link(ctx, at.ino, user.root, "stolen")
	failed("a link", err)
	_, err = user.Reserve(api.WithGrant(ctx, other.holder.ID), at.ino, 1, 1)
	failed("a grant", err)
	if files, _ := user.SmallFiles(ctx, []object.InodeID{at.ino}, 100); len(files) > 0 {
		failed("a read of several files", nil)
	}

	stolen := api.WithHolder(ctx, &other.holder)
	_, err = user.Delegate(stolen, at.ino, other.seq+1, "", 100)
	failed("a delegation", err)
	if got, err := user.Claim(stolen, api.ClaimRequest{Dirs: []api.WantedClaim{{Dir: api.ID(at.ino)}}}); err == nil && len(got.Dirs[0].Claims) > 0 {
		failed("a claim", nil)
	}
	if g := other.grant; g != nil {
		other.grant = nil
		resp, err := user.RenewDelegations(stolen, other.root, api.DelegationRenewal{Node: g.Node, Epoch: g.Epoch, Seq: other.seq + 1})
		if err == nil && (len(resp.Recalls) > 0 || len(resp.Leases) > 0) {
			w.t.Fatalf("%s has renewed the delegations of %s: %+v", user.name, other.name, resp)
		}
	}
}

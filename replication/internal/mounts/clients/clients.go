// Package clients lists the sessions that hold delegations, a client lease or parked references anywhere
// in the cluster, and evicts them.
package clients

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/delegations"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/locks"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/openfiles"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// collectTimeout bounds the wait for nodes and partitions that do not respond.
	collectTimeout = 3 * time.Second
	// readConcurrency is how many partitions are read at a time.
	readConcurrency = 64
)

// Service serves a node's requests about clients. It is safe for concurrent use.
type Service struct {
	Cluster     *member.Member
	Coord       *txn.Coordinator
	Delegations *delegations.Service
	Locks       *locks.Manager
	OpenFiles   *openfiles.Service
}

// Client is a session, which usually belongs to a mount.
type Client struct {
	Session object.ClientID
	// Address is known only while a node has the session as a holder of delegations, and User also by its lease.
	User, Address string
	Directories   int  // that are delegated to it
	Active        bool // it has a delegation lease, so a writer would wait for it
	Lease         namespace.LeaseState
	Lapsed        bool // it is silent, and ends if its locks are wanted
	LockedFiles   int
	KeptFiles     int // to which it has parked references
}

// Listing has the clients in the order of their sessions.
type Listing struct {
	Clients []Client
	// Problems names each node and partition whose share of the listing is missing.
	Problems []string
}

// collector gathers a Listing from several goroutines.
type collector struct {
	mu       sync.Mutex
	clients  map[object.ClientID]Client
	problems []string
}

func (c *collector) update(session object.ClientID, change func(*Client)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	client := c.clients[session]
	client.Session = session
	change(&client)
	c.clients[session] = client
}

func (c *collector) report(problems ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.problems = append(c.problems, problems...)
}

// List asks every node for its holders, and every partition for its locks. The parts are not read
// at one instant.
func (svc *Service) List(ctx context.Context) (Listing, error) {
	c := &collector{clients: map[object.ClientID]Client{}}
	limited, cancel := context.WithTimeout(ctx, collectTimeout)
	defer cancel()
	var g errgroup.Group
	g.SetLimit(readConcurrency)
	g.Go(func() error {
		svc.collectHolders(limited, c)
		return nil
	})
	for id := range svc.Coord.PartitionIDs(object.Control) {
		g.Go(func() error {
			if err := svc.collectLocks(limited, id, c); err != nil {
				c.report(fmt.Sprintf("partition %d: %v", id, err))
			}
			return nil
		})
	}
	_ = g.Wait() // the goroutines report through c
	slices.Sort(c.problems)
	sorted := slices.SortedFunc(maps.Values(c.clients), func(a, b Client) int {
		return bytes.Compare(a.Session[:], b.Session[:])
	})
	return Listing{sorted, c.problems}, ctx.Err()
}

func (svc *Service) collectHolders(ctx context.Context, c *collector) {
	others, problems := callOthers[[]delegations.HolderInfo](ctx, svc.Cluster, member.MethodHolders, object.ClientID{})
	c.report(problems...)
	for _, h := range append(slices.Concat(others...), svc.Delegations.Holders()...) {
		c.update(h.Client.Session, func(client *Client) {
			client.User, client.Address = h.Client.User, h.Client.Address
			client.Directories += h.Directories
			client.Active = client.Active || h.HasLease
		})
	}
}

// collectLocks adds a partition's locks and parked references, and the client leases of the control group.
func (svc *Service) collectLocks(ctx context.Context, id object.PartitionID, c *collector) error {
	var leases []namespace.Lease
	var parked []namespace.Parked
	var locked map[object.ClientID]int
	err := svc.Coord.InView(ctx, id, func(v *namespace.View) (err error) {
		leases = nil // the read may be repeated
		if parked, err = v.AllParked(); err != nil {
			return err
		}
		if locked, err = v.LockedInodes(); err != nil || id != object.Control {
			return err
		}
		return v.Leases(func(l namespace.Lease) { leases = append(leases, l) })
	})
	if err != nil {
		return err
	}
	for _, l := range leases {
		c.update(l.Session, func(client *Client) {
			client.Lease, client.Lapsed, client.User = l.State, l.Lapsed != 0, cmp.Or(client.User, l.User)
		})
	}
	for _, p := range parked {
		c.update(p.Session, func(client *Client) { client.KeptFiles, client.User = client.KeptFiles+1, cmp.Or(client.User, p.User) })
	}
	for session, count := range locked {
		c.update(session, func(client *Client) { client.LockedFiles += count })
	}
	return nil
}

// Eviction reports what a session had.
type Eviction struct {
	Delegations, Lease, KeptFiles bool
	// Problems names each node that may still have delegations of the session.
	Problems []string
}

// Evict ends a session's delegations at every node, its parked references and its client lease. Writers wait
// for at most one delegation lease, and the locks are dropped once every partition has fenced the session.
// A mount that is alive may get new delegations, and new locks under a new session.
//
// Evict fails with KindNotFound if the session has none of them, and every node has responded.
func (svc *Service) Evict(ctx context.Context, session object.ClientID) (Eviction, error) {
	limited, cancel := context.WithTimeout(ctx, collectTimeout)
	defer cancel()
	here := svc.Delegations.Evict(session)
	found, problems := callOthers[bool](limited, svc.Cluster, member.MethodEvict, session)
	e := Eviction{Delegations: here || slices.Contains(found, true), Problems: problems}
	err := svc.Coord.InView(ctx, object.Control, func(v *namespace.View) error {
		state, err := v.Lease(session)
		e.Lease = state != 0
		return err
	})
	if err == nil && e.Lease {
		err = svc.Locks.CloseLease(ctx, session)
	}
	if err != nil {
		return e, err
	}
	limited, cancel = context.WithTimeout(ctx, collectTimeout)
	defer cancel()
	if e.KeptFiles, err = svc.OpenFiles.Evict(limited, session); err != nil {
		e.Problems = append(e.Problems, fmt.Sprintf("its open files may still be kept: %v", err))
	}
	if !e.Delegations && !e.Lease && !e.KeptFiles && len(e.Problems) == 0 {
		return e, object.Errorf(object.KindNotFound,
			"client %s has no delegations, client lease or kept files: 'bucketdb cluster clients' lists those that do", session)
	}
	return e, nil
}

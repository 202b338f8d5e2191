package api

import (
	"context"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ClusterClient is a session that holds delegations or a client lease. It usually belongs to a
// mount.
type ClusterClient struct {
	ID string `json:"id"`
	// Address is known only for a client that has asked for delegations, and User also for one with a client lease.
	User    string `json:"user,omitempty"`
	Address string `json:"address,omitempty"`
	// Directories counts its delegations. While it is Active, it may be using them.
	Directories int  `json:"directories"`
	Active      bool `json:"active"`
	// Lease is the state of its client lease: "none", "active", "lapsed" or "ending". A lapsed client is silent, and
	// its session ends if its locks are wanted.
	Lease       string `json:"lease"`
	LockedFiles int    `json:"locked_files"`
	// KeptFiles counts the files that it had open when it fell silent, and has not closed. They outlast their removal
	// for a day.
	KeptFiles int `json:"kept_files,omitempty"`
}

// ClusterClients is the response to GET /cluster/clients.
type ClusterClients struct {
	Clients []ClusterClient `json:"clients"`
	// Problems names each node and partition whose share of the list is missing.
	Problems []string `json:"problems,omitempty"`
}

// Eviction reports what an evicted client had.
type Eviction struct {
	Delegations bool `json:"delegations"`
	Lease       bool `json:"lease"`
	KeptFiles   bool `json:"kept_files,omitempty"`
	// Problems names each node that may still have delegations of the client.
	Problems []string `json:"problems,omitempty"`
}

// ClusterClients lists the clients that hold delegations or a client lease.
func (c *Client) ClusterClients(ctx context.Context) (list ClusterClients, err error) {
	k := &call{op: "list clients", method: "GET", path: "/cluster/clients", slow: true}
	return list, c.doJSON(ctx, k, &list)
}

// EvictClient ends a client's delegations and its client lease, and so its locks, and gives up its
// kept files. It returns KindNotFound if the client has none of them.
func (c *Client) EvictClient(ctx context.Context, id object.ClientID) (e Eviction, err error) {
	k := &call{op: "evict client", method: "DELETE", path: "/cluster/clients/" + id.String(), slow: true}
	return e, c.doJSON(ctx, k, &e)
}

package api

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// An address can come to lead to another cluster, as when a node starts before its disk is mounted.
// That cluster lacks the client's files, or has others under their numbers. So a client stays with the
// cluster that has responded first. Its requests name that one, so that no other applies them, and a
// response of another is a rejection.

// ClusterID returns the ID of the cluster that the client stays with, or "" before the first response.
// An endpoint of another cluster counts as unavailable. A client with only one endpoint follows its
// cluster through a recovery, which changes the ID.
func (c *Client) ClusterID() string { return c.nodes.expected() }

// ExpectCluster has the client continue the work of an earlier one, whose ClusterID it takes. An empty
// ID changes nothing.
func (c *Client) ExpectCluster(id string) {
	c.nodes.mu.Lock()
	defer c.nodes.mu.Unlock()
	c.nodes.cluster = cmp.Or(id, c.nodes.cluster)
}

func (e *endpoints) expected() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.cluster
}

// checkCluster returns a rejection if a response is another cluster's.
func (c *Client) checkCluster(node int, resp *http.Response) error {
	e, id := c.nodes, resp.Header.Get(HeaderCluster)
	e.mu.Lock()
	defer e.mu.Unlock()
	if id == "" || id == e.cluster {
		return nil
	}
	recovered := slices.Contains(strings.Fields(resp.Header.Get(HeaderFormerClusters)), e.cluster)
	if e.cluster == "" || recovered && len(e.urls) == 1 { // other endpoints may be nodes that were given up
		e.cluster = id
		return nil
	}
	return rejection(&object.Error{Kind: object.KindUnavailable, Err: &Problem{
		Kind: object.KindUnavailable.String(),
		Message: fmt.Sprintf("%s belongs to another cluster, %s, but a client must stay with the same cluster, %s",
			e.urls[node].Host, id, e.cluster),
		Hint: "check the endpoint, and that its node has started with its own disks; after a recovery, restart this client or mount again",
	}})
}

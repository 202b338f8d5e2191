package api

import (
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
//
// A recovery gives the cluster a new ID, and its nodes name the former ones. The client then stays with the
// new ID, so that the nodes which were given up are another cluster.

// ClusterID returns the ID of the cluster that the client stays with, or "" before the first response.
// An endpoint of another cluster counts as unavailable. The client follows its cluster through a
// recovery, which changes the ID.
func (c *Client) ClusterID() string { return c.nodes.expected() }

// ExpectCluster has the client continue the work of an earlier one. It takes that one's ClusterID, and
// never returns to the former IDs that it has had. An empty ID changes nothing.
func (c *Client) ExpectCluster(id string, former ...string) {
	c.nodes.mu.Lock()
	defer c.nodes.mu.Unlock()
	if id != "" {
		c.nodes.cluster, c.nodes.former = id, slices.Clone(former)
	}
}

// OnClusterChange has the client call record with the arguments for a successor's ExpectCluster: at once,
// and whenever they change, before it uses a response of the new cluster. record must not use the client.
func (c *Client) OnClusterChange(record func(id string, former []string)) {
	c.nodes.mu.Lock()
	defer c.nodes.mu.Unlock()
	c.nodes.onChange = record
	record(c.nodes.cluster, slices.Clone(c.nodes.former))
}

// follow changes the ID of the client's cluster. The caller holds e.mu.
func (e *endpoints) follow(id string) {
	if e.cluster != "" {
		e.former = append(e.former, e.cluster)
	}
	e.cluster = id
	if e.onChange != nil {
		e.onChange(id, slices.Clone(e.former))
	}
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
	if e.cluster == "" || recovered {
		e.follow(id)
		return nil
	}
	return rejection(&object.Error{Kind: object.KindUnavailable, Err: &Problem{
		Kind: object.KindUnavailable.String(),
		Message: fmt.Sprintf("%s belongs to another cluster, %s, but a client must stay with the same cluster, %s",
			e.urls[node].Host, id, e.cluster),
		Hint: "check the endpoint, and that its node has started with its own disks",
	}})
}

package api

import (
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// maxRedials is how many new connections look for an upgraded node behind a load balancer.
	maxRedials = 30
	// maxMisses is the limit of call.misses.
	maxMisses = 3
)

// noteOlder reports whether err means that k's node is too old for k's route, or does not support the
// request, as another node may. The call then stays away from that node.
func (c *Client) noteOlder(k *call, err error) bool {
	switch {
	case k.misses != nil && unanswered(err):
		if k.misses[k.node]++; len(k.older) == 0 || k.misses[k.node] < maxMisses {
			return false
		}
	case k.since == "" || !object.IsKind(err, object.KindNotSupported):
		return false
	case c.opts.LoadBalancer && k.redials < maxRedials:
		k.redials++
		c.closeIdle()
		return true
	}
	k.older = append(k.older, k.node)
	return true
}

// lacksRoute matches what a node says of a route or method that it lacks.
var lacksRoute = regexp.MustCompile(`^(there is nothing at /|[A-Z]+ is not allowed on /)`)

// isOwnRefusal reports whether a node has given a reason, other than a missing route, for which it does
// not support a request. A node's reasons have a request ID.
func isOwnRefusal(err error) bool {
	p, ok := errors.AsType[*Problem](err)
	return ok && p.RequestID != "" && object.IsKind(err, object.KindNotSupported) && !lacksRoute.MatchString(p.Message)
}

// nextNode returns the endpoint of k's next attempt. Some endpoint must not be in k.older.
func (c *Client) nextNode(k *call) int {
	at := c.nodes.next(k.node)
	for slices.Contains(k.older, at) {
		at = (at + 1) % len(c.nodes.urls)
	}
	return at
}

// errAllOlder is the error of a call whose route no endpoint has.
func errAllOlder(k *call) error {
	return &object.Error{Kind: object.KindNotSupported, Err: &Problem{
		Kind:    object.KindNotSupported.String(),
		Message: fmt.Sprintf("this needs a node of version %s or later, and every endpoint runs an older one", k.since),
		Hint:    "upgrade a node, and give it as an endpoint",
	}}
}

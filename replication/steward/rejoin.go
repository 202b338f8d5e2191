package steward

import (
	"context"
	"fmt"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// MethodRejoin is MethodJoin for a node that has data disks, but no metadata. It is a method of its
// own, so that a release which would not check the disks refuses it.
const MethodRejoin uint16 = 0x44

// joinMethod returns the method with which this node asks to be a member.
func (s *Steward) joinMethod() uint16 {
	if s.cfg.Rejoining && !s.Joined() {
		return MethodRejoin
	}
	return MethodJoin
}

// serveRejoin is serveJoin, if the cluster has had the caller's store under the caller's name. To any
// other cluster, all of its chunks would be orphans.
func (s *Steward) serveRejoin(ctx context.Context, from transport.Peer, request []byte) ([]byte, error) {
	c, err := control.DecodeCommand(request)
	if err != nil || c.Join == nil || !s.Joined() {
		return nil, object.Errorf(object.KindUnavailable, "node %s cannot take this request to rejoin: try another node", s.cfg.Self.Node)
	}
	st, err := s.cfg.State(ctx, true)
	if err != nil {
		return nil, err
	}
	refuse := func(kind object.Kind, format string, args ...any) ([]byte, error) {
		return encode(&joinAnswer{Failed: true, Kind: kind, Message: fmt.Sprintf(format, args...)})
	}
	for i := range st.Nodes {
		switch n := &st.Nodes[i]; {
		case n.Store != c.Join.Store:
			continue
		case n.ID != c.Join.Node:
			return refuse(object.KindInvalid, "these are the data disks of node %s: start it with --id %s", n.ID, n.ID)
		case n.Life == control.NodeRemoved && !st.Floor.Has(formats.Baseline):
			return refuse(object.KindBusy, "node %s was removed, and can return with its data disks once the upgrade is finished", n.ID)
		case n.Life == control.NodeRemoved:
			c.Join.Readmit = true
		case s.runsElsewhere(ctx, n, c.Join):
			return refuse(object.KindInvalid, "node %s is running at %s, so these data disks are a copy", n.ID, n.Peer)
		}
		if request, err = c.Encode(); err != nil {
			return nil, err
		}
		return s.serveJoin(ctx, from, request)
	}
	return refuse(object.KindInvalid, "no node of this cluster has these data disks (store %x): they belong to another cluster, "+
		"or their node was replaced; check --join, or run 'bucketdb cluster rejoin' again with the right disks", c.Join.Store)
}

// runsElsewhere reports whether a process other than the joining one responds at a node's address.
func (s *Steward) runsElsewhere(ctx context.Context, n *control.Node, j *control.Join) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return n.Peer != j.Peer && s.probe(ctx, n.Peer, locateRequest{}).isRival(n.ID, j.Incarnation)
}

// adviseRejoin adds to an error of joining or registering what damaged or lost metadata calls for.
func (s *Steward) adviseRejoin(err error) error {
	switch {
	case s.joinMethod() == MethodRejoin && !within(err, object.KindBusy):
		return fmt.Errorf("%w. If the other nodes are no majority without this one, run 'bucketdb cluster recover' on them first", err)
	// A peer's refusal arrives as text, and a wrong secret has the same kind.
	case s.Joined() && s.cfg.Disowned != nil && within(err, object.KindUnauthenticated) && strings.Contains(err.Error(), "belongs to cluster"):
		return s.cfg.Disowned(err)
	}
	return err
}

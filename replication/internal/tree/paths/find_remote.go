package paths

import (
	"context"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A remote view takes a call for each record. A node without a replica of a cached directory therefore
// has the leader look the file up, in one call.

// findTimeout bounds the lookup in a cached directory, whose partition may no longer matter to the key.
const findTimeout = time.Second

type findRequest struct {
	Dir    object.InodeID   `cbor:"1,keyasint"` // the fragment
	Name   []byte           `cbor:"2,keyasint"`
	Want   want             `cbor:"3,keyasint,omitempty"`
	Limits namespace.Epochs `cbor:"4,keyasint"`
}

type findResponse struct {
	// Certain means that the directory was at its path, and that the name led to Inode, or to none.
	Certain bool           `cbor:"1,keyasint,omitempty"`
	Inode   object.InodeID `cbor:"2,keyasint,omitempty"`
	File    namespace.File `cbor:"3,keyasint"`
	// Follower means that another node leads the partition.
	Follower bool `cbor:"4,keyasint,omitempty"`
}

// HandleCalls registers the handlers for calls from other nodes.
func (res *Resolver) HandleCalls() {
	res.Cluster.Net.HandleCall(member.MethodInodes, res.serveInodes)
	res.Cluster.Net.HandleCall(member.MethodFind, func(ctx context.Context, _ transport.Peer, b []byte) ([]byte, error) {
		req := new(findRequest)
		if err := cbor.Unmarshal(b, req); err != nil {
			return nil, object.Errorf(object.KindInvalid, "cannot decode a request for a file: %w", err)
		}
		p, err := res.Coord.Partition(req.Dir.Partition())
		if err != nil {
			return nil, err
		}
		var resp findResponse
		if p.Local() != nil {
			resp = res.findInView(ctx, req)
		}
		resp.Follower = p.LeaderReplica() == nil
		return cbor.Marshal(resp)
	})
}

// findInPartition answers a request at the local replica or the leader. Any failure is uncertain.
func (res *Resolver) findInPartition(ctx context.Context, req *findRequest) findResponse {
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	id := req.Dir.Partition()
	if p, err := res.Coord.Partition(id); err != nil || p.Local() != nil {
		return res.findInView(ctx, req)
	}
	var resp findResponse
	leader, known := res.Coord.Access.Leader(id)
	if known {
		var err error
		if resp, err = member.Call[findResponse](ctx, res.Cluster, leader, member.MethodFind, req); err != nil {
			resp = findResponse{Follower: true}
		}
	}
	if !known || resp.Follower {
		res.findLeader(id)
	}
	return resp
}

// findLeader looks for a partition's leader in the background, for later calls.
func (res *Resolver) findLeader(id object.PartitionID) {
	if _, busy := res.searching.LoadOrStore(id, true); busy {
		return
	}
	res.Coord.Background.Go(func() {
		defer res.searching.Delete(id)
		ctx, cancel := context.WithTimeout(res.Coord.Background.Context(), res.Coord.Timeout())
		defer cancel()
		_ = res.Coord.Access.FindLeader(ctx, id) // the next failed call searches again
	})
}

func (res *Resolver) findInView(ctx context.Context, req *findRequest) (resp findResponse) {
	err := res.Coord.InView(ctx, req.Dir.Partition(), func(v *namespace.View) error {
		if epochs, err := v.Epochs(); err != nil || !isWithin(epochs, req.Limits) {
			return err
		}
		e, err := v.LookupOne(req.Dir, string(req.Name), false)
		switch {
		case err != nil:
		case e == nil:
			var claim namespace.Claim
			claim, err = v.Claim(req.Dir)
			resp.Certain = claim.Index == 0 && v.TakesEntries(req.Dir)
		case e.Tx == nil && !e.Marked:
			resp.Certain, resp.Inode = true, e.Inode
			if req.Want != WantName && e.Inode.Partition() == req.Dir.Partition() {
				resp.File, err = v.File(req.Dir, e, req.Want == wantContent)
				resp.Certain = !resp.File.Claimed
			}
		}
		return err
	})
	if err != nil {
		return findResponse{}
	}
	return resp
}

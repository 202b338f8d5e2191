package clients

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// HandleCalls registers the handlers for calls from other nodes.
func (svc *Service) HandleCalls() {
	svc.Cluster.Net.HandleCall(member.MethodHolders, func(context.Context, transport.Peer, []byte) ([]byte, error) {
		return cbor.Marshal(svc.Delegations.Holders())
	})
	svc.Cluster.Net.HandleCall(member.MethodEvict, func(_ context.Context, _ transport.Peer, request []byte) ([]byte, error) {
		var session object.ClientID
		if err := cbor.Unmarshal(request, &session); err != nil {
			return nil, object.Errorf(object.KindInvalid, "cannot decode the session to evict: %w", err)
		}
		return cbor.Marshal(svc.Delegations.Evict(session))
	})
}

// callOthers calls all other members at once. It returns the responses, and a message for each node
// that gave none.
func callOthers[Resp any](
	ctx context.Context, m *member.Member, method uint16, session object.ClientID,
) (responses []Resp, problems []string) {
	var mu sync.Mutex // guards the results
	var all sync.WaitGroup
	for _, id := range m.Others() {
		all.Go(func() {
			resp, err := member.Call[Resp](ctx, m, id, method, session)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				problems = append(problems, fmt.Sprintf("node %s: %v", id, err))
				return
			}
			responses = append(responses, resp)
		})
	}
	all.Wait()
	slices.Sort(problems)
	return responses, problems
}

package steward

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// joinTry bounds one attempt at one address; proposing may wait for an election.
	joinTry = 5 * time.Second
	// joinPause is the first pause between two rounds through the addresses; it doubles up to joinPauseMost.
	joinPause     = 200 * time.Millisecond
	joinPauseMost = 10 * time.Second
)

// Join makes this node one of the cluster that some of addresses (host:port of
// other nodes' listeners) belong to. It tries for ever, and says in the log why it has not succeeded yet;
// it may be repeated. A store that has joined already returns nil at once. Errors: those
// that no patience mends: KindPermission (this node was removed), KindStale (a later process of it
// has started), KindVersion, KindInvalid; KindCanceled and KindUnavailable when ctx or the steward ended.
func (s *Steward) Join(ctx context.Context, addresses []string) error {
	if s.Joined() {
		return nil
	}
	s.mu.Lock()
	founding := s.identity != nil
	s.mu.Unlock()
	if founding {
		return object.Errorf(object.KindExists, "this node was bootstrapping a cluster: finish that, or start with empty directories")
	}
	if len(addresses) == 0 {
		return object.Errorf(object.KindInvalid, "joining needs the address of a node of the cluster (-join host:port)")
	}
	if !slices.ContainsFunc(addresses, func(address string) bool { return address != s.cfg.Self.Peer }) {
		return object.Errorf(object.KindInvalid, "this node has no cluster in its directories, and is to join only itself: "+
			"check that its disks are mounted; if they are lost, add another node's address to join")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	a, err := s.persist(ctx, func() (*joinAnswer, error) { return s.askToJoin(ctx, addresses) })
	if err != nil {
		return err
	}
	peers := map[control.NodeID]string{s.cfg.Self.Node: s.cfg.Self.Peer}
	for _, p := range a.Peers {
		peers[p.Node] = p.Peer
	}
	s.mu.Lock()
	s.detached = a.detached
	s.mu.Unlock()
	if err := s.belong(a.Cluster, nil, peers, false); err != nil {
		return err
	}
	s.log.Info("joined the cluster", "cluster", ClusterName(a.Cluster), "nodes", len(peers))
	return nil
}

// register tells the cluster of this node's new process and where it is.
func (s *Steward) register(ctx context.Context) error {
	_, err := s.persist(ctx, func() (*joinAnswer, error) {
		var errs []error
		if s.replicas.group(object.Control) != nil {
			a, err := s.registerHere(ctx)
			if err == nil || final(err) {
				return a, err
			}
			errs = append(errs, err)
		}
		var list []string
		for node, addr := range s.cfg.Book.addresses() {
			if node != s.cfg.Self.Node {
				list = append(list, addr)
			}
		}
		list = append(list, s.cfg.Seeds...)
		slices.Sort(list)
		a, err := s.askToJoin(ctx, slices.Compact(list))
		if err == nil || final(err) {
			return a, err
		}
		return nil, errors.Join(append(errs, err)...)
	})
	return err
}

func (s *Steward) registerHere(ctx context.Context) (*joinAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, joinTry)
	defer cancel()
	j := &s.cfg.Self
	r, err := s.cfg.Propose(ctx, &control.Command{Update: &control.UpdateNode{
		Node: j.Node, Store: j.Store, Incarnation: j.Incarnation, API: j.API, Peer: j.Peer, Versions: j.Versions}})
	if err == nil {
		err = r.Err()
	}
	if err != nil {
		return nil, err
	}
	return &joinAnswer{Cluster: r.Cluster}, nil
}

// persist tries until it succeeds, ctx ends, or the error is final.
func (s *Steward) persist(ctx context.Context, try func() (*joinAnswer, error)) (*joinAnswer, error) {
	var why error // of the last try that ctx did not cut short
	for pauses := wait.Doubling(joinPause, joinPauseMost, 0.5); ; {
		a, err := try()
		if err == nil || final(err) {
			s.complain.outcome("join", "", nil)
			return a, err
		}
		if why == nil || ctx.Err() == nil {
			why = err
		}
		err = s.adviseRejoin(err)
		if ctx.Err() == nil {
			s.complain.outcome("join", "this node has not registered with its cluster yet; retrying. "+advice(err), err)
			s.cfg.Waiting("it has not registered with its cluster yet, and is retrying. "+advice(err), err)
		}
		if wait.Sleep(ctx, pauses.NextBackOff()) != nil {
			return nil, object.Errorf(object.KindOf(ctx.Err()), "this node has not registered with its cluster yet: %w", errors.Join(ctx.Err(), why))
		}
	}
}

// final reports whether no patience mends an error of joining.
func final(err error) bool {
	var f *finalError
	return errors.As(err, &f)
}

// finalError is a verdict of the control group, not of the way there.
type finalError struct{ error }

func (e *finalError) Unwrap() error { return e.error }

// verdict is the error of a Join that was judged.
func verdict(a *joinAnswer) error {
	err := object.Errorf(a.Kind, "%s", a.Message)
	switch a.Kind {
	case object.KindInvalid, object.KindPermission, object.KindStale, object.KindVersion:
		return &object.Error{Kind: a.Kind, Err: &finalError{err}}
	}
	return err
}

// advice is what to do about an error of joining. Several addresses were asked, and what
// one said of versions explains the silence of the others.
func advice(err error) string {
	if within(err, object.KindVersion) || within(err, object.KindNotSupported) {
		return "Run releases that work together"
	}
	switch object.KindOf(err) {
	case object.KindUnauthenticated, object.KindPermission:
		return "Check that the secret belongs to this cluster"
	case object.KindExists, object.KindConflict, object.KindBusy:
		return "It will succeed once that is done"
	}
	return "Check that the nodes it was given are running and reachable from here"
}

// within reports whether an error, or any that it is made of, is of a kind.
func within(err error, k object.Kind) bool {
	if e, ok := err.(*object.Error); ok && e.Kind == k {
		return true
	}
	switch e := err.(type) {
	case interface{ Unwrap() error }:
		return within(e.Unwrap(), k)
	case interface{ Unwrap() []error }:
		return slices.ContainsFunc(e.Unwrap(), func(part error) bool { return within(part, k) })
	}
	return false
}

// askToJoin asks each address in turn; the error has them all.
func (s *Steward) askToJoin(ctx context.Context, addresses []string) (*joinAnswer, error) {
	request, err := (&control.Command{Join: &s.cfg.Self}).Encode()
	if err != nil {
		return nil, err
	}
	if len(addresses) == 0 {
		return nil, object.Errorf(object.KindUnavailable, "no other node is known")
	}
	var errs []error
	for _, addr := range addresses {
		if ctx.Err() != nil {
			break
		}
		a, err := s.askAddress(ctx, addr, request)
		if err == nil || final(err) {
			return a, err
		}
		errs = append(errs, object.Errorf(object.KindOf(err), "at %s: %w", addr, err))
	}
	err = errors.Join(errs...)
	return nil, &object.Error{Kind: object.KindOf(err), Err: err}
}

func (s *Steward) askAddress(ctx context.Context, addr string, request []byte) (*joinAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, joinTry)
	defer cancel()
	who, b, err := s.cfg.Transport.CallAddress(ctx, addr, s.joinMethod(), request)
	if errors.Is(err, transport.ErrLeftOut) {
		return nil, &object.Error{Kind: object.KindPermission, Err: &finalError{err}}
	}
	if err != nil {
		return nil, err
	}
	a, err := decodeJoinAnswer(b)
	if err != nil {
		return nil, err
	}
	if a.Failed {
		return nil, verdict(a)
	}
	_, a.detached, _ = strings.Cut(who.Cluster, "-")
	s.mu.Lock()
	mine := s.identity
	s.mu.Unlock()
	if mine != nil && mine.Cluster != a.Cluster {
		return nil, object.Errorf(object.KindInvalid, "%s belongs to cluster %x, this node to %x", addr, a.Cluster, mine.Cluster)
	}
	return a, nil
}

// serveJoin proposes another node's Join. What it came to stands in the answer; an
// error means that it may be asked again, here or elsewhere.
func (s *Steward) serveJoin(ctx context.Context, from transport.Peer, request []byte) ([]byte, error) {
	c, err := control.DecodeCommand(request)
	if err != nil {
		return nil, err
	}
	switch {
	case c.Join == nil:
		return nil, object.Errorf(object.KindInvalid, "a malformed join request")
	case string(c.Join.Node) != from.Node:
		return nil, object.Errorf(object.KindPermission, "node %s asks to join as node %s", from.Node, c.Join.Node)
	}
	s.mu.Lock()
	id, closed := s.identity, s.closed
	s.mu.Unlock()
	if id == nil || id.Founding || closed {
		return nil, object.Errorf(object.KindUnavailable, "node %s is not in a cluster yet: try another node, or wait", s.cfg.Self.Node)
	}
	// A known node that moved must be reached before its entry can be committed, if it has a vote.
	if st, err := s.cfg.State(ctx, false); err == nil {
		if n := st.Node(c.Join.Node); n != nil && n.Store == c.Join.Store {
			s.cfg.Book.say(c.Join.Node, c.Join.Peer)
		}
	}
	r, err := s.cfg.Propose(ctx, &control.Command{Join: c.Join})
	if err != nil {
		return nil, err
	}
	if r.Failed {
		return encode(&joinAnswer{Failed: true, Kind: r.Kind, Message: r.Message})
	}
	s.cfg.Book.say(c.Join.Node, c.Join.Peer)
	s.Wake()
	a := &joinAnswer{Cluster: r.Cluster}
	for node, addr := range s.cfg.Book.addresses() {
		if addr != "" && node != c.Join.Node {
			a.Peers = append(a.Peers, peerAddress{Node: node, Peer: addr})
		}
	}
	slices.SortFunc(a.Peers, func(x, y peerAddress) int { return cmp.Compare(x.Node, y.Node) })
	return encode(a)
}

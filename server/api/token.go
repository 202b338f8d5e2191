package api

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// session numbers a client's mutations and knows which of them nobody will
// retry any more. It is safe for concurrent use.
type session struct {
	uid   object.ClientID
	id    string      // as it is on the wire
	ended atomic.Bool // the cluster has refused one of its mutations for that

	mu   sync.Mutex // guards what follows
	next uint64
	ack  uint64              // every number up to it is done with
	done map[uint64]struct{} // those above ack that are done with
	held []uint64            // of an earlier client, in order; ack counts only up to the first
}

func newSession(id object.ClientID) *session {
	return &session{uid: id, id: id.String(), done: map[uint64]struct{}{}}
}

// fenceTokens is how many sequence numbers a node may use for FenceSession.
const fenceTokens = 1 << 20

// ResumeSession continues the session of a client that has ended, with its locks and its open-file
// references. above must exceed every sequence number that the earlier client used. A client uses
// one for each mutation, and a resumed one starts 2^20 past the above that it was given. If a
// request of that client may still be on its way, call FenceSession before the first mutation.
func (c *Client) ResumeSession(id object.ClientID, above uint64) {
	s := newSession(id)
	s.next, s.ack = above+fenceTokens, above+fenceTokens
	c.session.Store(s)
}

// FenceSession returns once no request of a session's earlier clients can take effect. It takes the
// arguments of ResumeSession.
func (c *Client) FenceSession(ctx context.Context, id object.ClientID, above uint64) error {
	return c.doJSON(ctx, &call{op: "fence session", method: http.MethodPost, path: "/fs/sessions/" + id.String() + "/fence",
		query: url.Values{"through": {strconv.FormatUint(above, 10)}}}, nil)
}

// begin takes the next number.
func (s *session) begin() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.next++
	return s.next
}

// hold keeps an earlier client's number from being acknowledged, until end.
func (s *session) hold(seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, _ := slices.BinarySearch(s.held, seq)
	s.held = slices.Insert(s.held, i, seq)
}

// end says that seq will not be sent again.
func (s *session) end(seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i, found := slices.BinarySearch(s.held, seq); found {
		s.held = slices.Delete(s.held, i, i+1)
		return
	}
	s.done[seq] = struct{}{}
	for {
		if _, ok := s.done[s.ack+1]; !ok {
			return
		}
		s.ack++
		delete(s.done, s.ack)
	}
}

// stamp puts the token into a request's headers.
func (s *session) stamp(h http.Header, seq uint64, retry bool) {
	s.mu.Lock()
	ack := s.ack
	if len(s.held) > 0 {
		ack = min(ack, s.held[0]-1)
	}
	s.mu.Unlock()
	h.Set(HeaderSession, s.id)
	h.Set(HeaderSeq, strconv.FormatUint(seq, 10))
	if ack > 0 {
		h.Set(HeaderAck, strconv.FormatUint(ack, 10))
	}
	if retry {
		h.Set(HeaderRetry, "1")
	}
}

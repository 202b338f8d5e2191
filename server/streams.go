package server

import (
	"container/list"
	"context"
	"sync"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/skshohagmiah/bucketdb/server/internal/conns"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// limitStreams keeps the streams or long polls of a route to MaxStreams. Each route has its own
// slots, because a mount needs one of each: idle mounts must not keep others from waiting for a lock.
// It follows the authentication.
func (s *Server) limitStreams(route string, h rest.Handler) rest.Handler {
	slots, labels := &streamSlots{limit: s.opts.MaxStreams, users: map[string]*list.List{}}, prometheus.Labels{"route": route}
	open := prometheus.NewGauge(prometheus.GaugeOpts{Name: "bucketdb_http_streams", ConstLabels: labels,
		Help: "Event streams and long polls that are open. --max-streams bounds those of each route."})
	refused := prometheus.NewCounter(prometheus.CounterOpts{Name: "bucketdb_http_streams_refused_total", ConstLabels: labels,
		Help: "Event streams and long polls that --max-streams has refused, or ended for another user's."})
	s.monitor.Registry.MustRegister(open, refused)
	warning := rate.Sometimes{Interval: time.Minute}
	refuse := func(kind object.Kind, user string) error {
		refused.Inc()
		warning.Do(func() {
			s.log.Warn("refusing streams, so some mounts are slower: raise --max-streams", "limit", slots.limit, "route", route, "user", user)
		})
		return object.Errorf(kind, "the node has reached its limit of %d requests for %s, and this user has its share: raise --max-streams", slots.limit, route)
	}
	return func(c *gin.Context) error {
		request := c.Request
		ctx, cancel := context.WithCancel(request.Context())
		defer cancel()
		slot := &streamSlot{user: rest.Caller(c).User, cancel: cancel}
		if slot.user == "" { // only a node that requires no credentials lets such a client get here
			slot.user = conns.Of(ctx).AddressGroup()
		}
		if !slots.take(slot) {
			return refuse(object.KindOverload, rest.Caller(c).User)
		}
		defer slots.release(slot)
		open.Inc()
		defer open.Dec()
		c.Request = request.WithContext(ctx)
		defer func() { c.Request = c.Request.WithContext(request.Context()) }()
		err := h(c)
		if ctx.Err() != nil && request.Context().Err() == nil {
			// It was displaced. KindOverload would say that it has had no effect.
			if refusal := refuse(object.KindUnavailable, rest.Caller(c).User); err != nil {
				return refusal
			}
		}
		return err
	}
}

// streamSlots shares slots among users. One user may take them all. Streams do not end by
// themselves, so another user then displaces the newest of the user who has most, until both have
// equal shares. It is safe for concurrent use.
type streamSlots struct {
	limit int

	mu        sync.Mutex            // guards the fields below, and each slot's place
	users     map[string]*list.List // of *streamSlot, oldest first
	taken     int
	displaced int // their handlers still run, until IdleTimeout if the client is stalled
}

type streamSlot struct {
	user   string
	cancel context.CancelFunc
	place  *list.Element // nil once it is displaced
}

func (s *streamSlots) take(slot *streamSlot) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	own := s.users[slot.user]
	if own == nil {
		own = list.New()
	}
	if s.taken == s.limit && !s.displaceFor(own) {
		return false
	}
	s.taken++
	s.users[slot.user], slot.place = own, own.PushBack(slot)
	return true
}

func (s *streamSlots) displaceFor(own *list.List) bool {
	most := own
	for _, other := range s.users {
		if other.Len() > most.Len() {
			most = other
		}
	}
	if most.Len() <= own.Len()+1 || s.displaced >= s.limit {
		return false
	}
	newest := most.Remove(most.Back()).(*streamSlot)
	newest.place, s.taken, s.displaced = nil, s.taken-1, s.displaced+1
	newest.cancel()
	return true
}

func (s *streamSlots) release(slot *streamSlot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slot.place == nil {
		s.displaced--
		return
	}
	s.taken--
	own := s.users[slot.user]
	if own.Remove(slot.place); own.Len() == 0 {
		delete(s.users, slot.user)
	}
}

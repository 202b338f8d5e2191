package server

import (
	"github.com/gin-gonic/gin"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/skshohagmiah/bucketdb/internal/credit"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/admit"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
)

// classOf returns what may delay the requests of a route that takes a slot.
func classOf(path string, t rest.Traffic) admit.Class {
	switch {
	case t == rest.Urgent:
		return admit.Urgent
	case t == rest.Flush:
		return admit.Flush
	case !isLoad(path, t):
		return admit.Monitoring
	}
	return admit.Ordinary
}

// enter records the caller, applies the rates of its access key and of its user, and waits until the
// request may run. Other clients wait for long polls too, so no rate refuses one.
func (s *Server) enter(c *gin.Context, who auth.Identity, t rest.Traffic, isREST bool) error {
	rest.SetCaller(c, who)
	if t == rest.Counted || t == rest.Exempt {
		if err := s.opts.Rates.Take(who); err != nil {
			return err
		}
	}
	r := admit.Of(c.Request.Context())
	if r == nil {
		return nil
	}
	return r.Enter(admit.Caller{User: who.User, ReportPace: isREST, Rates: func() admit.Rates {
		requests, bytes := s.authority.RatesOf(r, who)
		return admit.Rates{Requests: requests, Bytes: bytes}
	}})
}

// asOneUser is guarded for a server without credentials, which cannot tell its clients apart.
func asOneUser(h rest.Handler) rest.Handler {
	return func(c *gin.Context) error {
		if r := admit.Of(c.Request.Context()); r != nil {
			if err := r.Enter(admit.Caller{}); err != nil {
				return err
			}
		}
		return h(c)
	}
}

// registerAdmission declares the route and the metrics of admission.
func (s *Server) registerAdmission() {
	s.handle("GET", credit.Path, rest.Urgent, rest.Member, func(c *gin.Context) error { return s.io.NoContent(c, nil) })
	s.monitor.Registry.MustRegister(
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "bucketdb_http_request_slots_used",
			Help: "Slots of --max-requests that are in use."}, s.admission.SlotsInUse),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "bucketdb_http_requests_queued",
			Help: "Requests that wait so that other users get their share."}, s.admission.Waiting),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "bucketdb_http_requests_throttled_total",
			Help: "Requests that a user's rate limit has refused."}, s.admission.Throttled))
}

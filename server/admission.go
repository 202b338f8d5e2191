package server

import (
	"context"

	"github.com/gin-gonic/gin"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/skshohagmiah/bucketdb/internal/credit"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/admit"
	"github.com/skshohagmiah/bucketdb/server/internal/conns"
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
	conns.Of(c.Request.Context()).Claim(who.User, !rest.IsRead(c.Request))
	if t == rest.Counted || t == rest.Data || t == rest.Exempt {
		if err := s.opts.Rates.Take(who); err != nil {
			return err
		}
	}
	r := admit.Of(c.Request.Context())
	if r == nil {
		return nil
	}
	caller := admit.Caller{User: who.User, ReportPace: isREST, MovesData: t == rest.Data, Rates: func() admit.Rates {
		requests, bytes := s.authority.RatesOf(r, who)
		return admit.Rates{Requests: requests, Bytes: bytes}
	}}
	if who.User == "" {
		bucket, _, _ := rest.Subject(c)
		caller.Queue = s.bucketQueue(r, bucket, true)
	} else if who.Session != nil {
		for _, condition := range who.Session.Conditions {
			caller.Rules += condition // each is a digest
		}
	}
	return r.Enter(caller)
}

// anonymousQueue begins the names of the queues of anonymous clients, and no user's name.
const anonymousQueue = "/"

// bucketQueue returns the queue of a bucket's anonymous clients. That is the common one, "", unless the
// bucket exists and, if required, is public: a client gains nothing by trying other names.
func (s *Server) bucketQueue(ctx context.Context, bucket string, mustBePublic bool) string {
	if bucket == "" {
		return ""
	}
	if exists, public := s.authority.Exposure(ctx, bucket); public || exists && !mustBePublic {
		return anonymousQueue + bucket
	}
	return ""
}

// unguarded serves a request that needs no credentials. It takes each address for a user, since a mount
// names no bucket. A proxy's clients have one address and can forge its headers, so they queue by bucket.
func (s *Server) unguarded(h rest.Handler) rest.Handler {
	return func(c *gin.Context) error {
		rest.SetTrusted(c)
		conn := conns.Of(c.Request.Context())
		conn.Claim("", !rest.IsRead(c.Request))
		r := admit.Of(c.Request.Context())
		if r == nil {
			return h(c)
		}
		var caller admit.Caller
		if rest.ForwardedBy(c.Request) != "" {
			bucket, _, _ := rest.Subject(c)
			caller.Queue = s.bucketQueue(r, bucket, false)
		} else {
			caller.Queue = conn.AddressGroup()
		}
		if err := r.Enter(caller); err != nil {
			return err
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

package server

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// certificateExpiry is zero for a server without TLS.
func (s *Server) certificateExpiry() api.CertificateExpiry {
	if s.opts.CertificateExpiry == nil {
		return api.CertificateExpiry{}
	}
	return s.opts.CertificateExpiry()
}

func (s *Server) registerCertificateMetrics() {
	for of, expires := range map[string]func() time.Time{
		"certificate": func() time.Time { return s.certificateExpiry().Expires },
		"authority":   func() time.Time { return s.certificateExpiry().AuthorityExpires },
	} {
		s.monitor.Registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name:        "bucketdb_tls_expiry_timestamp_seconds",
			Help:        "Unix time at which a part of this node's TLS chain (certificate, authority) expires; 0 if it knows none.",
			ConstLabels: prometheus.Labels{"of": of},
		}, func() float64 { return float64(max(expires().Unix(), 0)) }))
	}
}

package api

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/certs"
	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// dialTLS returns a function that makes verified connections with a transport's settings. roots is
// ClientOptions.CurrentRootCAs.
func dialTLS(t *http.Transport, roots func() *x509.CertPool) inject.DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := t.DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		config := t.TLSClientConfig.Clone()
		config.ServerName, _, _ = net.SplitHostPort(address) // it was just dialed
		if roots != nil {
			config.RootCAs = cmp.Or(roots(), config.RootCAs) // nil would trust the system's authorities
		}
		ctx, cancel := context.WithTimeout(ctx, t.TLSHandshakeTimeout)
		defer cancel()
		secure := tls.Client(conn, config)
		if err := secure.HandshakeContext(ctx); err != nil {
			conn.Close()
			return nil, err
		}
		return secure, nil
	}
}

// verificationError says why a host's certificate is not trusted, and what to do.
func verificationError(err *tls.CertificateVerificationError, host string) error {
	advice := "name the CA that signed it (--ca-file)"
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
		advice = "renew it, or correct this machine's clock"
		if invalid.Cert != nil && invalid.Cert.IsCA {
			advice = "renew its authority, or correct this machine's clock"
		}
	} else if errors.As(err, new(x509.HostnameError)) {
		advice = "use a name that it has, or issue one for this name"
	}
	return object.Errorf(object.KindPermission, "cannot verify the certificate of %s: %s: %w", host, advice, err)
}

// CertificateExpiry says until when clients can verify a node. It is zero for a node without TLS.
type CertificateExpiry struct {
	Expires time.Time `json:"expires"`
	// AuthorityExpires is the earliest expiry among the authorities above it, or zero if the node has none
	// of their certificates.
	AuthorityExpires time.Time `json:"authority_expires,omitzero"`
}

// Warning says what has expired or expires within four weeks, and is otherwise "".
func (e CertificateExpiry) Warning(now time.Time) string {
	warnings := []string{
		certs.Warning("the TLS certificate", e.Expires, now),
		certs.Warning("the authority of the TLS certificate", e.AuthorityExpires, now),
	}
	return strings.Join(slices.DeleteFunc(warnings, func(w string) bool { return w == "" }), "; ")
}

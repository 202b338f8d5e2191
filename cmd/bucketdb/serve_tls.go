package main

import (
	"crypto/tls"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/authority"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/textfile"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// certificate is the operator's certificate, or one that the node issues to itself.
type certificate interface {
	Config() *tls.Config
	Expiry() api.CertificateExpiry
	Reload()
}

// tls returns the API's URL scheme and TLS configuration.
func (s *serverFlags) tls(logger *slog.Logger) (scheme string, c *tls.Config, err error) {
	switch own := s.tlsCert != "" || s.tlsKey != ""; {
	case own && s.tlsAuthority != "":
		return "", nil, cli.Usagef("--tls-authority issues a certificate, and --tls-cert names one: give one of them")
	case len(s.tlsNames) > 0 && s.tlsAuthority == "":
		return "", nil, cli.Usagef("--tls-name needs --tls-authority")
	case s.tlsAuthority != "":
		s.renewing, err = s.openAuthority(logger)
		s.certificate = s.renewing
	case !own:
		return "http", nil, nil
	case s.tlsCert == "" || s.tlsKey == "":
		return "", nil, cli.Usagef("--tls-cert and --tls-key must be used together: give both")
	default:
		s.certificate, err = auth.OpenCertificate(s.tlsCert, s.tlsKey, logger)
	}
	if err != nil {
		return "", nil, err
	}
	return "https", s.certificate.Config(), nil
}

func loopbackNames() []string { return []string{"localhost", "127.0.0.1", "::1"} }

// openAuthority issues a certificate for every name and address that the node knows itself by.
func (s *serverFlags) openAuthority(logger *slog.Logger) (*authority.Renewing, error) {
	names := loopbackNames()
	for _, domain := range s.s3Domains {
		names = append(names, domain, "*."+domain)
	}
	for _, address := range slices.Concat(s.tlsNames, s.hosts, []string{s.advertise, s.s3, s.api}) {
		if address == "" || address == server.AnyHost {
			continue
		}
		hosts, err := hostsOf(address)
		if err != nil {
			return nil, err
		}
		for _, host := range hosts {
			if !slices.Contains(names, host) {
				names = append(names, host)
			}
		}
	}
	return authority.Open(s.tlsAuthority, names, logger)
}

// hostsOf returns the names and IP addresses that an address, with or without a port, stands for. A name
// also stands for the address at which a node listens under it, since that is what the node registers.
func hostsOf(address string) ([]string, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return []string{strings.Trim(address, "[]")}, nil
	}
	if host != "" && !net.ParseIP(host).IsUnspecified() {
		if resolved, err := net.ResolveTCPAddr("tcp", address); err == nil { // otherwise listening fails
			return []string{resolved.IP.String(), host}, nil
		}
		return []string{host}, nil
	}
	own, err := net.InterfaceAddrs()
	var hosts []string
	for _, a := range own {
		if network, ok := a.(*net.IPNet); ok && network.IP.IsGlobalUnicast() {
			hosts = append(hosts, network.IP.String())
		}
	}
	return hosts, err
}

// nodeSecrets returns server.Options.NodeSecrets, which is nil unless the node can give another a
// certificate.
func (s *serverFlags) nodeSecrets() func() (api.NodeSecrets, error) {
	if s.renewing == nil || !s.peer {
		return nil
	}
	return func() (api.NodeSecrets, error) {
		files := s.renewing.Files()
		cluster, err := textfile.Read(filepath.Join(s.metadata, "cluster.secret")) // the node keeps those in use there
		if errors.Is(err, fs.ErrNotExist) {
			err = object.Errorf(object.KindInvalid, "this cluster has no secret: restart all nodes with the same --cluster-secret-file")
		}
		var keys []byte
		if err == nil && s.encryptionKeys != "" {
			keys, err = textfile.Read(s.encryptionKeys)
		}
		return api.NodeSecrets{Cluster: string(cluster), Authorities: string(files.Certificate), AuthorityKey: string(files.Key), EncryptionKeys: string(keys)}, err
	}
}

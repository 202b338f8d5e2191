package token

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// previewTimeout bounds one attempt to read an invitation, and retryFor all attempts of a request.
	previewTimeout = 5 * time.Second
	retryFor       = 15 * time.Second
)

// Issuer creates tokens. Key, Endpoints and Authorities are those of Client.
type Issuer struct {
	Client      *api.Client
	Key         api.Credentials
	Endpoints   []string
	Authorities string // in PEM
}

// Invite creates an invitation, and returns its token. An empty user invites a node.
func (i Issuer) Invite(ctx context.Context, user string, life time.Duration) (Token, error) {
	cluster, err := i.Client.Cluster(ctx)
	if isRefused(err, object.KindPermission) {
		return Token{}, errors.New("only an administrator can invite a client, and only root a node")
	}
	if err != nil {
		return Token{}, err
	}
	var nodes []string
	for _, n := range cluster.Nodes {
		if n.API != "" && n.State != "removed" {
			nodes = append(nodes, n.API)
		}
	}
	kind := Connect
	if user == "" {
		kind = Join
	}
	t := New(kind, Endpoints(i.Endpoints, nodes), i.Authorities)
	return t, i.Client.Invite(ctx, i.Key, api.NewInvitation{ID: t.ID(), User: user, Seconds: int64(life / time.Second), Authorities: i.Authorities})
}

// Endpoints returns the URLs by which another machine should reach a cluster, given some that work here and
// the addresses of all nodes. If those URLs name a node or loopback, the result names every node. Otherwise
// they are a proxy's or the operator's own names, and stay.
func Endpoints(known, nodes []string) []string {
	var urls []string
	for _, endpoint := range known {
		if !strings.Contains(endpoint, "://") {
			endpoint = "http://" + endpoint
		}
		urls = append(urls, strings.TrimRight(endpoint, "/"))
	}
	for _, endpoint := range urls {
		u, err := url.Parse(endpoint)
		if err != nil || !slices.ContainsFunc(nodes, func(node string) bool { return node == u.Host || isLocalAlias(u, node) }) {
			continue
		}
		all := make([]string, len(nodes))
		for i, node := range nodes {
			all[i] = u.Scheme + "://" + node
		}
		return all
	}
	return urls
}

// isLocalAlias reports whether a URL is on loopback, at the port of a node that knows its own address.
func isLocalAlias(u *url.URL, node string) bool {
	host, port, _ := net.SplitHostPort(node) // an invalid one has no port
	return isLoopback(u.Hostname()) && port == u.Port() && host != "" && !net.ParseIP(host).IsUnspecified()
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// IsLocal reports whether all of the token's endpoints are on loopback.
func (t Token) IsLocal() bool {
	return !slices.ContainsFunc(t.Endpoints, func(endpoint string) bool {
		u, err := url.Parse(endpoint)
		return err != nil || !isLoopback(u.Hostname())
	})
}

// URLOf returns the URL of a node's listener, in the scheme of the token. A listener on all addresses is
// reached at the host of the token's first endpoint.
func (t Token) URLOf(address string) string {
	u, err := url.Parse(t.Endpoints[0])
	if err != nil {
		return address
	}
	if host, port, err := net.SplitHostPort(address); err == nil && (host == "" || net.ParseIP(host).IsUnspecified()) {
		address = net.JoinHostPort(u.Hostname(), port)
	}
	return u.Scheme + "://" + address
}

// Cluster is the cluster of a token, verified by its pin.
type Cluster struct {
	// Authorities are the PEM certificates that verify the nodes, or "" if the system's do.
	Authorities string
	// ClockAhead is how far this machine's clock is ahead of the cluster's. It is negative if it is behind.
	ClockAhead time.Duration

	token  Token
	client *api.Client
}

// Open finds the token's cluster. It sends no secret.
func (t Token) Open(ctx context.Context) (*Cluster, error) {
	c := &Cluster{token: t}
	var failures []error
	for _, endpoint := range t.Endpoints {
		err := c.preview(ctx, endpoint)
		if err == nil {
			return c, c.dial()
		}
		failures = append(failures, err)
	}
	if i := slices.IndexFunc(failures, func(err error) bool { return object.IsKind(err, object.KindPermission) }); i >= 0 {
		return nil, withoutStandardAdvice(failures[i])
	}
	return nil, cli.Advise(errors.Join(failures...), "Check that the cluster is running, and that this machine can reach %s.", strings.Join(t.Endpoints, " or "))
}

// preview reads the invitation's authorities from one endpoint. It cannot verify the endpoint yet, so it
// accepts only those that match the pin.
func (c *Cluster) preview(ctx context.Context, endpoint string) error {
	unverified := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}
	client, err := api.NewClient([]string{endpoint}, api.ClientOptions{HTTPClient: &http.Client{Transport: unverified, Timeout: previewTimeout},
		Retries: 2, RetryFor: retryFor})
	if err != nil {
		return err
	}
	defer client.Close()
	p, err := client.PreviewInvitation(ctx, c.token.ID())
	if err != nil {
		return err
	}
	if sha256.Sum256([]byte(p.Authorities)) != c.token.Pin {
		return fmt.Errorf("%s does not have the certificate authority that the token names, so the token was not sent there", endpoint)
	}
	c.Authorities, c.ClockAhead = p.Authorities, time.Since(p.Time)
	return nil
}

// dial prepares the client that verifies the nodes.
func (c *Cluster) dial() (err error) {
	o := api.ClientOptions{RetryFor: retryFor}
	if c.Authorities != "" {
		o.RootCAs = x509.NewCertPool()
		o.RootCAs.AppendCertsFromPEM([]byte(c.Authorities)) // without a certificate it trusts nothing
	}
	c.client, err = api.NewClient(c.token.Endpoints, o)
	return err
}

// Close releases the connections.
func (c *Cluster) Close() { c.client.Close() }

// Accept sends the token's secret with an acceptance. It returns the response, and the URLs of all nodes.
func (c *Cluster) Accept(ctx context.Context, in api.Acceptance) (_ api.Admission, endpoints []string, _ error) {
	in.Secret = c.token.Secret
	admission, err := c.client.AcceptInvitation(ctx, in)
	return admission, Endpoints(c.token.Endpoints, admission.Nodes), withoutStandardAdvice(err)
}

// withoutStandardAdvice strips a refusal down to the node's message. The usual advice is about credentials
// and objects.
func withoutStandardAdvice(err error) error {
	if problem, ok := errors.AsType[*api.Problem](err); ok && IsRefusal(err) {
		return RefusalError(problem.Message)
	}
	return err
}

// RefusalError is a node's final refusal of a token.
type RefusalError string

func (e RefusalError) Error() string { return string(e) }

// IsRefusal reports whether a node has refused a token, so that repeating the request cannot help.
func IsRefusal(err error) bool {
	return errors.As(err, new(RefusalError)) || isRefused(err, object.KindPermission) || isRefused(err, object.KindExists)
}

// isRefused reports whether a node has responded with an error of a kind.
func isRefused(err error, kind object.Kind) bool {
	return errors.As(err, new(*api.Problem)) && object.IsKind(err, kind)
}

// NewMachine generates the secret by which a machine repeats its acceptance.
func NewMachine() string { return rand.Text() }

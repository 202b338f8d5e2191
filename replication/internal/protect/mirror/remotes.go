package mirror

import (
	"context"
	"crypto/x509"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/era"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	maxEndpoints = 32
	maxCABytes   = 64 << 10
	// probeFor is how long a remote gets to answer a request that somebody waits for.
	probeFor = 5 * time.Second
)

var validRemote = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

// SetRemote adds a remote or replaces it, if it answers and accepts the credentials.
func (svc *Service) SetRemote(ctx context.Context, mut txn.Mutation, name string, in api.NewRemote) error {
	r := namespace.Remote{Name: name, Endpoints: in.Endpoints, AccessKey: in.AccessKey, SecretKey: in.SecretKey, CA: in.CA}
	if err := checkRemote(&r); err != nil {
		return err
	}
	client, err := svc.connect(r, probeFor)
	if err != nil {
		return err
	}
	defer client.Close()
	if _, err := client.Buckets(ctx); err != nil {
		return refusedBy(name, err)
	}
	_, err = svc.commit(ctx, mut, &namespace.Command{Mirror: &namespace.MirrorOp{PutRemote: &r}})
	return err
}

func checkRemote(r *namespace.Remote) error {
	switch {
	case !validRemote.MatchString(r.Name):
		return object.Errorf(object.KindInvalid, "%q is not a remote's name: use 1 to 64 of A-Z, a-z, 0-9, \".\", \"_\" and \"-\"", r.Name)
	case len(r.Endpoints) == 0 || len(r.Endpoints) > maxEndpoints:
		return object.Errorf(object.KindInvalid, "a remote has 1 to %d endpoints", maxEndpoints)
	case api.IsSessionToken(r.AccessKey):
		return object.Errorf(object.KindInvalid, "these credentials are temporary: a remote needs a permanent access key")
	case (r.AccessKey == "") != (r.SecretKey == "") || max(len(r.AccessKey), len(r.SecretKey)) > control.MaxSecret:
		return object.Errorf(object.KindInvalid, "a remote's credentials are an access key and its secret key, of up to %d bytes each", control.MaxSecret)
	case len(r.CA) > maxCABytes:
		return object.Errorf(object.KindInvalid, "the CA certificates have more than %d bytes", maxCABytes)
	}
	for _, endpoint := range r.Endpoints {
		// The error of Parse would show a password.
		if u, err := url.Parse(endpoint); err != nil || u.User != nil || len(endpoint) > 2048 || u.Scheme != "http" && u.Scheme != "https" {
			return object.Errorf(object.KindInvalid, "an endpoint is invalid: give https://HOST:PORT or http://HOST:PORT, without a user or password")
		}
	}
	return nil
}

// usesTLS reports whether every endpoint of a remote does.
func usesTLS(r namespace.Remote) bool {
	for _, endpoint := range r.Endpoints {
		if !strings.HasPrefix(strings.ToLower(endpoint), "https://") {
			return false
		}
	}
	return true
}

// connect returns a client that gives up on a request that it may repeat after retryFor.
func (svc *Service) connect(r namespace.Remote, retryFor time.Duration) (*api.Client, error) {
	o := api.ClientOptions{RetryFor: retryFor, AnswerTimeout: answerTimeout, UserAgent: "bucketdb-mirror", NoLeaderHints: true, Env: svc.Cluster.Env}
	if retryFor == probeFor {
		o.AnswerTimeout = 4 * probeFor
	}
	if r.AccessKey != "" {
		o.Authorize = svc.authorizeAs(api.Credentials{AccessKey: r.AccessKey, SecretKey: r.SecretKey})
	}
	if r.CA != "" {
		if o.RootCAs = x509.NewCertPool(); !o.RootCAs.AppendCertsFromPEM([]byte(r.CA)) {
			return nil, object.Errorf(object.KindInvalid, "the CA has no certificate in PEM")
		}
	}
	return api.NewClient(r.Endpoints, o)
}

// refusedBy is the error of a request that a remote has made fail. Its kind must not suggest that this
// cluster is unavailable, or that it has refused the caller.
func refusedBy(remote string, err error) error {
	if object.IsKind(err, object.KindUnauthenticated) {
		return object.Errorf(object.KindInvalid, "remote %s has refused the credentials: %v", remote, err)
	}
	return object.Errorf(object.KindInvalid, "remote %s: %v", remote, err)
}

// RemoveRemote removes a remote that no mirror uses.
func (svc *Service) RemoveRemote(ctx context.Context, mut txn.Mutation, name string) error {
	if name == "" { // its entry would have no operation
		if _, err := svc.remote(ctx, name); err != nil {
			return err
		}
	}
	if err := svc.forgetRemote(ctx, name); err != nil {
		return err
	}
	_, err := svc.commit(ctx, mut, &namespace.Command{Mirror: &namespace.MirrorOp{DropRemote: name}})
	return err
}

// forgetRemote takes a remote out of the records of demoted sources, unless a mirror uses it.
func (svc *Service) forgetRemote(ctx context.Context, name string) error {
	list, err := svc.records(ctx)
	list = slices.DeleteFunc(list, func(m record) bool { return m.Remote != name })
	if err != nil || slices.ContainsFunc(list, func(m record) bool { return !isTarget(&m) }) {
		return err
	}
	for i := range list {
		if err := svc.update(ctx, &list[i], whileIn(&list[i], forgetTarget)); err != nil {
			return err
		}
	}
	return nil
}

func (svc *Service) remote(ctx context.Context, name string) (r namespace.Remote, err error) {
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
		r, err = v.Remote(name)
		return err
	})
	return r, err
}

// Remotes lists the remotes by name, without their credentials.
func (svc *Service) Remotes(ctx context.Context) (list []api.Remote, err error) {
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) error {
		all, err := v.Remotes()
		for _, r := range all {
			list = append(list, api.Remote{Name: r.Name, Endpoints: r.Endpoints, HasCredentials: r.AccessKey != "", HasCA: r.CA != ""})
		}
		return err
	})
	return list, err
}

// tokenLife is that of a client's own tokens.
const tokenLife = 17 * time.Minute

// authorizeAs is Credentials.Authorize by the trusted time, so that a wrong clock stops no mirror. A node in
// doubt may have been paused, so its token lasts until the latest date, as far as the remote allows.
func (svc *Service) authorizeAs(c api.Credentials) func(*http.Request) error {
	return func(r *http.Request) error {
		if _, offered := era.OfferIn(r.Context()); offered {
			return c.Authorize()(r)
		}
		date := svc.Cluster.Clock.Read()
		life := tokenLife + min(date.Latest.Sub(date.Best), api.MaxTokenLife/2)
		r.Header.Set("Authorization", "Bearer "+c.Token(date.Best.Add(life)))
		return nil
	}
}

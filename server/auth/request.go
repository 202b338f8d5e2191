package auth

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/era"
	"github.com/skshohagmiah/bucketdb/internal/sigv4"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Authenticate finds out who sent a request of the REST API: by a bearer token, by HTTP Basic
// (access key and secret), or by an AWS signature in header or query, whose body is verified while
// it is read; a browser's by the cookie of its login. KindUnauthenticated: nobody who is known; the message does not tell an unknown key
// from a wrong secret.
func (a *Authority) Authenticate(r *http.Request) (Identity, error) {
	if sigv4.IsSigned(r) {
		return a.signed(r)
	}
	values := r.Header["Authorization"]
	if len(values) == 0 {
		return a.byCookie(r)
	}
	if len(values) != 1 {
		return Identity{}, object.Errorf(object.KindUnauthenticated, "this node requires credentials")
	}
	scheme, value, _ := strings.Cut(values[0], " ")
	switch {
	case strings.EqualFold(scheme, "Bearer"):
		return a.bearer(r.Context(), strings.TrimSpace(value))
	case strings.EqualFold(scheme, "Basic"):
		id, secret, ok := r.BasicAuth()
		if ok {
			return a.guarded(r, id, secret)
		}
	}
	return Identity{}, object.Errorf(object.KindUnauthenticated, "the Authorization header is not supported: use Basic, Bearer or AWS4-HMAC-SHA256")
}

// IsAnonymous reports whether a request comes without any credentials, right or wrong.
func IsAnonymous(r *http.Request) bool {
	return len(r.Header["Authorization"]) == 0 && !sigv4.IsSigned(r)
}

// claimed is Key for somebody who has yet to prove something. An unknown key has a secret that
// nobody can give, so that both refusals take the same way.
func (a *Authority) claimed(ctx context.Context, id string) (Key, error) {
	k, err := a.Key(ctx, id)
	if object.IsKind(err, object.KindPermission) {
		return Key{}, nil
	}
	return k, err
}

// guarded is basic for a request that brings a secret as people choose them: who gives wrong ones for an access
// key is heard every 2 s in the end. KindOverload: not now.
func (a *Authority) guarded(r *http.Request, id, secret string) (Identity, error) {
	sum := sha256.Sum256([]byte(id)) // it is kept, and as long as a stranger likes
	from := remoteHost(r) + " " + string(sum[:])
	if a.logins.guesses.spent(from) {
		return Identity{}, object.Errorf(object.KindOverload, "too many failed attempts for this access key from %s: wait a few seconds", remoteHost(r))
	}
	k, err := a.basic(r.Context(), id, secret)
	if object.IsKind(err, object.KindUnauthenticated) {
		a.logins.guesses.of(from).Allow()
	}
	return k.Identity(), err
}

func (a *Authority) basic(ctx context.Context, id, secret string) (Key, error) {
	k, err := a.claimed(ctx, id)
	if err != nil {
		return Key{}, err
	}
	given, want := sha256.Sum256([]byte(secret)), sha256.Sum256([]byte(k.Secret))
	if subtle.ConstantTimeCompare(given[:], want[:]) != 1 || k.ID == "" {
		return Key{}, object.Errorf(object.KindUnauthenticated, "the access key or its secret is wrong")
	}
	return k, nil
}

func (a *Authority) bearer(ctx context.Context, token string) (Identity, error) {
	k, err := a.claimed(ctx, api.TokenKey(token))
	if err != nil {
		return Identity{}, err
	}
	err = a.checkToken(api.Credentials{AccessKey: k.ID, SecretKey: k.Secret}, token)
	if k.ID == "" {
		err = object.Errorf(object.KindUnauthenticated, "the token is not valid: its access key is unknown or revoked, or the secret is wrong")
	}
	if err != nil {
		return Identity{}, err
	}
	return k.Identity(), nil
}

// checkToken verifies a bearer token by the node's one date. A node that doubts this date must still serve
// clients that have another, or nobody could confirm it. So its refusal offers them the date to sign by,
// which only the holder of the secret can do.
func (a *Authority) checkToken(c api.Credentials, token string) error {
	date := a.node.ReadClock()
	token, bound := era.Split(token)
	c.SecretKey = era.Bind(c.SecretKey, bound)
	err := c.CheckToken(token, date.Best)
	if err == nil && date.HasEnded(bound) {
		err = object.Errorf(object.KindUnauthenticated, "%w: it was made by a date that the node has given up", api.ErrTokenTime)
	}
	if date.Doubt == "" || !errors.Is(err, api.ErrTokenTime) {
		return err
	}
	return date.Explain(&era.Refusal{Err: err, Offer: era.Offer{Date: date.Best, Era: date.Era}})
}

// signed verifies an AWS signature. What was signed of the query is taken out of it, and the
// body becomes one that fails where it is not what was signed.
func (a *Authority) signed(r *http.Request) (Identity, error) {
	v, k, err := a.Verifier(r.Context(), sigv4.Verifier{Service: "bucketdb"}, sigv4.Token(r))
	if err != nil {
		return Identity{}, err
	}
	s, err := v.Verify(r)
	if err != nil {
		return Identity{}, err
	}
	if _, bound := era.Split(s.Region); a.node.ReadClock().HasEnded(bound) {
		return Identity{}, object.Errorf(object.KindUnauthenticated, "the link was made while the node's clock was wrong: create another")
	}
	switch s.Payload {
	case sigv4.UnsignedPayload:
	case sigv4.StreamingSigned, sigv4.StreamingSignedTrailer, sigv4.StreamingUnsignedTrailer:
		return Identity{}, object.Errorf(object.KindNotSupported, "only the S3 API accepts signed chunks: sign the body's SHA-256 here, or use %s", sigv4.UnsignedPayload)
	default:
		b, err := s.Body(r)
		if err != nil {
			return Identity{}, err
		}
		if r.Body != nil && r.Body != http.NoBody {
			r.Body = struct {
				io.Reader
				io.Closer
			}{b, r.Body}
		}
	}
	if s.Presigned {
		r.URL.RawQuery = withoutSignature(r.URL.Query())
	}
	return k.Identity(), nil
}

func withoutSignature(q url.Values) string {
	for name := range q {
		if strings.HasPrefix(name, "X-Amz-") {
			delete(q, name)
		}
	}
	return q.Encode()
}

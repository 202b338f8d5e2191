package openid

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Errors of PollDevice after which the client polls again (RFC 8628, section 3.5).
var (
	ErrPending  = errors.New("authorization_pending")
	ErrSlowDown = errors.New("slow_down")
)

// refusedError is a provider's error response (RFC 6749, section 5.2).
type refusedError struct{ code, description string }

func (e *refusedError) Error() string {
	return fmt.Sprintf("the identity provider refused with %.40q: %.200q", e.code, e.description)
}

func refusal(code, description string) error {
	return &object.Error{Kind: object.KindUnauthenticated, Err: &refusedError{code, description}}
}

// isRefusal reports whether the provider has responded with one of these codes.
func isRefusal(err error, codes ...string) bool {
	refused, ok := errors.AsType[*refusedError](err)
	return ok && slices.Contains(codes, refused.code)
}

// authMethod is where a request has the client's credentials (RFC 6749, section 2.3.1). Discovery
// lists what a provider knows, not what it accepts from this client or at one endpoint.
type authMethod uint8

const (
	inForm         authMethod = iota
	inHeader                  // HTTP Basic
	inHeaderWithID            // and the client's ID in the form
)

// exchange sends a form to an endpoint, with one method after the other while the provider refuses
// the client, and returns the last that it tried. A provider spends no code or token before it has
// authenticated the client.
func (c Client) exchange(ctx context.Context, methods []authMethod, secret string, do func(context.Context) error) (last authMethod, err error) {
	if c.settings.ClientSecret == "" {
		methods = []authMethod{inForm}
	}
	for _, last = range methods {
		err = c.limited(ctx, func(ctx context.Context) error {
			return c.classify(do(oidc.ClientContext(ctx, &http.Client{Transport: clientAuth{c.transport, c.settings, last}})), secret)
		})
		if !isRefusal(err, "invalid_client", "unauthorized_client", "invalid_request") {
			break
		}
	}
	return last, err
}

// limited runs one request to an endpoint.
func (c Client) limited(ctx context.Context, do func(context.Context) error) error {
	defer c.waitingForEndpoints.leave()
	if err := c.waitingForEndpoints.enter(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	return do(ctx)
}

// classify returns an error that shows neither the client's secret nor another.
func (c Client) classify(err error, secret string) error {
	refused, responded := errors.AsType[*oauth2.RetrieveError](err)
	switch {
	case err == nil:
		return nil
	case !responded:
		return unreachable(err)
	case refused.ErrorCode == ErrPending.Error():
		return ErrPending
	case refused.ErrorCode == ErrSlowDown.Error():
		return ErrSlowDown
	case refused.ErrorCode == "" || isTransient(refused.Response.StatusCode):
		return unreachable(errors.New("it responded " + refused.Response.Status))
	}
	description := refused.ErrorDescription
	for _, hidden := range []string{secret, c.settings.ClientSecret} {
		if hidden != "" {
			description = strings.ReplaceAll(description, hidden, "…")
		}
	}
	return refusal(refused.ErrorCode, description)
}

func isTransient(status int) bool { return status >= 500 || status == http.StatusTooManyRequests }

// clientAuth adds the client's secret to a form that has its ID.
type clientAuth struct {
	http.RoundTripper
	client *control.ProviderSettings
	method authMethod
}

func (a clientAuth) RoundTrip(r *http.Request) (*http.Response, error) {
	defer r.Body.Close()
	r = r.Clone(r.Context())
	if err := r.ParseForm(); err != nil {
		return nil, err
	}
	if a.method != inForm {
		r.SetBasicAuth(url.QueryEscape(a.client.ClientID), url.QueryEscape(a.client.ClientSecret))
	} else if a.client.ClientSecret != "" {
		r.PostForm.Set("client_secret", a.client.ClientSecret)
	}
	if a.method == inHeader {
		r.PostForm.Del("client_id")
	}
	form := r.PostForm.Encode()
	r.Body, r.GetBody, r.ContentLength = io.NopCloser(strings.NewReader(form)), nil, int64(len(form))
	return a.RoundTripper.RoundTrip(r)
}

package api

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/era"
)

// errRedate marks the refusal of a token that the next attempt makes by another date.
var errRedate = errors.New("the token needs another date")

// offeredDates has the dates by which endpoints want their tokens made; see HeaderTokenDate.
type offeredDates struct {
	byEndpoint sync.Map // from *url.URL to offeredDate
}

type offeredDate struct {
	era.Offer
	received time.Time
}

// attach passes the present date of an endpoint to Credentials.Authorize, if it has offered one.
func (d *offeredDates) attach(ctx context.Context, endpoint *url.URL) context.Context {
	found, ok := d.byEndpoint.Load(endpoint)
	if !ok {
		return ctx
	}
	o := found.(offeredDate)
	return era.WithOffer(ctx, era.Offer{Date: o.Date.Add(time.Since(o.received)), Era: o.Era})
}

// note takes up or drops an endpoint's offer after a refusal, and returns the error of the attempt.
func (d *offeredDates) note(endpoint *url.URL, req *http.Request, resp *http.Response, err error) error {
	if resp.StatusCode != http.StatusUnauthorized {
		return err
	}
	if o, ok := era.ParseOffer(resp.Header.Get(HeaderTokenDate)); ok {
		d.byEndpoint.Store(endpoint, offeredDate{o, time.Now()})
		return mark(err, errRedate)
	}
	if _, bound := era.Split(req.Header.Get("Authorization")); bound != 0 { // the doubt has ended, or a release without eras responds
		d.byEndpoint.Delete(endpoint)
		return mark(rejection(err), errRedate)
	}
	return err
}

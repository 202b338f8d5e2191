// Package era binds tokens to the era of a node's clock, so that they end if its date proves to be wrong.
// See replication/internal/cluster/clock/DESIGN.md, "Access".
package era

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"
)

const separator = "~era"

// Bind appends an era to a text. 0 is no era.
func Bind(text string, era int64) string {
	if era == 0 {
		return text
	}
	return text + separator + strconv.FormatInt(era, 10)
}

// Split is the inverse of Bind.
func Split(bound string) (text string, era int64) {
	if before, number, ok := strings.CutLast(bound, separator); ok {
		if era, err := strconv.ParseInt(number, 10, 64); err == nil {
			return before, era
		}
	}
	return bound, 0
}

// Offer is the date by which a node in doubt asks a client to make its tokens.
type Offer struct {
	Date time.Time
	Era  int64
}

// String returns the offer as the value of a header.
func (o Offer) String() string { return fmt.Sprint(o.Date.Unix(), " ", o.Era) }

// ParseOffer is the inverse of String. An offer without an era is invalid, because its tokens would be good anywhere.
func ParseOffer(text string) (o Offer, ok bool) {
	var seconds int64
	_, err := fmt.Sscan(text, &seconds, &o.Era)
	o.Date = time.Unix(seconds, 0)
	return o, err == nil && o.Era != 0
}

// Refusal is the error of a token that a node in doubt would accept by another date.
type Refusal struct {
	Err   error
	Offer Offer
}

func (r *Refusal) Error() string { return r.Err.Error() }
func (r *Refusal) Unwrap() error { return r.Err }

type offerKey struct{}

// WithOffer passes an offer to the function that authorizes a request.
func WithOffer(ctx context.Context, o Offer) context.Context {
	return context.WithValue(ctx, offerKey{}, o)
}

// OfferIn returns what WithOffer has passed.
func OfferIn(ctx context.Context) (o Offer, ok bool) {
	o, ok = ctx.Value(offerKey{}).(Offer)
	return o, ok
}

package api

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/era"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Credentials are an access key and its secret.
type Credentials struct{ AccessKey, SecretKey string }

// Tokens are "bdt1.KEY.EXPIRY.MAC": EXPIRY in Unix seconds, MAC an HMAC-SHA256 under the key's secret
// over all before it. So a token is made without asking anybody, and ends with its key.
const tokenPrefix = "bdt1."

// MaxTokenLife is the longest validity of a bearer token.
const MaxTokenLife = 366 * 24 * time.Hour

// Token returns a bearer token that is valid until the given time.
func (c Credentials) Token(until time.Time) string {
	claim := tokenPrefix + c.AccessKey + "." + strconv.FormatInt(until.Unix(), 10)
	return claim + "." + c.mac(claim)
}

func (c Credentials) mac(claim string) string {
	h := hmac.New(sha256.New, []byte("bucketdb token "+c.SecretKey))
	h.Write([]byte(claim))
	return hex.EncodeToString(h.Sum(nil))
}

// TokenKey returns the access key in a bearer token, without verifying it. It returns "" if the
// token is malformed.
func TokenKey(token string) string {
	rest, ours := strings.CutPrefix(token, tokenPrefix)
	for range 2 {
		rest = rest[:max(0, strings.LastIndexByte(rest, '.'))]
	}
	if !ours {
		return ""
	}
	return rest
}

// ErrTokenTime is in the error of CheckToken for a genuine token that is not valid at this time.
var ErrTokenTime = errors.New("the token is not valid at this time")

// CheckToken verifies a bearer token against these credentials. It fails with KindUnauthenticated
// if the token is wrong or has expired.
func (c Credentials) CheckToken(token string, now time.Time) error {
	end := max(0, strings.LastIndexByte(token, '.'))
	claim, mac := token[:end], strings.TrimPrefix(token[end:], ".")
	if !hmac.Equal([]byte(mac), []byte(c.mac(claim))) {
		return object.Errorf(object.KindUnauthenticated, "the token is not valid: its access key is unknown or revoked, or the secret is wrong")
	}
	until, err := strconv.ParseInt(claim[strings.LastIndexByte(claim, '.')+1:], 10, 64)
	switch {
	case err != nil || until > now.Add(MaxTokenLife).Unix():
		return mark(object.Errorf(object.KindUnauthenticated,
			"the token is valid for more than a year, or the clock of client or server is wrong: create another with 'bucketdb token'"), ErrTokenTime)
	case until <= now.Unix():
		return mark(object.Errorf(object.KindUnauthenticated,
			"the token has expired, or the clocks of client and server differ by more than %v: create another with 'bucketdb token'", clientSkew), ErrTokenTime)
	}
	return nil
}

// A client's own tokens are good for long enough that its clock may be slow by clientSkew.
const (
	clientSkew  = 15 * time.Minute
	clientRenew = time.Minute
	clientLife  = clientSkew + 2*clientRenew
)

// Authorize returns a function for ClientOptions.Authorize. It sends short-lived tokens, and never
// the secret.
func (c Credentials) Authorize() func(*http.Request) error {
	var mu sync.Mutex
	var value string
	var made time.Time
	return func(r *http.Request) error {
		if o, ok := era.OfferIn(r.Context()); ok {
			bound := Credentials{c.AccessKey, era.Bind(c.SecretKey, o.Era)}
			r.Header.Set("Authorization", "Bearer "+era.Bind(bound.Token(o.Date.Add(clientLife)), o.Era))
			return nil
		}
		mu.Lock()
		defer mu.Unlock()
		// The monotonic clock stops while a machine sleeps.
		if now := time.Now().Round(0); value == "" || now.Sub(made) > clientRenew || now.Before(made) {
			value, made = "Bearer "+c.Token(now.Add(clientLife)), now
		}
		r.Header["Authorization"] = []string{value}
		return nil
	}
}

package webhook

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"
)

// maxRetryAfter bounds a pause, so that a mistaken header cannot outlast the events that wait.
const maxRetryAfter = 24 * time.Hour

// ErrPaused means that nothing was sent, because the target asked for that in an earlier response.
var ErrPaused = errors.New("deliveries are paused")

// pause is a target's request to be left alone.
type pause struct {
	until time.Time // from Retry-After; zero after 410 Gone
	epoch uint64    // the Target.Epoch that got the response; a later one ends the pause
}

// pauses holds them by URL. It is safe for concurrent use, and the zero value is ready.
type pauses struct {
	mu    sync.Mutex
	byURL map[string]pause
}

// check returns an error that wraps ErrPaused while nothing may be sent to t.
func (ps *pauses) check(t Target, now time.Time) error {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	switch p, paused := ps.byURL[t.URL]; {
	case !paused || t.Epoch > p.epoch:
	case p.until.IsZero():
		return fmt.Errorf("%w: it responded 410 Gone; set the webhook again to resume, or remove it", ErrPaused)
	case now.Before(p.until):
		return fmt.Errorf("%w until %s, as its Retry-After requested; set the webhook again to resume sooner", ErrPaused, p.until.UTC().Format(time.RFC3339))
	}
	delete(ps.byURL, t.URL)
	return nil
}

// note records the pause that an error response asks for, and reports whether there is one.
func (ps *pauses) note(t Target, resp *http.Response, now time.Time) bool {
	p := pause{epoch: t.Epoch}
	if resp.StatusCode != http.StatusGone {
		wait := retryAfter(resp.Header.Get("Retry-After"), now)
		if wait <= 0 {
			return false
		}
		p.until = now.Add(min(wait, maxRetryAfter))
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.byURL == nil {
		ps.byURL = map[string]pause{}
	}
	if old := ps.byURL[t.URL]; p.epoch > old.epoch || p.until.IsZero() || p.until.After(old.until) {
		ps.byURL[t.URL] = p
	}
	return true
}

// retryAfter parses seconds or an HTTP date (RFC 9110, section 10.2.3). Anything else is 0.
func retryAfter(value string, now time.Time) time.Duration {
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil || errors.Is(err, strconv.ErrRange) {
		return time.Duration(seconds) * time.Second
	}
	if at, err := http.ParseTime(value); err == nil {
		return at.Sub(now)
	}
	return 0
}

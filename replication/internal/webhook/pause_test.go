package webhook

import (
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

func TestReceiverCanPauseDeliveries(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for _, tc := range []struct {
			status     int
			retryAfter string
			// Whether it is paused at once, two hours later, and after the webhook was set again.
			now, later, setAgain bool
		}{
			{410, "", true, true, false},
			{429, "3600", true, false, false},
			{503, time.Now().Add(time.Hour).UTC().Format(http.TimeFormat), true, false, false},
			{503, "99999999999999999999", true, true, false},
			{503, "soon", false, false, false},
			{503, "Mon, 02 Jan 2006 15:04:05 GMT", false, false, false},
			{500, "", false, false, false},
		} {
			var requests atomic.Int32
			receiver := sim.HTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				requests.Add(1)
				w.Header().Set("Retry-After", tc.retryAfter)
				w.WriteHeader(tc.status)
			}))
			c := New(sim.Env(t))
			defer c.Close()
			send := func(epoch uint64) (paused bool) {
				before := requests.Load()
				err := c.Send(t.Context(), Target{URL: receiver.URL, Epoch: epoch}, Event{ID: "1"})
				if paused = requests.Load() == before; err == nil || paused != errors.Is(err, ErrPaused) {
					t.Errorf("%+v: paused %t with the error %v", tc, paused, err)
				}
				return paused
			}
			send(1)
			now, setAgain := send(1), send(2)
			later := c.pauses.check(Target{URL: receiver.URL, Epoch: 2}, time.Now().Add(2*time.Hour)) != nil
			if now != tc.now || later != tc.later || setAgain != tc.setAgain {
				t.Errorf("%+v: paused now %t, later %t, when set again %t", tc, now, later, setAgain)
			}
		}
	})
}

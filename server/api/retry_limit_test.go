package api

import (
	"context"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The first attempt gets no response. The machine is then suspended, at once or while it connects again.
func TestCumulativeCallsAreNotRetriedOnceTheirTokenMayBeForgotten(t *testing.T) {
	write := func(o WriteOptions) func(context.Context, *Client) error {
		return func(ctx context.Context, c *Client) error {
			_, _, err := c.Write(ctx, 7, 0, strings.NewReader("line"), o)
			return err
		}
	}
	for name, c := range map[string]struct {
		send     func(context.Context, *Client) error
		attempts int32
	}{
		"append":    {write(WriteOptions{Append: true}), 1},
		"overwrite": {write(WriteOptions{}), 2},
		"exchange of names": {func(ctx context.Context, c *Client) error {
			return c.Rename(ctx, 7, "a", 7, "b", RenameFlags{Exchange: true})
		}, 1},
		"exchange of keys": {func(ctx context.Context, c *Client) error {
			return c.RenameObject(ctx, "box", "a", Target{Key: "b", Exchange: true})
		}, 1},
	} {
		for _, inDial := range []bool{false, true} {
			sim.RunSerial(t, func(t *testing.T) {
				host := sim.Net(t).NewHost()
				var attempts atomic.Int32
				node := newNode(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					if attempts.Add(1) > 1 {
						refuse(w, object.KindStale)
						return
					}
					if !inDial {
						host.SetWallClockAhead(RetryLimit)
					}
					panic(http.ErrAbortHandler)
				}))
				env := host.Env()
				dial := env.Dial
				env.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
					if attempts.Load() > 0 {
						host.SetWallClockAhead(RetryLimit)
					}
					return dial(ctx, network, address)
				}
				client, err := NewClient([]string{node.URL}, ClientOptions{Env: env, RetryFor: sim.MaxDuration, Retries: math.MaxInt})
				if err != nil {
					t.Fatal(err)
				}
				defer client.Close()
				err = c.send(t.Context(), client)
				if attempts.Load() != c.attempts || errors.Is(err, ErrRetryLimit) != (c.attempts == 1) {
					t.Errorf("%s, suspended in a dial: %v: %d attempts ended with %v", name, inDial, attempts.Load(), err)
				}
			})
		}
	}
}

func TestAppendThatHasReachedNoNodeIsRetriedForGood(t *testing.T) {
	for _, obstacle := range []string{"refused", "dropped", "unsigned"} {
		for _, size := range []int{1, 2 * watchedFrom} { // which take different transports
			sim.RunSerial(t, func(t *testing.T) {
				network, host, start := sim.Net(t), sim.Net(t).NewHost(), time.Now()
				node := newNode(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { refuse(w, object.KindStale) }))
				client, err := NewClient([]string{node.URL}, ClientOptions{Env: host.Env(), RetryFor: sim.MaxDuration, Retries: math.MaxInt,
					Authorize: func(*http.Request) error {
						if obstacle == "unsigned" && time.Since(start) < time.Minute {
							return object.Errorf(object.KindUnavailable, "the credentials cannot be renewed")
						}
						return nil
					}})
				if err != nil {
					t.Fatal(err)
				}
				defer client.Close()
				if obstacle == "refused" {
					network.Refuse(host, network.Local)
				} else {
					network.Cut(host, network.Local)
				}
				send := func(ctx context.Context) error {
					_, _, err := client.Append(ctx, 7, strings.NewReader(strings.Repeat("x", size)), WriteOptions{})
					return err
				}
				short, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				short, token := client.Keep(short)
				if err := send(short); err == nil || token.Unheard() {
					t.Errorf("%s, %d bytes: the outcome counts as unknown after %v", obstacle, size, err)
				}
				time.AfterFunc(10*time.Second, func() { host.SetWallClockAhead(4 * RetryLimit) })
				time.AfterFunc(time.Minute, network.Heal)
				if err := send(t.Context()); !object.IsKind(err, object.KindStale) {
					t.Errorf("%s, %d bytes: the node's response was not returned: %v", obstacle, size, err)
				}
			})
		}
	}
}

// The first attempt gets no response, and the machine is then suspended for 20 hours.
func TestAppendIsRetriedForADayOnlyAfterTheUpgrade(t *testing.T) {
	for claimed, want := range map[string]int32{`{}`: 1, `{"tails":true}`: 2} {
		sim.RunSerial(t, func(t *testing.T) {
			host := sim.Net(t).NewHost()
			var attempts atomic.Int32
			node := newNode(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch {
				case strings.HasSuffix(r.URL.Path, "/claim"):
					w.Header().Set("Content-Type", "application/json")
					io.WriteString(w, claimed)
				case attempts.Add(1) > 1:
					refuse(w, object.KindStale)
				default:
					host.SetWallClockAhead(20 * time.Hour)
					panic(http.ErrAbortHandler)
				}
			}))
			client, err := NewClient([]string{node.URL}, ClientOptions{Env: host.Env(), RetryFor: sim.MaxDuration, Retries: math.MaxInt})
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			if _, err := client.Claim(t.Context(), ClaimRequest{}); err != nil {
				t.Fatal(err)
			}
			_, _, err = client.Append(t.Context(), 7, strings.NewReader("line"), WriteOptions{})
			if attempts.Load() != want || errors.Is(err, ErrRetryLimit) != (want == 1) {
				t.Errorf("after the claim %s, %d attempts ended with %v", claimed, attempts.Load(), err)
			}
		})
	}
}

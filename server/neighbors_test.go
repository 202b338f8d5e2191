package server

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// neighbor returns the key of a new user who may write to the bucket assets.
func (f *fixture) neighbor(name string) api.Credentials {
	key := f.user(name)
	f.grant(name, "assets", "write")
	time.Sleep(2 * time.Second) // for the node's cache of users
	return key
}

func (f *fixture) limitRates(user string, l api.Limits) {
	check(f.t, f.client.SetLimits(f.t.Context(), api.LimitsChange{User: user, Set: l}))
	time.Sleep(2 * time.Second)
}

// stall sends the head of a request on each of n connections, and neither sends nor reads more.
func (f *fixture) stall(n int, key api.Credentials, request string, length int) (closeAll func()) {
	var conns []net.Conn
	for range n {
		conn := sim.Dial(f.t, f.addr)
		fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: localhost\r\n%s\r\nContent-Length: %d\r\n\r\n", request, as(key), length)
		conns = append(conns, conn)
	}
	time.Sleep(2 * time.Second)
	return func() {
		for _, conn := range conns {
			conn.Close()
		}
	}
}

func (f *fixture) wantAtOnce(status int, method, target, body string, headers ...string) answered {
	f.t.Helper()
	start := time.Now()
	a := f.want(status, method, target, body, headers...)
	if took := time.Since(start); took > 100*time.Millisecond {
		f.t.Errorf("%s %s took %v", method, target, took)
	}
	return a
}

var someSession = "/fs/sessions/" + object.ClientID{1}.String()

func TestFloodLeavesSlotsForOtherUsers(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true, MaxInFlight: 8})
		careless, quiet := f.neighbor("careless"), f.neighbor("quiet")
		closeAll := f.stall(20, careless, "PUT /objects/assets/x", 5)
		if used := f.s.admission.SlotsInUse(); used != 8 {
			t.Errorf("a lone user has %v of 8 slots", used)
		}
		f.wantAtOnce(201, "PUT", "/objects/assets/quiet", "hello", as(quiet))
		f.wantAtOnce(200, "POST", someSession, "", as(careless))
		f.want(503, "GET", "/buckets", "", as(careless))
		closeAll()
		eventually(t, "all slots are free", func() bool { return f.s.admission.SlotsInUse() == 0 })
	})
}

func TestSlowTransfersLeaveSlotsForTheirOwnUser(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true, MaxInFlight: 6})
		key := f.neighbor("viewer")
		f.putBytes("video", make([]byte, 2<<20))
		defer f.stall(6, key, "GET /objects/assets/video", 0)()
		defer f.stall(6, key, "PUT /objects/assets/x", 1<<20)()
		if used := f.s.admission.SlotsInUse(); used != 4 {
			t.Errorf("12 slow transfers have %v slots", used)
		}
		f.wantAtOnce(201, "PUT", "/objects/assets/quick", "hello", as(key))
	})
}

func TestListingsGetShortOnlyForTheUserWhoHoldsTheMemory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		careless, quiet := f.neighbor("careless"), f.neighbor("quiet")
		for i := range 130 {
			f.putBytes(fmt.Sprint(i), nil)
		}
		pages := func(key api.Credentials) (lengths []int) {
			for cursor := ""; lengths == nil || cursor != ""; {
				var page api.ObjectList
				check(t, json.Unmarshal([]byte(f.want(200, "GET", "/buckets/assets/objects?cursor="+cursor, "", as(key)).body), &page))
				lengths, cursor = append(lengths, len(page.Objects)), page.Cursor
			}
			return lengths
		}
		closeAll := f.stall(20, careless, "POST /buckets", 4<<20)
		if got := fmt.Sprint(pages(careless), pages(quiet)); got != "[64 64 2] [130]" {
			t.Errorf("the pages of the two users have %s keys", got)
		}
		dir := "/fs/dirs/" + f.resolved("").String() + "/entries"
		f.want(503, "GET", dir, "", as(careless))
		if a := f.want(200, "GET", dir, "", as(careless), "Prefer: credit"); strings.Count(a.body, `"name"`) != 130 {
			t.Error("a mount got a short page")
		}
		closeAll()
		if time.Sleep(time.Second); len(pages(careless)) != 1 {
			t.Error("the memory was not returned")
		}
	})
}

func TestRequestRateCoversAllKeysOfAUser(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		first, other := f.neighbor("ana"), f.neighbor("bob")
		second, err := f.client.AddKey(t.Context(), "ana", "")
		check(t, err)
		f.limitRates("ana", api.Limits{RequestsPerSecond: new(int64(4))})
		for _, key := range []api.Credentials{first, second, first, second} {
			f.want(200, "GET", "/buckets", "", as(key))
		}
		if a := f.want(429, "GET", "/buckets", "", as(second)); a.header.Get("Retry-After") == "" {
			t.Errorf("the refusal has the headers %v", a.header)
		}
		f.want(200, "GET", "/buckets", "", as(other))
		f.wantAtOnce(200, "POST", someSession, "", as(first))
		f.wantAtOnce(204, "GET", "/pace", "", as(first))
		time.Sleep(time.Second / 4)
		f.want(200, "GET", "/buckets", "", as(first))
	})
}

func TestKeyRateSparesSessions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true, Rates: auth.NewRates(5)})
		key := f.neighbor("ana")
		f.want(200, "POST", someSession, "", as(key))
		for range 10 {
			f.want(200, "PUT", someSession, "", as(key))
		}
	})
}

func wantDuration(t *testing.T, what string, want time.Duration, do func()) {
	t.Helper()
	start := time.Now()
	if do(); time.Since(start) < want*9/10 || time.Since(start) > want*11/10 {
		t.Errorf("%s took %v, want about %v", what, time.Since(start), want)
	}
}

// The waits exceed every timeout of the client, and the bodies cannot be read again.
func TestLimitedClientSlowsDownAndFailsNothing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f, ctx := newFixture(t, Options{RequireAuth: true}), t.Context()
		client, err := api.NewClient([]string{f.addr}, api.ClientOptions{Env: sim.Env(t), Authorize: f.neighbor("ana").Authorize()})
		check(t, err)
		defer client.Close()
		put := func(key string, size int) {
			if _, err := client.Put(ctx, "assets", key, io.MultiReader(bytes.NewReader(make([]byte, size))), api.PutOptions{Size: int64(size)}); err != nil {
				t.Error(err)
			}
		}
		f.limitRates("ana", api.Limits{RequestsPerSecond: new(int64(2)), BytesPerSecond: new(int64(8 << 10))})
		wantDuration(t, "80 requests", 40*time.Second, func() {
			var all sync.WaitGroup
			for i := range 80 {
				all.Go(func() { put(fmt.Sprint(i), 10) })
			}
			all.Wait()
		})
		wantDuration(t, "an upload", 192*time.Second, func() { put("large", 1536<<10) })
		get := func() {
			r, err := client.Get(ctx, "assets", "large", api.GetOptions{})
			check(t, err)
			defer r.Close()
			_, err = io.Copy(io.Discard, r)
			check(t, err)
		}
		wantDuration(t, "a download", 192*time.Second, get)
		time.AfterFunc(30*time.Second, func() { f.limitRates("ana", api.Limits{BytesPerSecond: new(int64(api.Unlimited))}) })
		wantDuration(t, "a download whose limit is lifted", 31*time.Second, get)
		time.Sleep(3 * time.Second)
	})
}

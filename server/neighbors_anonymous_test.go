package server

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/credit"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

// flood has 20 anonymous requests wait for their bodies.
func (f *fixture) flood(request func(i int) string) {
	for i := range 20 {
		f.send(request(i) + "\r\nHost: localhost\r\nContent-Length: 5\r\n\r\n")
	}
	time.Sleep(time.Second)
	if used := f.s.admission.SlotsInUse(); used != 8 {
		f.t.Errorf("the flood has %v of 8 slots", used)
	}
}

func TestAnonymousClientsQueueByPublicBucket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true, MaxInFlight: 8})
		for bucket, content := range map[string]string{"flooded": strings.Repeat("x", 2<<20), "quiet": "x"} {
			f.want(201, "POST", "/buckets", `{"name":"`+bucket+`"}`, as(f.root))
			f.want(204, "PUT", "/buckets/"+bucket+"/policy", policyFor(`"*"`, bucket), as(f.root))
			f.want(201, "PUT", "/objects/"+bucket+"/x", content, as(f.root))
		}
		for range 40 {
			f.send(head("GET /objects/flooded/x", "Accept: */*"))
		}
		time.Sleep(3 * time.Second)
		f.wantAtOnce(200, "GET", "/objects/quiet/x", "")
		for _, bucket := range []string{"assets", "invented"} {
			if queue := f.s.bucketQueue(t.Context(), bucket, true); queue != "" {
				t.Errorf("%s is not public, but has the queue %q", bucket, queue)
			}
		}
	})
}

func TestClientsOfAnOpenNodeQueueByAddress(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{MaxInFlight: 8})
		f.want(201, "POST", "/buckets", `{"name":"second"}`)
		f.flood(func(i int) string { return "PUT /objects/" + []string{"assets", "second"}[i%2] + "/x HTTP/1.1" })
		f.http.Transport = &http.Transport{DialContext: sim.Net(t).NewHost().Env().Dial, DisableKeepAlives: true}
		f.wantAtOnce(201, "PUT", "/objects/assets/quiet", "hello")
	})
}

func TestClientsOfAnOpenNodeQueueByBucketBehindAProxy(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{MaxInFlight: 8, AllowAnonymous: true})
		f.want(201, "POST", "/buckets", `{"name":"quiet"}`)
		f.flood(func(i int) string {
			return fmt.Sprint("PUT /objects/assets/x HTTP/1.1\r\nX-Forwarded-For: 192.0.2.", i)
		})
		f.wantAtOnce(201, "PUT", "/objects/quiet/x", "hello", "X-Forwarded-For: 192.0.2.1")
	})
}

func TestAnonymousClientsGetNoCredit(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		f.want(204, "PUT", "/buckets/assets/policy", policyFor(`"*"`, "assets"), as(f.root))
		f.want(201, "PUT", "/objects/assets/x", "x", as(f.root))
		f.limit(`{"user":"*","set":{"requests_per_second":1}}`)
		time.Sleep(2 * time.Second)
		f.want(200, "GET", "/objects/assets/x", "", "Prefer: "+credit.Prefer)
		f.want(429, "GET", "/objects/assets/x", "", "Prefer: "+credit.Prefer)
	})
}

func TestClientsOfAnOpenNodeShareStreamsByAddress(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{MaxStreams: 4})
		events := head("GET /events", "Accept: */*")
		for range 4 {
			f.send(events)
		}
		other, err := sim.Net(t).NewHost().Env().Dial(t.Context(), "tcp", f.addr)
		check(t, err)
		defer other.Close()
		status := func(conn net.Conn) string {
			_, _ = io.WriteString(conn, events)               // an error shows in the response
			line, _ := bufio.NewReader(conn).ReadString('\n') // likewise
			return line
		}
		if same, another := status(f.send("")), status(other); !strings.Contains(same, "503") || !strings.Contains(another, "200") {
			t.Errorf("the address that has all streams got %q, and another %q", same, another)
		}
	})
}

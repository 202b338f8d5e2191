package server

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/internal/frames"
)

// send opens a connection, sends text, and lets the node take it in.
func (f *fixture) send(text string) net.Conn {
	conn := sim.Dial(f.t, f.addr)
	_, _ = io.WriteString(conn, text) // a connection that was closed shows in its response
	time.Sleep(20 * time.Millisecond)
	return conn
}

func head(request, headers string) string {
	return request + " HTTP/1.1\r\nHost: localhost\r\n" + headers + "\r\n\r\n"
}

// statusAfter sends text, and returns the status of the next response, or else the error.
func statusAfter(conn net.Conn, text string) string {
	_, _ = io.WriteString(conn, text) // as in send
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	return fmt.Sprint(resp.StatusCode)
}

func TestFloodOfConnectionsLocksNobodyOut(t *testing.T) {
	for name, request := range map[string]func(credentials string) string{
		"silent":    func(string) string { return "" },
		"half head": func(string) string { return "GET /buckets HTTP/1.1\r\n" },
		"anonymous": func(string) string { return head("GET /healthz", "Accept: */*") },
		"idle":      func(c string) string { return head("GET /buckets", c) },
		"slow":      func(c string) string { return head("PUT /objects/assets/x", c+"\r\nContent-Length: 5") },
		"streams":   func(c string) string { return head("GET /events", c) },
		"upgraded": func(c string) string {
			return head("GET /fs/reads", c+"\r\nConnection: Upgrade\r\nUpgrade: "+frames.Protocol)
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				f := newFixture(t, Options{RequireAuth: true, MaxConnections: 32, MaxInFlight: 24})
				careless, quiet := as(f.neighbor("careless")), as(f.neighbor("quiet"))
				flood := func(n int) {
					for range n {
						f.send(request(careless))
					}
				}
				list := head("GET /buckets", quiet)
				upload, kept := f.send(head("PUT /objects/assets/quiet", quiet+"\r\nContent-Length: 5")), f.send("")
				statusAfter(kept, list)
				flood(60)
				newcomer, probe := f.send(""), f.send("")
				flood(4) // before their requests arrive
				got := fmt.Sprint([]string{statusAfter(newcomer, list), statusAfter(probe, head("GET /healthz", "Accept: */*")),
					statusAfter(kept, list), statusAfter(upload, "hello")})
				if got != "[200 200 200 201]" {
					t.Errorf("a new connection, a probe, an idle connection and an upload got %s", got)
				}
			})
		})
	}
}

func TestLoneUserGetsAllConnectionsAndLosesIdleOnesFirst(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true, MaxConnections: 8})
		root := as(f.root)
		var uploads []net.Conn
		for i := range 8 {
			f.send(head("GET /buckets", root))
			uploads = append(uploads, f.send(head(fmt.Sprint("PUT /objects/assets/", i), root+"\r\nContent-Length: 5")))
		}
		for i, conn := range uploads {
			if got := statusAfter(conn, "hello"); got != "201" {
				t.Errorf("upload %d: %s", i, got)
			}
		}
	})
}

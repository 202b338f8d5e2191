package integration

import (
	"fmt"
	"io"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// requestsOf returns the requests by inode ID that a node serves while work runs, by method and
// route. It omits those that a mount sends on its own schedule.
func requestsOf(t *testing.T, n *harness.Node, work func()) map[string]int {
	t.Helper()
	before, err := metricsText(t, n)
	check(t, err)
	work()
	after, err := metricsText(t, n)
	check(t, err)
	return requestsBetween(t, before, after)
}

// requestsWhileBusy is requestsOf for work that needs state which a mount drops when it is idle. A
// busy node takes seconds to report its metrics, so keepBusy runs again and again meanwhile. The
// requests of keepBusy count too.
func requestsWhileBusy(t *testing.T, n *harness.Node, keepBusy func() error, work func()) map[string]int {
	t.Helper()
	read := func() (text string) {
		done := make(chan error, 1)
		go func() {
			var err error
			text, err = metricsText(t, n)
			done <- err
		}()
		for len(done) == 0 {
			check(t, keepBusy())
		}
		check(t, <-done)
		return text
	}
	before := read()
	work()
	return requestsBetween(t, before, read())
}

func metricsText(t *testing.T, n *harness.Node) (string, error) {
	resp, err := n.Metrics(t.Context())
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return string(text), err
}

var requestCounter = regexp.MustCompile(`^bucketdb_http_requests_total\{method="(\w+)",route="(/fs/[^"]*)",status="..."\} (\S+)\n`)

// requestsBetween returns what requestsOf does, from two reports of a node's metrics.
func requestsBetween(t *testing.T, before, after string) map[string]int {
	t.Helper()
	counts := map[string]int{}
	for sign, text := range map[int]string{-1: before, 1: after} {
		for line := range strings.Lines(text) { // a search of the whole text is much slower
			if m := requestCounter.FindStringSubmatch(line); m != nil {
				count, err := strconv.ParseFloat(m[3], 64)
				check(t, err)
				counts[m[1]+" "+m[2]] += sign * int(count)
			}
		}
	}
	maps.DeleteFunc(counts, func(route string, count int) bool {
		return count == 0 || strings.HasSuffix(route, "/renew") || strings.HasSuffix(route, "/unclaim") ||
			strings.HasSuffix(route, "/accessed") || strings.HasSuffix(route, "/usage")
	})
	return counts
}

// expectRequests repeats an attempt until it sends exactly these requests. A stalled machine makes
// leases lapse, which costs more.
func expectRequests(t *testing.T, want map[string]int, attempt func(i int) map[string]int) {
	t.Helper()
	i := 0
	check(t, harness.Poll(t.Context(), time.Minute, func() error {
		i++
		if got := attempt(i); !maps.Equal(got, want) {
			return fmt.Errorf("the requests were %v, want %v", got, want)
		}
		return nil
	}))
}

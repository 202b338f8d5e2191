package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	smallSize   = 4 << 10
	chunkedSize = 64 << 10 // too large to be stored inline
	middleSize  = 1 << 20
	largeSize   = 64 << 20
	readers     = 16

	operationTime = 2 * time.Minute // deadline of one request or system call
)

// errExhausted ends a client of load that has no work left. It is not a failure.
var errExhausted = errors.New("no work left")

// load calls do from several clients for the duration d, at least once from each, and returns
// the calls per second. The first error ends it.
func (b *bench) load(clients int, d time.Duration, do func(worker, i int) error) (float64, error) {
	window, cancel := context.WithTimeout(b.ctx, d)
	defer cancel()
	g, ctx := errgroup.WithContext(window)
	var count atomic.Int64
	start := time.Now()
	for w := range clients {
		g.Go(func() error {
			for i := 0; i == 0 || ctx.Err() == nil; i++ {
				if err := do(w, i); errors.Is(err, errExhausted) {
					break
				} else if err != nil {
					return err
				}
				count.Add(1)
			}
			return nil
		})
	}
	err := b.within(d+operationTime, g.Wait)
	return float64(count.Load()) / time.Since(start).Seconds(), err
}

// within waits for do until the limit passes or the run is interrupted. A system call on a mount
// cannot be cancelled, so do may outlive within; it returns when the mount process ends.
func (b *bench) within(limit time.Duration, do func() error) error {
	done := make(chan error, 1)
	go func() { done <- do() }()
	select {
	case err := <-done:
		return cmp.Or(b.ctx.Err(), err)
	case <-b.ctx.Done():
		return b.ctx.Err()
	case <-time.After(limit):
		return fmt.Errorf("not finished within %v", limit)
	}
}

// browser is the HTTP client that all servers are asked with.
func browser() *http.Client {
	return &http.Client{Timeout: operationTime, Transport: &http.Transport{MaxIdleConns: 1024, MaxIdleConnsPerHost: 1024, DisableCompression: true,
		ReadBufferSize: 64 << 10, WriteBufferSize: 64 << 10}}
}

// ask sends a request without credentials.
func ask(c *http.Client, method, url string, body []byte) (int64, error) {
	req, err := http.NewRequest(method, url, bytes.NewReader(body))
	if err != nil {
		return 0, err
	}
	return answer(c, req)
}

// answer sends a request and reads the answer to its end.
func answer(c *http.Client, req *http.Request) (int64, error) {
	resp, err := c.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	n, err := io.Copy(io.Discard, resp.Body)
	if err == nil && resp.StatusCode >= 300 {
		err = errors.New(req.Method + " " + req.URL.String() + ": " + resp.Status)
	}
	return n, err
}

func noise(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{7}).Read(b) // never fails
	return b
}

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
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/server/api"
)

const (
	largeSize = 64 << 20
	readers   = 16
	shortTime = 300 * time.Millisecond

	operationTime = 2 * time.Minute // deadline of one request or system call
)

// errExhausted ends a client of load that has no work left. It is not a failure.
var errExhausted = errors.New("no work left")

// load calls do from several clients for the duration d, at least once from each, and returns
// the calls per second. The first error ends it.
func (b *bench) load(clients int, d time.Duration, do func(worker, i int) error) (float64, error) {
	if b.short {
		d = min(d, shortTime)
	}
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

// rest measures small reads beside bare gin, large ones beside http.FileServer.
func (b *bench) rest() error {
	n, err := b.start("rest")
	if err != nil {
		return err
	}
	defer n.Kill()
	c := browser()
	if _, err := ask(c, "POST", n.URL()+"/buckets", []byte(`{"name":"bench"}`)); err != nil {
		return err
	}
	for name, size := range map[string]int{"small": smallSize, "large": largeSize} {
		if _, err := ask(c, "PUT", n.URL()+"/objects/bench/"+name, noise(size)); err != nil {
			return err
		}
	}
	addr, stop, err := startServer(b.ctx, "gin")
	if err != nil {
		return err
	}
	defer stop()
	for _, method := range []string{"GET", "HEAD"} {
		var rates [2]float64
		for i, host := range []string{n.API, addr} {
			url := "http://" + host + "/objects/bench/small"
			get := func(int, int) error { _, err := ask(c, method, url, nil); return err }
			if _, err := b.load(readers, time.Second, get); err != nil { // warm up
				return err
			}
			if rates[i], err = b.load(readers, 4*time.Second, get); err != nil {
				return err
			}
		}
		b.rate("4 KiB "+method, rates[0], rates[1], "/s", "bare gin, constant bytes", "0.5")
	}
	return b.largeGet(n, c)
}

func (b *bench) largeGet(n *harness.Node, c *http.Client) error {
	dir, err := b.sub("files")
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "large"), noise(largeSize), 0o600); err != nil {
		return err
	}
	addr, stop, err := startFiles(b.ctx, dir)
	if err != nil {
		return err
	}
	defer stop()
	var rates [2]float64
	for i, url := range []string{n.URL() + "/objects/bench/large", "http://" + addr + "/large"} {
		rate, err := b.load(1, 4*time.Second, func(int, int) error {
			got, err := ask(c, "GET", url, nil)
			if err == nil && got != largeSize {
				err = fmt.Errorf("%s has %d bytes", url, got)
			}
			return err
		})
		if err != nil {
			return err
		}
		rates[i] = rate * largeSize / (1 << 20)
	}
	b.rate("64 MiB GET", rates[0], rates[1], "MiB/s", "http.FileServer", "0.8")
	return nil
}

// puts measures durable writes beside the bare disk.
func (b *bench) puts() error {
	syncs, err := b.fsyncRate()
	if err != nil {
		return err
	}
	n, err := b.start("puts")
	if err != nil {
		return err
	}
	defer n.Kill()
	c := browser()
	if _, err := ask(c, "POST", n.URL()+"/buckets", []byte(`{"name":"bench"}`)); err != nil {
		return err
	}
	goals := map[int]string{64: "4"}
	for _, clients := range []int{1, 16, 64, 256} {
		body := noise(smallSize)
		rate, err := b.load(clients, 5*time.Second, func(w, i int) error {
			_, err := ask(c, "PUT", fmt.Sprintf("%s/objects/bench/%d/%d-%d", n.URL(), clients, w, i), body)
			return err
		})
		if err != nil {
			return err
		}
		b.rate(fmt.Sprintf("4 KiB PUT, %d clients", clients), rate, syncs, "/s", "write + fsync, one thread", goals[clients])
	}
	return b.largePut(n)
}

// fsyncRate is how often a second one thread appends 4 KiB to a file and syncs.
func (b *bench) fsyncRate() (float64, error) {
	f, err := os.Create(filepath.Join(b.dir, "fsync"))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	block := noise(smallSize)
	return b.load(1, 3*time.Second, func(int, int) error {
		if _, err := f.Write(block); err != nil {
			return err
		}
		return f.Sync()
	})
}

func (b *bench) largePut(n *harness.Node) error {
	data := noise(largeSize)
	disk, err := b.load(1, 5*time.Second, func(_, i int) error {
		f, err := os.Create(filepath.Join(b.dir, fmt.Sprintf("seq%d", i%4)))
		if err != nil {
			return err
		}
		defer f.Close()
		if _, err := f.Write(data); err != nil {
			return err
		}
		return f.Sync()
	})
	if err != nil {
		return err
	}
	client, err := n.Client(api.ClientOptions{})
	if err != nil {
		return err
	}
	defer client.Close()
	ours, err := b.load(1, 5*time.Second, func(_, i int) error {
		_, err := client.Put(b.ctx, "bench", fmt.Sprintf("large%d", i%4), bytes.NewReader(data), api.PutOptions{})
		return err
	})
	if err != nil {
		return err
	}
	b.rate("64 MiB PUT", ours*64, disk*64, "MiB/s", "write + fsync", "0.7")
	return nil
}

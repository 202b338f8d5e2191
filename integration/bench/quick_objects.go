package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// The APIs through which objects are measured.
const (
	s3API     = "S3"
	restAPI   = "REST"
	clientAPI = "api.Client"
)

func (c *comparison) allObjectLines() (lines []line) {
	const put, get, head = http.MethodPut, http.MethodGet, http.MethodHead
	for _, name := range []string{s3API, restAPI} {
		add := func(method string, size, clients int, optional bool) {
			l := c.objectLine(name, method, size, clients)
			l.optional = optional
			lines = append(lines, l)
		}
		add(get, smallSize, 1, false)
		add(get, smallSize, readers, false)
		add(head, smallSize, readers, name == restAPI)
		add(get, 0, readers, name == restAPI)
		add(put, smallSize, 1, false)
		add(put, smallSize, readers, false)
		add(put, chunkedSize, 1, name == restAPI)
		for _, method := range []string{put, get} {
			add(method, middleSize, readers, false)
			add(method, largeSize, 1, false)
			add(method, largeSize, readers, true)
		}
	}
	return append(lines, c.objectLine(clientAPI, get, smallSize, readers), c.objectLine(clientAPI, head, smallSize, readers))
}

// objectLine measures one kind of request, with the clients spread over the nodes. A GET of size
// 0 is a listing. Every PUT has a new key, so that reclaiming does not disturb later samples.
func (c *comparison) objectLine(apiName, method string, size, clients int) line {
	request := load{what: fmt.Sprintf("%d KiB %s", size>>10, method), each: 1, size: size, method: method, key: listedKey}
	l := line{row: row{unit: perSecond}, samples: 2, prepare: c.needAPI(apiName)}
	switch {
	case size == 0:
		request.what, request.each, request.key, l.unit = "LIST", listed, nil, keysPerSecond
	case size >= middleSize:
		request.what, request.each, l.unit = fmt.Sprintf("%d MiB %s", size>>20, method), float64(size>>20), mibPerSecond
	}
	if method == http.MethodGet && size > smallSize {
		key := fmt.Sprint("new/read-", size)
		request.key = func(int, int, int) string { return key }
		l.prepare = steps(l.prepare, func(t *target) error { return t.apis[apiName].putIfMissing(key, size) })
	}
	l.name = fmt.Sprintf("%s: %s, %d clients", apiName, request.what, clients)
	if clients == 1 {
		l.name = strings.TrimSuffix(l.name, "s")
	}
	l.measure = func(t *target) (float64, error) {
		d, request := t.apis[apiName], request
		if method == http.MethodPut {
			t.keys++
			request.key = func(_, _, i int) string { return fmt.Sprintf("new/%d-%d", t.keys, i) }
		}
		// Each client visits all nodes in turn: a lone client would otherwise depend on where the leader is.
		rate, err := c.load(clients, c.window, func(w, i int) error { return d.do(&request, w+i, i*clients+w) })
		return rate * request.each, err
	}
	return l
}

func (d *frontend) putIfMissing(key string, size int) error {
	_, err := d.send(http.MethodHead, d.bases[0]+key, size)
	if err != nil {
		_, err = d.send(http.MethodPut, d.bases[0]+key, size)
	}
	return err
}

// needAPI connects to a target's API and creates the small objects that are read and listed.
func (c *comparison) needAPI(name string) func(*target) error {
	return func(t *target) (err error) {
		if t.apis[name] != nil {
			return nil
		}
		var d frontend
		switch name {
		case s3API:
			d, err = c.gateway(t.nodes)
		case restAPI:
			d, err = c.restFrontend(t.nodes)
		case clientAPI:
			if err = c.needAPI(restAPI)(t); err == nil {
				t.apis[name], err = clientFrontend(c.ctx, t.nodes)
			}
			return err
		}
		if err != nil {
			return err
		}
		t.apis[name] = &d
		return c.names(&d)
	}
}

// clientFrontend reads the objects of the REST API through the working tree's api.Client.
func clientFrontend(ctx context.Context, d *deployment) (*frontend, error) {
	client, err := d.Client(0, api.ClientOptions{Authorize: d.authorize(restPrefix + "names")})
	if err != nil {
		return nil, err
	}
	return &frontend{bases: []string{restPrefix}, send: func(method, path string, _ int) (int64, error) {
		bucket, key, _ := strings.Cut(path, "/")
		if method == http.MethodHead {
			_, err := client.Head(ctx, bucket, key, api.Conditions{})
			return 0, err
		}
		r, err := client.Get(ctx, bucket, key, api.GetOptions{})
		if err != nil {
			return 0, err
		}
		defer r.Close()
		return io.Copy(io.Discard, r)
	}}, nil
}

package main

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

func (b *bench) objectLines() (lines []line) {
	const put, get, head = http.MethodPut, http.MethodGet, http.MethodHead
	for _, name := range []string{s3API, restAPI} {
		add := func(method string, size, clients int, optional bool) {
			l := b.objectLine(name, method, size, clients)
			l.optional = optional
			lines = append(lines, l)
		}
		add(get, smallSize, 1, false)
		add(get, smallSize, readers, false)
		add(head, smallSize, readers, name == restAPI)
		add(get, 0, readers, name == restAPI)
		add(put, smallSize, 1, false)
		add(put, smallSize, readers, false)
		add(put, smallSize, 64, true)
		add(put, smallSize, 256, true)
		add(put, chunkedSize, 1, name == restAPI)
		for _, method := range []string{put, get} {
			add(method, middleSize, readers, false)
			add(method, largeSize, 1, false)
			add(method, largeSize, readers, true)
		}
	}
	return append(lines, b.overwriteLine(), b.objectLine(clientAPI, get, smallSize, readers), b.objectLine(clientAPI, head, smallSize, readers),
		line{row: row{"S3: 64 MiB GET right after its PUT", mibPerSecond}, samples: 4, optional: true, stage: besideFirst,
			on: hasAPI(s3API), prepare: b.needAPI(s3API), measure: getAfterPut},
		line{row: row{"upload of the tree: bucketdb sync, or rclone to MinIO", milliseconds}, samples: 1, optional: true, programs: []string{"rclone"},
			on: func(t *target) bool { return isBuild(t) || t.role == peerMinIO }, prepare: b.needAPI(s3API), measure: b.uploadTree})
}

// objectLine measures one kind of request, with the clients spread over the nodes. A GET of size
// 0 is a listing. Every PUT has a new key, so that reclaiming does not disturb later samples.
func (b *bench) objectLine(apiName, method string, size, clients int) line {
	request := load{what: fmt.Sprintf("%d KiB %s", size>>10, method), each: 1, size: size, method: method, key: listedKey}
	l := line{row: row{unit: perSecond}, samples: 2, on: hasAPI(apiName), prepare: b.needAPI(apiName)}
	switch {
	case size == 0:
		request.what, request.each, request.key, l.unit = "LIST", listed, nil, keysPerSecond
	case size >= middleSize:
		request.what, request.each, l.unit = fmt.Sprintf("%d MiB %s", size>>20, method), float64(size>>20), mibPerSecond
	}
	if method == http.MethodGet && size > smallSize {
		key := fmt.Sprint("new/", size, "-read")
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
		rate, err := b.load(clients, b.window, func(w, i int) error { return d.do(&request, w+i, i*clients+w) })
		return rate * request.each, err
	}
	return l
}

// overwriteLine has each client replace a few keys of its own, again and again.
func (b *bench) overwriteLine() line {
	request := load{size: smallSize, method: http.MethodPut, key: func(_, _, i int) string { return fmt.Sprint("replaced/", i%(4*readers)) }}
	return line{row: row{fmt.Sprintf("S3: 4 KiB overwrite, %d clients", readers), perSecond}, samples: 2, on: hasAPI(s3API), prepare: b.needAPI(s3API),
		measure: func(t *target) (float64, error) {
			return b.load(readers, b.window, func(w, i int) error { return t.apis[s3API].do(&request, w+i, i*readers+w) })
		}}
}

func (d *frontend) putIfMissing(key string, size int) error {
	_, err := d.send(http.MethodHead, d.bases[0]+key, size)
	if err != nil {
		_, err = d.send(http.MethodPut, d.bases[0]+key, size)
	}
	return err
}

// needAPI connects to a target's API and creates the small objects that are read and listed.
func (b *bench) needAPI(name string) func(*target) error {
	return func(t *target) (err error) {
		if t.apis[name] != nil {
			return nil
		}
		if t.apis[name], err = t.connect[name](); err != nil {
			return err
		}
		if name == clientAPI {
			return b.needAPI(restAPI)(t)
		}
		return b.names(t.apis[name])
	}
}

// getAfterPut stores a new object, and times its first GET, which goes to the next node.
func getAfterPut(t *target) (float64, error) {
	t.keys++
	d, key := t.apis[s3API], func(size, _, _ int) string { return fmt.Sprintf("new/%d-%d", size, t.keys) }
	if err := d.do(&load{size: largeSize, method: http.MethodPut, key: key}, t.keys, 0); err != nil {
		return 0, err
	}
	start := time.Now()
	err := d.do(&load{size: largeSize, method: http.MethodGet, key: key}, t.keys+1, 0)
	return (largeSize >> 20) / time.Since(start).Seconds(), err
}

// uploadTree copies the tree to a new prefix. Both programs get no environment of the user, so that
// they have their default settings.
func (b *bench) uploadTree(t *target) (float64, error) {
	t.keys++
	tree, to := filepath.Join(b.in.dir, "tree"), fmt.Sprintf("%s/tree%d", s3Bucket, t.keys)
	cmd := exec.CommandContext(b.ctx, "rclone", "sync", tree, ":s3:"+to)
	if isBuild(t) {
		flags, err := t.nodes.credentialFlags(b.ctx, t.nodes.buckets, s3Bucket)
		if err != nil {
			return 0, err
		}
		cmd = exec.CommandContext(b.ctx, t.nodes.binary, append([]string{"sync", "--endpoint", t.nodes.Nodes[0].URL(), tree, "bd://" + to}, flags...)...)
	}
	cmd.Env = []string{"HOME=" + b.dir, "RCLONE_CONFIG=" + os.DevNull, "RCLONE_S3_PROVIDER=Minio", "RCLONE_S3_ACCESS_KEY_ID=" + bareKey,
		"RCLONE_S3_SECRET_ACCESS_KEY=" + peerSecret, "RCLONE_S3_ENDPOINT=" + strings.TrimSuffix(t.apis[s3API].bases[0], "/"+s3Bucket+"/")}
	start := time.Now()
	if out, err := cmd.CombinedOutput(); err != nil {
		return 0, fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return 1e3 * time.Since(start).Seconds(), nil
}

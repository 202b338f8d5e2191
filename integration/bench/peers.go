package main

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// peer is another S3 server that gets the same load.
type peer struct {
	name, program string
	variable      string // of the environment, names the program where it is not on the PATH
	durable       string // what it does before it answers a PUT, with its default settings
	// command is its arguments. The first port is that of S3; key and secret are bareKey and peerSecret.
	command func(dir string, port func() string) []string
}

// peerSecret is long enough for MinIO.
const peerSecret = "bench-secret"

var (
	minIO = peer{"MinIO", "minio", "BUCKETDB_BENCH_MINIO", "fsyncs", func(dir string, port func() string) []string {
		return []string{"server", "--address", "127.0.0.1:" + port(), dir}
	}}
	seaweedFS = peer{"SeaweedFS", "weed", "BUCKETDB_BENCH_WEED", "does not fsync", func(dir string, port func() string) []string {
		args := []string{"server", "-dir", dir, "-ip", "127.0.0.1", "-ip.bind", "127.0.0.1", "-volume.max", "64", "-s3", "-s3.port.iceberg", "0"}
		for _, p := range []string{"s3", "master", "volume", "filer"} {
			args = append(args, "-"+p+".port", port(), "-"+p+".port.grpc", port())
		}
		return args
	}}
)

// peerStarter returns the function that makes t a peer's server, or nil if it is not installed.
func (b *bench) peerStarter(t *target, p peer) func() error {
	program, err := exec.LookPath(cmp.Or(os.Getenv(p.variable), p.program))
	if err != nil {
		b.note("%s is left out: install %s, or name it in %s.", p.name, p.program, p.variable)
		return nil
	}
	t.name = p.name
	b.note("%s is always one node, and %s.", p.name, p.durable)
	return func() error { return b.startPeer(t, p, program) }
}

func (b *bench) startPeer(t *target, p peer, program string) error {
	dir, err := os.MkdirTemp(b.dir, p.program)
	if err != nil {
		return err
	}
	var ports []string
	cmd := exec.Command(program, p.command(dir, func() string {
		address, addressErr := harness.FreeAddress()
		_, port, _ := net.SplitHostPort(address)
		err, ports = errors.Join(err, addressErr), append(ports, port)
		return port
	})...)
	log, logErr := os.Create(filepath.Join(b.dir, p.program+".log"))
	if err = errors.Join(err, logErr); err != nil {
		return err
	}
	defer log.Close()
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, log, log
	cmd.Env = append(os.Environ(), "MINIO_BROWSER=off", "MINIO_UPDATE=off", // it stays on loopback
		"MINIO_ROOT_USER="+bareKey, "MINIO_ROOT_PASSWORD="+peerSecret, "AWS_ACCESS_KEY_ID="+bareKey, "AWS_SECRET_ACCESS_KEY="+peerSecret, "TMPDIR="+dir)
	end, err := startChild(cmd)
	if err != nil {
		return err
	}
	t.stop = func() error {
		end()
		for _, port := range ports { // SeaweedFS leaves them behind
			left, _ := filepath.Glob("/tmp/seaweedfs-*-" + port + ".sock") // the pattern is good
			for _, socket := range left {
				_ = os.Remove(socket) // it is of no use to anybody
			}
		}
		return nil
	}
	d := b.s3Frontend(api.Credentials{AccessKey: bareKey, SecretKey: peerSecret}, "127.0.0.1:"+ports[0])
	t.connect = map[string]func() (*frontend, error){s3API: func() (*frontend, error) { return d, nil }}
	if t.role == peerSeaweedFS {
		t.mount = func() (*place, error) { return b.weedMount(program, dir, ports[len(ports)-2:]) }
	}
	// A peer needs a while for its bucket, and for the first object.
	put := func(url string, size int) error {
		return harness.Poll(b.ctx, time.Minute, func() error {
			_, err := d.send(http.MethodPut, url, size)
			return err
		})
	}
	if err = put(strings.TrimSuffix(d.bases[0], "/"), 0); err == nil {
		err = put(d.bases[0]+"first", smallSize)
	}
	if err != nil {
		return withLog(fmt.Errorf("%s: %w", p.name, err), log.Name())
	}
	return nil
}

// withLog adds the end of a program's log to an error.
func withLog(err error, path string) error {
	raw, _ := os.ReadFile(path) // the error stands without it
	return fmt.Errorf("%w\n%s", err, raw[max(0, len(raw)-4<<10):])
}

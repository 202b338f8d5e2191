package main

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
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

// find returns the path of the peer's program.
func (p peer) find() (string, error) {
	program, err := exec.LookPath(cmp.Or(os.Getenv(p.variable), p.program))
	if err != nil {
		return "", fmt.Errorf("%s is left out: install %s, or name it in %s (%w)", p.name, p.program, p.variable, err)
	}
	return program, nil
}

// runningPeer is a peer's server.
type runningPeer struct {
	frontend
	dir   string
	ports []string // in the order in which its command took them
	stop  func()
}

// startPeers runs those whose programs there are, each in a directory of its own.
func (b *bench) startPeers() (frontends []frontend, stop func(), err error) {
	var ends []func()
	stop = func() {
		for _, end := range ends {
			end()
		}
	}
	for _, p := range []peer{minIO, seaweedFS} {
		program, err := p.find()
		if err != nil {
			b.row(err.Error())
			continue
		}
		server, err := b.startPeer(p, program)
		if err != nil {
			stop()
			return nil, nil, fmt.Errorf("%s: %w", p.name, err)
		}
		ends, frontends = append(ends, server.stop), append(frontends, server.frontend)
	}
	return frontends, stop, nil
}

func (b *bench) startPeer(p peer, program string) (*runningPeer, error) {
	dir, err := os.MkdirTemp(b.dir, p.program)
	if err != nil {
		return nil, err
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
		return nil, err
	}
	defer log.Close()
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, log, log
	cmd.Env = append(os.Environ(), "MINIO_BROWSER=off", "MINIO_UPDATE=off", // it stays on loopback
		"MINIO_ROOT_USER="+bareKey, "MINIO_ROOT_PASSWORD="+peerSecret, "AWS_ACCESS_KEY_ID="+bareKey, "AWS_SECRET_ACCESS_KEY="+peerSecret, "TMPDIR="+dir)
	end, err := startChild(cmd)
	if err != nil {
		return nil, err
	}
	stop := func() {
		end()
		for _, port := range ports { // SeaweedFS leaves them behind
			left, _ := filepath.Glob("/tmp/seaweedfs-*-" + port + ".sock") // the pattern is good
			for _, socket := range left {
				_ = os.Remove(socket) // it is of no use to anybody
			}
		}
	}
	d := b.s3API(p.name+", "+p.durable, api.Credentials{AccessKey: bareKey, SecretKey: peerSecret}, "127.0.0.1:"+ports[0])
	d.small, d.large = "2", "1"
	d.cpu = func() (time.Duration, error) { return harness.CPUTime(cmd.Process.Pid) }
	if err = b.buckets(&d); err != nil {
		stop()
		return nil, withLog(err, log.Name())
	}
	return &runningPeer{d, dir, ports, stop}, nil
}

// withLog adds the end of a program's log to an error.
func withLog(err error, path string) error {
	raw, _ := os.ReadFile(path) // the error stands without it
	return fmt.Errorf("%w\n%s", err, raw[max(0, len(raw)-4<<10):])
}

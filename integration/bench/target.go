package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/released"
)

// role is a kind of system under test, by its name in -beside.
type role string

const (
	current        role = "this build"
	usualSize      role = "usual size" // this build again, in the scale lines
	latestRelease  role = "release"
	firstRelease   role = "first"
	asRoot         role = "root"
	loopback       role = "loopback" // go-fuse's
	syncedLoopback role = "synced"
	unversioned    role = "plain" // this build again
	bareDisk       role = "disk"
	bareHTTP       role = "http"
	peerMinIO      role = "minio"
	peerSeaweedFS  role = "weed"
)

func parseRoles(list string) (roles []role, err error) {
	known := []role{latestRelease, firstRelease, asRoot, unversioned, loopback, syncedLoopback, bareDisk, bareHTTP, peerMinIO, peerSeaweedFS}
	for name := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' }) {
		if !slices.Contains(known, role(name)) || slices.Contains(roles, role(name)) {
			return nil, fmt.Errorf("-beside: %q is repeated, or none of %v", name, known)
		}
		roles = append(roles, role(name))
	}
	return roles, nil
}

// target is a running system under test. Its mount and its APIs are set up when a line needs them.
type target struct {
	role    role
	name    string                               // of its column
	nodes   *deployment                          // nil unless it is a build
	mount   func() (*place, error)               // nil if it has no filesystem
	connect map[string]func() (*frontend, error) // by the name of the API
	stop    func() error                         // may be nil

	mounted
	apis map[string]*frontend
	keys int // counts the samples that write objects, to give each new keys

	further []figure // what the current sample has measured besides its line's value

	// The scale lines use these.
	scale                 int          // how many times the usual size it is to have
	objects, files, trees int          // stored so far
	requests              atomic.Int64 // sent so far

	measured, stolen time.Duration // length of all samples, and CPU time of other builds during them
}

func isBuild(t *target) bool   { return t.nodes != nil }
func isCluster(t *target) bool { return isBuild(t) && len(t.nodes.Nodes) > 1 }
func hasMount(t *target) bool  { return t.mount != nil }

func hasAPI(name string) func(*target) bool {
	return func(t *target) bool { return t.connect[name] != nil }
}

// withTargets starts the roles that are installed, runs measure on them and stops them.
func (b *bench) withTargets(roles []role, nodes int, measure func([]*target) error) (err error) {
	var targets []*target
	var g errgroup.Group
	for _, who := range roles {
		t := &target{role: who, name: string(who), apis: map[string]*frontend{}}
		if start := b.starter(t, nodes); start != nil {
			targets = append(targets, t)
			g.Go(start)
		}
	}
	if err = g.Wait(); err == nil {
		err = measure(targets)
	}
	for _, t := range targets {
		if err = errors.Join(err, t.closeMount()); t.stop != nil {
			err = errors.Join(err, t.stop())
		}
	}
	return err
}

// starter returns the function that starts a target, or nil if its program is not installed.
func (b *bench) starter(t *target, nodes int) func() error {
	buckets := b.bucketsOf(b.root || t.role == asRoot || t.role == firstRelease)
	buckets.Versioning = buckets.Versioning && t.role != unversioned
	build := func(binary string) func() error {
		return func() error { return b.startBuild(t, binary, buckets, nodes) }
	}
	release := func(r released.Release) func() error {
		t.name = r.Name()
		return func() error {
			binary, err := r.Binary(b.ctx)
			if err != nil {
				return err
			}
			return build(binary)()
		}
	}
	switch t.role {
	case latestRelease:
		if b.before != "" {
			t.name = "before"
			return build(b.before)
		}
		return release(released.Latest)
	case firstRelease:
		b.note("The client of %s is root.", released.First.Name())
		return release(released.First)
	case loopback, syncedLoopback:
		t.mount = func() (*place, error) { return b.loopback(t.role) }
	case bareDisk:
		t.mount = b.plainDirectory
	case bareHTTP:
		return func() error { return b.startBareHTTP(t) }
	case peerMinIO:
		return b.peerStarter(t, minIO)
	case peerSeaweedFS:
		return b.peerStarter(t, seaweedFS)
	default:
		return build(b.binary)
	}
	return func() error { return nil }
}

// startBuild makes t a deployment of a build.
func (b *bench) startBuild(t *target, binary string, buckets harness.Bucket, nodes int) error {
	d, err := b.deploy(binary, buckets, nodes)
	if err != nil {
		return fmt.Errorf("%s: %w", t.name, err)
	}
	t.nodes, t.stop = d, d.Close
	t.mounted = mounted{bucket: "direct", endpoints: d.Endpoints(0)}
	t.mount = func() (*place, error) { return b.mountBucket(d, t.bucket, t.endpoints) }
	t.connect = map[string]func() (*frontend, error){
		s3API:     func() (*frontend, error) { return b.gateway(d) },
		restAPI:   func() (*frontend, error) { return b.restGateway(d) },
		clientAPI: func() (*frontend, error) { return b.clientFrontend(d) },
	}
	return nil
}

// cpuTime is the CPU time that the nodes of the targets have used.
func cpuTime(targets ...*target) (sum time.Duration, err error) {
	for _, t := range targets {
		if !isBuild(t) {
			continue
		}
		for _, n := range t.nodes.Nodes {
			used, err := n.CPUTime()
			if err != nil {
				return 0, err
			}
			sum += used
		}
	}
	return sum, nil
}

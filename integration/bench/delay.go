package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/proxy"
)

// delayedPlace names the delayed rows in the table.
func (o options) delayedPlace() string { return fmt.Sprint("three, +", o.roundTrip) }

// measureDelayedMounts repeats the mount lines with a proxy in front of every node.
func (b *bench) measureDelayedMounts(lines []line, targets []*target) (err error) {
	builds := slices.DeleteFunc(slices.Clone(targets), func(t *target) bool { return !isBuild(t) })
	if lines = slices.DeleteFunc(lines, func(l line) bool { return !strings.HasPrefix(l.name, "mount") }); len(lines) == 0 {
		return nil
	}
	// The proxies run in this process and must not wait for a P that a reader holds in a system call.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(runtime.NumCPU() + readers))

	// Forwarding takes time of its own, so the configured delay is reduced by that much.
	probe, roundTrip := builds[0].nodes.Nodes[0], b.roundTrip
	uncorrected, err := addedRoundTrip(probe, roundTrip)
	if err != nil {
		return err
	}
	delay := min(max(2*roundTrip-uncorrected, roundTrip/2), roundTrip)
	achieved, err := addedRoundTrip(probe, delay)
	if err != nil {
		return err
	}
	b.note("The proxies add %.2f ms to a request (median).", 1e3*achieved.Seconds())
	if (achieved - roundTrip).Abs() > roundTrip/4 {
		b.note("That is far from %v: the machine is too busy for the delayed rows.", roundTrip)
	}
	for _, t := range builds {
		if err := t.closeMount(); err != nil {
			return err
		}
		t.bucket = "delayed"
		for _, n := range t.nodes.Nodes {
			p, err := proxy.NewDelay(n.API, delay)
			if err != nil {
				return err
			}
			defer p.Close()
			t.endpoints = append(t.endpoints, "http://"+p.Addr())
		}
		defer func() { err = errors.Join(err, t.closeMount()) }()
	}
	for i, l := range lines {
		lines[i].measure = func(t *target) (float64, error) {
			value, err := l.measure(t)
			if err != nil {
				return 0, err
			}
			return value, checkNoBypass(t.nodes.Nodes)
		}
	}
	return b.measureLines(b.delayedPlace(), lines, builds)
}

// addedRoundTrip is the median time by which a proxy with this delay slows a request to a node.
func addedRoundTrip(n *harness.Node, delay time.Duration) (time.Duration, error) {
	p, err := proxy.NewDelay(n.API, delay)
	if err != nil {
		return 0, err
	}
	defer p.Close()
	client := browser()
	defer client.CloseIdleConnections()
	var took [2][]float64
	for range 200 {
		for i, address := range []string{n.API, p.Addr()} {
			start := time.Now()
			if _, err := ask(client, "GET", "http://"+address+"/healthz", nil); err != nil {
				return 0, err
			}
			took[i] = append(took[i], float64(time.Since(start)))
		}
	}
	return time.Duration(median(took[1]) - median(took[0])), nil
}

// checkNoBypass fails if a process other than this one, which runs the proxies, is connected to a
// node's API. Nodes publish the address they listen on, so a mount could learn it and skip the delay.
func checkNoBypass(nodes []*harness.Node) error {
	suspects, err := connectionsTo(nodes)
	if err != nil {
		return err
	}
	fds, _ := filepath.Glob("/proc/self/fd/*") // the pattern is valid
	for _, fd := range fds {
		link, _ := os.Readlink(fd) // it may be closed by now
		delete(suspects, link)
	}
	open, err := connectionsTo(nodes) // a suspect may be a socket that a proxy has just closed
	for socket, n := range suspects {
		if open[socket] != nil {
			return fmt.Errorf("a client bypasses the proxy of node %s: the node must advertise its proxy's address", n.ID)
		}
	}
	return err
}

// connectionsTo returns the client sockets connected to the nodes' APIs, named as in /proc/PID/fd.
func connectionsTo(nodes []*harness.Node) (map[string]*harness.Node, error) {
	const remote, state, inode, established = 2, 3, 9, "01"
	raw, err := os.ReadFile("/proc/net/tcp")
	sockets := map[string]*harness.Node{}
	for line := range strings.Lines(string(raw)) {
		f := strings.Fields(line)
		if len(f) <= inode || f[state] != established || f[inode] == "0" {
			continue
		}
		_, hexPort, _ := strings.Cut(f[remote], ":")
		port, _ := strconv.ParseUint(hexPort, 16, 16) // 0 matches no node
		for _, n := range nodes {
			if strings.HasSuffix(n.API, fmt.Sprint(":", port)) {
				sockets["socket:["+f[inode]+"]"] = n
			}
		}
	}
	return sockets, err
}

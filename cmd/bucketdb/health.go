package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
)

const healthTimeout = 5 * time.Second

// healthFlags are the settings of health.
type healthFlags struct {
	wait        time.Duration
	local       bool
	api, marker string
	nodes       int
}

// healthCommand asks whether the nodes serve.
func (a *app) healthCommand() *cobra.Command {
	var h healthFlags
	c := &cobra.Command{
		Use:   "health",
		Short: "Check whether nodes are ready to serve",
		Long: `Check whether the nodes named by --endpoint are ready to serve. The exit code is 0 if they all
are, which makes this a health check for scripts and containers.

A new cluster serves before it is fault tolerant. --nodes also requires that many ready nodes and
good health in 'bucketdb cluster status'; it needs credentials if the nodes require them. A failing
mirror or background job is mentioned, but does not change the exit code, because the node serves.

  bucketdb health --nodes 3 --wait 1m`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			h.local = h.local && !c.Flags().Changed("endpoint")
			return a.health(c.Context(), h)
		},
	}
	a.endpointFlag(c)
	f := c.Flags()
	f.DurationVar(&h.wait, "wait", 0, "wait up to this `TIME` (10s, 1m) for the nodes")
	f.BoolVar(&h.local, "local", false, "without --endpoint, check the local node at --api, over TLS if it uses TLS; its certificate is not verified")
	f.StringVar(&h.api, "api", defaultAPI, "`ADDRESS` on which the node listens, for --local")
	f.IntVar(&h.nodes, "nodes", 0, "also require this `NUMBER` of ready nodes, and a healthy cluster")
	f.StringVar(&h.marker, "formed-file", "", "create this `FILE` when --nodes is met, and ignore --nodes while it exists")
	return c
}

func (a *app) health(ctx context.Context, h healthFlags) error {
	if h.nodes < 0 || h.marker != "" && h.nodes == 0 {
		return cli.Usagef("--nodes takes a number of 1 or more, and --formed-file needs it")
	}
	if _, err := os.Stat(h.marker); err == nil {
		h.nodes = 0
	}
	deadline := time.Now().Add(h.wait)
	o := api.ClientOptions{AnswerTimeout: healthTimeout, Retries: -1}
	if h.local {
		address, err := localAddress(h.api)
		if err != nil {
			return err
		}
		// The certificate is for the names that clients use, and the address is this machine's own.
		unverified := &tls.Config{InsecureSkipVerify: true}
		o.HTTPClient = &http.Client{Timeout: healthTimeout, Transport: &http.Transport{TLSClientConfig: unverified, DisableKeepAlives: true}}
		err = poll(ctx, deadline, func() error {
			scheme, err := schemeAt(ctx, address, unverified)
			a.endpoints = []string{scheme + "://" + address}
			return err
		})
		if err != nil {
			return err
		}
	}
	client, err := a.client(o)
	if err != nil {
		return err
	}
	defer client.Close()
	var unformed error
	if h.nodes > 0 { // first, so that the nodes' lines do not show what has passed meanwhile
		unformed = poll(ctx, deadline, func() error { return checkFormed(ctx, client, h.nodes) })
	}
	for i, e := range a.endpoints {
		var report api.Health
		if err := poll(ctx, deadline, func() (err error) { report, err = client.HealthReport(ctx, i); return err }); err != nil {
			return err
		}
		note := ""
		if report.FailedDisks > 0 {
			note = fmt.Sprintf(", with %s failed or missing: see 'bucketdb disk list'", plural(report.FailedDisks, "disk"))
		}
		if report.Metadata != "" {
			note += fmt.Sprintf(", with its metadata %s: see 'bucketdb cluster status'", report.Metadata)
		}
		if report.Faults != "" {
			note += ", but " + report.Faults
		}
		if report.FailingMirrors > 0 {
			note += fmt.Sprintf("; %s FAILING: see 'bucketdb mirror status'", plural(report.FailingMirrors, "mirror"))
		}
		if report.FailingJobs > 0 {
			note += fmt.Sprintf("; %s FAILING: see 'bucketdb cluster jobs'", plural(report.FailingJobs, "job"))
		}
		if report.ClockDoubt != "" {
			note += "; it doubts the date, because " + report.ClockDoubt
		}
		if warning := cmp.Or(report.Certificate.Warning(time.Now()), a.authorityWarning()); warning != "" {
			note += "; " + warning
		}
		if _, err := fmt.Fprintf(a.io.out, "%s is ready%s\n", e, note); err != nil {
			return err
		}
	}
	if h.nodes == 0 || unformed != nil {
		return unformed
	}
	if h.marker != "" {
		if err := os.WriteFile(h.marker, nil, 0o644); err != nil {
			return err
		}
	}
	status, _ := client.Cluster(ctx) // without it, the verdict stands alone
	_, err = fmt.Fprint(a.io.out, goodHealthText(status))
	return err
}

// goodHealthText adds to the verdict what the cluster survives, since good health promises none of it.
func goodHealthText(s api.Cluster) string {
	text := "the cluster's health is good\n"
	if zones := zoneToleranceText(s); zones != "" {
		nodes := min(s.Tolerance.Failures, s.Tolerance.WriteFailures)
		text += fmt.Sprintf("it survives %s, and %s\n", plural(nodes, "node failure"), zones)
	}
	if s.DiskWarning != "" {
		text += s.DiskWarning + "\n"
	}
	return text
}

// checkFormed says what keeps a cluster from having so many ready nodes and good health.
func checkFormed(ctx context.Context, client *api.Client, nodes int) error {
	s, err := client.Cluster(ctx)
	if err != nil {
		return err
	}
	ready := 0
	for _, n := range s.Nodes {
		if n.Reachable && n.Ready {
			ready++
		}
	}
	switch health := healthText(s); {
	case s.Old:
		return fmt.Errorf("the control group is not responding to node %s", s.Node)
	case ready < nodes:
		return fmt.Errorf("%d of %d nodes are ready", ready, nodes)
	case health != api.HealthGood:
		return fmt.Errorf("the cluster's health is not good: %s", health)
	case !s.Progress.Planned:
		return fmt.Errorf("the placement on %d nodes is still being planned", ready)
	}
	return nil
}

// localAddress is where this machine reaches a node that listens on address.
func localAddress(address string) (string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return "", cli.Usagef("--api: %v", err)
	}
	if net.ParseIP(host).IsUnspecified() {
		host = ""
	}
	host = cmp.Or(host, "127.0.0.1")
	own, err := net.ListenPacket("udp", net.JoinHostPort(host, "0"))
	if err != nil {
		return "", cli.Usagef("--local needs an address of this machine as --api: %v", err)
	}
	return net.JoinHostPort(host, port), own.Close()
}

// schemeAt finds out whether the server at address speaks TLS.
func schemeAt(ctx context.Context, address string, config *tls.Config) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if tls.Client(conn, config).HandshakeContext(ctx) != nil {
		return "http", ctx.Err()
	}
	return "https", nil
}

// poll calls try until it succeeds or the deadline has passed, and at least once.
func poll(ctx context.Context, deadline time.Time, try func() error) error {
	for pause := 50 * time.Millisecond; ; pause = min(pause+10*time.Millisecond, 250*time.Millisecond) {
		err := try()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		if err := wait.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

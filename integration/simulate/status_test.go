package simulate

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestStatusAndMetricsAgreeAsNodesFail(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := simcluster.Start(t, simcluster.Options{Nodes: 3})
		host := sim.Net(t).NewHost()
		client := c.Client(host, api.ClientOptions{}, c.Nodes[0])
		scraper := &http.Client{Transport: &http.Transport{DialContext: host.Env().Dialer(new(net.Dialer)), DisableKeepAlives: true}}
		await := func(state string, reads, writes int, problem string) {
			t.Helper()
			simcluster.Eventually(t, "the health to be "+state, func() error {
				s, err := client.Cluster(t.Context())
				if err != nil {
					return err
				}
				problems := strings.Join(s.Health.Problems, ", ")
				if s.Health.State != state || s.Tolerance.Failures != reads || s.Tolerance.WriteFailures != writes || !strings.Contains(problems, problem) ||
					strings.Contains(problems, "cluster recover") != (s.Outage.NoMajority > 0) {
					return fmt.Errorf("%+v, %+v", s.Health, s.Tolerance)
				}
				resp, err := scraper.Get("http://" + c.Nodes[0].API + "/metrics")
				if err != nil {
					return err
				}
				defer resp.Body.Close()
				page, err := io.ReadAll(resp.Body)
				for _, line := range []string{
					fmt.Sprintf("bucketdb_health{state=%q} 1", state),
					fmt.Sprint(`bucketdb_survivable_failures{access="read"} `, reads),
					fmt.Sprint(`bucketdb_survivable_failures{access="write"} `, writes),
					fmt.Sprint("bucketdb_partitions_without_majority ", s.Outage.NoMajority),
				} {
					if !strings.Contains(string(page), line+"\n") {
						return fmt.Errorf("the metrics (%s) lack %s", resp.Status, line)
					}
				}
				return err
			})
		}
		await(api.HealthGood, 1, 1, "")
		c.Nodes[2].Kill()
		await(api.HealthDegraded, 0, 0, c.Nodes[2].Name+" is not responding")
		c.Nodes[1].Kill()
		await(api.HealthUnavailable, 0, 0, "the last resort is 'bucketdb cluster recover'")
		c.Nodes[1].Start()
		c.Nodes[2].Start()
		await(api.HealthGood, 1, 1, "")

		if _, err := client.MakeBucket(t.Context(), api.NewBucket{Name: "shards", Storage: &api.Storage{Type: api.StorageRS, Data: 2, Parity: 1}}); err != nil {
			t.Fatal(err)
		}
		await(api.HealthGood, 1, 0, "")
		c.Nodes[2].Kill()
		await(api.HealthUnavailable, 0, 0, "too few nodes for writing")
	})
}

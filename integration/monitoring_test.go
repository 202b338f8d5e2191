package integration

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

// TestEcosystemMonitoring: a real Prometheus with the configuration and the alerts of deploy/ finds every series that they and the
// panels of the dashboard ask for at a node, and the alerts come when they shall.
func TestEcosystemMonitoring(t *testing.T) {
	need.Command(t, "prometheus", "promtool")
	root, err := harness.Root()
	check(t, err)
	dir, from := t.TempDir(), filepath.Join(root, "deploy", "prometheus")
	sh(t, from, `promtool check config prometheus.yaml && promtool test rules alerts_test.yaml`)
	sh(t, t.TempDir(), `echo "$1" >docs.yaml && promtool check config docs.yaml`, fencedAnywhere(t, "yaml prometheus")[0])

	n := startNode(t)
	cli(t, n, "mb", "box")
	cli(t, n, "bucket", "webhook", "box", n.URL())
	listen, err := harness.FreeAddress()
	check(t, err)
	sh(t, dir, `cp "$1"/alerts.yaml . && sed "s/127.0.0.1:9080/$2/; s/15s/1s/g" "$1"/prometheus.yaml >prometheus.yaml`, from, n.API)
	log, err := os.Create(filepath.Join(dir, "log"))
	check(t, err)
	defer log.Close()
	cmd := exec.Command("prometheus", "--config.file=prometheus.yaml", "--storage.tsdb.path=data", "--web.listen-address="+listen)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, log, log
	check(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended
		_ = cmd.Wait()
		if said, err := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("%s %v", said, err)
		}
	})
	query := func(expr string) error {
		resp, err := http.Get("http://" + listen + "/api/v1/query?query=" + url.QueryEscape(expr))
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		raw, err := io.ReadAll(resp.Body)
		if err != nil {
			return err
		}
		var a struct{ Data struct{ Result []any } }
		if err := json.Unmarshal(raw, &a); err != nil || len(a.Data.Result) == 0 {
			return fmt.Errorf("%s finds nothing: %s", expr, raw)
		}
		return nil
	}
	check(t, harness.Poll(t.Context(), time.Minute, func() error { return query("count_over_time(bucketdb_ready[1m]) > 2") }))

	dashboard, err := os.ReadFile(filepath.Join(root, "deploy", "grafana", "bucketdb.json"))
	check(t, err)
	var d struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	check(t, json.Unmarshal(dashboard, &d))
	asked := 0
	for _, p := range d.Panels {
		for _, target := range p.Targets {
			asked++
			if err := query(strings.NewReplacer("$instance", ".*", "$__rate_interval", "1m").Replace(target.Expr)); err != nil {
				t.Errorf("%s: %v", p.Title, err)
			}
		}
	}
	rules, err := os.ReadFile(filepath.Join(from, "alerts.yaml"))
	check(t, err)
	series := regexp.MustCompile(`\b(bucketdb_\w+|up)\b(\{[^}]*\})`).FindAllString(string(rules), -1)
	series = append(series, regexp.MustCompile(`\bbucketdb_\w+`).FindAllString(string(rules), -1)...)
	for _, s := range series {
		if err := query(s); err != nil {
			t.Errorf("alerts.yaml: %v", err)
		}
	}
	if asked < 20 || len(series) < 12 {
		t.Errorf("only %d queries and %d series were found in the files", asked, len(series))
	}
}

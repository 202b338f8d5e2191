package integration

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

type jsonMap = map[string]any

func helmTemplate(chart, values string) (string, error) {
	out, err := exec.Command("helm", "template", "store", chart, "--namespace=storage", "--set=csi.enabled=true,"+values).CombinedOutput()
	return string(out), err
}

// installed returns what the template "live" would find of a release with one mounter and one volume.
// "make test-kubernetes" covers that template itself.
func installed(t *testing.T, chart, values string) jsonMap {
	text, err := helmTemplate(chart, values)
	if err != nil {
		t.Fatal(text)
	}
	objects := map[string]jsonMap{}
	for d := yaml.NewDecoder(strings.NewReader(text)); ; {
		var o jsonMap
		if err := d.Decode(&o); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		objects[o["kind"].(string)+"/"+o["metadata"].(jsonMap)["name"].(string)] = o
	}
	class := objects["StorageClass/bucketdb"]
	return jsonMap{
		"driver":  objects["DaemonSet/store-csi-node"],
		"nodes":   objects["StatefulSet/store"],
		"pods":    []any{jsonMap{"metadata": jsonMap{}}, objects["DaemonSet/store-csi-mounter"]["spec"].(jsonMap)["template"]},
		"classes": []any{jsonMap{"metadata": jsonMap{"name": "other"}, "provisioner": "other"}, class},
		"volumes": []any{jsonMap{"spec": jsonMap{"local": jsonMap{}}}, jsonMap{"metadata": jsonMap{"name": "pvc-1"}, "spec": jsonMap{
			"csi": jsonMap{"driver": class["provisioner"]}, "storageClassName": "bucketdb", "mountOptions": class["mountOptions"]}}},
	}
}

// refusal renders the chart against those objects, and returns why it refuses, or "".
func refusal(t *testing.T, live jsonMap, values string) string {
	root, err := harness.Root()
	check(t, err)
	chart := filepath.Join(t.TempDir(), "chart")
	check(t, os.CopyFS(chart, os.DirFS(filepath.Join(root, "deploy/helm/bucketdb"))))
	text, err := json.Marshal(live)
	check(t, err)
	check(t, os.WriteFile(filepath.Join(chart, "live.json"), text, 0o644))
	check(t, os.WriteFile(filepath.Join(chart, "templates/_live.tpl"), []byte(`{{ define "live" }}{{ .Files.Get "live.json" }}{{ end }}`), 0o644))
	out, err := helmTemplate(chart, values)
	if err == nil {
		return ""
	}
	if !strings.Contains(out, "nothing was changed") {
		t.Fatalf("%s: %s", values, out)
	}
	return out
}

func TestEcosystemChartRefusesWhatWouldBreakVolumes(t *testing.T) {
	t.Parallel()
	need.Command(t, "helm")
	root, err := harness.Root()
	check(t, err)
	sources := []string{root}
	for _, release := range []released.Release{released.Third, released.Latest} {
		source, err := release.Source(t.Context())
		if err != nil {
			need.Skip(t, "the git history lacks the releases: %v", err)
		}
		sources = append(sources, source)
	}
	const secure = "tlsSecret=cert,csi.caSecret=ca,encryptionKeySecret=keys"
	for _, source := range sources {
		chart := filepath.Join(source, "deploy/helm/bucketdb")
		live := map[string]jsonMap{"": installed(t, chart, ""), secure: installed(t, chart, secure)}
		for _, c := range []struct{ from, change, want string }{
			{"", "", ""},
			{secure, "", ""},
			{"", "image=other,replicas=5,s3=false,args={--api=:9080},encryptionKeySecret=keys,csi.snapshotClass.name=new,imagePullSecrets={a}", ""},
			{"", "tlsSecret=cert", "kubectl delete daemonset store-csi-mounter --namespace storage"},
			{"", "tlsSecret=cert,confirmRevision=7", "confirmRevision=1"},
			{"", "args={--tls-cert=/own}", "the endpoint from 'http://store.storage.svc:9080' to 'https://"},
			{secure, "tlsSecret=", "the nodes' protocol from 'HTTPS' to 'HTTP'"},
			{secure, "tlsSecret=other", "tlsSecret from 'cert' to 'other'"},
			{secure, "tlsSecret=other,confirmRevision=1", ""},
			{secure, "csi.caSecret=other", "csi.caSecret from 'ca' to 'other'"},
			{secure, "encryptionKeySecret=", "encryptionKeySecret from"},
			{"", "secret=other", "secret from 'bucketdb'"},
			{"", "csi.endpoints={http://other:9080}", "the endpoint from"},
			{"", "args={--api=:9443}", "--api=:9443 moves the API"},
			{"", "extraEnv[0].name=BUCKETDB_API,extraEnv[0].value=:9443", "BUCKETDB_API=:9443 moves the API"},
			{"", "replicas=2", "the number of nodes from '3' to '2'"},
			{"", "found=true", "the number of nodes from '3' to '1'"},
			{"", "csi.kubeletDir=/other", "csi.kubeletDir from '/var/lib/kubelet'"},
			{"", "csi.nodeSelector.disk=ssd", "csi.nodeSelector from"},
			{"", "csi.tolerations[0].key=a", "csi.tolerations from"},
			{"", "csi.enabled=false", "csi.enabled from 'true' to 'false'"},
			{"", "csi.driverName=other", "Without the driver csi.bucketdb, its 1 PersistentVolumes"},
			{"", "csi.secret=other", "so csi.secret cannot"},
			{"", "csi.mountSecret=other", "so csi.mountSecret cannot"},
			{"", "csi.storageClass.parameters.compression=zstd", "kubectl delete storageclass bucketdb"},
			{"", "csi.storageClass.reclaimPolicy=Retain", "kubectl delete storageclass bucketdb"},
			{"", "csi.storageClass.mountOptions={noatime}", `kubectl patch pv pvc-1 --type merge --patch '{"spec": {"mountOptions": ["noatime"]}}'`},
		} {
			values := strings.Trim(c.from+","+c.change, ",")
			if got := refusal(t, live[c.from], values); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
				t.Errorf("from %s to %s: got %q, want %q", chart, values, got, c.want)
			}
		}
	}

	live := installed(t, filepath.Join(root, "deploy/helm/bucketdb"), "")
	delete(live, "pods")
	if got := refusal(t, live, secure); got != "" {
		t.Errorf("after the steps: %s", got)
	}
	for _, change := range []string{"replicas=1", "found=true", "secret=other"} {
		if got := refusal(t, live, change); !strings.Contains(got, "cluster drain") || refusal(t, live, change+",confirmRevision=1") != "" {
			t.Errorf("without mounts, only a confirmation may permit %s: %q", change, got)
		}
	}
	for what, live := range map[string]jsonMap{"uninstalled": {"founded": jsonMap{"kind": "ConfigMap"}}, "without the driver": {"nodes": live["nodes"]}} {
		if got := refusal(t, live, "found=true"); !strings.Contains(got, "already has a cluster") || refusal(t, live, "found=false") != "" {
			t.Errorf("a release that is %s must refuse only to found another cluster: %q", what, got)
		}
	}
	live = jsonMap{"namespace": jsonMap{"metadata": jsonMap{"labels": jsonMap{"pod-security.kubernetes.io/enforce": "baseline"}}}}
	if got := refusal(t, live, ""); !strings.Contains(got, "enforce=privileged") || refusal(t, live, "csi.enabled=false") != "" {
		t.Errorf("only the driver needs more than the level baseline: %q", got)
	}
	if got := refusal(t, live, "confirmRevision=1"); got != "" {
		t.Errorf("in an exempt namespace: %s", got)
	}
}

func TestEcosystemChartGivesEveryPodThePullSecrets(t *testing.T) {
	t.Parallel()
	pods := 0
	for name, m := range renderCSI(t, "imagePullSecrets[0].name=first,imagePullSecrets[1]=second") {
		if pod := m.Spec.Template.Spec; pod.Containers != nil {
			if pods++; len(pod.ImagePullSecrets) != 2 || pod.ImagePullSecrets[0].Name != "first" || pod.ImagePullSecrets[1].Name != "second" {
				t.Errorf("%s has %v", name, pod.ImagePullSecrets)
			}
		}
	}
	if pods != 4 {
		t.Errorf("the chart has %d kinds of pod", pods)
	}
}

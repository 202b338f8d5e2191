//go:build kubernetes

package kubernetes

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// The nodes have started under the level restricted. The admission controller judges the others here.
func TestOnlyTheMachinesPodsArePrivileged(t *testing.T) {
	r := commonRelease(t)
	for _, level := range []string{"baseline", "restricted"} {
		warnings := run(t, "sh", "-c", "kubectl label namespace common --overwrite --dry-run=server pod-security.kubernetes.io/enforce="+level+" 2>&1")
		var violators []string
		for _, m := range regexp.MustCompile(`Warning: (common-\S+)-\w+( \(and)?`).FindAllStringSubmatch(warnings, -1) {
			violators = append(violators, m[1]+m[2])
		}
		if slices.Sort(violators); !slices.Equal(violators, []string{"common-csi-mounter", "common-csi-node"}) {
			t.Errorf("these violate the level %s: %q\n%s", level, violators, warnings)
		}
	}
	r.enforce(t, "baseline")
	defer r.enforce(t, "privileged")
	r.wantRefusal(t, "csi.enabled=true", "enforce=privileged")
}

func TestEveryPodHasThePullSecret(t *testing.T) {
	got := commonRelease(t).kubectl(t, "get", "pods", "--output=jsonpath={.items[*].spec.imagePullSecrets[0].name}")
	if want := slices.Repeat([]string{"registry"}, 6); !slices.Equal(strings.Fields(got), want) {
		t.Errorf("the pods have %q", got)
	}
}

// followAdvice runs the one kubectl command of a refusal.
func followAdvice(t *testing.T, refusal string) {
	t.Helper()
	commands := regexp.MustCompile(`kubectl .*`).FindAllString(refusal, -1)
	if len(commands) != 1 {
		t.Fatalf("there is not one command in: %s", refusal)
	}
	run(t, "sh", "-c", commands[0])
}

func TestChangedValuesReachTheMountsOrAreRefused(t *testing.T) {
	a := newApp(t, commonRelease(t))
	a.claim("data", "")
	a.startWriters()
	for values, text := range map[string]string{
		"csi.enabled=false":                     "Without the driver common",
		"csi.driverName=other":                  "csi.driverName from",
		"csi.endpoints={http://other:9080}":     "the endpoint from",
		"csi.nodeSelector.disk=ssd":             "csi.nodeSelector from",
		"csi.mountSecret=other":                 "put the new key into that Secret",
		"csi.storageClass.reclaimPolicy=Retain": "kubectl delete storageclass common",
		"replicas=1":                            "the number of nodes from '3' to '1'",
	} {
		a.wantRefusal(t, values, text)
	}

	const options = "csi.storageClass.mountOptions={noexec}"
	followAdvice(t, a.wantRefusal(t, options))
	check(t, a.upgrade(options))
	a.awaitWrites()

	// A new key reaches the mounts through the Secret, although their options are outdated.
	c := a.client(t)
	previous := a.kubectl(t, "get", "secret", "bucketdb-csi", "--output=go-template={{base64decode .data.access_key}}")
	key, err := c.AddKey(t.Context(), "csi", "")
	check(t, err)
	a.kubectl(t, "patch", "secret", "bucketdb-csi", `--patch={"stringData": {"access_key": "`+key.AccessKey+`", "secret_key": "`+key.SecretKey+`"}}`)
	for _, pid := range processes(a.mounts()) {
		eventually(t, func() error { return hasKey(pid, key) })
	}
	check(t, c.RemoveKey(t.Context(), "csi", previous))
	a.awaitWrites()

	a.start(pod{name: "new", claim: "data"})
	a.in("new", "grep -c ' /v .*noexec' /proc/mounts", "1")
	a.stopPods()
	a.wantNoFailure()
	a.wantAllStored()
}

// hasKey checks the credentials file that the mounter has passed to a mount.
func hasKey(pid int, key api.Credentials) error {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/fd/3", pid))
	if err == nil && string(text) != key.Text() {
		err = fmt.Errorf("the mount %d has another key", pid)
	}
	return err
}

func TestTLSIsTurnedOnByTheStepsOfTheRefusal(t *testing.T) {
	a := newApp(t, commonRelease(t))
	a.claim("data", "")
	a.startWriters()
	roots := a.createCertificate(t)
	const secure = "tlsSecret=cert,csi.caSecret=ca"
	refusal := a.wantRefusal(t, secure, "Stop the pods")
	a.awaitWrites()

	a.stopPods()
	followAdvice(t, refusal)
	check(t, a.upgrade(secure))
	a.roots = roots
	a.awaitAll(t)
	a.startWriters()
	a.wantRefusal(t, "tlsSecret=,csi.caSecret=", "from 'HTTPS' to 'HTTP'")
	a.stopPods()
	a.wantNoFailure()
	a.wantAllStored()
}

// The chart and the image of 0.3.0 are upgraded, rolled back and upgraded again under writers.
func TestRollingUpgradeFromAReleaseWithoutHandover(t *testing.T) {
	source, err := released.Third.Source(t.Context())
	check(t, err)
	r := installNodes(t, "earlier", filepath.Join(source, chart), "localhost/bucketdb:released")
	t.Cleanup(func() { run(t, "helm", "uninstall", r.name, "--namespace="+r.name) })
	r.installDriver(t)
	a := newApp(t, r)
	a.claim("data", "")
	a.startWriters()

	r.chart = chart
	const image = "image=localhost/bucketdb:test"
	r.wantRefusal(t, image+",tlsSecret=cert", "kubectl delete daemonset earlier-csi-mounter")
	for i, step := range []func(){
		func() { check(t, r.upgrade(image)) },
		func() { run(t, "helm", "rollback", r.name, "--namespace="+r.name) },
		func() { check(t, r.upgrade(image)) },
	} {
		step()
		r.awaitAll(t)
		want := map[string]int{"localhost/bucketdb:released": 6}
		if i != 1 { // the mounter stays
			want = map[string]int{"localhost/bucketdb:released": 1, "localhost/bucketdb:test": 5}
		}
		eventually(t, func() error { return r.runs(t, want) })
		a.start(pod{name: fmt.Sprint("after-", i), claim: "data"})
		a.awaitWrites()
	}
	a.wantNoFailure()

	// Without a drain, the new mounter finds the dead mounts of the earlier one.
	r.kubectl(t, "delete", "pods", mounterSelector)
	eventually(t, func() error { return r.runs(t, map[string]int{"localhost/bucketdb:test": 6}) })
	a.awaitWrites()
	check(t, r.upgrade(image))
	if got := r.kubectl(t, "get", "daemonset", "earlier-csi-mounter", "--output=jsonpath={.spec.updateStrategy.type}"); got != "RollingUpdate" {
		t.Errorf("later upgrades have the strategy %s", got)
	}
	a.stopPods()
	a.wantAllStored()
}

// runs checks how many of the release's pods have each image.
func (r *release) runs(t *testing.T, want map[string]int) error {
	got := map[string]int{}
	for image := range strings.FieldsSeq(r.kubectl(t, "get", "pods", "--output=jsonpath={.items[*].spec.containers[0].image}")) {
		got[image]++
	}
	if !maps.Equal(got, want) {
		return fmt.Errorf("the pods run %v, not %v", got, want)
	}
	return nil
}

package integration

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// addresses are so many free ones on loopback.
func addresses(t *testing.T, n int) (list []string) {
	t.Helper()
	for range n {
		a, err := harness.FreeAddress()
		check(t, err)
		list = append(list, a)
	}
	return list
}

// script starts one of scripts/ and returns what it printed when it was ready, and what ends it as Ctrl-C does.
func script(t *testing.T, name string, env ...string) (said string, stop func() error) {
	t.Helper()
	root, err := harness.Root()
	check(t, err)
	cmd := exec.Command("bash", filepath.Join(root, "scripts", name))
	cmd.Env = append(append(os.Environ(), "BUCKETDB_RUN_BINARY="+bin(t), "BUCKETDB_PARTITIONS="+need.Size("4", "64")), env...)
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	out, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	ended := make(chan error, 1)
	stop = func() error {
		_ = cmd.Process.Signal(syscall.SIGTERM) // it may have ended
		select {
		case err := <-ended:
			return err
		case <-time.After(2 * time.Minute):
			return fmt.Errorf("%s does not end: %w", name, cmd.Process.Kill())
		}
	}
	ready := make(chan string, 1)
	go func() {
		var all strings.Builder
		for lines := bufio.NewScanner(out); lines.Scan(); {
			all.WriteString(lines.Text() + "\n")
			if strings.Contains(lines.Text(), "Ctrl-C") {
				ready <- all.String()
			}
		}
		ended <- cmd.Wait()
	}()
	select {
	case said = <-ready:
	case err := <-ended:
		t.Fatalf("%s ended: %v", name, err)
	case <-time.After(3 * time.Minute):
		t.Fatalf("%s is not ready; %v", name, stop())
	}
	return said, stop
}

// TestRun: what "make run" prints is true: the dashboard is there, and the commands to try work.
func TestRun(t *testing.T) {
	need.Command(t, "curl", "bash")
	need.FUSE(t)
	root, err := harness.Root()
	check(t, err)
	at, dir := addresses(t, 3), t.TempDir()
	env := []string{"BUCKETDB_RUN_DATA=" + dir + "/data", "BUCKETDB_RUN_MOUNT=" + dir + "/mnt", "BUCKETDB_RUN_API=" + at[0], "BUCKETDB_RUN_S3=" + at[1]}
	// A mount is left there whose process was killed, as by a crash of the machine's session.
	n := startNode(t)
	m, err := harness.StartMount(t.Context(), n.Binary, n.URL(), "", dir+"/mnt")
	check(t, err)
	check(t, m.Kill())
	said, stop := script(t, "run.sh", env...)
	defer func() {
		inside := exec.Command("cat") // a program whose directory is in the mount does not keep it there
		inside.Dir = dir + "/mnt/demo"
		in, err := inside.StdinPipe()
		check(t, err)
		check(t, inside.Start())
		check(t, stop())
		if mounts, err := os.ReadFile("/proc/mounts"); err != nil || strings.Contains(string(mounts), dir) {
			t.Errorf("the mount is still there, %v", err)
		}
		check(t, in.Close())
		check(t, inside.Wait())
	}()
	for name, c := range map[string]struct{ env, want string }{
		"an address that is taken": {"BUCKETDB_RUN_API=" + at[0], "listens on " + at[0] + " already"}, // it does not take the other node for its own
		"data that may not be":     {"BUCKETDB_RUN_DATA=/proc/data", "may not write to /proc/data"},
		"a file for data":          {"BUCKETDB_RUN_DATA=" + filepath.Join(root, "go.mod"), "may not write to"},
		"data in use":              {"BUCKETDB_RUN_DATA=" + dir + "/data", "Another process has this store open"},
		"a mount in use":           {"BUCKETDB_RUN_MOUNT=" + dir + "/mnt", "is mounted on " + dir + "/mnt, by a node that runs"}, // and stays: see below
	} {
		again := exec.Command("bash", filepath.Join(root, "scripts", "run.sh"))
		again.Env = append(os.Environ(), "BUCKETDB_RUN_BINARY="+bin(t), "BUCKETDB_RUN_DATA="+dir+"/other", "BUCKETDB_RUN_MOUNT="+dir+"/other-mnt", "BUCKETDB_RUN_API="+at[2], "BUCKETDB_RUN_S3=", c.env)
		if out, err := again.CombinedOutput(); err == nil || !strings.Contains(string(out), c.want) {
			t.Errorf("%s: it says %q, %v", name, out, err)
		}
	}
	_, try, found := strings.Cut(said, "Try, in another terminal:")
	try, _, ends := strings.Cut(try, "Ctrl-C")
	if !found || !ends || !strings.Contains(said, "Dashboard  http://"+at[0]+" (no login needed)") {
		t.Fatalf("it says %q", said)
	}
	out := sh(t, root, strings.ReplaceAll(try, "curl", "curl -sS --fail-with-body"))
	if !strings.Contains(out, "# BucketDB") || !strings.Contains(out, "README.md\n") {
		t.Errorf("the commands to try print %q", out)
	}
	sh(t, dir, `curl -sS --fail-with-body "http://$1/" | grep -q "<title>BucketDB</title>"`, at[0])
	kept, err := os.ReadFile(dir + "/data/metadata/root.credentials")
	check(t, err)
	key, err := api.ParseCredentials(string(kept))
	check(t, err)
	wantWords(t, said, "Key        in "+dir+"/data/metadata/root.credentials")
	if strings.Contains(said, key.SecretKey) {
		t.Errorf("root's secret went to a pipe: %s", said)
	}
}

// TestNeedGo: where Go is missing or too old, make says what to do, and it leaves alone what can build.
func TestNeedGo(t *testing.T) {
	need.Command(t, "bash")
	root, err := harness.Root()
	check(t, err)
	for name, c := range map[string]struct{ version, toolchain, want string }{
		"missing":            {"", "", "https://go.dev/dl/"},
		"older than modules": {"go1.9", "", "which is too old"},
		"of a distribution":  {"go1.19.8", "", "which is too old"},
		"may not fetch":      {"go1.25.1", "local", "GOTOOLCHAIN=auto"},
		"may fetch":          {"go1.25.1", "auto", ""},
		"new enough":         {"go1.99.0", "local", ""},
		"of somebody's own":  {"devel go1.28-0123abc", "local", ""},
	} {
		program := filepath.Join(t.TempDir(), "its-go")
		if c.version != "" {
			text := fmt.Sprintf("#!/bin/sh\ncase $* in version) echo go version %[1]s linux/amd64;; 'env GOVERSION') echo %[1]s;; 'env GOTOOLCHAIN') echo %[2]s;; *) exit 2;; esac\n", c.version, c.toolchain)
			check(t, os.WriteFile(program, []byte(text), 0o700))
		}
		out, err := exec.CommandContext(t.Context(), "bash", filepath.Join(root, "scripts", "need_go.sh"), program).CombinedOutput()
		if (err != nil) != (c.want != "") || !strings.Contains(string(out), c.want) {
			t.Errorf("%s: %v, %s", name, err, out)
		}
	}
}

// TestRunCluster: scripts/run_cluster.sh starts three nodes that are one cluster, stops
// them on Ctrl-C, and finds the data again.
func TestRunCluster(t *testing.T) {
	need.Long(t)
	need.Command(t, "curl", "bash")
	root, err := harness.Root()
	check(t, err)
	apis, peers, dir := addresses(t, 3), addresses(t, 3), t.TempDir()
	env := []string{"BUCKETDB_RUN_DATA=" + dataDir(t), "BUCKETDB_RUN_S3=", "BUCKETDB_RUN_APIS=" + strings.Join(apis, " "), "BUCKETDB_RUN_PEERS=" + strings.Join(peers, " ")}
	for round := range 2 {
		_, stop := script(t, "../run_cluster.sh", env...)
		func() {
			defer func() { check(t, stop()) }()
			again := exec.CommandContext(t.Context(), "bash", filepath.Join(root, "scripts", "run_cluster.sh")) // it does not take these for its own
			again.Env = append(append(os.Environ(), "BUCKETDB_RUN_BINARY="+bin(t)), env...)
			if out, err := again.CombinedOutput(); err == nil || !strings.Contains(string(out), "listens on "+apis[0]+" already") {
				t.Errorf("at addresses that are taken it says %q, %v", out, err)
			}
			if round == 0 { // the README's own words
				raw, err := os.ReadFile(filepath.Join(root, "README.md"))
				check(t, err)
				blocks := fenced(string(raw), "sh cluster")
				if len(blocks) == 0 {
					t.Fatal("README.md has no example of a cluster")
				}
				sh(t, dir, `cp "$1/README.md" . && mkdir bin && cp "$2" bin/bucketdb`, root, bin(t))
				for _, block := range blocks {
					for i, api := range apis {
						block = strings.ReplaceAll(block, fmt.Sprintf("127.0.0.1:%d", 9080+i), api)
					}
					sh(t, dir, strings.ReplaceAll(block, "curl -sS", "curl -sS --fail-with-body"))
				}
			}
			for _, api := range apis {
				sh(t, dir, `curl -sS --fail-with-body "http://$1/objects/demo/README.md" | cmp - README.md`, api)
			}
		}()
	}
}

// TestEcosystemDocker: the image of the binary FROM scratch, and docker-compose.yml's three nodes,
// with the quick start run against them, on a Docker daemon that this test starts and stops. That has a network and mounts
// of its own: it rewrites the rules of the one it finds.
func TestEcosystemDocker(t *testing.T) {
	need.Root(t)
	need.FUSE(t)
	need.Command(t, "curl", "bash", "make", "git", "unshare", "ip", "dockerd", "docker", "docker-compose")
	root, err := harness.Root()
	check(t, err)
	page, err := os.ReadFile(filepath.Join(root, "docs/start/quickstart.md"))
	check(t, err)
	quick := strings.Join(append(fenced(string(page), "sh docker"), fenced(string(page), "sh example")...), "")
	dir := t.TempDir()
	bin(t) // all modules are there
	sh(t, root, `mkdir "$1/clone"; git -c safe.directory='*' ls-files -zco --exclude-standard | tar c --null --ignore-failed-read -T - | tar x -C "$1/clone"`, dir)
	out := sh(t, dir, `timeout 15m unshare --net --mount bash -euo pipefail -c "$1"`, `
ip link set lo up
export DOCKER_HOST="unix://$PWD/docker.sock" DOCKER_BUILDKIT=0 COMPOSE_PROJECT_NAME=bdbtest XDG_CONFIG_HOME=$PWD
dockerd --data-root "$PWD/daemon" --exec-root "$PWD/exec" -H "$DOCKER_HOST" --pidfile "$PWD/pid" >daemon.log 2>&1 &
daemon=$!
until docker version >/dev/null 2>&1; do kill -0 $daemon 2>/dev/null || { echo "no daemon:"; tail -n 5 daemon.log; exit 0; }; sleep 0.2; done
cd clone
cleanup() {
  status=$?; set +e
  [ $status = 0 ] || docker-compose logs --tail 5
  { umount -l mnt; docker-compose down -v; docker rm -f -v one; } >/dev/null 2>&1
  kill $daemon; wait $daemon; exit $status
}
trap cleanup EXIT
trap 'echo "failed: $BASH_COMMAND"' ERR
healthy() { for i in $(seq 300); do [ "$(docker inspect -f '{{.State.Health.Status}}' "$1")" = healthy ] && return; sleep 0.5; done; docker logs "$1" | tail -n 20; return 1; }

`+strings.ReplaceAll(quick, "curl -sS", "curl -sS --fail-with-body")+`
bucketdb umount mnt
[ "$(docker-compose config | grep -c '^    build:')" = 1 ]
everywhere() {
  for n in 1 2 3; do healthy bdbtest_n${n}_1; done
  for port in 9080 9081 9082; do curl "$@" -sS --fail --retry 10 http://127.0.0.1:$port/objects/demo/README.md | cmp - README.md; done
}
everywhere

# New containers find the data, and ask for credentials when they are told to.
docker-compose down
export BUCKETDB_ALLOW_ANONYMOUS=false BUCKETDB_ROOT_USER=root BUCKETDB_ROOT_PASSWORD=of-this-test
docker-compose up -d
everywhere -u root:of-this-test
[ "$(curl -s -o /dev/null -w '%{http_code}' http://127.0.0.1:9080/buckets)" = 401 ]

# The first node founds no second cluster when its volume is lost.
docker-compose down
docker volume rm bdbtest_n1
{ timeout 60 docker-compose run --rm -T n1 || true; } >log 2>&1
grep -q "node n1 belongs to a cluster" log
docker-compose down -v

# Alone, it listens on all addresses, and asks whoever comes to the port that the host has of it for the credentials that it made. Its log has no secret.
docker run -d --name one -p 9080:9080 bucketdb -bootstrap=true >/dev/null
healthy one
docker logs one >log 2>&1
grep -q "root credentials are in /data/metadata/root.credentials" log
docker cp one:/data/metadata/root.credentials .
docker cp one:/data/metadata/cluster.secret .
key=$(sed -n 's/^access_key = //p' root.credentials) secret=$(sed -n 's/^secret_key = //p' root.credentials)
grep -q bdb1- cluster.secret
[ "$(grep -c -e bdb1- -e "$secret" log)" = 0 ]
one=http://127.0.0.1:9080
[ "$(curl -s -o /dev/null -w '%{http_code}' $one/buckets)" = 401 ]
[ "$(curl -s -u "$key:not-$secret" -o /dev/null -w '%{http_code}' $one/buckets)" = 401 ]
curl -u "$key:$secret" -sS --fail-with-body -X POST $one/buckets -d '{"name":"demo"}'
echo alone | curl -u "$key:$secret" -sS --fail-with-body -T - $one/objects/demo/key
[ "$(curl -u "$key:$secret" -sS --fail-with-body $one/objects/demo/key)" = alone ]
docker rm -f -v one >/dev/null

# The health check follows a node to TLS, and a config file overrides the image's directories.
bucketdb cert --dir conf >/dev/null
printf 'storage: /data/disk\npartitions: 2\ntls-cert: /conf/server.crt\ntls-key: /conf/server.key\n' >conf/server.yaml
chmod -R a+rX conf
docker run -d --name one --health-interval 1s -v "$PWD/conf:/conf:ro" bucketdb --config /conf/server.yaml >/dev/null
healthy one
docker logs one >log 2>&1
grep -q 'api=https.*/data/disk' log
`)
	if why, none := strings.CutPrefix(out, "no daemon:"); none {
		need.Skip(t, "Docker's daemon does not start on this machine:%s", why)
	}
	wantWords(t, out, "# BucketDB", "written with curl", "notes/today.txt")
}

// TestRunWithoutFUSE: "make run" says how to get /dev/fuse, and what it offers to try works without a mount.
func TestRunWithoutFUSE(t *testing.T) {
	need.Root(t)
	need.Command(t, "curl", "unshare", "ip")
	root, err := harness.Root()
	check(t, err)
	out := sh(t, root, `timeout 5m unshare --net --mount bash -euo pipefail -c "$1" sh "${@:2}"`, `
ip link set lo up
mount -t tmpfs none /dev && mknod -m 666 /dev/null c 1 3 && ln -s /proc/self/fd /dev/fd
BUCKETDB_RUN_BINARY=$1 BUCKETDB_RUN_DATA=$2/data BUCKETDB_RUN_MOUNT=$2/mnt scripts/run.sh >"$2/said" 2>&1 &
trap 'kill %1; wait; cat "$2/said"' EXIT
until grep -qs Ctrl-C "$2/said"; do kill -0 %1; sleep 0.05; done
sed '1,/^Try/d; /^Ctrl-C/,$d' "$2/said" | bash -e`, bin(t), t.TempDir())
	wantWords(t, out, "there is no /dev/fuse; run 'modprobe fuse'", "not mounted: see above", "# BucketDB")
}

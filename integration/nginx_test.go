package integration

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
)

// startNginx runs nginx with the contents of an http block, and waits until it listens at addr.
func startNginx(t *testing.T, addr, http string) {
	t.Helper()
	dir := t.TempDir()
	config := `daemon off; master_process off; pid pid; events {}
http { access_log off; client_body_temp_path t1; proxy_temp_path t2; fastcgi_temp_path t3; uwsgi_temp_path t4; scgi_temp_path t5;
` + http + "}"
	check(t, os.WriteFile(filepath.Join(dir, "nginx.conf"), []byte(config), 0o600))
	cmd := exec.Command("nginx", "-p", dir, "-c", "nginx.conf", "-e", "stderr")
	cmd.Stderr = t.Output()
	check(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	check(t, harness.Poll(t.Context(), time.Minute, func() error {
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			conn.Close()
		}
		return err
	}))
}

// TestEcosystemNginx uses a node through the configuration of docs/operate/proxy.md, and through nginx's defaults.
func TestEcosystemNginx(t *testing.T) {
	need.FUSE(t)
	need.Command(t, "nginx", "curl")
	free := func() string {
		addr, err := harness.FreeAddress()
		check(t, err)
		return addr
	}
	s3, front, frontS3, plain := free(), free(), free(), free()
	n := startNode(t, "--require-auth", "-s3", s3)
	credentials := filepath.Join(n.Metadata(), "root.credentials")

	root, err := harness.Root()
	check(t, err)
	page, err := os.ReadFile(filepath.Join(root, "docs/operate/proxy.md"))
	check(t, err)
	config := fmt.Sprintf("server { listen %s; location / { proxy_pass %s; } }\n", plain, n.URL())
	for _, b := range fences(string(page)) {
		if b.info == "nginx" {
			config += strings.NewReplacer("127.0.0.1:9080", n.API, "127.0.0.1:9000", s3, "listen 8080", "listen "+front, "listen 8000", "listen "+frontS3).Replace(b.text)
		}
	}
	startNginx(t, plain, config)

	dir := t.TempDir()
	data := testrand.Bytes(1, 3<<20) // above nginx's default limit
	check(t, os.WriteFile(filepath.Join(dir, "big"), data, 0o600))
	sh(t, dir, `b() { "$bin" "$@" --endpoint "$rest" --credentials-file "$keys"; }
		bin=$1 rest=http://$2 s3=http://$3 keys=$4
		b mb box; echo first | b cp - bd://box/a/b; b cp big bd://box/a//b
		b cat box/a//b | cmp - big; test "$(b cat box/a/b)" = first
		test "$(curl -s -o /dev/null -w '%{http_code}' "$rest/buckets")" = 401
		user=$(sed -n 's/^access_key = //p' "$keys"):$(sed -n 's/^secret_key = //p' "$keys")
		signed() { curl -fsS --aws-sigv4 aws:amz:us-east-1:s3 -u "$user" -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "$@"; }
		signed -T big "$s3/box/s3"; signed "$s3/box/s3" | cmp - big`, bin(t), front, frontS3, credentials)

	for name, addr := range map[string]string{"documented": front, "defaults": plain} {
		m, err := harness.StartMount(t.Context(), n.Binary, "http://"+addr, "box", filepath.Join(dir, name), "--credentials-file", credentials)
		check(t, err)
		t.Cleanup(func() { check(t, m.Detach()) })
		sh(t, dir, `cp big "$1/$2"`, m.Dir, name)
		if got := cli(t, n, "cat", "box/"+name, "--credentials-file", credentials); got != string(data) {
			t.Errorf("%s: %d of %d bytes are stored", name, len(got), len(data))
		}
		check(t, harness.Poll(t.Context(), time.Minute, func() error {
			stats, err := os.ReadFile(filepath.Join(m.Dir, ".stats"))
			if err == nil && !bytes.Contains(stats, []byte("\nbucketdb_mount_events_live 1")) {
				err = errors.New(name + ": the event stream does not pass")
			}
			return err
		}))
	}
}

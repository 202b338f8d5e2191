package integration

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/idp"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// addProvider makes the bucket "box", with a quota and versions, in which the provider's staff may write.
func addProvider(t *testing.T, n *harness.Node, flags ...string) *idp.Provider {
	p, secret := idp.Start(t), filepath.Join(t.TempDir(), "secret")
	check(t, os.WriteFile(secret, []byte(idp.ClientSecret+"\n"), 0o600))
	_, err := n.CreateBuckets(t.Context(), harness.Bucket{Quota: true, Versioning: true}, "box")
	check(t, err)
	cli(t, n, append([]string{"provider", "set", "corp", p.Issuer, "--client-id", idp.ClientID, "--client-secret-file", secret,
		"--audience", idp.Workload, "--audience", idp.Brief, "--scope", "profile", "--scope", "groups"}, flags...)...)
	cli(t, n, "provider", "grant", "corp", "box", "write", "groups=staff")
	return p
}

// replaceFile changes a file atomically, as Kubernetes changes a token.
func replaceFile(t *testing.T, path, text string) string {
	check(t, errors.Join(os.WriteFile(path+".new", []byte(text), 0o600), os.Rename(path+".new", path)))
	return path
}

// asPerson is a command of bucketdb for someone who has no key, and a configuration directory in home.
func asPerson(t *testing.T, home string, n *harness.Node, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), bin(t), args...)
	cmd.Env = append(os.Environ(), "XDG_CONFIG_HOME="+home, "BUCKETDB_ENDPOINT="+n.URL())
	return cmd
}

// logIn runs 'bucketdb login', signs in at the address that it prints, and returns the rest of its output.
func logIn(t *testing.T, home string, n *harness.Node, p *idp.Provider, account string) (string, error) {
	t.Helper()
	cmd := asPerson(t, home, n, "login")
	out, err := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	check(t, errors.Join(err, cmd.Start()))
	lines := bufio.NewReader(out)
	first, err := lines.ReadString('\n')
	address, found := strings.CutPrefix(strings.TrimSpace(first), "To sign in, open ")
	if !found {
		t.Fatalf("bucketdb login says %q, %v", first, err)
	}
	p.SignIn(address, account)
	rest, err := io.ReadAll(lines)
	return string(rest), cmp.Or(cmd.Wait(), err)
}

// Credentials from one node of three work at the others at once, for the command line and Amazon's clients.
func TestEcosystemSignIn(t *testing.T) {
	c := newCluster(t, harness.ClusterOptions{Nodes: 3, S3: true, Auth: true})
	check(t, c.Settled(t.Context(), c.Nodes[0], 3, settleTime))
	p, home := addProvider(t, c.Nodes[0]), t.TempDir()
	token := replaceFile(t, home+"/token", p.Token(idp.Workload, "pod"))
	person := func(n *harness.Node, succeeds bool, args ...string) string {
		t.Helper()
		out, err := asPerson(t, home, n, args...).CombinedOutput()
		if (err == nil) != succeeds {
			t.Fatalf("%q: %v: %s", args, err, out)
		}
		return string(out)
	}

	wantWords(t, cli(t, c.Nodes[1], "provider", "list"), "with a secret", "box:write for groups=staff")
	wantWords(t, cli(t, c.Nodes[1], "provider", "explain", token), "corp:pod (pod@example.com)", "matches", "gets")
	guest := replaceFile(t, home+"/guest", p.Token(idp.Workload, "eve"))
	if code, out := exitCode(t, c.Nodes[2], "provider", "explain", guest); code != 1 || !strings.Contains(out, "the token has groups=guests") {
		t.Errorf("%d: %s", code, out)
	}
	wantWords(t, person(c.Nodes[0], false, "ls", "--token-file", guest), "no rule of provider corp")
	person(c.Nodes[2], true, "cp", token, "bd://box/by-pod", "--token-file", token)

	t.Run("Amazon's clients", func(t *testing.T) { amazonClientsSignIn(t, token, c.Nodes[0], c.Nodes[1]) })

	out, err := logIn(t, home, c.Nodes[0], p, "ana")
	if info, _ := os.Stat(home + "/bucketdb/login"); err != nil || !strings.Contains(out, "Signed in as corp:ana") || info.Mode() != 0o600 {
		t.Fatalf("%v: %s; the file is %+v", err, out, info)
	}
	p.Stop() // a session needs no provider
	for _, n := range c.Nodes {
		wantWords(t, person(n, true, "ls", "box"), "by-pod")
	}
	cli(t, c.Nodes[1], "user", "revoke", "corp:ana")
	for _, n := range c.Nodes {
		eventually(t, "the revocation", func() bool { return asPerson(t, home, n, "ls", "box").Run() != nil })
	}
	wantWords(t, person(c.Nodes[0], false, "ls", "box"), "revoked the sessions of corp:ana")
	person(c.Nodes[0], true, "ls", "box", "--token-file", token)
	if said, err := asPerson(t, home, c.Nodes[0], "logout").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	wantWords(t, person(c.Nodes[0], false, "ls", "box"), "requires credentials")
}

// amazonClientsSignIn has only the environment tell the clients of a token, and of two nodes.
func amazonClientsSignIn(t *testing.T, token string, forSTS, forS3 *harness.Node) {
	need.Command(t, "aws", "python3")
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
			check(t, os.Unsetenv(name))
		}
	}
	// A client that misses an endpoint would send the token to Amazon, over HTTPS. This proxy takes that.
	trap := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("a client tried to reach %s", r.Host)
		w.WriteHeader(http.StatusForbidden)
	}))
	defer trap.Close()
	trapURL, err := url.Parse(trap.URL)
	check(t, err)
	viaTrap := func(r *http.Request) (*url.URL, error) {
		if r.URL.Hostname() == "127.0.0.1" {
			return nil, nil
		}
		return trapURL, nil
	}
	for name, value := range map[string]string{"https_proxy": trap.URL, "no_proxy": "127.0.0.1", "AWS_WEB_IDENTITY_TOKEN_FILE": token, "AWS_ROLE_ARN": "arn:aws:iam::000000000000:role/corp",
		"AWS_ENDPOINT_URL_STS": "http://" + forSTS.S3, "AWS_ENDPOINT_URL_S3": "http://" + forS3.S3, "AWS_REGION": "eu-central-1", "AWS_DEFAULT_REGION": "us-east-1",
		"AWS_EC2_METADATA_DISABLED": "true", "AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull} {
		t.Setenv(name, value)
	}
	cfg, err := config.LoadDefaultConfig(t.Context(), config.WithHTTPClient(&http.Client{Transport: &http.Transport{Proxy: viaTrap}}))
	check(t, err)
	_, err = s3.NewFromConfig(cfg).PutObject(t.Context(), &s3.PutObjectInput{Bucket: aws.String("box"), Key: aws.String("go"), Body: strings.NewReader("by Go")})
	check(t, err)

	var major, minor int
	_, err = fmt.Sscanf(sh(t, ".", "aws --version"), "aws-cli/%d.%d", &major, &minor)
	if check(t, err); minor < map[int]int{1: 29, 2: 13}[major] || exec.Command("python3", "-c", "import botocore.configprovider as c; c.ConfiguredEndpointProvider").Run() != nil {
		need.Skip(t, "the AWS CLI or boto3 is too old to read endpoints from the environment")
	}
	wantWords(t, sh(t, ".", `python3 testdata/boto3_sts.py box
AWS_DEFAULT_REGION=eu-central-1 python3 testdata/boto3_sts.py box
export HOME=$1 # for its cache of credentials
aws sts get-caller-identity
aws s3 cp s3://box/go -`, t.TempDir()), "assumed-role/corp/", "by Go")
}

// Two mounts work through several expiries: one with a login and --writeback, one with a token file.
func TestEcosystemMountsRenewCredentials(t *testing.T) {
	home := t.TempDir()
	n := newNode(t, "-audit-log", home+"/audit")
	harness.RequireAuth(n)
	check(t, n.Start(t.Context()))
	p, admin := addProvider(t, n, "--max-session", "5s"), client(t, n, api.ClientOptions{})
	signIn := func() {
		if out, err := logIn(t, home, n, p, "ana"); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	signIn()
	token := replaceFile(t, home+"/token", p.Token(idp.Brief, "pod"))
	ana, pod := mount(t, n, "box", "--credentials-file", home+"/bucketdb/login", "--writeback", "--hard"), mount(t, n, "box", "--token-file", token)
	create := func(path, text string) *os.File {
		f, err := os.Create(path)
		check(t, err)
		t.Cleanup(func() { f.Close() })
		_, err = f.WriteString(text)
		check(t, err)
		return f
	}
	locked, unlinked := create(ana.Dir+"/locked", "first"), create(pod.Dir+"/unlinked", "first")
	check(t, errors.Join(locked.Sync(), syscall.Flock(int(locked.Fd()), syscall.LOCK_EX), unlinked.Sync(), os.Remove(unlinked.Name()),
		os.Mkdir(ana.Dir+"/ana", 0o755), os.Mkdir(pod.Dir+"/pod", 0o755)))

	sessions := func(user string) (count int) {
		log, err := os.ReadFile(home + "/audit")
		check(t, err)
		for line := range strings.Lines(string(log)) {
			if strings.Contains(line, `"path":"/login/session","status":200`) && strings.Contains(line, `"person":"`+user+`@example.com"`) {
				count++
			}
		}
		return count
	}
	files, first := 0, min(sessions("ana"), sessions("pod"))
	for min(sessions("ana"), sessions("pod")) < first+7 { // at least two seconds apart, so three lifetimes
		replaceFile(t, token, p.Token(idp.Brief, "pod"))
		for range 50 {
			files++
			check(t, errors.Join(os.WriteFile(fmt.Sprint(ana.Dir, "/ana/", files), fmt.Append(nil, files), 0o644),
				os.WriteFile(fmt.Sprint(pod.Dir, "/pod/", files), fmt.Append(nil, files), 0o644)))
		}
	}
	other, err := os.Open(pod.Dir + "/locked")
	check(t, err)
	if err := syscall.Flock(int(other.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); !errors.Is(err, syscall.EWOULDBLOCK) {
		t.Errorf("the lock did not last: %v", err)
	}
	for _, f := range []*os.File{locked, unlinked} {
		_, err := f.WriteString(" and last")
		check(t, errors.Join(err, f.Sync()))
		wantStream(t, f.Name(), io.NopCloser(io.NewSectionReader(f, 0, 100)), []byte("first and last"))
		check(t, f.Close())
	}
	check(t, errors.Join(other.Close(), pod.Unmount()))
	sh(t, ".", `sync "$1"`, ana.Dir)
	for i := 1; i <= files; i++ {
		wantObjectBytes(t, admin, "box", fmt.Sprint("ana/", i), fmt.Append(nil, i))
		wantObjectBytes(t, admin, "box", fmt.Sprint("pod/", i), fmt.Append(nil, i))
	}
	t.Logf("%d files through each mount", files)

	t.Log("a mount that cannot renew says so, keeps its data, and continues after a login")
	open := create(ana.Dir+"/open", "unflushed")
	p.SetEnabled("ana", false)
	written := make(chan error, 1)
	stop := make(chan struct{})
	go func() { // its last files are queued when the credentials end
		for files = 0; ; files++ {
			select {
			case <-stop:
				written <- nil
				return
			case <-time.After(10 * time.Millisecond):
			}
			if err := os.WriteFile(fmt.Sprint(ana.Dir, "/ana/late", files), fmt.Append(nil, files), 0o644); err != nil {
				written <- err
				return
			}
		}
	}()
	eventually(t, "the mount's complaint", func() bool { return strings.Contains(ana.Log(1<<20), "there are no valid credentials") })
	wantWords(t, ana.Log(1<<20), "cannot renew the credentials", "invalid_grant")
	close(stop)
	p.SetEnabled("ana", true)
	signIn()
	check(t, errors.Join(<-written, open.Close(), ana.Unmount()))
	wantObjectBytes(t, admin, "box", "open", []byte("unflushed"))
	for i := range files {
		wantObjectBytes(t, admin, "box", fmt.Sprint("ana/late", i), fmt.Append(nil, i))
	}
}

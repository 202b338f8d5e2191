package integration

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/integration/proxy"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// startWatch runs 'bucketdb watch box'. until reads its lines up to one that it must print. At the
// end of the test, Ctrl-C must end it with exit code 0.
func startWatch(t *testing.T, endpoints string) (until func(want string)) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	cmd := exec.CommandContext(ctx, bin(t), "watch", "bd://box", "--endpoint", endpoints)
	cmd.Stderr = t.Output()
	out, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	t.Cleanup(func() {
		defer cancel()
		check(t, cmd.Process.Signal(os.Interrupt))
		check(t, cmd.Wait())
	})
	lines := bufio.NewScanner(out)
	until = func(want string) {
		t.Helper()
		for lines.Scan() {
			if t.Log(lines.Text()); strings.ReplaceAll(lines.Text(), "\t", " ") == want {
				return
			}
		}
		t.Fatalf("it ended without %q", want)
	}
	until("ready")
	return until
}

func TestWatchSeesMountsAndS3(t *testing.T) {
	t.Parallel()
	need.FUSE(t)
	address := addresses(t, 1)[0]
	n := startNode(t, "-s3", address)
	cli(t, n, "mb", "box")
	until := startWatch(t, n.URL())
	for _, flags := range [][]string{nil, {"--writeback"}} {
		m := mount(t, n, "box", flags...)
		for _, step := range [][2]string{
			{"mkdir d", "created d/"},
			{"echo 1 > d/f", "created d/f"},
			{"echo 2 >> d/f", "modified d/f"},
			{"chmod 700 d", "attributes d/"},
			{"mv d/f g", "renamed g d/f"},
			{"truncate -s 1 g", "modified g"},
			{"ln -s g link", "created link"},
			{"mv d e", "renamed e/ d/"},
			{"rm g link; rmdir e", "removed e/"},
		} {
			sh(t, m.Dir, step[0])
			until(step[1])
		}
	}
	c, box, key := s3Client(address, rootOf(t, n)), aws.String("box"), aws.String("object")
	for _, want := range []string{"created object", "modified object"} {
		_, err := c.PutObject(t.Context(), &s3.PutObjectInput{Bucket: box, Key: key, Body: strings.NewReader(want)})
		check(t, err)
		until(want)
	}
	_, err := c.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: box, Key: key})
	check(t, err)
	until("removed object")
}

func TestWatchFailsOver(t *testing.T) {
	need.Long(t)
	t.Parallel()
	c := newCluster(t, harness.ClusterOptions{Nodes: 3})
	cl := anywhere(t, c, 1, api.ClientOptions{})
	_, err := cl.CreateBucket(t.Context(), "box", "")
	check(t, err)
	put := func(key string) {
		t.Helper()
		_, err := cl.Put(t.Context(), "box", key, strings.NewReader(key), api.PutOptions{})
		check(t, err)
	}
	second := proxy.New(t, c.Nodes[1].API)
	second.Hang() // so that the stream opens at the first node, even if that is slow
	until := startWatch(t, c.Nodes[0].URL()+",http://"+second.Addr())
	put("d/before")
	until("created d/before")
	second.Resume()
	check(t, c.Nodes[0].Kill())
	until("missed")
	put("d/after")
	until("created d/after")
}

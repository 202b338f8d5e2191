package server

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

func TestFailingJobShowsInHealthAndMetrics(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var disk *vfs.Faulty
		f := newFixture(t, Options{}, func(c *replication.Config) { disk = vfs.NewFaulty(c.FS); c.FS = disk })
		want := func(failing bool) {
			t.Helper()
			for path, text := range map[string]string{"/readyz": `"failing_jobs":1`, "/cluster": `"failing_jobs":["disks"]`,
				"/cluster/jobs": `"state":"failing"`, "/metrics": `bucketdb_job_failing{name="disks"} 1`} {
				if body := f.want(200, "GET", path, "").body; strings.Contains(body, text) != failing {
					t.Errorf("failing is %t, but %s has %.2000s", failing, path, body)
				}
			}
		}
		disk.Fail("datadir.measure", syscall.EIO)
		time.Sleep(time.Minute)
		want(false)
		time.Sleep(jobs.FailingAfter)
		want(true)
		disk.Clear("datadir.measure")
		time.Sleep(time.Minute)
		want(false)
	})
}

func TestOnlyAdministratorsSeeAndChangeJobs(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		writer := f.user("writer")
		check(t, f.client.Grant(t.Context(), "writer", api.Grant{Bucket: "*", Role: "write"}))
		for _, c := range []struct {
			status       int
			method, path string
		}{
			{200, "GET", ""}, {200, "PUT", "/scrub/pause"}, {409, "POST", "/scrub/run"}, {200, "DELETE", "/scrub/pause"}, {202, "POST", "/scrub/run"},
			{400, "POST", "/scrub/run?node=none"}, {400, "PUT", "/repair/pause"}, {400, "PUT", "/none/pause"}, {400, "POST", "/none/run"},
		} {
			f.want(403, c.method, "/cluster/jobs"+c.path, "", as(writer))
			f.want(c.status, c.method, "/cluster/jobs"+c.path, "", as(f.root))
		}
	})
}
